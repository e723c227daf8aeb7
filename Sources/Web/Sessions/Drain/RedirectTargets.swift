/// The other nodes with spare capacity, to which this node redirects clients when it has none. The node keeps the list
/// up to date. It is empty until load reports arrive.
package struct RedirectTargets: Equatable, Sendable {
    package struct Target: Equatable, Sendable {
        package var name: String
        /// `host:port`, as clients reach it.
        package var address: String
        /// The free connections in thousandths, as reported by the node itself. 0 means that the node wants no clients.
        package var free: UInt16

        package init(name: String, address: String, free: UInt16) {
            self.name = name
            self.address = address
            self.free = min(free, 1000)
        }
    }

    private let targets: [Target]
    private let total: UInt64

    /// Nodes without spare capacity are ignored.
    package init(_ targets: [Target] = []) {
        self.targets = targets.filter { $0.free > 0 }
        total = self.targets.reduce(0) { $0 + UInt64($1.free) }
    }

    package var isEmpty: Bool { targets.isEmpty }

    /// Returns a node with spare capacity, or nil if there is none. It draws two candidates at random, weighted by
    /// their spare capacity, and takes the one with more. If everybody chose the emptiest node, it would be overloaded
    /// next, because load reports are always a little old (Mitzenmacher, The Power of Two Choices in Randomized Load
    /// Balancing, 2001).
    package func choose(_ first: UInt64, _ second: UInt64) -> Target? {
        guard let one = candidate(first), let other = candidate(second) else { return nil }
        return other.free > one.free ? other : one
    }

    private func candidate(_ random: UInt64) -> Target? {
        var remaining = random.multipliedFullWidth(by: total).high
        for target in targets {
            if remaining < UInt64(target.free) { return target }
            remaining -= UInt64(target.free)
        }
        return nil
    }
}
