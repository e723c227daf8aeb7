import ClusterConfiguration
import Keys
import PeerProtocol
import Primitives
import Rooms
import SystemOpenSSL

extension SharedSettings {
    /// The shared settings in a node's own configuration.
    package init(_ configuration: ClusterConfiguration) {
        let keys = configuration.keys
        self.init(
            namespaces: NamespaceTable(configuration),
            replicationFactor: configuration.replicationFactor,
            keyMemory: MemoryLimit(
                bytes: Int64(keys.maxMemory),
                policy: KeyspaceConfiguration.MemoryPolicy(rawValue: keys.maxMemoryPolicy.rawValue) ?? .noEviction
            ),
            keyCategories: KeyCategories(
                configuration.keyCategories.map {
                    KeyCategory(
                        name: $0.label,
                        prefix: Array($0.prefix.utf8),
                        timeToLive: Int64($0.timeToLive.milliseconds),
                        maxTimeToLive: Int64($0.maxTimeToLive.milliseconds),
                        spread: Int64($0.spread),
                        rules: InvalidationRules(patterns: $0.patterns, dependencies: $0.dependencies, rooms: $0.rooms)
                    )
                }
            ),
            answersKeysEarly: keys.ack == .owner,
            idempotencyLimit: configuration.limits.idempotencyMemory,
            scriptInstructions: keys.scriptInstructions,
            digests: SharedSettings.digests(configuration)
        )
    }

    /// The digests are on the disks of all nodes, and some of the values are secrets. The key keeps others from
    /// guessing them.
    private static func digests(_ configuration: ClusterConfiguration) -> [String: UInt64] {
        let key = Array(configuration.cluster.secret.text.utf8)
        var digests: [String: UInt64] = [:]
        for (name, value) in configuration.comparedValues {
            guard let code = try? Digest.hmacSHA256(key: key, message: Array("\(name)\0\(value)".utf8)) else {
                continue
            }
            digests[name] = code.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
        }
        return digests
    }

    /// A setting whose value in this node's configuration differs from the cluster's, in `cluster.toml` syntax.
    struct Difference {
        var setting: String
        /// Nil if the values are not known or must not be shown.
        var values: (file: String, cluster: String)?
    }

    /// Compares a node's file with what the cluster has agreed on.
    func differences(from agreed: SharedSettings) -> [Difference] {
        var differences: [Difference] = []
        func compare<Value: Equatable>(_ setting: String, _ own: Value, _ other: Value, _ text: (Value) -> String) {
            if own != other { differences.append(Difference(setting: setting, values: (text(own), text(other)))) }
        }
        compare("cluster.replication_factor", replicationFactor, agreed.replicationFactor) { "\($0)" }
        compare("keys.max_memory", keyMemory.bytes, agreed.keyMemory.bytes) { SharedSettings.size(UInt64($0)) }
        compare("keys.max_memory_policy", keyMemory.policy, agreed.keyMemory.policy) { SettingText.quote($0.rawValue) }
        compare("keys.ack", answersKeysEarly, agreed.answersKeysEarly) { $0 ? "\"owner\"" : "\"quorum\"" }
        compare("keys.script_instructions", scriptInstructions, agreed.scriptInstructions) { "\($0)" }
        let (limits, others) = (namespaces.limits, agreed.namespaces.limits)
        compare("limits.rooms_per_partition", limits.roomsPerPartition, others.roomsPerPartition) { "\($0)" }
        compare("limits.producers_per_room", limits.producersPerRoom, others.producersPerRoom) { "\($0)" }
        compare("limits.idempotency_memory", UInt64(idempotencyLimit), UInt64(agreed.idempotencyLimit)) {
            SharedSettings.size($0)
        }
        compare("limits.idempotency_window", limits.keyWindow, others.keyWindow, SharedSettings.duration)

        pair(namespaces.policies, agreed.namespaces.policies, \.prefix) { prefix, own, other in
            let name = "namespace[\(SharedSettings.quote(prefix))]"
            guard let own, let other else { return compare(name, own != nil, other != nil, SharedSettings.presence) }
            compare("\(name).class", own.deliveryClass, other.deliveryClass) { SettingText.quote($0.name) }
            compare("\(name).store_redis_publishes", own.storesRedisPublishes, other.storesRedisPublishes) { "\($0)" }
            compare("\(name).priority", own.priority, other.priority) { SettingText.quote("\($0)") }
            compare("\(name).retention.time", own.retentionMilliseconds, other.retentionMilliseconds) {
                SharedSettings.duration($0)
            }
            compare("\(name).retention.count", own.retentionCount, other.retentionCount) { "\($0)" }
            compare("\(name).retention.bytes", own.retentionBytes, other.retentionBytes, SharedSettings.size)
            compare("\(name).message_ttl", own.messageTimeToLive, other.messageTimeToLive, SharedSettings.duration)
            compare("\(name).editable", own.edits != nil, other.edits != nil) { "\($0)" }
            guard let mine = own.edits, let theirs = other.edits else { return }
            compare("\(name).client_edits", mine.allowsSenders, theirs.allowsSenders) { "\($0)" }
            compare("\(name).max_folded_size", UInt64(mine.maxBytes), UInt64(theirs.maxBytes), SharedSettings.size)
        }
        pair(keyCategories.rows, agreed.keyCategories.rows, \.prefix) { prefix, own, other in
            let name = "key_category[\(SharedSettings.quote(prefix))]"
            guard let own, let other else { return compare(name, own != nil, other != nil, SharedSettings.presence) }
            compare("\(name).name", own.name, other.name, SettingText.quote)
            compare("\(name).ttl", own.timeToLive, other.timeToLive) { SharedSettings.duration(UInt64($0)) }
            compare("\(name).max_ttl", own.maxTimeToLive, other.maxTimeToLive) { SharedSettings.duration(UInt64($0)) }
            compare("\(name).ttl_spread", own.spread, other.spread) { "\($0)" }
            compare("\(name).patterns", own.rules.patterns, other.rules.patterns) { "\($0)" }
            compare("\(name).depends_on", own.rules.dependencies, other.rules.dependencies) { "\($0)" }
            compare("\(name).invalidated_by", own.rules.rooms, other.rules.rooms) { "\($0)" }
        }
        // The digests are keyed with the secret, so they all differ while it is being rotated.
        if let other = agreed.digests["cluster.secret"], other != digests["cluster.secret"] {
            return differences + [Difference(setting: "cluster.secret")]
        }
        // Another version may compare other settings.
        for (name, digest) in digests.sorted(by: { $0.key < $1.key }) {
            guard let other = agreed.digests[name], other != digest else { continue }
            differences.append(Difference(setting: name.replacing(ClusterConfiguration.sortedSuffix, with: "")))
        }
        return differences
    }

    /// Calls `compare` for each prefix whose rows differ.
    private func pair<Row: Equatable>(
        _ own: [Row],
        _ others: [Row],
        _ prefix: (Row) -> [UInt8],
        _ compare: ([UInt8], Row?, Row?) -> Void
    ) {
        guard own != others else { return }
        let rows = Dictionary(own.map { (prefix($0), $0) }) { first, _ in first }
        let otherRows = Dictionary(others.map { (prefix($0), $0) }) { first, _ in first }
        let names = Set(rows.keys).union(otherRows.keys).filter { rows[$0] != otherRows[$0] }
        for name in names.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            compare(name, rows[name], otherRows[name])
        }
    }

    private static func quote(_ prefix: [UInt8]) -> String {
        SettingText.quote(String(decoding: prefix, as: UTF8.self))
    }
    private static func size(_ bytes: UInt64) -> String { SettingText.quote(SettingText.size(Int(clamping: bytes))) }
    private static func presence(_ isThere: Bool) -> String { isThere ? "listed" : "not listed" }

    private static func duration(_ milliseconds: UInt64) -> String {
        SettingText.quote(SettingText.duration(.milliseconds(milliseconds)))
    }
}

extension DeliveryClass {
    /// As in `cluster.toml`.
    fileprivate var name: String { self == .bestEffort ? "best_effort" : "\(self)" }
}
