import Primitives

/// Timers and limits of the gossip. The first group contains memberlist's parameters for a local network, with a
/// shorter probe interval (https://github.com/hashicorp/memberlist, `config.go`).
package struct SWIMSettings: Equatable, Sendable {
    /// SWIM's protocol period, in which one member is probed. Multiplied by `healthScore + 1`.
    package var probeInterval = Interval.milliseconds(500)
    /// How long to wait for the answer to a direct ping before other members are asked. Multiplied by `healthScore +
    /// 1`.
    package var pingTimeout = Interval.milliseconds(200)
    /// Number of members that are asked to ping a member that does not answer.
    package var indirectProbes = 3
    /// The minimum timeout of a suspicion is `suspicionMultiplier * max(1, log10(members)) * probeInterval`. It applies
    /// when `suspicionMultiplier - 2` members besides the first have confirmed the suspicion.
    package var suspicionMultiplier = 4
    /// The timeout of an unconfirmed suspicion is this many times the minimum.
    package var suspicionMaxFactor = 6
    /// Maximum of Lifeguard's local health multiplier. 1 turns it off.
    package var maxHealthMultiplier = 8
    package var gossipInterval = Interval.milliseconds(200)
    /// Number of members to which new messages are sent per `gossipInterval`.
    package var gossipNodes = 3
    /// Each node sends a message `retransmitMultiplier * ceil(log10(members + 1))` times.
    package var retransmitMultiplier = 4
    /// Interval at which the whole state is exchanged with a random member. Doubled from 33 members on, tripled from 65
    /// members on, and so on.
    package var pushPullInterval = Interval.seconds(30)

    /// Minimum time from the first missed probe until a member is declared down, whatever the number of confirmations
    /// (like Sentinel's `down-after-milliseconds`). If nil, only the suspicion's timeout counts.
    package var downAfter: Interval? = Interval.milliseconds(5000)
    /// If a tick is late by more than this, the process was not running. That time does not count against other
    /// members, and this node's health gets worse.
    package var maxTickDelay = Interval.milliseconds(100)
    /// A down member still receives gossip for this time, so that it can refute.
    package var gossipToTheDead = Interval.seconds(30)
    /// Interval at which nodes try to reach down members and seeds that have not answered. On average, each of them is
    /// tried by one node of the cluster. This is how the sides of a healed partition find each other.
    package var reconnectInterval = Interval.seconds(5)
    /// First pause before the seeds are tried again while no other member is known. It doubles each time, up to
    /// `reconnectInterval`.
    package var joinBackoff = Interval.milliseconds(250)
    /// A conflict that persists is reported again after this time.
    package var conflictInterval = Interval.seconds(30)
    /// If a node's list differs from those of all members that it hears from for this long, it exchanges the state with
    /// one of them. The pause before it does so again doubles each time, up to `pushPullInterval`.
    package var repairInterval = Interval.seconds(1)
    /// Maximum time for announcing that this node leaves.
    package var leaveTimeout = Interval.seconds(5)

    /// Maximum bytes of a datagram before encryption. It fits into an Ethernet frame with IPv6, the label and the
    /// overhead of AES-GCM.
    package var maxPacketBytes = 1400
    /// Maximum number of live members, including this node. Others are refused.
    package var maxMembers = 1024
    /// Maximum number of down and left members that are remembered. The oldest are forgotten first.
    package var maxDeadMembers = 256
    /// Down and left members are forgotten after this time.
    package var deadRetention = Interval.seconds(24 * 3600)
    /// Maximum number of seeds.
    package var maxSeeds = 64
    /// Maximum number of pending pings for other members. Further requests are dropped.
    package var maxRelays = 128
    /// Maximum number of reported conflicts that are remembered.
    package var maxConflicts = 64

    package init() {}

    /// Maximum bytes of a push-pull that a node with these settings sends or accepts.
    package var maxFrameBytes: Int { 64 + (maxMembers + maxDeadMembers) * MemberSnapshot.maxEncodedBytes }

    func check() {
        precondition(pingTimeout > .zero && probeInterval > pingTimeout, "probeInterval must exceed pingTimeout")
        precondition(
            gossipInterval > .zero && pushPullInterval > .zero && reconnectInterval > .zero,
            "intervals must be positive"
        )
        precondition(joinBackoff > .zero && repairInterval > .zero, "intervals must be positive")
        precondition(
            suspicionMultiplier > 0 && suspicionMaxFactor > 0 && retransmitMultiplier > 0,
            "multipliers must be positive"
        )
        precondition(maxHealthMultiplier > 0 && indirectProbes >= 0 && gossipNodes > 0, "multipliers must be positive")
        precondition(maxPacketBytes >= 1024, "a packet must hold the longest message")
        precondition(
            maxMembers > 0 && maxDeadMembers >= 0 && maxSeeds > 0 && maxRelays > 0 && maxConflicts > 0,
            "bounds"
        )
    }

    /// How many times a node sends a message.
    func retransmits(members: Int) -> Int {
        var digits = 0
        var power = 1
        while power < members + 1 {
            power *= 10
            digits += 1
        }
        return retransmitMultiplier * max(1, digits)
    }

    /// The interval between two push-pulls.
    func pushPullInterval(members: Int) -> Interval {
        var factor: UInt64 = 1
        var bound = 32
        while members > bound {
            factor += 1
            bound *= 2
        }
        return pushPullInterval * factor
    }
}

/// Counters since the start of the node. Bytes are counted before encryption.
package struct SWIMCounters: Equatable, Sendable {
    package var probes: UInt64 = 0
    /// Probes without an answer from the member, through other members, or over a stream.
    package var failedProbes: UInt64 = 0
    /// Requests to other members to ping a member.
    package var indirectProbes: UInt64 = 0
    /// Pings over a stream, because a datagram was not answered in time.
    package var streamProbes: UInt64 = 0
    /// Pings over a stream that were answered first. They indicate that the network loses datagrams.
    package var streamAcks: UInt64 = 0
    /// Acks in datagrams, including those that came too late.
    package var datagramAcks: UInt64 = 0
    /// Pings for other members that were not answered.
    package var nacks: UInt64 = 0
    /// Members that this node has begun to suspect, after its own probe or because of other members.
    package var suspicions: UInt64 = 0
    package var downs: UInt64 = 0
    /// How many times this node had to refute that it has failed.
    package var refutations: UInt64 = 0
    /// How many times this process was not running for longer than `maxTickDelay`.
    package var pauses: UInt64 = 0
    package var conflicts: UInt64 = 0
    package var packetsOut: UInt64 = 0
    package var packetBytesOut: UInt64 = 0
    package var packetsIn: UInt64 = 0
    package var packetBytesIn: UInt64 = 0
    package var framesOut: UInt64 = 0
    package var frameBytesOut: UInt64 = 0
    package var framesIn: UInt64 = 0
    package var frameBytesIn: UInt64 = 0
    /// Exchanges of the whole state that this node has started.
    package var pushPulls: UInt64 = 0
    /// Those of them that were started because lists differed.
    package var repairs: UInt64 = 0
    package var streamFailures: UInt64 = 0
    package var decodeErrors: UInt64 = 0
    /// Packets and frames with another protocol version.
    package var unknownVersions: UInt64 = 0
    /// Pings for another node that had this address before, and requests that cannot be answered.
    package var misdirected: UInt64 = 0
    /// Members, seeds, requests and packets that exceeded a limit.
    package var droppedForBounds: UInt64 = 0

    package init() {}
}
