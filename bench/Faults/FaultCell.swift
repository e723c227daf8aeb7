/// A fault or an operation on the victim.
enum FaultCell: String, CaseIterable, Sendable {
    case kill
    case stop
    case blackhole
    case sendOnly = "send-only"
    case receiveOnly = "receive-only"
    case pair
    case split
    case flap
    case loss
    case slowDisk = "slow-disk"
    case fullDisk = "full-disk"
    case rolling
    case drain
    case leave
    case join
    case link
    case lossy
    case mtu
    case cutOff = "cut-off"

    static let names = allCases.map(\.rawValue).joined(separator: ", ")

    var title: String {
        switch self {
        case .kill: "kill -9, restart after 2 s"
        case .stop: "SIGSTOP 10 s"
        case .blackhole: "blackhole both ways 6 s"
        case .sendOnly: "send only 8 s"
        case .receiveOnly: "receive only 8 s"
        case .pair: "one pair cut 8 s"
        case .split: "split into two sides 6 s"
        case .flap: "link down and up every 300 ms, 10 s"
        case .loss: "20 % loss 10 s"
        case .slowDisk: "slow disk 8 s"
        case .fullDisk: "full disk 8 s"
        case .rolling: "rolling restart"
        case .drain: "drained, and back after 2 s"
        case .leave: "leaves, and a fresh node comes"
        case .join: "one more node joins"
        case .link: "one blocked link 16 s"
        case .lossy: "lossy node (20 %) 16 s"
        case .mtu: "MTU black hole 16 s"
        case .cutOff: "cut-off node 16 s"
        }
    }

    /// The duration of the fault.
    var seconds: Double {
        switch self {
        case .kill, .drain: 2
        case .blackhole, .split: 6
        case .sendOnly, .receiveOnly, .pair, .slowDisk, .fullDisk: 8
        case .stop, .flap, .loss: 10
        case .link, .lossy, .mtu, .cutOff: 16
        case .rolling, .leave, .join: 0
        }
    }

    /// The maximum silence in milliseconds, at the 99th percentile. Nil if it is only reported.
    var target: Double? {
        switch self {
        case .kill: 1000
        case .blackhole: 1500
        case .loss, .lossy: 600
        case .rolling, .drain: 200
        default: nil
        }
    }

    /// True if no client should be cut off. The silences of the victim's own clients then count, too.
    var isOrderly: Bool { [.rolling, .drain, .leave, .join].contains(self) }

    /// True if the victim redirects its clients. They connect to the next node and stay there.
    var movesClients: Bool { self == .drain || self == .leave }

    /// True if the clients connect through a balancer, and those of the victim are measured, too.
    var isBalanced: Bool { [.link, .lossy, .mtu, .cutOff].contains(self) }

    var needsDisks: Bool { self == .slowDisk || self == .fullDisk }

    /// Why this fault cannot be tested on this machine. Nil if it can.
    var isMissing: String? {
        switch self {
        case .kill, .stop, .flap, .rolling, .drain, .leave, .join, .fullDisk: nil
        case .blackhole, .sendOnly, .receiveOnly, .pair, .split, .loss, .link, .lossy, .mtu, .cutOff:
            FaultNetwork.dropIsMissing
        case .slowDisk: FaultDisks.slownessIsMissing
        }
    }

    /// Returns the nodes on the victim's side of the fault.
    func side(of victim: Int, nodes: Int) -> [Int] {
        switch self {
        case .split: (0..<max(1, (nodes - 1) / 2)).map { (victim + $0) % nodes }
        case .pair, .link: [victim, (victim + 1) % nodes]
        default: [victim]
        }
    }

    /// Returns the packets that the network drops during the fault.
    func drops(victim: Int, nodes: Int) -> [FaultNetwork.Drop] {
        let side = side(of: victim, nodes: nodes)
        let others = (0..<nodes).filter { $0 != victim }
        switch self {
        case .blackhole, .cutOff: return FaultNetwork.cut([victim], from: others)
        case .sendOnly: return others.map { FaultNetwork.Drop(from: $0, to: victim) }
        case .receiveOnly: return others.map { FaultNetwork.Drop(from: victim, to: $0) }
        case .pair, .link: return FaultNetwork.cut([side[0]], from: [side[1]])
        case .split: return FaultNetwork.cut(side, from: (0..<nodes).filter { !side.contains($0) })
        case .loss, .lossy: return FaultNetwork.cut([victim], from: others, percent: 20)
        case .mtu: return FaultNetwork.cut([victim], from: others, above: 1400)
        case .kill, .stop, .flap, .slowDisk, .fullDisk, .rolling, .drain, .leave, .join: return []
        }
    }
}

/// The role of the node that the fault hits.
enum FaultVictim: String, CaseIterable, Sendable {
    /// The owner of a measured room's partition.
    case owner
    /// A node with another replica of that partition.
    case follower
    /// The leader of the control group.
    case control
    /// A new node that joins the cluster.
    case newcomer

    static let choices: [FaultVictim] = [.owner, .follower, .control]
    static let names = choices.map(\.rawValue).joined(separator: ", ")

    var title: String { self == .control ? "control leader" : rawValue }
}
