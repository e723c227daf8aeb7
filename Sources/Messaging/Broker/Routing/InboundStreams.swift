import PeerProtocol
import Primitives

/// The command streams that an owner receives from relays.
struct InboundStreams {
    private struct Stream {
        var node: NodeID
        var attempt: UInt32
        var next: UInt64
        var isBroken = false
        var isIgnored = false
    }

    enum Verdict {
        case taken
        /// The message belongs to an attempt that was given up or is ignored, or has impossible sequence numbers.
        case outdated
        /// Earlier commands are missing, so the relay has to send everything again.
        case refused
    }

    private var streams: [RelayID: Stream] = [:]

    func node(of relay: RelayID) -> NodeID? { streams[relay]?.node }

    /// Go-back-N: after a hole, the rest of the attempt is refused. Otherwise commands would change their order.
    ///
    /// - Parameter isOwn: the relay is on this node. None of its messages gets lost, and numbers that are missing
    ///   belong to commands that were decided without one (`KeyOwner.writeAlone`).
    mutating func receive(_ message: PublishStream, from node: NodeID, isOwn: Bool) -> Verdict {
        guard message.first <= UInt64.max / 2 else { return .outdated }
        let begun = Stream(node: node, attempt: message.attempt, next: message.first)
        func receive(in stream: inout Stream) -> Verdict {
            if message.attempt < stream.attempt { return .outdated }
            if message.attempt > stream.attempt { stream = begun }
            if stream.isIgnored { return .outdated }
            if isOwn { stream.next = max(stream.next, message.first) }
            stream.isBroken = stream.isBroken || message.first != stream.next
            guard !stream.isBroken else { return .refused }
            stream.next += UInt64(message.commands.count)
            return .taken
        }
        return receive(in: &streams[message.relay, default: begun])
    }

    /// The owner has dropped the commands that it was last sent by this relay.
    mutating func interrupt(_ relay: RelayID) { streams[relay]?.isBroken = true }

    /// The relay has sent a malformed command. A refusal would make it send that again immediately, so it is left to
    /// time out instead.
    mutating func ignoreAttempt(of relay: RelayID) { streams[relay]?.isIgnored = true }

    /// The attempts whose relays have to start again.
    var broken: [(relay: RelayID, attempt: UInt32, node: NodeID)] {
        streams.filter(\.value.isBroken).sorted { $0.key.rawValue < $1.key.rawValue }
            .map { ($0.key, $0.value.attempt, $0.value.node) }
    }

    mutating func remove(_ node: NodeID) { streams = streams.filter { $0.value.node != node } }
}
