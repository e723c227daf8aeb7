import Admin
import Broker
import EventLoops
import Hubs
import Primitives
import Rooms
import Tracing

/// Answers one request for a node's rooms. It counts publishes for a second, and then visits the rooms in batches, so
/// that no turn of a shard takes long.
struct RoomSurvey: Equatable, Sendable {
    private static let batch = 2048

    let node: String
    let partitions: Int
    let order: RoomList.Order
    let limit: Int
    let pattern: RoomPattern?

    /// The answer, and the number of rooms that it took, whether or not they match.
    typealias Findings = (list: RoomList, visited: Int)

    func run(on probes: [ShardProbe]) async throws -> Findings {
        let parts: [Findings] = try await withThrowingTaskGroup(of: Findings.self) { group in
            for probe in probes { group.addTask { try await rooms(of: probe) } }
            return try await group.reduce(into: [Findings]()) { $0.append($1) }
        }
        return (RoomList(merging: parts.map { $0.list }, by: order, limit: limit), parts.sum { $0.visited })
    }

    /// The partitions that the answer would cover, in order.
    func ownedPartitions(on probes: [ShardProbe]) async throws -> [Int] {
        var owned: [Int] = []
        for probe in probes {
            owned += try await probe.run { probe -> [Int] in
                (0..<partitions).filter { probe.broker?.isServing(PartitionID(UInt32($0))) == true }
            }
        }
        return owned.sorted()
    }

    private func rooms(of probe: ShardProbe) async throws -> Findings {
        let rates = try await rates(at: probe)
        guard probe.broker != nil else {
            let subscribers = Dictionary(try await probe.run { $0.hub.subscribersByRoom }, uniquingKeysWith: +)
            let names = Set(rates.keys).union(subscribers.keys).filter(isWanted)
            return (RoomList(names.map { row($0, rates, subscribers: subscribers[$0] ?? 0) }), subscribers.count)
        }
        var list = RoomList()
        var names = Set(rates.keys)
        for partition in 0..<partitions {
            guard let owned = try await probe.run({ $0.broker?.rooms(of: PartitionID(UInt32(partition))) }) else {
                continue
            }
            list.partitions.append(partition)
            names.formUnion(owned)
        }
        let wanted = Array(names.lazy.filter(isWanted))
        for start in stride(from: 0, to: wanted.count, by: RoomSurvey.batch) {
            let rows = try await probe.run { probe in
                wanted[start...].prefix(RoomSurvey.batch).compactMap { ownedRow($0, rates, probe.broker) }
            }
            list = RoomList(merging: [list, RoomList(rows)], by: order, limit: limit)
        }
        return (list, names.count)
    }

    /// The traffic per second.
    private func rates(at probe: ShardProbe) async throws -> ShardProbe.Traffic {
        let id = UInt64.random(in: 0...UInt64.max)
        try await probe.run { $0.startMeasuring(id) }
        let start = MonotonicClock.now()
        try? await Task.sleep(for: .seconds(1))
        let traffic = try await probe.run { $0.finishMeasuring(id) }
        let seconds = max(1, (MonotonicClock.now() - start).seconds)
        func perSecond(_ count: Int) -> Int { Int((Double(count) / seconds).rounded(.up)) }
        return traffic.mapValues { ShardProbe.Flow(messages: perSecond($0.messages), bytes: perSecond($0.bytes)) }
    }

    private func isWanted(_ room: RoomName) -> Bool { pattern?.matches(room) ?? true }

    private func row(_ room: RoomName, _ rates: ShardProbe.Traffic, subscribers: Int) -> RoomList.Room {
        var row = RoomList.Room(name: room.description)
        row.rate = rates[room]?.messages ?? 0
        row.byteRate = rates[room]?.bytes ?? 0
        row.subscribers = subscribers
        return row
    }

    private func ownedRow(_ room: RoomName, _ rates: ShardProbe.Traffic, _ broker: Broker?) -> RoomList.Room? {
        guard let broker, let (usage, subscribers) = broker.usage(of: room) else { return nil }
        var row = row(room, rates, subscribers: Int(subscribers))
        row.node = node
        row.partition = Int(broker.partition(of: room).rawValue)
        row.messages = Int(usage.messages)
        (row.logBytes, row.tableBytes, row.scheduledBytes) = (usage.logBytes, usage.tableBytes, usage.scheduledBytes)
        row.bytes = usage.logBytes + usage.tableBytes + usage.scheduledBytes
        return row
    }
}
