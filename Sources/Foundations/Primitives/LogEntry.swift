/// The type of a log entry.
@usableFromInline package enum EntryKind: UInt8, Sendable {
    /// The empty entry with which a leader begins its term.
    case noop = 0
    /// A command for the group's state machine.
    case command = 1
    /// An encoded `MembershipChange`.
    case membership = 2
}

/// One entry of a Raft group's log.
@usableFromInline package struct Entry: Equatable, Sendable {
    @usableFromInline package var term: Term
    @usableFromInline package var index: LogIndex
    @usableFromInline package var kind: EntryKind
    @usableFromInline package var data: [UInt8]

    @inlinable package init(term: Term, index: LogIndex, kind: EntryKind = .command, data: [UInt8] = []) {
        self.term = term
        self.index = index
        self.kind = kind
        self.data = data
    }
}

/// Raft's persistent state, which must be on disk before a replica replies. Also contains the commit index as a hint.
@usableFromInline package struct HardState: Equatable, Sendable {
    @usableFromInline package var term: Term
    @usableFromInline package var vote: NodeID?
    @usableFromInline package var commit: LogIndex

    @inlinable package init(term: Term = 0, vote: NodeID? = nil, commit: LogIndex = 0) {
        self.term = term
        self.vote = vote
        self.commit = commit
    }
}

/// The members of a group. In a joint membership, `outgoing` is not empty, and both majorities are needed (Raft thesis,
/// 4.3). The arrays are sorted, so that equal memberships are equal values.
package struct Membership: Equatable, Sendable {
    package var voters: [NodeID]
    package var outgoing: [NodeID]
    package var learners: [NodeID]

    package init(voters: [NodeID], outgoing: [NodeID] = [], learners: [NodeID] = []) {
        self.voters = voters.sorted()
        self.outgoing = outgoing.sorted()
        self.learners = learners.sorted()
    }

    package var isJoint: Bool { !outgoing.isEmpty }

    /// All nodes that receive the log, sorted and without duplicates.
    package var members: [NodeID] {
        var all: [NodeID] = []
        for id in (voters + outgoing + learners).sorted() where all.last != id { all.append(id) }
        return all
    }

    package func isVoter(_ id: NodeID) -> Bool { voters.contains(id) || outgoing.contains(id) }
}

/// Identifies a snapshot: the last entry that it covers, and the committed membership at that entry.
package struct SnapshotDescriptor: Equatable, Sendable {
    package var index: LogIndex
    package var term: Term
    package var membership: Membership

    package init(index: LogIndex, term: Term, membership: Membership) {
        self.index = index
        self.term = term
        self.membership = membership
    }
}

extension ByteWriter {
    package mutating func write(_ membership: Membership) {
        for list in [membership.voters, membership.outgoing, membership.learners] {
            writeVarint(UInt64(list.count))
            for id in list { write(id.rawValue) }
        }
    }

    package mutating func write(_ descriptor: SnapshotDescriptor) {
        writeVarint(descriptor.index)
        writeVarint(descriptor.term)
        write(descriptor.membership)
    }

    package mutating func write(_ entry: Entry) {
        writeFields(atMost: 4) { fields in
            fields.writeVarint(entry.term)
            fields.writeVarint(entry.index)
            fields.write(entry.kind.rawValue)
            fields.writeVarint(UInt64(entry.data.count))
        }
        entry.data.withUnsafeBytes { writeRaw($0) }
    }
}

extension ByteReader {
    package mutating func readMembership() throws(DecodeError) -> Membership {
        var lists: [[NodeID]] = []
        for _ in 0..<3 {
            let count = try readCount(limit: 1024, "membership")
            var list: [NodeID] = []
            for _ in 0..<count { list.append(NodeID(try read(UInt64.self))) }
            lists.append(list)
        }
        return Membership(voters: lists[0], outgoing: lists[1], learners: lists[2])
    }

    package mutating func readSnapshotDescriptor() throws(DecodeError) -> SnapshotDescriptor {
        let index = try readVarint()
        let term = try readVarint()
        return SnapshotDescriptor(index: index, term: term, membership: try readMembership())
    }

    package mutating func readEntry(dataLimit: Int) throws(DecodeError) -> Entry {
        let term = try readVarintInline()
        let index = try readVarintInline()
        let tag = try readByte()
        guard let kind = EntryKind(rawValue: tag) else { throw .unknown(field: "entry kind", value: UInt64(tag)) }
        return Entry(term: term, index: index, kind: kind, data: try readBytes(limit: dataLimit, "entry data"))
    }
}

/// The first entry of a run with the same term. A sorted list of these contains the terms of all retained entries, so
/// that no term must be read from disk.
package struct TermStart: Equatable, Sendable {
    package var index: LogIndex
    package var term: Term

    package init(index: LogIndex, term: Term) {
        self.index = index
        self.term = term
    }
}

/// The state of a replica on disk at startup. Storage creates it, and Raft and the state machine begin with it.
package struct RestoredReplica: Equatable, Sendable {
    package var hardState: HardState
    /// The newest snapshot of the state machine, which was read and verified. Entries after it are applied again.
    package var snapshot: SnapshotDescriptor?
    package var snapshotState: [UInt8]
    /// The first retained entry, or `lastIndex + 1` if the log is empty.
    package var firstIndex: LogIndex
    package var lastIndex: LogIndex
    /// Covers `firstIndex - 1 ... lastIndex`, because AppendEntries also refers to the entry before the first one.
    /// Empty if nothing was ever appended.
    package var termStarts: [TermStart]
    /// The newest entries up to `lastIndex`, which stay in memory. Older ones are read from segments on demand.
    package var entries: [Entry]
    /// Part of the acknowledged log is damaged, or the replica was removed from this node before. It does not vote or
    /// campaign until the leader has sent it everything.
    package var isFaulty: Bool
    /// The replica was removed from this node, and only its vote is left.
    package var isRemoved: Bool

    package init(
        hardState: HardState = HardState(),
        snapshot: SnapshotDescriptor? = nil,
        snapshotState: [UInt8] = [],
        firstIndex: LogIndex = 1,
        lastIndex: LogIndex = 0,
        termStarts: [TermStart] = [],
        entries: [Entry] = [],
        isFaulty: Bool = false,
        isRemoved: Bool = false
    ) {
        self.hardState = hardState
        self.snapshot = snapshot
        self.snapshotState = snapshotState
        self.firstIndex = firstIndex
        self.lastIndex = lastIndex
        self.termStarts = termStarts
        self.entries = entries
        self.isFaulty = isFaulty
        self.isRemoved = isRemoved
    }
}
