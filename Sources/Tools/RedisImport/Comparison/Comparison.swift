/// What a `Comparison` has found.
package struct ComparisonResult: Equatable, Sendable {
    package struct Database: Equatable, Sendable {
        package let number: Int
        /// The numbers of keys. Keys that expire or are being written can make them differ between equal sides.
        package let source: Int
        package let target: Int
    }

    package struct Difference: Equatable, Sendable {
        package enum Kind: String, Sendable {
            /// Only the source has the key.
            case missing
            /// Only the target has the key.
            case extra
            case value
            case deadline
            /// The numbers of keys without a deadline differ, and no key could be named.
            case count
        }

        package let kind: Kind
        package let database: Int
        /// Nil for `count`.
        package let key: [UInt8]?
    }

    package var databases: [Database] = []
    /// The number of keys whose values and deadlines were compared.
    package var sampled = 0
    /// The first differences.
    package var differences: [Difference] = []
    /// What was not compared, and why.
    package var unchecked: [String] = []

    package init() {}
}

/// Compares the result of an import or an export, the *target*, with its *source*: the number of keys in each database,
/// and a sample of values and deadlines.
///
/// Both sides expire keys on their own, so their counts may differ although they are equal. Such a difference is
/// settled by looking up the names of each side on the other. A key counts as different only if it is not about to
/// expire, and stays different while the target catches up several times and the source does not change it.
package struct Comparison {
    /// Returns once the target has everything that was written to the source before the call. A target that no longer
    /// follows its source, which is a file, returns the names of the keys that may have changed since instead.
    package typealias CatchUp = () throws -> Set<[UInt8]>

    package static let sampleSize = 1000
    /// The sample of a database ends early once its values add up to this.
    private static let sampleBytes = 64 << 20
    /// In a database of up to this many keys, all names are looked up even if the counts are equal.
    private static let fewNames = 10_000
    /// The most names of a side that are looked up to explain a difference that expiry may have caused.
    static let namesMax = 1_000_000
    private static let differencesMax = 20
    private static let batchSize = 100
    private static let rechecks = 3
    /// A key that has less than this many milliseconds left may be gone already.
    private static let slack: Int64 = 1000
    /// How far the target's clock may be ahead of the source's, in milliseconds, before early expiry is a difference.
    private static let clockDifferenceMax: Int64 = 60_000

    private let source: any ComparedSide
    private let target: any ComparedSide
    private let catchUp: CatchUp
    private let step: () throws -> Void
    private var result = ComparisonResult()
    private var changing = 0
    private var unread = 0

    /// - Parameter step: is called between batches of keys, so that the caller can go on with its work, or give up by
    ///   throwing.
    package static func run(
        source: any ComparedSide,
        target: any ComparedSide,
        catchUp: @escaping CatchUp,
        step: @escaping () throws -> Void
    ) throws -> ComparisonResult {
        var comparison = Comparison(source: source, target: target, catchUp: catchUp, step: step)
        try comparison.attempt("counts, values and deadlines") { try $0.compareDatabases() }
        comparison.noteLimits()
        return comparison.result
    }

    private var hasEnough: Bool { result.differences.count >= Comparison.differencesMax }

    private mutating func attempt(_ subject: String, _ work: (inout Comparison) throws -> Void) throws {
        do { try work(&self) } catch let failure as Unanswered { skip("\(subject), because \(failure.reason)") }
    }

    private mutating func skip(_ text: String) { if !result.unchecked.contains(text) { result.unchecked.append(text) } }

    private mutating func noteLimits() {
        if changing > 0 { skip("\(changing) keys that changed during the comparison") }
        if unread > 0 { skip("\(unread) values of the sample that are too large, or of an unknown type") }
        if !source.hasExactDeadlines { skip("exact deadlines, because the source is older than Redis 7.0") }
    }

    private mutating func compareDatabases() throws {
        let (sourceCounts, targetCounts) = (try source.counts(), try target.counts())
        for number in Set(sourceCounts.keys).union(targetCounts.keys).sorted() {
            let (old, new) = (sourceCounts[number] ?? KeyCounts(), targetCounts[number] ?? KeyCounts())
            result.databases.append(.init(number: number, source: old.keys, target: new.keys))
            guard !hasEnough else { continue }
            try attempt("values and deadlines") { try $0.compareSample(number) }
            try compareCounts(number, old, new)
        }
    }

    // MARK: Keys

    private mutating func compareSample(_ database: Int) throws {
        var keys = try (target.isFile ? target : source).sample(database, count: Comparison.sampleSize)[...]
        var bytes = 0
        while !keys.isEmpty, bytes < Comparison.sampleBytes, !hasEnough {
            let pairs = try compare(Array(keys.prefix(Comparison.batchSize)), in: database)
            keys = keys.dropFirst(Comparison.batchSize)
            for case (let old?, let new?) in pairs {
                bytes += old.bytes
                if old.value == nil || new.value == nil { unread += 1 } else { result.sampled += 1 }
            }
        }
    }

    /// Records those of the keys that differ. Returns what the source and the target had at first.
    private mutating func compare(_ keys: [[UInt8]], in database: Int) throws -> [(KeyState?, KeyState?)] {
        try step()
        let first = try source.read(keys, in: database, withValues: true)
        let pairs = Array(zip(first, try target.read(keys, in: database, withValues: true)))
        var time = try horizon()
        var suspects = zip(keys, pairs).compactMap { key, pair in
            difference(pair.0, pair.1, at: time).map { (key: key, first: pair.0, kind: $0) }
        }
        for _ in 0..<Comparison.rechecks where !suspects.isEmpty {
            let (written, names) = (try catchUp(), suspects.map(\.key))
            let found = try target.read(names, in: database, withValues: true)
            let wanted = try source.read(names, in: database, withValues: true)
            time = try horizon()
            suspects = zip(suspects, zip(wanted, found)).compactMap { suspect, now in
                guard let kind = difference(now.0, now.1, at: time) else { return nil }
                guard !written.contains(suspect.key), difference(suspect.first, now.0, at: time) == nil else {
                    changing += 1
                    return nil
                }
                return (suspect.key, suspect.first, kind)
            }
        }
        for suspect in suspects where !hasEnough {
            let found = ComparisonResult.Difference(kind: suspect.kind, database: database, key: suspect.key)
            if !result.differences.contains(found) { result.differences.append(found) }
        }
        return pairs
    }

    /// The time up to which either side may have expired keys.
    private func horizon() throws -> Int64 {
        let (old, new) = (try source.time(), try target.time())
        guard let time = old ?? new else { throw Unanswered("neither side answers TIME") }
        return max(time, min(new ?? time, time + Comparison.clockDifferenceMax)) + Comparison.slack
    }

    private func difference(_ old: KeyState?, _ new: KeyState?, at time: Int64) -> ComparisonResult.Difference.Kind? {
        switch (old, new) {
        case (nil, nil): return nil
        case (let old?, nil): return old.hasEnded(at: time) ? nil : .missing
        // A time to live that was replicated late ends late.
        case (nil, let new?):
            return new.hasEnded(at: time) || !source.hasExactDeadlines && new.deadline != nil ? nil : .extra
        case (let old?, let new?):
            if old.hasEnded(at: time), new.hasEnded(at: time) { return nil }
            if let one = old.value, let other = new.value, !one.hasSameContent(as: other, at: time) { return .value }
            guard let wanted = old.deadline, let found = new.deadline else {
                return old.deadline == new.deadline ? nil : .deadline
            }
            // `HeldExpiry` may shorten deadlines that are thousands of years away.
            if min(wanted, found) >= HeldExpiry.keys.reach { return nil }
            let earliest = wanted - Comparison.clockDifferenceMax
            let isRight =
                source.hasExactDeadlines ? found == wanted : found >= earliest && found < HeldExpiry.keys.reach
            return isRight ? nil : .deadline
        }
    }

    // MARK: Counts

    private mutating func compareCounts(_ database: Int, _ old: KeyCounts, _ new: KeyCounts) throws {
        let isEqual = old.keys == new.keys && old.expiring == new.expiring
        guard !isEqual || old.keys <= Comparison.fewNames else { return }
        let isCertain = try old.lasting != new.lasting && lastingKeysDiffer(database, from: old)
        // A search for missing names would not find a key that expires on one side only.
        let withDeadlines = old.lasting != new.lasting || old.keys <= Comparison.fewNames
        let limit = isCertain ? .max : Comparison.namesMax
        var isComplete = false
        try attempt("the names of keys") { comparison in
            let (source, target) = (comparison.source, comparison.target)
            let hasAllOfSource = try comparison.lookUp(
                source,
                in: target,
                database,
                limit,
                withDeadlines: withDeadlines
            )
            isComplete =
                try comparison.lookUp(target, in: source, database, limit, withDeadlines: false) && hasAllOfSource
        }
        guard !isComplete, !hasEnough, !result.differences.contains(where: { $0.database == database }) else { return }
        if isCertain {
            result.differences.append(.init(kind: .count, database: database, key: nil))
        } else if !isEqual {
            skip("whether keys that expired or changed meanwhile explain the different counts of database \(database)")
        }
    }

    /// Whether the numbers of keys without a deadline stay apart, although nothing explains it.
    private func lastingKeysDiffer(_ database: Int, from first: KeyCounts) throws -> Bool {
        for _ in 0..<Comparison.rechecks {
            let written = try catchUp()
            let new = try target.counts()[database] ?? KeyCounts()
            let old = try source.counts()[database] ?? KeyCounts()
            let explained = written.count + max(old.fading, new.fading)
            guard old.lasting == first.lasting, abs(old.lasting - new.lasting) > explained else { return false }
        }
        return true
    }

    /// Compares those of the first `limit` keys of `side` that `other` lacks. Returns whether it has seen all keys.
    ///
    /// - Parameter withDeadlines: also compare the keys whose deadlines differ.
    private mutating func lookUp(
        _ side: any ComparedSide,
        in other: any ComparedSide,
        _ database: Int,
        _ limit: Int,
        withDeadlines: Bool
    ) throws -> Bool {
        guard other.knowsAllKeys, !hasEnough else { return false }
        var seen = 0
        let isAtEnd = try side.scan(database) { keys in
            try step()
            let theirs = try other.read(keys, in: database, withValues: false)
            let ours = withDeadlines ? try side.read(keys, in: database, withValues: false) : theirs
            let isExact = source.hasExactDeadlines
            var rest = keys.indices.filter { row in
                let (one, other) = (ours[row]?.deadline, theirs[row]?.deadline)
                return theirs[row] == nil || (isExact ? one != other : (one == nil) != (other == nil))
            }.map { keys[$0] }[...]
            while !rest.isEmpty, !hasEnough {
                _ = try compare(Array(rest.prefix(Comparison.batchSize)), in: database)
                rest = rest.dropFirst(Comparison.batchSize)
            }
            seen += keys.count
            return !hasEnough && seen < limit
        }
        return isAtEnd && side.knowsAllKeys
    }
}
