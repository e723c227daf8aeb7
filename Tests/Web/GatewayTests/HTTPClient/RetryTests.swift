import Gateway
import HTTP
import HTTPClient
import Locks
import NIOCore
import Primitives
import Rooms
import TestKit
import Testing
import Tracing

@testable import EventLoops
@testable import Sessions

/// Which answers make a node repeat a request of its own.
@Suite(.serialized, .ownThread)
struct RetryTests {
    @Test("a batch of spans has four attempts if the collector is busy, and every span is counted once")
    func spans() async throws {
        let tags = #"{"traceparent":"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}"#
        let message = MessageBody(payload: [49], tags: ArraySlice(tags.utf8)).encoded()
        let sampled = Span(.accepted, of: message[...], in: RoomName("a"), ratio: nil)
        let span = try #require(sampled)
        var settings = SpanExporter.Settings()
        settings.timeout = .seconds(60)
        settings.delay = .seconds(3600)
        settings.queueSize = 4
        settings.batchSize = 2
        settings.spansPerSecond = 5
        let oneRejected = "\n\u{2}\u{8}\u{1}"
        let cases: [(status: Int, body: String, requests: Int, failed: Int)] = [
            (200, "", 2, 0), (200, oneRejected, 2, 2), (500, "", 2, 4),
            (429, "", 8, 4), (502, "", 8, 4), (503, "", 8, 4), (504, "", 8, 4),
        ]
        let shards = Shards(count: 1)
        for (status, body, requests, failed) in cases {
            let response = HookServer.response(body, status: "\(status) X", headers: "Retry-After: 3600\r\n")
            let collector = try HookServer { _ in response }
            let url = try #require(HTTPURL("http://127.0.0.1:\(collector.port)/"))
            let (shard, warnings) = (shards[0], BackendTests.Lines())
            let exporter = try SpanExporter(url, settings, options: .init(), on: shard) { warnings.add($0) }
            for _ in 0..<1000 { exporter.add(span) }
            _ = try await TestKit.eventually {
                // No pause lasts longer than a minute.
                shard.loop.execute { shard.tick(now: shard.now + Interval.seconds(60)) }
                return exporter.counts.exported + exporter.counts.failed >= 4
            }
            let counts = exporter.counts
            #expect(collector.received.count == requests, "\(status)")
            #expect(counts.failed == failed && counts.exported == 4 - failed, "\(status)")
            #expect(counts.overRate + counts.overQueue == 996)
            #expect(counts.overQueue > 0 && counts.overQueue < counts.overRate)
            #expect(warnings.all.count == min(1, failed))
        }
        try await shards.shutDown()
    }

    @Test("a webhook tells a timeout from a refused connection", arguments: [false, true])
    func failureKind(isListening: Bool) async throws {
        let events = [ForwardedEvent(room: RoomName("a"), id: [49], offset: 1, timestamp: 1, json: [49])]
        let shards = Shards(count: 1)
        let listener = try isListening ? RawSocket(listeningOn: 0) : RawSocket(boundTo: 0)
        defer { listener.shutDown() }
        let url = try #require(HTTPURL("http://127.0.0.1:\(listener.localPort)/"))
        let isTimeout = Lock<Bool?>(nil)
        shards[0].loop.execute {
            let settings = Webhook.Settings(name: "shop", keys: [[1]], timeout: .seconds(isListening ? 1 : 60))
            let webhook = try? Webhook(url, settings, on: shards[0])
            webhook?.send(events) { failure in isTimeout.withLock { $0 = failure.map { $0.kind == .timeout } } }
        }
        _ = try await TestKit.eventually { isTimeout.withLock { $0 != nil } }
        #expect(isTimeout.withLock { $0 } == isListening)
        try await shards.shutDown()
    }
}
