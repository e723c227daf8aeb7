import Primitives

/// Derives everything that an event invalidates from the rules of all categories.
///
/// It works on names alone. A chain is therefore followed to its end even if a key in the middle does not exist or is
/// in another partition, and removing the resulting keys need not trigger anything further.
package struct DependencyGraph: Equatable, Sendable {
    private struct Edge: Equatable {
        let source: NamePattern
        let category: [UInt8]
        let targets: [NamePattern]

        init(from source: String, to row: KeyCategory, _ patterns: [NamePattern]) {
            self.source = NamePattern(source)
            category = row.prefix
            let implied = NamePattern(prefix: row.prefix, placeholder: self.source.placeholders.first)
            targets = patterns.isEmpty ? [implied] : patterns
        }

        func invalidations(_ bindings: NamePattern.Bindings, in database: Int?) -> [CategoryInvalidation] {
            targets.map {
                CategoryInvalidation(category: category, keys: $0.filled(with: bindings), database: database)
            }
        }
    }

    /// An invalidation, and the indices of the dependencies that have led to it.
    private typealias Step = (invalidation: CategoryInvalidation, path: [Int])

    /// Beyond this many invalidations for one event, placeholders count as `*`. Rules that rewrite names could
    /// otherwise produce exponentially many.
    private static let preciseMax = 4096

    private var dependencies: [Edge] = []
    private var rooms: [Edge] = []
    /// In the order of the categories.
    private var patterns: [[NamePattern]] = []
    /// The literal beginnings of the dependencies' sources.
    private var heads = PrefixIndex([])
    /// For each dependency, the indices of those that may match a key whose longest match in `heads` is this one.
    private var candidates: [[Int]] = []

    init(_ categories: [KeyCategory]) {
        for row in categories {
            let own = row.rules.patterns.map { NamePattern($0) }
            patterns.append(own)
            dependencies += row.rules.dependencies.map { Edge(from: $0, to: row, own) }
            rooms += row.rules.rooms.map { Edge(from: $0, to: row, own) }
        }
        let all: [[UInt8]] = dependencies.map(\.source.head)
        heads = PrefixIndex(all)
        let byHead = Dictionary(grouping: all.indices) { all[$0][...] }
        candidates = all.indices.map { index in
            guard byHead[all[index][...]]?.first == index else { return [] }
            return (0...all[index].count).flatMap { byHead[all[index].prefix($0)] ?? [] }.sorted()
        }
    }

    package var hasRooms: Bool { !rooms.isEmpty }
    package var hasDependencies: Bool { !dependencies.isEmpty }

    package func watches(room: ArraySlice<UInt8>) -> Bool { rooms.contains { $0.source.matches(room) } }
    func watches(key: [UInt8]) -> Bool { candidates(for: key).contains { dependencies[$0].source.matches(key[...]) } }

    private func candidates(for key: [UInt8]) -> [Int] { heads.longestMatch(of: key[...]).map { candidates[$0] } ?? [] }

    /// Whether the patterns of the key's category allow its removal.
    func mayRemove(_ key: [UInt8], ofCategory index: Int) -> Bool {
        patterns[index].isEmpty || patterns[index].contains { $0.matches(key[...]) }
    }

    package func invalidations(forMessageIn room: ArraySlice<UInt8>) -> [CategoryInvalidation] {
        let name = NamePattern(exactly: Array(room))
        let direct = rooms.flatMap { edge in
            edge.source.bindings(for: name).flatMap { edge.invalidations($0, in: nil) }
        }
        return withDependents(direct)
    }

    func invalidations(forChangeOf key: [UInt8], in database: Int) -> [CategoryInvalidation] {
        follow(dependents(of: NamePattern(exactly: key), in: database, path: [], isPrecise: true))
    }

    package func withDependents(_ invalidations: [CategoryInvalidation]) -> [CategoryInvalidation] {
        follow(invalidations.map { ($0, []) })
    }

    private func follow(_ first: [Step]) -> [CategoryInvalidation] {
        var seen: Set<CategoryInvalidation> = []
        var steps = first.filter { seen.insert($0.invalidation).inserted }
        var next = 0
        while next < steps.count {
            let (cause, path) = steps[next]
            let isPrecise = steps.count < DependencyGraph.preciseMax
            steps += dependents(of: cause.keys, in: cause.database, path: path, isPrecise: isPrecise)
                .filter { seen.insert($0.invalidation).inserted }
            next += 1
        }
        return steps.map(\.invalidation)
    }

    /// A path uses each dependency once, which ends cycles.
    private func dependents(of keys: NamePattern, in database: Int?, path: [Int], isPrecise: Bool) -> [Step] {
        (keys.isExact ? candidates(for: keys.head) : Array(dependencies.indices)).flatMap { index -> [Step] in
            guard !path.contains(index) else { return [] }
            let edge = dependencies[index]
            return edge.source.bindings(for: keys).flatMap { edge.invalidations(isPrecise ? $0 : [:], in: database) }
                .map { ($0, path + [index]) }
        }
    }
}
