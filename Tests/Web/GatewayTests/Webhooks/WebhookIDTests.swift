import EventLoops
import Gateway
import HTTP
import HTTPClient
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// The header by which a receiver recognizes a request that it has already handled.
@Suite(.serialized, .ownThread)
struct WebhookIDTests {
    @Test("a batch keeps its id when it is repeated, and its first half has another one")
    func splitBatch() async throws {
        let receiver = try HookServer { _ in HookServer.response("") }
        let (node, answers) = (try await TestNode.start(), BackendTests.Lines())
        let url = try #require(HTTPURL("http://127.0.0.1:\(receiver.port)/events"))
        let events = [UInt8(1), 2].map { (number: UInt8) -> ForwardedEvent in
            ForwardedEvent(room: RoomName("a"), id: [48 + number], offset: UInt64(number), timestamp: 1, json: [49])
        }
        for (sent, batch) in [events, events, [events[0]]].enumerated() {
            await node.onLoop { _, shard in
                let settings = Webhook.Settings(name: "shop", keys: [[1]], timeout: .seconds(30))
                guard let webhook = try? Webhook(url, settings, on: shard.loop) else { return answers.add("none") }
                webhook.send(batch) { answers.add($0 == nil ? "delivered" : "failed") }
            }
            _ = await node.eventually { _, _ in answers.all.count > sent }
        }
        await node.stop()
        let ids: [Substring] = receiver.received.compactMap { (request: String) -> Substring? in
            request.lowercased().split(separator: "\r\n").first { $0.hasPrefix("webhook-id:") }
        }
        try #require(ids.count == 3)
        #expect(ids[0] == ids[1])
        #expect(ids[0] != ids[2])
    }

    @Test("a Pusher webhook is not called for a batch whose events are all erased")
    func erasedBatch() async throws {
        let receiver = try HookServer { _ in HookServer.response("") }
        let (node, answers) = (try await TestNode.start(), BackendTests.Lines())
        let url = try #require(HTTPURL("http://127.0.0.1:\(receiver.port)/events"))
        let marker = ForwardedEvent(room: RoomName("a"), id: [49], offset: 1, timestamp: 1, json: Array("{}".utf8))
        await node.onLoop { _, shard in
            var settings = Webhook.Settings(name: "shop", keys: [], timeout: .seconds(30))
            let app = PusherApp.Settings(id: "1", key: "k", roomPrefix: "")
            settings.pusher = PusherWebhookFormat(app, PusherSecrets("secret"), readsLifecycle: false)
            guard let webhook = try? Webhook(url, settings, on: shard.loop) else { return answers.add("none") }
            webhook.send([marker]) { answers.add($0 == nil ? "delivered" : "failed") }
        }
        _ = await node.eventually { _, _ in !answers.all.isEmpty }
        await node.stop()
        #expect(answers.all == ["delivered"])
        #expect(receiver.received.isEmpty)
    }
}
