import Gateway
import Primitives
import Sessions
import TestKit
import Testing

@Suite(.serialized, .ownThread)
struct FloodTests {
    enum Flood: CaseIterable {
        case pings, fragments, subscriptions, commands

        /// Whole frames, to be sent again and again.
        var frames: [UInt8] {
            switch self {
            case .pings: RawClient.frame([UInt8](repeating: 1, count: 125), opcode: 9)
            case .fragments:
                // A message that never ends, made of frames with one byte each.
                RawClient.frame([1], opcode: 0).enumerated().map { $0 == 0 ? $1 & 0x7F : $1 }
            case .subscriptions:
                (2..<1000).flatMap { RawClient.frame(#"{"id":\#($0),"subscribe":{"channel":"r\#($0)"}}"#) }
            case .commands: RawClient.frame(#"{"id":2,"history":{"channel":"a","limit":100}}"#)
            }
        }
    }

    @Test(
        "a client that floods the node without reading is bounded, and others are still served",
        arguments: Flood.allCases
    )
    func floods(_ flood: Flood) async throws {
        let node = try await TestNode.start { $0.slowTimeout = .seconds(60) }
        let (flooder, other) = (try RawClient(port: node.port), try RawClient(port: node.port))
        _ = flooder.connect()
        _ = other.connect()
        if flood == .fragments { flooder.send(RawClient.frame([1], opcode: 2).enumerated().map { $0 == 0 ? 2 : $1 }) }
        let frames = flood.frames
        let batch = Array(repeatElement(frames, count: max(1, 65_536 / frames.count)).joined())
        var (rest, sent) = (batch[...], 0)
        for round in 2..<400 {
            let count = flooder.sendWithoutWaiting(Array(rest))
            sent += max(0, count)
            rest = rest.dropFirst(max(0, count))
            if rest.isEmpty { rest = batch[...] }
            if round % 20 == 0 { #expect(other.ask(#"{"id":\#(round),"ping":{}}"#, id: round).contains("ping")) }
        }
        #expect(sent > 65_536)
        let (queued, limit) = await node.onLoop { _, edge in (edge.metrics.queuedBytes, edge.configuration.writeLimit) }
        #expect(queued <= 2 * limit)
        await node.stop()
    }
}
