import HistoryChecker
import Primitives

import struct Histogram.Histogram

/// A single kill under open-loop load: of a node, or of Redis's master. The round has its own rooms. It ends when the
/// killed process is back, all messages are acknowledged, and the history is checked.
struct FailoverRound {
    struct Load {
        var rooms = 16
        /// The time between two messages of a room, in nanoseconds.
        var interval: UInt64 = 20_000_000
        var size = 128
        var settle = 1.0
        /// Seconds until the restart. They start with the kill, or for Redis when messages are acknowledged again.
        var restartAfter = 1.0
    }

    struct Result {
        var victim: String
        /// The longest silence of any room, and that of the median room, in milliseconds.
        var longest: Double
        var medianRoom: Double
        var roomsOver100: Int
        var readySeconds: Double?
        var attempted: UInt64
        var acknowledged: UInt64
        var latency: Histogram<UInt64>
        var delivery: DeliveryCounts
        var violations: [String]
        var remarks: String
        /// Acknowledgements per second around the kill.
        var timeline: [Double]
        /// The same kill, as seen by a publisher and a subscriber that use Redis directly.
        var raw: Raw?
    }

    struct Raw {
        var longest: Double
        var delivery: DeliveryCounts
        var timeline: [Double]
    }

    var name: String
    var load: Load

    /// Every node has clients, which move to the next one. In cluster mode, the victim also owns one of the rooms.
    func killNode(_ cluster: VencejoCluster, round: Int) throws -> Result {
        let load = try makeLoad(cluster)
        try load.start()
        load.run(seconds: self.load.settle) { false }
        let schedule = FailoverSchedule(kills: 1, settle: 0, restartAfter: self.load.restartAfter)
        let room = load.roomNumbers[round % load.roomNumbers.count].name
        let fault = try schedule.strike(ownerOf: room, orNode: round % cluster.servers.count, load, cluster)
        load.run(seconds: 0.5) { false }
        let end = Clock.now()
        let victim = "n\(fault.node + 1)" + (fault.wasOwner ? ", owner" : "")
        return try finish(load, cluster, fault, victim: victim, end: end, raw: nil)
    }

    func killMaster(_ redis: any RedisDeployment, _ cluster: VencejoCluster) throws -> Result {
        try redis.awaitHealth(seconds: 60)
        let load = try makeLoad(cluster)
        let sentinels = redis.settings.sentinels
        let probe = sentinels.isEmpty ? nil : SentinelProbe(sentinels: sentinels, interval: self.load.interval)
        try load.start()
        load.run(seconds: 10) { probe?.isRunning ?? true }
        load.run(seconds: self.load.settle) { false }
        let victim = try redis.master()
        load.run(seconds: 0.2) { false }
        var fault = FailoverSchedule.Fault(node: 0, wasOwner: true, killed: Clock.instant(), restarted: .zero)
        victim.server.strike()
        // Acknowledgements that were already on their way do not show a recovery.
        load.run(seconds: 90) { load.isAcknowledged(since: fault.killed + .seconds(1)) }
        load.run(seconds: self.load.restartAfter) { false }
        fault.restarted = Clock.instant()
        try victim.server.start()
        try victim.awaitAnswer()
        fault.ready = Clock.instant()
        load.run(seconds: 0.5) { false }
        let (heard, end) = (probe?.stop(), Clock.now())
        let raw = try heard.map { try summarize($0, fault, end: end) }
        return try finish(load, cluster, fault, victim: victim.server.name, end: end, raw: raw)
    }

    private func summarize(_ heard: SentinelProbe.Result, _ fault: FailoverSchedule.Fault, end: UInt64) throws -> Raw {
        guard !heard.heard.isEmpty else { throw BenchError("nothing was received from Redis itself") }
        return Raw(
            longest: FaultSilence.longest(heard.heard, fault.killed.nanoseconds, end),
            delivery: heard.delivery,
            timeline: Timeline.rates(of: heard.heard, around: fault.killed.nanoseconds, until: end)
        )
    }

    private func makeLoad(_ cluster: VencejoCluster) throws -> FailoverLoad {
        try FailoverLoad(
            cluster: cluster,
            name: name,
            roomCount: load.rooms,
            interval: load.interval,
            size: load.size
        )
    }

    private func finish(
        _ load: FailoverLoad,
        _ cluster: VencejoCluster,
        _ fault: FailoverSchedule.Fault,
        victim: String,
        end: UInt64,
        raw: Raw?
    ) throws -> Result {
        try load.drain()
        var history = load.history()
        let silences = HistoryChecker.longestSilences(of: history, window: fault.killed..<Instant.distantFuture)
        let lengths = silences.map { Double($0.length.nanoseconds) / 1e6 }
        let acknowledgements = history.records.filter { $0.kind == .publish && $0.outcome == .ok }
        let timeline = Timeline.rates(
            of: acknowledgements.map(\.returned.nanoseconds).sorted(),
            around: fault.killed.nanoseconds,
            until: end
        )
        var logs = try ReadBack(cluster: cluster).read(load.roomNumbers, epochs: &history.epochs)
        // Cluster mode never takes a message back, so there all epochs are checked as they are.
        let withdrawn = cluster.file.redis == nil ? 0 : RedisFailoverHistory.join(&history, &logs)
        let checked = FailoverLoad.check(history, logs)
        return Result(
            victim: victim,
            longest: lengths.max() ?? 0,
            medianRoom: median(lengths) ?? 0,
            roomsOver100: lengths.filter { $0 > 100 }.count,
            readySeconds: fault.ready.map { ($0 - fault.restarted).seconds },
            attempted: UInt64(load.publishCount),
            acknowledged: UInt64(checked.statistics.acknowledged),
            latency: load.latency,
            delivery: DeliveryCounts(checked),
            violations: breaches(of: checked),
            remarks: "\(checked.statistics.received) received, \(load.repeats) repeats, \(load.reconnects) reconnects"
                + (withdrawn > 0 ? ", \(withdrawn) seen before Redis lost them" : ""),
            timeline: timeline,
            raw: raw
        )
    }
}
