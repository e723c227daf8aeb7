/// Refuses a second process with the identity of a node: one that started from a clone of its data directory, or from
/// an older image of its disk. Two such processes would vote twice, or one would vote with an outdated log.
package struct DuplicateCheck: Sendable {
    /// What a process says about itself in the handshake of a link.
    package struct Process: Equatable, Sendable {
        package var name: String
        package var node: NodeID
        /// The upper half counts the node's starts, and the lower half is random.
        package var incarnation: UInt64
        /// The process is not participating yet. It is admitted once all nodes have accepted it.
        package var isAsking: Bool

        package init(name: String, node: NodeID, incarnation: UInt64, isAsking: Bool = false) {
            self.name = name
            self.node = node
            self.incarnation = incarnation
            self.isAsking = isAsking
        }
    }

    /// The prefix of the refusal for a node whose start counter has gone backwards.
    package static let wentBack = "the disk went back in time"

    /// The last process of each node that had a link.
    private var newest: [NodeID: UInt64] = [:]

    package init() {}

    package mutating func accept(_ process: Process) { newest[process.node] = process.incarnation }

    /// Returns why the process may not have a link, or nil.
    ///
    /// - Parameters:
    ///   - linked: the processes that have a link, each with the time of its last message.
    ///   - aliveWithin: the silence after which a process may have died without closing its link.
    package func objection(
        to new: Process,
        linked: some Sequence<(process: Process, heard: Instant?)>,
        at now: Instant,
        aliveWithin: Interval
    ) -> String? {
        for (other, heard) in linked {
            if other.node == new.node && other.name != new.name {
                return "duplicate identity: \(new.node) is connected as '\(other.name)'"
            }
            guard other.name == new.name else { continue }
            if other.incarnation > new.incarnation {
                return "duplicate: a newer incarnation of '\(new.name)' is connected"
            }
            // If the older process had exited, its link would be gone. It sent a message a moment ago, so the newer
            // process must be running on a clone of its data directory, and would vote with an outdated log.
            if other.incarnation < new.incarnation, let heard, now - heard < aliveWithin {
                return "duplicate: '\(new.name)' is connected and was heard just now; was a data directory copied?"
            }
            if other.incarnation == new.incarnation && other.node != new.node {
                return "duplicate: '\(new.name)' is connected with identity \(other.node)"
            }
        }
        let (known, start) = ((newest[new.node] ?? 0) >> 32, new.incarnation >> 32)
        if start > 0, known >= start, newest[new.node] != new.incarnation, !new.isAsking {
            return
                "\(DuplicateCheck.wentBack) of '\(new.name)': this is its start \(start), and it has had start \(known)"
        }
        return nil
    }
}
