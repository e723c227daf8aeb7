import Histogram

/// What a generator process has to do from now on.
struct CrowdPlan: Codable {
    var ports: [UInt16]
    var roomSize: Int
    var messageSize: Int
    var connections = 0
    /// Both per second.
    var connectRate = 0.0
    var publishRate = 0.0
}

/// Latencies that can be passed between processes and added up. Values are rounded up by less than 2 %.
struct LatencyCounts: Codable {
    private var counts: [UInt64: UInt64] = [:]

    mutating func record(_ nanoseconds: UInt64) {
        let droppedBits = max(0, UInt64.bitWidth - nanoseconds.leadingZeroBitCount - 7)
        counts[nanoseconds | (1 << droppedBits - 1), default: 0] += 1
    }

    mutating func add(_ other: LatencyCounts) { counts.merge(other.counts, uniquingKeysWith: +) }

    var count: UInt64 { counts.values.reduce(0, +) }

    var summary: LatencySummary {
        var histogram = LatencySummary.makeHistogram()
        for (value, count) in counts { histogram.record(value, count: count) }
        return LatencySummary(histogram)
    }
}

/// What clients have seen during some time.
struct CrowdTally: Codable {
    var handshakes = LatencyCounts()
    var subscribes = LatencyCounts()
    var messages = LatencyCounts()
    var acknowledgements = LatencyCounts()
    var pings = LatencyCounts()
    var delivery = DeliveryCounts()
    /// Attempts to connect, and those that have led to a subscription.
    var dialled: UInt64 = 0
    var joined: UInt64 = 0
    /// Subscriptions that found their room in another epoch than its first member did.
    var foreignEpochs: UInt64 = 0
    /// Subscribed connections that were lost.
    var closed: UInt64 = 0
    /// Publishes that were due, whether or not their client could send them.
    var published: UInt64 = 0
    var bytes: UInt64 = 0

    mutating func add(_ other: CrowdTally) {
        handshakes.add(other.handshakes)
        subscribes.add(other.subscribes)
        messages.add(other.messages)
        acknowledgements.add(other.acknowledgements)
        pings.add(other.pings)
        delivery += other.delivery
        dialled += other.dialled
        joined += other.joined
        foreignEpochs += other.foreignEpochs
        closed += other.closed
        published += other.published
        bytes += other.bytes
    }
}

/// A generator's answer to a plan: the tally since its last answer, and its clients' current state.
struct CrowdStatus: Codable {
    var tally = CrowdTally()
    var subscribed = 0
    var publishesInFlight = 0
    var overduePings = 0
    /// Deliveries of stored messages that have not arrived yet.
    var undelivered: UInt64 = 0
}
