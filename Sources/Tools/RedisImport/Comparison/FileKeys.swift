import Primitives

/// What a `Comparison` needs of an RDB file, gathered while the file is read or written: the counts, the names and
/// deadlines as far as they fit into `namesBytes`, and a sample of values from all parts of the file.
package final class FileKeys: ComparedSide {
    private struct Database {
        var counts = KeyCounts()
        var names: [[UInt8]: KeyState] = [:]
        /// Every `stride`th key, in the order of the file.
        var sample: [(key: [UInt8], state: KeyState)] = []
        var stride = 1
    }

    /// What an entry of `names` takes, apart from the name.
    private static let entryBytes = 200

    package private(set) var knowsAllKeys = true
    private var databases: [Int: Database] = [:]
    private var room: Int
    /// The key whose value is arriving in parts.
    private var partial: KeyState?

    package init(namesBytes: Int = 128 << 20) { room = namesBytes }

    package var isFile: Bool { true }
    package var hasExactDeadlines: Bool { true }

    package func take(_ event: RDBFileReader.Event) {
        switch event {
        case .value(let key, let payload):
            add(key, KeyState(value: isSampled(key) ? CopiedValue(comparing: payload) : nil, bytes: payload.count))
        case .commands(let key, let commands):
            var state = partial.take() ?? KeyState(value: isSampled(key) ? CopiedValue() : nil)
            for words in commands {
                if state.value != nil { state.bytes += words.reduce(0) { $0 + $1.count } }
                // The digest of a string cannot be computed in parts.
                if state.bytes > KeyState.valueBytesMax || words[0].elementsEqual("APPEND".utf8) { state.value = nil }
                guard HeldExpiry.isFieldExpiry(words), let deadline = Decimal.integer(words[2]) else { continue }
                state.lastFieldDeadline = max(deadline, state.lastFieldDeadline ?? 0)
            }
            state.value?.add(commands)
            partial = state
        case .completed(let key): add(key, partial.take() ?? KeyState())
        case .refused(_, let key?, _):
            partial = nil
            add(key, KeyState())
        case .refused, .library, .end: break
        }
    }

    private func isSampled(_ key: RDBKey) -> Bool {
        databases[key.database].map { $0.counts.keys % $0.stride == 0 } ?? true
    }

    private func add(_ key: RDBKey, _ found: KeyState) {
        var state = found
        state.deadline = key.expiresAt
        let isSampled = isSampled(key)
        // Taking the database out keeps its storage from being copied.
        var database = databases.removeValue(forKey: key.database) ?? Database()
        defer { databases[key.database] = database }
        database.counts.keys += 1
        if state.deadline != nil { database.counts.expiring += 1 }
        if state.lastFieldDeadline != nil { database.counts.fading += 1 }
        room -= FileKeys.entryBytes + key.name.count
        if room >= 0 { database.names[key.name] = state } else { knowsAllKeys = false }
        guard isSampled else { return }
        database.sample.append((key.name, state))
        guard database.sample.count >= 2 * Comparison.sampleSize else { return }
        database.sample = stride(from: 0, to: database.sample.count, by: 2).map { database.sample[$0] }
        database.stride *= 2
    }

    package func time() -> Int64? { nil }

    package func counts() -> [Int: KeyCounts] { databases.mapValues(\.counts) }

    package func sample(_ number: Int, count: Int) -> [[UInt8]] {
        let sample = databases[number]?.sample ?? []
        for (key, state) in sample { databases[number]?.names[key] = state }
        let size = min(count, sample.count)
        return (0..<size).map { sample[$0 * sample.count / size].key }
    }

    package func scan(_ number: Int, _ take: ([[UInt8]]) throws -> Bool) rethrows -> Bool {
        let names = databases[number].map { Array($0.names.keys) } ?? []
        return try stride(from: 0, to: names.count, by: 1000).allSatisfy { try take(Array(names[$0...].prefix(1000))) }
    }

    package func read(_ keys: [[UInt8]], in number: Int, withValues: Bool) -> [KeyState?] {
        let names = databases[number]?.names ?? [:]
        return keys.map { names[$0] }
    }
}
