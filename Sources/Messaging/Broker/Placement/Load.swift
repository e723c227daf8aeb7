import Keys
import PeerProtocol
import Primitives
import Rooms

/// The rates of operations and bytes that a partition's owner handles. They decay: each turn of about one second has a
/// weight of one quarter.
struct LoadMeter {
    /// The weight that older turns keep in each new turn.
    static let kept = 0.75

    /// Counted since the last turn.
    private var operations: UInt64 = 0
    private var bytes: UInt64 = 0
    private var operationRate = 0.0
    private var byteRate = 0.0

    mutating func count(_ operations: Int, bytes: Int) {
        self.operations &+= UInt64(operations)
        self.bytes &+= UInt64(bytes)
    }

    mutating func turn(after interval: Interval) {
        let seconds = max(0.001, interval.seconds)
        operationRate += (1 - LoadMeter.kept) * (Double(operations) / seconds - operationRate)
        byteRate += (1 - LoadMeter.kept) * (Double(bytes) / seconds - byteRate)
        operations = 0
        bytes = 0
    }

    func load(of partition: PartitionID) -> PartitionLoad {
        PartitionLoad(
            partition: partition,
            operations: UInt64(operationRate.rounded()),
            bytes: UInt64(byteRate.rounded())
        )
    }
}

/// A room and its publishes per second, or a key and the commands per second that name it. The rate is a lower bound.
package struct NameLoad: Equatable, Sendable {
    package var name: [UInt8]
    package var partition: PartitionID
    package var rate: UInt64

    package init(name: [UInt8], partition: PartitionID, rate: UInt64) {
        self.name = name
        self.partition = partition
        self.rate = rate
    }
}

/// The rooms with the most publishes and the keys with the most commands, approximately, in a few rows. This is
/// Space-Saving (Metwally, Agrawal, El Abbadi, "Efficient Computation of Frequent and Top-k Elements in Data Streams",
/// ICDT 2005). A name without a row replaces the row with the lowest count, and starts with that count, which is also
/// stored as the row's error. With n rows, a name with more than 1/n of all uses therefore always has a row, and its
/// count minus its error is never too high. Counts decay like those of `LoadMeter`.
struct FrequentNames {
    static let capacity = 16
    /// Longer names are not counted. Keys may have megabytes.
    static let nameBytesMax = 1024
    /// The most names that are reported.
    static let told = 8

    private struct Row {
        var name: [UInt8]
        var partition: PartitionID
        var count: Double
        var error: Double
    }

    private var rows: [Row] = []

    init() { rows.reserveCapacity(FrequentNames.capacity) }

    /// - Parameter weight: the number of uses that this one stands for.
    mutating func count(_ name: ArraySlice<UInt8>, _ partition: PartitionID, weight: Int) {
        guard name.count <= FrequentNames.nameBytesMax else { return }
        var least = 0
        for index in rows.indices {
            if rows[index].partition == partition, rows[index].name.count == name.count,
                rows[index].name.elementsEqual(name)
            {
                rows[index].count += Double(weight)
                return
            }
            if rows[index].count < rows[least].count { least = index }
        }
        if rows.count < FrequentNames.capacity {
            rows.append(Row(name: Array(name), partition: partition, count: Double(weight), error: 0))
        } else {
            let error = rows[least].count
            // With many names, nearly every one replaces another, whose array it takes over.
            rows[least].name.replaceSubrange(rows[least].name.indices, with: name)
            (rows[least].partition, rows[least].count, rows[least].error) = (partition, error + Double(weight), error)
        }
    }

    /// Returns the names with at least one use per second, busiest first. `interval` is the time since the last turn.
    mutating func turn(after interval: Interval) -> [NameLoad] {
        let seconds = max(0.001, interval.seconds)
        var busiest: [NameLoad] = []
        for row in rows {
            // With a constant rate, the decayed count converges to that of 1 / (1 - kept) turns.
            let rate = (row.count - row.error) * (1 - LoadMeter.kept) / seconds
            guard rate >= 1 else { continue }
            busiest.append(NameLoad(name: row.name, partition: row.partition, rate: UInt64(rate.rounded())))
        }
        busiest.sort { $0.rate != $1.rate ? $0.rate > $1.rate : $0.name.lexicographicallyPrecedes($1.name) }
        for index in rows.indices {
            rows[index].count *= LoadMeter.kept
            rows[index].error *= LoadMeter.kept
        }
        return Array(busiest.prefix(FrequentNames.told))
    }
}

/// The busiest rooms and keys that a shard owns. Only a sample is counted, which keeps the cost at a few comparisons.
struct BusyNames {
    /// One publish in this many is counted.
    static let publishSampling = 8
    /// One batch of Redis commands in this many is decoded for its keys.
    static let batchSampling = 64

    private var names = FrequentNames()
    /// A separate generator, so that sampling does not influence other random decisions.
    private var random: Xoshiro256
    /// As of the last turn.
    private(set) var busiest: [NameLoad] = []

    init(seed: UInt64) { random = Xoshiro256(seed: seed) }

    /// Counts a publish if it is drawn as a sample.
    @inline(__always)
    mutating func sample(_ room: @autoclosure () -> RoomName, _ partition: PartitionID) {
        guard random.next() % UInt64(BusyNames.publishSampling) == 0 else { return }
        names.count(room().bytes, partition, weight: BusyNames.publishSampling)
    }

    /// Counts the keys of a batch if it is drawn as a sample.
    @inline(__always)
    mutating func sample(batch: UnsafeRawBufferPointer, _ partition: PartitionID) {
        if random.next() % UInt64(BusyNames.batchSampling) == 0 { count(batch, partition) }
    }

    @inline(never)
    private mutating func count(_ batch: UnsafeRawBufferPointer, _ partition: PartitionID) {
        KeyBatch.forEachKey(in: batch) { names.count($0[...], partition, weight: BusyNames.batchSampling) }
    }

    mutating func turn(after interval: Interval) { busiest = names.turn(after: interval) }
}

/// The thresholds for hot partitions and uneven loads.
package struct LoadRule: Equatable, Sendable {
    /// The share of its node's load from which a partition is hot.
    package var hotShare = 0.5
    /// The least load of a hot partition, and of a cluster whose nodes are compared (`PartitionLoad.weight`).
    package var hotRate = 1000.0
    /// How long a threshold must be exceeded before it counts.
    package var hotAfter = Interval.seconds(10)
    /// The control leader moves leaderships when the load is uneven.
    package var autoBalance = false

    /// The load is uneven when the most loaded node is this far above the mean, and even again when it has fallen to
    /// `settled`. The distance between the two prevents repeated alarms and moves at the threshold.
    package static let imbalance = 0.2
    package static let settled = 0.15
    /// The minimum time between two moves, so that the transfer is done and the rates have adapted.
    static let pause = Interval.seconds(15)
    /// A partition that was moved is not moved again for this long.
    static let rest = Interval.seconds(150)
    /// The least improvement that justifies a move, as a part of the mean.
    static let gain = 0.02

    package init() {}
}

/// The hot partitions of a node. A partition becomes hot when it has had at least `hotShare` of the node's load, and at
/// least `hotRate`, for `hotAfter`. It stays hot until it has been below half of either for the same time.
package struct HotPartitions: Sendable {
    package enum Change: Equatable, Sendable {
        case hot(PartitionLoad, share: Double)
        case cool(PartitionID)
    }

    private struct Row: Sendable {
        var partition: PartitionID
        /// Since when the partition has met the conditions for the opposite state.
        var since: Instant?
        var isHot = false
    }

    private var rows: [Row] = []

    package init() {}

    package var hot: [PartitionID] { rows.filter(\.isHot).map(\.partition) }

    package mutating func judge(_ loads: [PartitionLoad], now: Instant, _ rule: LoadRule) -> [Change] {
        let total = loads.reduce(0) { $0 + $1.weight }
        func isAbove(_ load: PartitionLoad?, _ factor: Double) -> Bool {
            guard let load else { return false }
            return load.weight >= rule.hotRate * factor && load.weight >= total * rule.hotShare * factor
        }
        for load in loads where isAbove(load, 1) && !rows.contains(where: { $0.partition == load.partition }) {
            rows.append(Row(partition: load.partition))
        }
        var changes: [Change] = []
        for index in rows.indices {
            let load = loads.first { $0.partition == rows[index].partition }
            guard isAbove(load, rows[index].isHot ? 0.5 : 1) != rows[index].isHot else {
                rows[index].since = nil
                continue
            }
            let since = rows[index].since ?? now
            rows[index].since = since
            guard now - since >= rule.hotAfter else { continue }
            rows[index].isHot.toggle()
            rows[index].since = nil
            if rows[index].isHot, let load {
                changes.append(.hot(load, share: load.weight / max(1, total)))
            } else {
                changes.append(.cool(rows[index].partition))
            }
        }
        rows.removeAll { !$0.isHot && $0.since == nil }
        return changes
    }
}
