import Primitives

/// Limits and timeouts of the gossip's sockets. `SWIMSettings` has those of the protocol.
package struct GossipSettings: Sendable {
    /// The port of seeds that do not specify one.
    package var defaultPort = 7947
    /// Maximum time of an exchange over a stream, from dialling to its end.
    package var streamTimeout = Interval.seconds(3)
    /// Maximum size of a message over a stream, in bytes.
    package var maxFrame = 1 << 20
    /// Maximum number of accepted streams, and of dialled ones. Above that, the oldest accepted stream is closed, and
    /// no more are dialled.
    package var maxStreams = 64
    /// Maximum size of a datagram in bytes. Larger ones are rejected. SWIM sends smaller ones.
    package var maxDatagram = 2048
    /// While no other member is alive, seeds are tried again after this pause.
    package var joinBackoff = Backoff(first: .milliseconds(500), longest: .seconds(10))
    /// While other members are alive, seeds that are not among them are tried at this interval. The parts of a cluster
    /// that was split for a long time therefore find each other.
    package var reseedInterval = Interval.seconds(30)
    /// Seeds that have not answered for this long are logged.
    package var seedTimeout = Interval.seconds(10)
    /// Maximum number of log messages about rejected packets per second.
    package var refusalLinesPerSecond = 10

    package init() {}
}

/// Counters of the gossip's sockets since the start of the node. Bytes are those of UDP and TCP payloads.
package struct GossipStatistics: Equatable, Sendable {
    package var datagramsIn: UInt64 = 0
    package var datagramsOut: UInt64 = 0
    package var datagramBytesIn: UInt64 = 0
    package var datagramBytesOut: UInt64 = 0
    /// Datagrams that the kernel did not accept, or that were dropped because the socket was closed.
    package var datagramsUnsent: UInt64 = 0
    /// Frames on streams.
    package var framesIn: UInt64 = 0
    package var framesOut: UInt64 = 0
    package var streamBytesIn: UInt64 = 0
    package var streamBytesOut: UInt64 = 0
    package var streamsAccepted: UInt64 = 0
    package var streamsDialled: UInt64 = 0
    /// Dialled streams that could not be connected, or ended without an answer.
    package var streamsFailed: UInt64 = 0
    /// Accepted streams that were closed because there were too many, or because they were too slow.
    package var streamsDropped: UInt64 = 0
    /// By reason, in the order of `GossipRefusal.allCases`.
    private var refusals = [UInt64](repeating: 0, count: GossipRefusal.allCases.count)

    package init() {}

    /// The number of rejected packets and frames with this reason.
    package subscript(reason: GossipRefusal) -> UInt64 {
        get { refusals[GossipStatistics.index(reason)] }
        set { refusals[GossipStatistics.index(reason)] = newValue }
    }

    package var refused: UInt64 { refusals.reduce(0, &+) }

    private static func index(_ reason: GossipRefusal) -> Int { GossipRefusal.allCases.firstIndex(of: reason) ?? 0 }
}

/// Errors of the gossip.
package enum GossipError: Error, Equatable, CustomStringConvertible {
    /// The node's own address or a seed is invalid.
    case address(String)
    case stopped
    /// Another change of the keyring is in progress.
    case busy
    /// The keyring could not be stored, and is unchanged.
    case notStored(String)
    case keyring(KeyringError)

    package var description: String {
        switch self {
        case .address(let text): "'\(text)' is not an address like 192.0.2.1:7947 or [2001:db8::1]:7947"
        case .stopped: "the node is stopping"
        case .busy: "another keyring change is in progress: try again"
        case .notStored(let reason): "the keyring could not be written and is unchanged: \(reason)"
        case .keyring(let error): error.description
        }
    }
}
