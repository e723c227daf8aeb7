import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms
import Testing

@testable import Sessions

@Suite struct DeltaTests {
    private typealias Node = SessionTests.Node

    /// Restores messages as an SDK does.
    private final class Reader {
        let peer: EdgePeer
        private var base: [UInt8] = []

        init(_ node: Node, in room: String = "a", _ options: String = "") {
            peer = EdgePeer(node)
            peer.say("{'id':2,'subscribe':{'channel':'\(room)','delta':'fossil'\(options)}}")
        }

        /// Returns the numbers of the new messages, with a "d" for each that came as a delta.
        func take() throws -> String {
            var found: [String] = []
            var rest = ArraySlice(peer.stream.takeText().utf8)
            while let start = rest.firstRange(of: EdgePeer.bytes("'pub':"))?.upperBound {
                rest = rest[start...]
                let end = try #require(rest.firstRange(of: EdgePeer.bytes("}}"))?.upperBound)
                let fields = try JSONMembers(Array(rest[..<(fieldsEnd(rest, end))]))
                let data = try #require(fields.text("data"))
                let restored = fields.isTrue("delta") ? FossilDelta.apply(data, to: base) : data
                base = try #require(restored)
                let text = String(decoding: base, as: UTF8.self)
                let number = try #require(Int(text.dropFirst().prefix(while: { $0 != "," })))
                #expect(text == DeltaTests.document(number))
                found.append("\(number)\(fields.isTrue("delta") ? "d" : "")")
            }
            return found.joined(separator: " ")
        }

        /// The first two braces close the publication and the push, or its tags and the publication.
        private func fieldsEnd(_ text: ArraySlice<UInt8>, _ end: Int) -> Int {
            text[..<end].firstRange(of: EdgePeer.bytes("'tags':")) == nil ? end - 1 : end
        }
    }

    private static func document(_ number: Int) -> String {
        "[\(number),\"\(String(repeating: "the same again, ", count: 20))\(number % 2 == 0 ? "é" : "è")\"]"
    }

    private func node(queue: Int = 4096) -> Node {
        .quiet { ($0.namespaces[0].hasDeltas, $0.writeMessages) = (true, queue) }
    }

    private func publish(_ numbers: ClosedRange<Int>, to room: String = "a", _ node: Node) {
        for number in numbers { node.publish(room, DeltaTests.document(number)) }
    }

    @Test("the first message is whole, and each delta is computed once", arguments: ["a", "live:a"])
    func live(room: String) throws {
        let node = self.node()
        let (first, plain) = (Reader(node, in: room), EdgePeer(node))
        first.peer.gets("'subscribe':{…'delta':true")
        plain.ask("'subscribe':{'channel':'\(room)'}", "'subscribe':{")
        publish(1...2, to: room, node)
        let second = Reader(node, in: room)
        publish(3...4, to: room, node)
        #expect(try first.take() == "1 2d 3d 4d")
        #expect(try second.take() == "3 4d")
        #expect(node.edge.dispatcher.deltas.comparisons == 3)
        plain.gets("'data':[1,…'data':[4,", without: "delta")
    }

    @Test("a recovery starts with a whole message, and shares the deltas of live subscribers")
    func recovery() throws {
        let node = self.node()
        let live = Reader(node)
        publish(1...4, node)
        let late = Reader(node, in: "a", ",'recover':true,'epoch':'abc0','offset':1")
        publish(5...5, node)
        #expect(try late.take() == "2 3d 4d 5d")
        #expect(try live.take() == "1 2d 3d 4d 5d")
        #expect(node.edge.dispatcher.deltas.comparisons == 4)
    }

    @Test("the message after dropped ones is whole")
    func drops() throws {
        let node = self.node(queue: 3)
        let reader = Reader(node, in: "live:a")
        publish(1...1, to: "live:a", node)
        reader.peer.stream.handler?.writabilityChanged(false)
        publish(2...9, to: "live:a", node)
        reader.peer.stream.peerHasReadAll()
        node.settle()
        publish(10...10, to: "live:a", node)
        #expect(try reader.take() == "1 7 8d 9d 10d")
    }

    @Test("a paused subscriber catches up with deltas")
    func pause() throws {
        let node = self.node(queue: 3)
        let reader = Reader(node)
        reader.peer.stream.handler?.writabilityChanged(false)
        publish(1...7, node)
        reader.peer.stream.peerHasReadAll()
        for _ in 0..<3 { node.settle() }
        publish(8...8, node)
        #expect(node.broker.pauses > 0)
        #expect(try reader.take() == "1 2d 3d 4d 5d 6d 7d 8d")
    }

    @Test("the message after a gap, or after an expired one, is whole")
    func gaps() throws {
        let node = self.node()
        let reader = Reader(node)
        publish(1...1, node)
        node.tell(.gap(SessionID(slot: 0, generation: 1), 0, Gap(from: 2, to: 3, reason: .trimmed)))
        for number in 4...7 {
            let lifetime: UInt64 = number == 5 ? 1 : 0
            node.tell(
                .broadcast(0, node.message(DeltaTests.document(number), at: UInt64(number), timeToLive: lifetime))
            )
        }
        #expect(try reader.take() == "1 4 6 7d")
    }

    @Test("a new subscription starts anew, even in the turn of a message")
    func resubscribe() throws {
        let node = self.node()
        let reader = Reader(node)
        publish(1...1, node)
        node.edge.handle([.broadcast(0, node.message(DeltaTests.document(2), at: 2))])
        reader.peer.say("{'id':3,'unsubscribe':{'channel':'a'}}", settles: false)
        reader.peer.say("{'id':4,'subscribe':{'channel':'a','delta':'fossil'}}")
        publish(2...3, node)
        #expect(try reader.take() == "1 2 3d")
        reader.peer.ask("'unsubscribe':{'channel':'a'}", "'unsubscribe':{")
        reader.peer.ask("'subscribe':{'channel':'a'}", "'subscribe':{")
        publish(4...4, node)
        reader.peer.gets("'data':[4,")
    }

    @Test("with a filter, only a message that follows its predecessor is a delta")
    func filter() throws {
        let node = self.node()
        let reader = Reader(node, in: "a", ",'tf':{'key':'k','cmp':'neq','val':'3'}")
        for number in 1...5 {
            let (payload, tags) = (Array(DeltaTests.document(number).utf8), EdgePeer.bytes("{'k':'\(number)'}"))
            node.broker.append(RoomName("a"), MessageBody(payload: payload[...], tags: tags[...]).encoded()[...])
        }
        node.settle()
        #expect(try reader.take() == "1 2d 4 5d")
    }

    @Test("the offer is ignored in other namespaces, for consumers, and for unknown formats")
    func ignored() {
        let cases: [(Node, String)] = [
            (Node.quiet(), "'fossil'"), (node(), "'fossil','ack':{}"), (node(), "'other'"), (node(), "7"),
        ]
        for (node, offer) in cases {
            let client = EdgePeer(node)
            client.say("{'id':2,'subscribe':{'channel':'a','delta':\(offer)}}")
            publish(1...2, node)
            client.gets("'subscribe':{…'data':[1,…'data':[2,", without: "delta")
        }
    }

    @Test("the cache forgets the oldest messages")
    func memory() {
        let cache = DeltaCache()
        let publication = OutgoingPublication(data: ArraySlice(DeltaTests.document(1).utf8))
        cache.restart(0)
        let keys = (0...(DeltaCache.maxBytes / 100_000)).map { _ in cache.key(in: 0, offset: nil) }
        for key in keys { cache.keep(publication, size: 100_000, as: key) }
        #expect(cache.delta(to: keys[1], as: .json) == nil)
        #expect(cache.delta(to: keys[keys.count - 1], as: .json) != nil)
    }
}
