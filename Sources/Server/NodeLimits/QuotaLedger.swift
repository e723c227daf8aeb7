import PeerProtocol
import Primitives
import Sessions

/// One node's view of how the cluster uses its quotas: its own clients, and what its peers have reported. Admission is
/// decided from this view alone, so it waits for no other node and writes nothing.
///
/// Reports must arrive in order, and may only be lost together with their link.
struct QuotaLedger: Sendable {
    static let reportInterval = Interval.milliseconds(20)
    /// The clients of a peer that is silent for this long no longer count, so that they can connect elsewhere.
    static let peerTimeout = Interval.seconds(2)
    private static let heartbeatInterval = Interval.milliseconds(250)
    private static let reportBytes = 48 << 10
    /// If a peer's unsent changes outnumber the current counts by this much, it gets only the current counts.
    private static let extraChangesMax = 65_536

    private struct Peer {
        var connections: [QuotaKey: Int] = [:]
        /// Nil while the peer is silent. It then gets nothing but heartbeats.
        var lastHeard: Instant?
        var nextHeartbeat = Instant.zero
        var startsOver = false
        /// The quota keys that changed since the last report to the peer, oldest first, and the amounts spent against
        /// rate limits.
        var changed: [QuotaKey] = []
        var spent: [QuotaKey: UInt64] = [:]

        mutating func noteChange(of key: QuotaKey, spending amount: UInt64) {
            guard lastHeard != nil else { return }
            if spent.updateValue(spent[key, default: 0] + amount, forKey: key) == nil { changed.append(key) }
        }

        mutating func startOver(with own: [QuotaKey: Int]) {
            startsOver = true
            changed = Array(own.keys)
            spent = own.mapValues { _ in 0 }
        }

        mutating func report(of own: [QuotaKey: Int], at now: Instant) -> QuotaUsage? {
            if let heard = lastHeard, heard + peerTimeout <= now { (lastHeard, changed, spent) = (nil, [], [:]) }
            if changed.count > own.count + extraChangesMax { startOver(with: own) }
            guard startsOver || !changed.isEmpty || nextHeartbeat <= now else { return nil }
            var usage = QuotaUsage(startsOver: startsOver)
            var bytes = 0
            for key in changed {
                bytes += key.name.count + 12
                guard bytes <= reportBytes else { break }
                let amount = spent.removeValue(forKey: key) ?? 0
                usage.rows.append(QuotaUsage.Row(key, amount: key.kind.isRate ? amount : UInt64(own[key] ?? 0)))
            }
            changed.removeFirst(usage.rows.count)
            startsOver = false
            nextHeartbeat = now + heartbeatInterval
            return usage
        }
    }

    /// Sums amounts by whole seconds, for operators.
    private struct Meter {
        var second: UInt64 = 0
        var current: UInt64 = 0
        var previous: UInt64 = 0

        mutating func add(_ amount: UInt64, at now: Instant) {
            if case let next = now.nanoseconds / 1_000_000_000, next > second {
                (second, current, previous) = (next, 0, next == second + 1 ? current : 0)
            }
            current &+= amount
        }
    }

    private var own: [QuotaKey: Int] = [:]
    private var peers: [NodeID: Peer] = [:]
    private var buckets = RateBuckets<QuotaKey>()
    private var meters: [QuotaKey: Meter] = [:]

    // MARK: Connections

    func connections(of key: QuotaKey) -> Int {
        peers.values.reduce(own[key] ?? 0) { $0 + ($1.lastHeard == nil ? 0 : $1.connections[key] ?? 0) }
    }

    /// Takes time in proportion to the number of users.
    var allConnections: [QuotaKey: Int] {
        peers.values.filter { $0.lastHeard != nil }.reduce(into: own) { $0.merge($1.connections, uniquingKeysWith: +) }
    }

    /// Counts a connection against all the quotas. If one is exhausted, counts nothing and returns its key.
    mutating func connect(_ limits: [(key: QuotaKey, limit: Int)]) -> QuotaKey? {
        if let full = limits.first(where: { connections(of: $0.key) >= $0.limit }) { return full.key }
        for (key, _) in limits {
            own[key, default: 0] += 1
            noteChange(of: key)
        }
        return nil
    }

    mutating func disconnect(_ keys: [QuotaKey]) {
        for key in keys {
            guard let count = own[key] else { preconditionFailure("an uncounted connection was closed") }
            own[key] = count > 1 ? count - 1 : nil
            noteChange(of: key)
        }
    }

    // MARK: Rates

    /// Takes `count` tokens from every bucket. If one has too few, takes nothing and returns its key.
    mutating func publish(_ rates: [(key: QuotaKey, rate: RateLimit)], count: Int = 1, at now: Instant) -> QuotaKey? {
        let empty = rates.first { !buckets.hasToken($0.rate, count: count, for: $0.key, at: now) }
        if let empty { return empty.key }
        for (key, rate) in rates {
            spend(rate.interval * UInt64(count), of: key, at: now)
            noteChange(of: key, spending: rate.interval * UInt64(count))
        }
        return nil
    }

    /// The publications to a namespace in the last whole second.
    func publications(of key: QuotaKey, _ rate: RateLimit, at now: Instant) -> Int {
        var meter = meters[key] ?? Meter()
        meter.add(0, at: now)
        return Int(clamping: meter.previous / rate.interval)
    }

    /// Nodes that spend the same tokens run into debt, which keeps the average at the quota. Each can overspend by a
    /// bucket, which holds a second's worth.
    private mutating func spend(_ nanoseconds: UInt64, of key: QuotaKey, at now: Instant) {
        let longest = Interval(nanoseconds: UInt64(peers.count + 1) * 2_000_000_000)
        buckets.charge(nanoseconds, to: key, longest: longest, at: now)
        if key.kind == .namespacePublishes { meters[key, default: Meter()].add(nanoseconds, at: now) }
    }

    // MARK: Peers

    private mutating func noteChange(of key: QuotaKey, spending amount: UInt64 = 0) {
        var index = peers.startIndex
        while index != peers.endIndex {
            peers.values[index].noteChange(of: key, spending: amount)
            index = peers.index(after: index)
        }
    }

    func counts(_ node: NodeID) -> Bool { peers[node]?.lastHeard != nil }

    /// A link has been established or lost. Both of its ends start over.
    mutating func link(to node: NodeID, isUp: Bool) { peers[node] = isUp ? Peer() : nil }

    mutating func receive(_ usage: QuotaUsage, from node: NodeID, at now: Instant) {
        for row in usage.rows where row.key.kind.isRate { spend(row.amount, of: row.key, at: now) }
        guard var peer = peers.removeValue(forKey: node) else { return }
        if peer.lastHeard == nil { peer.startOver(with: own) }
        peer.lastHeard = now
        if usage.startsOver { peer.connections = [:] }
        for row in usage.rows where !row.key.kind.isRate {
            peer.connections[row.key] = row.amount == 0 ? nil : Int(UInt32(clamping: row.amount))
        }
        peers[node] = peer
    }

    /// Returns what to send to the peers. Call it once per `reportInterval`.
    mutating func reports(at now: Instant) -> [(node: NodeID, usage: QuotaUsage)] {
        let own = own
        return peers.keys.sorted().compactMap { node in peers[node]?.report(of: own, at: now).map { (node, $0) } }
    }
}
