import Primitives

/// Decides from which node's checkpoint each group is taken, and which of its files are needed.
package struct BackupPlan: Equatable, Sendable {
    /// A node's checkpoint.
    package struct Source: Sendable {
        package var node: String
        /// Its files need not travel through another node.
        package var isDirect: Bool
        package var checkpoint: Checkpoint

        package init(node: String, isDirect: Bool, checkpoint: Checkpoint) {
            self.node = node
            self.isDirect = isDirect
            self.checkpoint = checkpoint
        }
    }

    package struct Part: Equatable, Sendable {
        package var node: String
        package var content: GroupContent

        package func copy(of file: LogFile) -> Copy { Copy(node: node, group: content.cut.group, file: file.name) }
    }

    /// A file on one node.
    package struct Copy: Hashable, Sendable {
        private var node: String
        private var group: GroupID
        private var file: String

        package init(node: String, group: GroupID, file: String) {
            self.node = node
            self.group = group
            self.file = file
        }
    }

    /// Sorted by group.
    package private(set) var parts: [Part] = []
    /// Groups that no checkpoint covers up to the cut.
    package private(set) var missing: [GroupID] = []

    package var bytes: Int { parts.reduce(0) { $0 + $1.content.bytes } }

    /// The partitions that do not continue the log of an earlier backup.
    package var wholePartitions: [GroupID] {
        parts.filter { $0.content.after == nil }.map(\.content.cut.group).filter { $0 != .control }
    }

    /// Finds a segment that has the entry at an earlier cut. It is the only file of the part.
    package static func segment(with cut: GroupCut, from sources: [Source], without damaged: Set<Copy>) -> Part? {
        for source in sources {
            guard let copy = source.checkpoint.groups.first(where: { $0.group == cut.group }),
                copy.term(at: cut.index) == cut.term,
                let file = copy.files.first(where: {
                    $0.kind == .segment && $0.first <= cut.index && cut.index <= $0.last
                })
            else { continue }
            let part = Part(
                node: source.node,
                content: GroupContent(cut: cut, incarnation: copy.incarnation, files: [file])
            )
            if !damaged.contains(part.copy(of: file)) { return part }
        }
        return nil
    }

    /// - Parameter last: the cut of the backup that this one continues. A group whose log does not reach back that far
    ///   is taken whole.
    package init(
        _ cut: ClusterCut,
        since last: [GroupCut] = [],
        from sources: [Source],
        without damaged: Set<Copy> = []
    ) {
        var load: [String: Int] = [:]
        let before = Dictionary(last.map { ($0.group, $0) }, uniquingKeysWith: { first, _ in first })
        var rows: [String: [GroupID: Checkpoint.Group]] = [:]
        for source in sources {
            let groups = source.checkpoint.groups.map { ($0.group, $0) }
            rows[source.node] = Dictionary(groups, uniquingKeysWith: { first, _ in first })
        }
        for (group, leader) in zip(cut.groups, cut.leaders) {
            var best: (cost: (Int, Int, Int, Int), part: Part)?
            for source in sources {
                func isIntact(_ file: LogFile) -> Bool {
                    !damaged.contains(Copy(node: source.node, group: group.group, file: file.name))
                }
                guard let copy = rows[source.node]?[group.group],
                    let content = GroupContent(of: copy, upTo: group, since: before[group.group], isIntact),
                    content.isContiguous, content.files.allSatisfy(isIntact)
                else { continue }
                // In order of priority: an increment, a direct connection, a follower, the least loaded node.
                let cost = (
                    content.after == nil ? 1 : 0, source.isDirect ? 0 : 1, source.node == leader ? 1 : 0,
                    load[source.node, default: 0]
                )
                if best.map({ cost < $0.cost }) ?? true { best = (cost, Part(node: source.node, content: content)) }
            }
            if let part = best?.part {
                parts.append(part)
                load[part.node, default: 0] += part.content.bytes
            } else {
                missing.append(group.group)
            }
        }
    }
}

/// One group's part of a backup.
package struct GroupContent: Equatable, Sendable {
    package var cut: GroupCut
    /// Part of the headers of the files.
    package var incarnation: UInt64
    /// The files have only the log after this entry, with which the last backup ended. Nil: they have the whole group.
    package var after: GroupCut?
    package var files: [LogFile]

    package var bytes: Int { files.reduce(0) { $0 + $1.bytes } }

    package init(cut: GroupCut, incarnation: UInt64, after: GroupCut? = nil, files: [LogFile]) {
        self.cut = cut
        self.incarnation = incarnation
        self.after = after
        self.files = files
    }

    /// Whether the files have every entry up to the cut, from the last backup, the snapshot or the log's beginning on.
    package var isContiguous: Bool {
        let base = after?.index ?? files.first { $0.kind == .snapshot }?.last ?? 0
        let segments = files.filter { $0.kind == .segment }
        guard let first = segments.first, let last = segments.last else { return base == cut.index }
        return base <= cut.index && first.first &- 1 <= base && max(last.last, base) >= cut.index
            && zip(segments, segments.dropFirst()).allSatisfy { $0.last == $1.first &- 1 }
    }

    /// Returns nil if the replica's log ends before the cut, or starts after it.
    init?(of copy: Checkpoint.Group, upTo cut: GroupCut, since last: GroupCut?, _ isIntact: (LogFile) -> Bool) {
        // The entry at the cut was proposed after the backup had begun. Once it is committed, so is everything that was
        // acknowledged before, and a leader that had lost its majority could not have committed it.
        guard copy.commit >= cut.index, copy.term(at: cut.index) == cut.term else { return nil }
        let segments = copy.files.filter { $0.kind == .segment && $0.first <= cut.index }
        if let last, last.index <= cut.index, copy.term(at: last.index) == last.term {
            let newer = segments.filter { $0.last > last.index }
            self.init(cut: cut, incarnation: copy.incarnation, after: last, files: newer)
            return
        }
        let snapshot = copy.files.filter { $0.kind == .snapshot && $0.last <= cut.index && isIntact($0) }
            .max { $0.last < $1.last }
        guard copy.first <= (snapshot?.last ?? 0) + 1 else { return nil }
        self.init(cut: cut, incarnation: copy.incarnation, files: [snapshot].compactMap { $0 } + segments)
    }
}
