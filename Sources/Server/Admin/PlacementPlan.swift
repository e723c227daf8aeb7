/// The moves of a rebalancing: the answer to `POST /rebalance`.
package struct PlacementPlan: AdminReport, Sendable, Equatable {
    /// The replicas of one partition before and after the move, preferred owner first.
    package struct Move: Codable, Sendable, Equatable {
        package var partition: Int
        package var from: [String]
        package var to: [String]

        package init(partition: Int, from: [String], to: [String]) {
            self.partition = partition
            self.from = from
            self.to = to
        }

        /// Nodes that get a new replica.
        package var added: [String] { to.filter { !from.contains($0) } }
    }

    package var moves: [Move]

    package init(moves: [Move]) { self.moves = moves }

    /// The number of new replicas.
    package var copies: Int { moves.reduce(0) { $0 + $1.added.count } }
    /// The number of partitions whose preferred owner changes.
    package var owners: Int { moves.count { $0.from.first != $0.to.first } }
}
