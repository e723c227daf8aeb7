import HistoryChecker
import Primitives

/// The longest silences of clients, in milliseconds.
struct FaultSilence: Equatable {
    /// The longest time between two acknowledgements, for each relevant publisher (or room).
    var publishers: [Double] = []
    /// The longest time between two messages, for each relevant subscriber (or room).
    var subscribers: [Double] = []
    /// The same for the publishers of the nodes that stayed ready, and for the subscribers that began at the victim.
    var readyPublishers: [Double] = []
    var victimSubscribers: [Double] = []

    init() {}

    /// The 99th percentile of the publishers or of the subscribers, whichever is longer, in milliseconds.
    var p99: Double? { [publishers, subscribers].compactMap { percentile(99, of: $0) }.max() }

    /// Returns the longest gap between `times` that overlaps with `began...end`, in milliseconds. A gap that started
    /// before `began` counts from its start.
    static func longest(_ times: [UInt64], _ began: UInt64, _ end: UInt64) -> Double {
        var last = times.last { $0 <= began } ?? began
        var longest: UInt64 = 0
        for time in times where time > began && time <= end {
            longest = max(longest, time - last)
            last = max(last, time)
        }
        return Double(max(longest, end > last ? end - last : 0)) / 1e6
    }

    /// Collects the silences of clients at the nodes that should be healthy in this round.
    init(_ round: FaultRound.Result, _ load: FailoverLoad) {
        let layout = load.layout
        var acknowledged = [[UInt64]](repeating: [], count: layout.publishers.count)
        for record in load.publishes where record.outcome == .ok {
            acknowledged[Int(record.process) - 1].append(record.returned.nanoseconds)
        }
        var received = [[UInt64]](repeating: [], count: layout.subscribers.count)
        for record in load.observations where record.kind == .receive {
            received[Int(record.process - RoomSubscriber.firstProcess)].append(record.invoked.nanoseconds)
        }
        publishers = Self.silences(round, layout.publishers, acknowledged)
        subscribers = Self.silences(round, layout.subscribers, received)
        let (began, end) = (round.began.nanoseconds, round.end.nanoseconds)
        for (client, times) in zip(layout.publishers, acknowledged) where round.readyNodes.contains(client.node) {
            readyPublishers.append(Self.longest(times.sorted(), began, end))
        }
        for (client, times) in zip(layout.subscribers, received) where client.node == round.victim {
            victimSubscribers.append(Self.longest(times.sorted(), began, end))
        }
    }

    private static func silences(
        _ round: FaultRound.Result,
        _ clients: [LoadLayout.Client],
        _ times: [[UInt64]]
    ) -> [Double] {
        let (began, end) = (round.began.nanoseconds, round.end.nanoseconds)
        guard round.isMerged else {
            return clients.indices.filter { round.healthy[clients[$0].room].contains(clients[$0].node) }
                .map { longest(times[$0].sorted(), began, end) }
        }
        return round.healthy.indices.map { room in
            let all = clients.indices.filter { clients[$0].room == room }.flatMap { times[$0] }
            return longest(all.sorted(), began, end)
        }
    }

    /// Returns the number of publishes that were sent and acknowledged during the fault at nodes without a majority.
    static func wronglyAcknowledged(_ round: FaultRound.Result, _ load: FailoverLoad) -> Int {
        // Publishes that were in flight when the fault began may still be acknowledged.
        let from = round.whole.lowerBound + .milliseconds(200)
        return load.publishes.count { record in
            let client = load.layout.publishers[Int(record.process) - 1]
            return record.outcome == .ok && record.invoked >= from && record.returned < round.whole.upperBound
                && round.shunned[client.room].contains(client.node)
        }
    }
}
