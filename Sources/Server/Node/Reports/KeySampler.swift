import Admin
import BackupEngine
import Broker
import EventLoops
import Hubs
import Keys
import Locks
import NodeMonitoring
import Primitives
import RESP

/// Samples the Redis keys for long lists and for typical TTLs, to help explain an active alert about Redis traffic or
/// memory.
final class KeySampler: Sendable {
    private typealias Command = (database: Int, words: [[UInt8]])

    /// The kinds of traffic (`TrafficMeasure`) that call for a sample, if an alert such as `TrafficFell` has one in its
    /// `kind` label. The alerts `KeysMemoryHigh` and `KeysMemoryFull` always call for a sample.
    private static let kinds = [
        "redis_workers", "redis_commands", "cache_hits", "cache_misses", "expiries", "keys", "keys_memory",
    ]
    /// The most keys that a sample looks up with `LLEN`, and again with `PTTL`. Samples are small and rare, because
    /// their lookups inflate the metric of cache hits.
    private static let lookupsMax = 30
    /// The least time between two samples while an alert is active.
    private static let interval = Interval.seconds(120)
    /// The most lists, and the most key prefixes, that a sample's text names.
    private static let shownMax = 3

    private let inboxes: ShardInboxes
    /// The number of key partitions.
    private let partitions: Int
    private let current = RankedLock(.registry, KeySample?.none)

    init(_ inboxes: ShardInboxes, partitions: Int) { (self.inboxes, self.partitions) = (inboxes, partitions) }

    /// The latest sample. Nil while no active alert calls for one.
    var finding: KeySample? { current.withLock { $0 } }

    /// Takes a new sample if one of the active alerts calls for it and `interval` has passed. If none calls for it,
    /// discards the last sample.
    func sample(for conditions: [ActiveCondition]) async {
        let condition = conditions.first {
            $0.name.hasPrefix("KeysMemory") || KeySampler.kinds.contains($0.labels["kind"] ?? "")
        }
        guard let condition else { return current.withLock { $0 = nil } }
        let now = MonotonicClock.now()
        if let finding, now - finding.time < KeySampler.interval { return }
        let lengths = await ask("LLEN", ofKeysIn: "COUNT 10000 TYPE list")
        let text = KeySampler.describe(lengths: lengths, timesToLive: await ask("PTTL", ofKeysIn: "COUNT 30"))
        current.withLock { $0 = KeySample(condition: condition.name, text: text, time: now) }
    }

    /// Returns a text that names the longest lists with at least 100 elements, and the median TTL under each of the
    /// most common key prefixes. Keys other than lists appear only by their prefix, because their names may hold
    /// secrets.
    ///
    /// - Parameter timesToLive: the replies to `PTTL`, in milliseconds.
    static func describe(lengths: [(key: [UInt8], value: Int64)], timesToLive: [(key: [UInt8], value: Int64)]) -> String
    {
        func name(_ bytes: some Collection<UInt8>) -> String { String(decoding: bytes.prefix(64), as: UTF8.self) }
        let lists = lengths.filter { $0.value >= 100 }.sorted { $0.value > $1.value }
        var parts = lists.prefix(shownMax).map { "the list \(name($0.key)) has \($0.value) elements" }
        var groups: [String: [Int64]] = [:]
        // -2 stands for a key that is gone, and -1 for one without a TTL.
        for (key, time) in timesToLive where time >= -1 && !lengths.contains(where: { $0.key == key }) {
            let end = key.firstIndex(of: UInt8(ascii: ":"))
            groups[end.map { "keys under \(name(key[...$0]))" } ?? "keys without a prefix", default: []].append(time)
        }
        let largest = groups.sorted { ($1.value.count, $0.key) < ($0.value.count, $1.key) }
        for (group, times) in largest.prefix(shownMax) {
            let median = times.sorted()[times.count / 2]
            let left = median < 10_000 ? "\(median) ms" : "\(median / 1000) s"
            parts.append("\(group) \(median < 0 ? "have no TTL" : "have about \(left) to live")")
        }
        return parts.joined(separator: "; ")
    }

    /// Runs `command` for up to `lookupsMax` keys, and returns each key with its reply. The keys come from the first
    /// page of `SCAN 0 <options>` in each database of each partition.
    private func ask(_ command: String, ofKeysIn options: String) async -> [(key: [UInt8], value: Int64)] {
        let scan = "SCAN 0 \(options)".split(separator: " ").map { Array($0.utf8) }
        var found: [(key: [UInt8], value: Int64)] = []
        for partition in 0..<partitions where found.count < KeySampler.lookupsMax {
            let pages = await read((0..<Keyspace.databaseCount).map { ($0, scan) }, in: partition)
            var lookups: [Command] = []
            for (database, page) in pages.enumerated() {
                let keys = page.elements?.last?.elements?.compactMap(\.bytes) ?? []
                lookups += keys.map { (database, [Array(command.utf8), $0]) }
            }
            lookups = Array(lookups.prefix(KeySampler.lookupsMax - found.count))
            found += zip(lookups, await read(lookups, in: partition)).map { ($0.words[1], $1.number ?? -2) }
        }
        return found
    }

    /// Runs read-only commands in a key partition. Returns their replies, or none if its owner does not answer.
    private func read(_ commands: [Command], in partition: Int) async -> [RESPValue] {
        guard !commands.isEmpty else { return [] }
        var batch = KeyBatch(kind: .commands)
        batch.items = commands.map { .command(database: $0.database, arguments: $0.words) }
        let bytes: [UInt8] = await withCheckedContinuation { [batch = batch.encoded()] continuation in
            inboxes.post(
                .call { runtime in
                    runtime.operatorRequests.ask(runtime.broker.hub, count: 1) { token in
                        runtime.broker.execute(token, keyPartition: partition, batch: batch[...], isReadOnly: true)
                    } done: { answers in
                        guard case .keys(_, .success(.replied(let bytes)))? = answers?.first else {
                            return continuation.resume(returning: [])
                        }
                        continuation.resume(returning: bytes)
                    }
                },
                to: 0
            )
        }
        var parser = RESPReplyParser()
        var position = 0
        var replies = [RESPValue]()
        while let reply = bytes.withUnsafeBytes({ try? parser.next($0, from: &position) }) { replies.append(reply) }
        return replies
    }
}
