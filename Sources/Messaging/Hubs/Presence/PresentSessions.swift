import Rooms

/// The sessions of a hub that are members of one room, and those of them that watch who joins and leaves.
struct PresentSessions {
    private struct Row {
        var member: PresenceMember
        /// The index in `watchers`.
        var place: Int?
    }

    /// By session slot.
    private var rows: [UInt32: Row] = [:]
    private(set) var watchers: [SessionID] = []
    /// Tells the events for the present watchers from those that were on their way to former ones.
    var serial: UInt64 = 0

    var isEmpty: Bool { rows.isEmpty }

    /// Adds a session, or changes what it is. Returns false if it was there already and looks the same to others.
    mutating func enter(_ session: SessionID, as member: PresenceMember, watches: Bool) -> Bool {
        let former = remove(session.slot).flatMap { $0.looksLike(member) ? $0 : nil }
        rows[session.slot] = Row(member: former ?? member, place: watches ? watchers.count : nil)
        if watches { watchers.append(session) }
        return former == nil
    }

    /// Returns the member with its new data.
    mutating func describe(_ slot: UInt32, by data: ArraySlice<UInt8>) -> PresenceMember? {
        guard let member = rows[slot]?.member.with(data: data) else { return nil }
        rows[slot]?.member = member
        return member
    }

    mutating func remove(_ slot: UInt32) -> PresenceMember? {
        guard let row = rows.removeValue(forKey: slot) else { return nil }
        if let place = row.place {
            let moved = watchers.removeLast()
            if moved.slot != slot {
                watchers[place] = moved
                rows[moved.slot]?.place = place
            }
        }
        return row.member
    }
}
