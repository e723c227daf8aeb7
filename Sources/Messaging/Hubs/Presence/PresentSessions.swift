import Rooms

/// The sessions of a hub that are members of one room, and those of them that watch who joins and leaves.
struct PresentSessions {
    private struct Row {
        var member: PresenceMember
        var watcherIndex: Int?
    }

    /// By session slot.
    private var rows: [UInt32: Row] = [:]
    private(set) var watchers: [SessionID] = []
    /// Distinguishes events for the current watch from those still in flight for an earlier one.
    var serial: UInt64 = 0

    var isEmpty: Bool { rows.isEmpty }

    /// Adds or updates a member. Returns false if it was already present and looks the same to others.
    mutating func enter(_ session: SessionID, as member: PresenceMember, watches: Bool) -> Bool {
        let former = remove(session.slot).flatMap { $0.isEquivalent(to: member) ? $0 : nil }
        rows[session.slot] = Row(member: former ?? member, watcherIndex: watches ? watchers.count : nil)
        if watches { watchers.append(session) }
        return former == nil
    }

    /// Returns the member with its new data.
    mutating func setData(_ data: ArraySlice<UInt8>, of slot: UInt32) -> PresenceMember? {
        guard let member = rows[slot]?.member.with(data: data) else { return nil }
        rows[slot]?.member = member
        return member
    }

    mutating func remove(_ slot: UInt32) -> PresenceMember? {
        guard let row = rows.removeValue(forKey: slot) else { return nil }
        if let watcherIndex = row.watcherIndex {
            precondition(watchers[watcherIndex].slot == slot, "the list of watchers and the member disagree")
            let moved = watchers.removeLast()
            if moved.slot != slot {
                watchers[watcherIndex] = moved
                rows[moved.slot]?.watcherIndex = watcherIndex
            }
        }
        return row.member
    }
}
