import Primitives

/// Settings of `CONFIG SET` that commands use. They are set through the log, so that all replicas agree.
package struct KeyspaceConfiguration: Equatable, Sendable {
    /// `notify-keyspace-events`.
    package var notifications: KeyNotification.Kind = []
    /// Limits up to which values are packed (see `PackingLimits`). That of lists only decides what `OBJECT ENCODING`
    /// reports, because their nodes have a size of their own.
    package var listMaxListpackSize: Int64 = -2
    package var setMaxIntsetEntries: Int64 = 512
    package var setMaxListpackEntries: Int64 = 128
    package var setMaxListpackValue: Int64 = 64
    package var hashMaxListpackEntries: Int64 = 128
    package var hashMaxListpackValue: Int64 = 64
    package var zsetMaxListpackEntries: Int64 = 128
    package var zsetMaxListpackValue: Int64 = 64
    /// The limits of a stream's node. `MAXLEN ~` removes whole nodes.
    package var streamNodeMaxEntries: Int64 = 100
    package var streamNodeMaxBytes: Int64 = 4096
    /// The length in bytes up to which a HyperLogLog stays sparse.
    package var hllSparseMaxBytes: Int64 = 3000
    /// The length in bytes of the longest string that a command may make.
    package var protoMaxBulkLength: Int64 = 512 << 20
    /// The limit on `memoryEstimate` in bytes, above which the policy applies; 0: no limit.
    package var maxMemory: Int64 = 0
    package var maxMemoryPolicy = MemoryPolicy.noEviction
    /// The number of keys that are compared to find one that has not been used for long.
    package var maxMemorySamples: Int64 = 5
    /// How slowly the frequency of a key rises with its uses (LFU).
    package var lfuLogFactor: Int64 = 10
    /// The number of minutes without a use after which the frequency falls by one; 0: it does not fall.
    package var lfuDecayTime: Int64 = 1

    /// Which keys are evicted when memory is needed.
    package enum MemoryPolicy: String, CaseIterable, Sendable {
        case volatileLRU = "volatile-lru"
        case volatileLFU = "volatile-lfu"
        case volatileRandom = "volatile-random"
        case volatileTTL = "volatile-ttl"
        case allKeysLRU = "allkeys-lru"
        case allKeysLFU = "allkeys-lfu"
        case allKeysRandom = "allkeys-random"
        case noEviction = "noeviction"

        /// Only keys with a time to live are evicted.
        var isVolatile: Bool {
            switch self {
            case .volatileLRU, .volatileLFU, .volatileRandom, .volatileTTL: true
            case .allKeysLRU, .allKeysLFU, .allKeysRandom, .noEviction: false
            }
        }
        /// True if the policy depends on when keys were used.
        var isLRU: Bool { self == .volatileLRU || self == .allKeysLRU }
        /// True if the policy depends on how often keys are used.
        var isLFU: Bool { self == .volatileLFU || self == .allKeysLFU }
        /// The feature level that introduced this policy.
        package var level: UInt16 { isLFU ? FeatureLevel.keyspaceV2 : FeatureLevel.initial }
    }

    package init() {}

    func notifies(_ kind: KeyNotification.Kind) -> Bool {
        !notifications.isDisjoint(with: kind) && !notifications.isDisjoint(with: [.keyspace, .keyevent])
    }
}

// MARK: - CONFIG

extension KeyspaceConfiguration {
    /// A number in `CONFIG`, with the limits of Redis 7.0.
    private struct Parameter: Sendable {
        var name: String
        /// The name before Redis 7.
        var oldName: String?
        var field: any WritableKeyPath<KeyspaceConfiguration, Int64> & Sendable
        var bounds: ClosedRange<Int64>
        /// Accepts units, such as `64mb`.
        var isMemory: Bool
        /// The feature level that introduced this parameter.
        var level: UInt16

        init(
            _ name: String,
            _ field: any WritableKeyPath<KeyspaceConfiguration, Int64> & Sendable,
            _ bounds: ClosedRange<Int64> = 0...Int64.max,
            isMemory: Bool = false,
            oldName: String? = nil,
            level: UInt16 = FeatureLevel.initial
        ) {
            self.name = name
            self.oldName = oldName
            self.field = field
            self.bounds = bounds
            self.isMemory = isMemory
            self.level = level
        }
    }

    private static let notificationsName = "notify-keyspace-events"
    private static let policyName = "maxmemory-policy"

    private static let parameters: [Parameter] = [
        Parameter(
            "list-max-listpack-size",
            \.listMaxListpackSize,
            Int64(Int32.min)...Int64(Int32.max),
            oldName: "list-max-ziplist-size"
        ),
        Parameter("set-max-intset-entries", \.setMaxIntsetEntries),
        Parameter("hash-max-listpack-entries", \.hashMaxListpackEntries, oldName: "hash-max-ziplist-entries"),
        Parameter("hash-max-listpack-value", \.hashMaxListpackValue, isMemory: true, oldName: "hash-max-ziplist-value"),
        Parameter("zset-max-listpack-entries", \.zsetMaxListpackEntries, oldName: "zset-max-ziplist-entries"),
        Parameter("zset-max-listpack-value", \.zsetMaxListpackValue, isMemory: true, oldName: "zset-max-ziplist-value"),
        Parameter("stream-node-max-entries", \.streamNodeMaxEntries),
        Parameter("stream-node-max-bytes", \.streamNodeMaxBytes, isMemory: true),
        // Redis has no upper limit here. A replica that fills gigabytes for one SETRANGE could not answer other clients
        // meanwhile.
        Parameter("proto-max-bulk-len", \.protoMaxBulkLength, (1 << 20)...(512 << 20), isMemory: true),
        Parameter("maxmemory", \.maxMemory, isMemory: true),
        // The upper limit bounds the work of one eviction.
        Parameter("maxmemory-samples", \.maxMemorySamples, 1...64),
        Parameter("hll-sparse-max-bytes", \.hllSparseMaxBytes, isMemory: true, level: FeatureLevel.hyperLogLog),
        Parameter("lfu-log-factor", \.lfuLogFactor, 0...Int64(Int32.max), level: FeatureLevel.keyspaceV2),
        Parameter("lfu-decay-time", \.lfuDecayTime, 0...Int64(Int32.max), level: FeatureLevel.keyspaceV2),
        Parameter("set-max-listpack-entries", \.setMaxListpackEntries, level: FeatureLevel.redis8Commands),
        Parameter("set-max-listpack-value", \.setMaxListpackValue, level: FeatureLevel.redis8Commands),
    ]

    /// The names of these settings in `CONFIG`, in lower case. Old names are included, as in Redis.
    package static let names = names(level: .max)

    /// The names available at a feature level.
    static func names(level: UInt16) -> [String] {
        [notificationsName, policyName]
            + parameters(level: level).flatMap { [$0.name] + ($0.oldName.map { [$0] } ?? []) }
    }

    private static func parameters(level: UInt16) -> [Parameter] { parameters.filter { $0.level <= level } }

    private static func find(_ name: String) -> Parameter? {
        parameters.first { $0.name == name || $0.oldName == name }
    }

    /// Returns the value for `CONFIG GET`, or nil if the name is not one of `names`.
    package func value(of name: String) -> String? {
        if name == KeyspaceConfiguration.notificationsName { return notifications.text }
        if name == KeyspaceConfiguration.policyName { return maxMemoryPolicy.rawValue }
        return KeyspaceConfiguration.find(name).map { String(self[keyPath: $0.field]) }
    }

    package enum Refusal: Error, Equatable, Sendable {
        case unknownName
        /// The text after `CONFIG SET failed (possibly related to argument 'x') - ` in Redis's error.
        case badValue(String)
    }

    package mutating func set(_ name: String, to text: String, level: UInt16) throws(Refusal) {
        if name == KeyspaceConfiguration.notificationsName {
            guard let kind = KeyNotification.Kind(text: text) else {
                throw .badValue("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
            }
            notifications = kind
            return
        }
        if name == KeyspaceConfiguration.policyName {
            guard let policy = MemoryPolicy(rawValue: text.lowercased()), policy.level <= level else {
                let all = MemoryPolicy.allCases.filter { $0.level <= level }
                let names = all.map(\.rawValue).joined(separator: ", ")
                throw .badValue("argument(s) must be one of the following: \(names)")
            }
            maxMemoryPolicy = policy
            return
        }
        guard let parameter = KeyspaceConfiguration.find(name), parameter.level <= level else { throw .unknownName }
        let number = parameter.isMemory ? Decimal.memory(Array(text.utf8)) : Decimal.integer(Array(text.utf8))
        guard let number else {
            throw .badValue(
                parameter.isMemory ? "argument must be a memory value" : "argument couldn't be parsed into an integer"
            )
        }
        guard parameter.bounds.contains(number) else {
            let bounds = parameter.bounds
            throw .badValue("argument must be between \(bounds.lowerBound) and \(bounds.upperBound) inclusive")
        }
        self[keyPath: parameter.field] = number
    }

    // MARK: Snapshot

    /// A bit beside those of the notifications. Without it, the parameters after level 3 have their defaults and are
    /// left out.
    private static let extendedBit: UInt32 = 1 << 31

    private static func storedParameters(level: UInt16, isExtended: Bool) -> [Parameter] {
        parameters(level: isExtended ? level : min(level, FeatureLevel.keyspaceV3))
    }

    func encode(into writer: inout ByteWriter, level: UInt16) {
        let isExtended = Self.parameters.contains {
            $0.level > FeatureLevel.keyspaceV3 && self[keyPath: $0.field] != Self()[keyPath: $0.field]
        }
        writer.write(notifications.rawValue | (isExtended ? Self.extendedBit : 0))
        writer.writeString(maxMemoryPolicy.rawValue)
        for parameter in Self.storedParameters(level: level, isExtended: isExtended) {
            writer.write(self[keyPath: parameter.field])
        }
    }

    init(from reader: inout ByteReader, level: UInt16) throws(DecodeError) {
        self.init()
        let bits = try reader.read(UInt32.self)
        notifications = KeyNotification.Kind(rawValue: bits & ~Self.extendedBit)
        guard let policy = MemoryPolicy(rawValue: try reader.readString(limit: 32)) else {
            throw .malformed("configuration")
        }
        maxMemoryPolicy = policy
        for parameter in Self.storedParameters(level: level, isExtended: bits & Self.extendedBit != 0) {
            let value = Int64(bitPattern: try reader.read(UInt64.self))
            guard parameter.bounds.contains(value) else { throw .malformed("configuration") }
            self[keyPath: parameter.field] = value
        }
    }
}

extension Keyspace {
    /// Returns the value for `CONFIG GET name`, or nil if the name is not one of `KeyspaceConfiguration.names`.
    package func configurationGet(_ name: String) -> String? { configuration.value(of: name) }

    /// `CONFIG SET name value`, applied by every replica. If one of several parameters is refused, the caller undoes
    /// the others with its own copy of `configuration`.
    package mutating func configurationSet(
        _ name: String,
        _ value: String
    ) throws(KeyspaceConfiguration.Refusal) {
        try configuration.set(name, to: value, level: level)
    }
}
