import Primitives
import Rooms

/// The members of a room as a node's subscribers know them.
///
/// The view outlives the room's owners. Each new list is compared with it, so subscribers hear only of the differences:
/// no event for members who stayed, and a leave for every previously announced member who is gone.
struct PresenceView {
    /// Nil until the first list is complete.
    private var members: [UInt64: PresenceMember]?
    /// The parts of a list that have arrived.
    private var parts: [PresenceMember]?
    /// When the first subscriber began to watch. Members who joined earlier are not announced.
    private let since: Timestamp

    init(since: Timestamp) { self.since = since }

    /// Sorted by id. Nil until the first list is complete.
    var list: [PresenceMember]? { members?.values.sorted { $0.id < $1.id } }

    mutating func join(_ member: PresenceMember) -> [PresenceEvent] {
        guard members != nil else { return [] }
        guard let former = members?.updateValue(member, forKey: member.id) else { return [.joined(member)] }
        if former == member { return [] }
        return former.isSameVisit(as: member) ? [.updated(member)] : [.left(former), .joined(member)]
    }

    mutating func leave(_ id: UInt64) -> [PresenceEvent] {
        members?.removeValue(forKey: id).map { [.left($0)] } ?? []
    }

    /// Takes a part of a list. The rest of a list that was meant for a former view is ignored.
    mutating func take(_ part: [PresenceMember], isFirst: Bool, isLast: Bool) -> [PresenceEvent] {
        if isFirst { parts = [] }
        parts?.append(contentsOf: part)
        guard isLast, let list = parts else { return [] }
        parts = nil
        let former = members
        let listed = Dictionary(list.map { ($0.id, $0) }) { $1 }
        members = listed
        let gone = (former ?? [:]).values.filter { listed[$0.id]?.isSameVisit(as: $0) != true }
        let come = list.filter { member in
            former.map { $0[member.id]?.isSameVisit(as: member) != true } ?? (member.since >= since)
        }
        let changed = list.filter { member in
            former?[member.id].map { $0 != member && $0.isSameVisit(as: member) } ?? false
        }
        func isEarlier(_ a: PresenceMember, _ b: PresenceMember) -> Bool { (a.since, a.id) < (b.since, b.id) }
        return gone.sorted(by: isEarlier).map { .left($0) } + come.sorted(by: isEarlier).map { .joined($0) }
            + changed.map { .updated($0) }
    }
}
