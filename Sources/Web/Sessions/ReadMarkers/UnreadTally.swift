import ClientProtocol
import Rooms

/// Turns an owner's counts into what a reader may know.
struct UnreadTally {
    private let namespaces: NamespaceIndex
    /// Most rooms of a call have the same namespace, the same filter and the same few sets of tags.
    private var lastNamespace: (row: Int32, hasPresence: Bool) = (-1, false)
    private var last: (filter: TagFilter, verdicts: [[UInt8]: Bool])?

    init(_ namespaces: NamespaceIndex) { self.namespaces = namespaces }

    mutating func row(_ counts: RoomCounts, in namespace: Int32) -> UnreadRow {
        if lastNamespace.row != namespace { lastNamespace = (namespace, namespaces[namespace].presence.answers) }
        var row = UnreadRow()
        (row.epoch, row.offset, row.marker) = (counts.position.epoch, counts.position.offset, counts.marker)
        (row.unread, row.isCapped) = (counts.unread.count, counts.unread.isCapped)
        if lastNamespace.hasPresence { row.members = (counts.clients, counts.users) }
        return row
    }

    /// Leaves out of the count what the filter hides.
    mutating func narrow(_ row: inout UnreadRow, to filter: TagFilter?, _ byTags: TaggedCounts) {
        guard let filter else { return }
        let unread = byTags.count { passes($0, filter) }
        (row.unread, row.isCapped) = (unread.count, unread.isCapped)
    }

    private mutating func passes(_ tags: [UInt8], _ filter: TagFilter) -> Bool {
        if last?.filter != filter { last = (filter, [:]) }
        if let known = last?.verdicts[tags] { return known }
        let passes = filter.matches(MessageTags(tags[...]))
        last?.verdicts[tags] = passes
        return passes
    }
}
