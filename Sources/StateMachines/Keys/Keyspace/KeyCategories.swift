import Primitives

/// Rules for the keys whose names begin with a prefix: `[[key_category]]` of cluster.toml.
package struct KeyCategory: Equatable, Sendable {
    package var name: String
    package var prefix: [UInt8]
    /// The time to live in milliseconds of a key that gets none from its command; 0: it never expires.
    package var timeToLive: Int64
    /// The longest time to live in milliseconds; 0: any.
    package var maxTimeToLive: Int64
    /// Times to live are shortened at random by up to this many percent, so that keys which are written together do not
    /// expire together.
    package var spread: Int64
    package var rules: InvalidationRules

    package init(
        name: String,
        prefix: [UInt8],
        timeToLive: Int64,
        maxTimeToLive: Int64,
        spread: Int64,
        rules: InvalidationRules = InvalidationRules()
    ) {
        self.name = name
        self.prefix = prefix
        self.timeToLive = timeToLive
        self.maxTimeToLive = maxTimeToLive
        self.spread = spread
        self.rules = rules
    }
}

/// All categories. They are set through the log, so that a key has the same fate on all replicas.
package struct KeyCategories: Equatable, Sendable {
    /// The longest prefix first.
    package let rows: [KeyCategory]
    package let graph: DependencyGraph
    /// True if any category has invalidation rules.
    let hasRules: Bool
    private let prefixes: PrefixIndex

    package init(_ categories: [KeyCategory] = []) {
        rows = categories.sorted {
            $0.prefix.count != $1.prefix.count
                ? $0.prefix.count > $1.prefix.count : $0.prefix.lexicographicallyPrecedes($1.prefix)
        }
        graph = DependencyGraph(rows)
        prefixes = PrefixIndex(rows.map(\.prefix))
        hasRules = rows.contains { !$0.rules.isEmpty }
    }

    /// Returns the categories without what nodes at this feature level cannot read.
    package func limited(to level: UInt16) -> KeyCategories {
        guard hasRules, level < FeatureLevel.cacheInvalidation else { return self }
        var plain = rows
        for index in plain.indices { plain[index].rules = InvalidationRules() }
        return KeyCategories(plain)
    }

    var isEmpty: Bool { rows.isEmpty }

    func index(of key: some ByteString) -> Int? { prefixes.longestMatch(of: key.owned[...]) }

    /// The index of the key's category, if invalidating that may remove the key.
    func index(ofRemovable key: some ByteString) -> Int? {
        index(of: key).flatMap { graph.mayRemove(key.owned, ofCategory: $0) ? $0 : nil }
    }

    /// Applies the category's rules to the deadline that a command requested. Times are in milliseconds since 1970; 0:
    /// none.
    func deadline(of key: some ByteString, wanted: Int64, now: Int64, _ random: inout Xoshiro256) -> Int64 {
        guard let index = index(of: key) else { return wanted }
        let row = rows[index]
        var life = wanted == 0 ? row.timeToLive : max(0, wanted - now)
        if row.maxTimeToLive != 0, wanted == 0 && life == 0 || life > row.maxTimeToLive { life = row.maxTimeToLive }
        if wanted == 0, life == 0 { return 0 }
        let most = life / 100 * row.spread
        return now + life - (most > 0 ? Int64(random.below(UInt64(most) + 1)) : 0)
    }

    // MARK: Coding

    /// Set in the byte of the spread if invalidation rules follow.
    private static let rulesFlag: UInt8 = 0x80

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(rows.count))
        for row in rows {
            writer.writeString(row.name)
            writer.writeBytes(row.prefix)
            for number in [row.timeToLive, row.maxTimeToLive] { writer.writeVarint(UInt64(number)) }
            writer.write(UInt8(row.spread) | (row.rules.isEmpty ? 0 : KeyCategories.rulesFlag))
            if !row.rules.isEmpty { row.rules.encode(into: &writer) }
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        var rows: [KeyCategory] = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "key categories")) {
            let name = try reader.readString(limit: 1024)
            let prefix = try reader.readBytes(limit: 1024, "prefix")
            let timeToLive = Int64(clamping: try reader.readVarint())
            let maxTimeToLive = Int64(clamping: try reader.readVarint())
            let byte = try reader.readByte()
            let spread = Int64(byte & ~KeyCategories.rulesFlag)
            guard spread <= 100 else { throw .malformed("spread") }
            let rules = try byte & KeyCategories.rulesFlag == 0 ? InvalidationRules() : InvalidationRules(from: &reader)
            rows.append(
                KeyCategory(
                    name: name,
                    prefix: prefix,
                    timeToLive: timeToLive,
                    maxTimeToLive: maxTimeToLive,
                    spread: spread,
                    rules: rules
                )
            )
        }
        self.init(rows)
    }
}
