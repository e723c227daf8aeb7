import PeerProtocol
import PeerSamples
import Primitives
import SWIM

extension Harness {
    /// The input is a frame without its length, which a mutation would rarely keep right.
    static let peer = Harness("peer") {
        var source = RandomMessages(seed: 1)
        return (0..<4 * RandomMessages.cases).map { content(of: source.message($0 % RandomMessages.cases)) }
    } run: { input in
        let borrowed = input.withUnsafeBytes { raw in
            _ = try? PeerFrame.size(at: raw, limit: PeerFrame.defaultLimit)
            return try? PeerMessage(decoding: raw)
        }
        precondition(raftMessage(in: input) == (input.first == 1 ? borrowed : nil), "a run has the same Raft message")
        let message = try PeerMessage(decoding: input[...])
        precondition(borrowed == message, "both decoders agree")
        // The encoder leaves out what has no meaning, such as the limits of an unknown author.
        let encoded = content(of: message)
        precondition((try? content(of: PeerMessage(decoding: encoded[...]))) == encoded, "a round trip changes nothing")
    }

    private static func raftMessage(in content: [UInt8]) -> PeerMessage? {
        // The content follows a second time, as frames with arbitrary lengths.
        var writer = ByteWriter()
        writer.write(UInt32(content.count))
        writer.writeRaw(content + content)
        return writer.withUnsafeBytes { raw in
            var run = FrameRun(in: raw, limit: PeerFrame.defaultLimit)
            var entries: [Entry] = []
            let first = try? run.raftGroup.map { PeerMessage.raft($0, try run.nextRaftMessage(reusing: &entries)) }
            while run.next() != nil { precondition(run.takenBytes <= raw.count, "a run ends within its input") }
            return first
        }
    }

    private static func content(of message: PeerMessage) -> [UInt8] {
        var writer = ByteWriter()
        message.encode(into: &writer)
        return Array(writer.bytes[PeerFrame.prefixBytes...])
    }

    /// The input is a decrypted packet.
    static let gossip = Harness("gossip") {
        // Four nodes meet. Then one falls silent, and another leaves.
        var (nodes, packets) = (try (1...4).map(gossipNode), [[UInt8]]())
        for index in nodes.indices { nodes[index].join([nodes[0].me.address], now: .zero) }
        for step in UInt64(0)..<200 {
            let now = Instant.zero + .milliseconds(50 * step)
            if step == 30 { nodes.removeLast() }
            if step == 180 { nodes[2].leave(now: now) }
            for index in nodes.indices {
                nodes[index].tick(now: now)
                let sender = nodes[index].me.address
                for case .send(let packet, let address, let transport) in takeDirectives(&nodes[index]) {
                    packets.append(packet)
                    guard let receiver = nodes.firstIndex(where: { $0.me.address == address }) else { continue }
                    packet.withUnsafeBytes { nodes[receiver].receive($0, from: sender, over: transport, now: now) }
                }
            }
        }
        return packets
    } run: { input in
        var (node, peer) = (try gossipNode(1), try gossipNode(2))
        let sender = peer.me.address
        input.withUnsafeBytes { raw in
            node.receive(raw, from: sender, over: .stream, replyTo: 1, now: .zero)
            node.receive(raw, from: sender, over: .datagram, now: .zero)
        }
        guard node.counters.decodeErrors + node.counters.unknownVersions == 0 else { throw Refusal() }
        for step in UInt64(1)...10 { node.tick(now: .zero + .milliseconds(100 * step)) }
        for directive in node.directives {
            switch directive {
            case .send(let packet, _, _), .reply(let packet, _):
                packet.withUnsafeBytes { peer.receive($0, from: node.me.address, over: .stream, now: .zero) }
            case .event: break
            }
        }
        precondition(peer.counters.decodeErrors == 0, "what a node passes on can be read")
    }

    private static func gossipNode(_ number: UInt64) throws -> SWIMNode {
        guard let address = GossipAddress(host: "10.0.0.\(number)", port: 7946) else { throw Refusal() }
        let metadata = try MemberMetadata(node: NodeID(number), name: "n\(number)", host: address.host, meshPort: 7947)
        return SWIMNode(metadata: metadata, address: address, incarnation: 1, seed: number, now: .zero)
    }

    private static func takeDirectives(_ node: inout SWIMNode) -> [SWIMDirective] {
        defer { node.directives = [] }
        return node.directives
    }
}
