import Primitives
import Rooms

/// What a token allows in the rooms that it names. A page with many rooms asks about each of them, so names are looked
/// up, and only patterns are searched.
struct RoomGrants: Equatable, Sendable {
    /// Up to this many entries, a dictionary would only cost memory.
    private static let few = 16

    /// The client may read these.
    let rooms: [RoomName]
    private var searched: [RoomPermission]
    /// Empty, or has `rooms` and the permissions that are not `searched`.
    private var named: [RoomName: Set<Action>] = [:]

    init(rooms: [RoomName] = [], permissions: [RoomPermission] = []) {
        self.rooms = rooms
        searched = permissions
        guard rooms.count + permissions.count > RoomGrants.few else { return }
        let reading: Set<Action> = [.read]
        for room in rooms { named[room] = reading }
        searched = []
        for permission in permissions {
            guard let room = permission.onlyRoom else {
                searched.append(permission)
                continue
            }
            named[room] = named[room]?.union(permission.actions) ?? permission.actions
        }
    }

    func allows(_ action: Action, in room: RoomName) -> Bool {
        let isNamed = named.isEmpty ? action == .read && rooms.contains(room) : named[room]?.contains(action) == true
        return isNamed || searched.contains { $0.actions.contains(action) && $0.pattern.matches(room.bytes) }
    }
}

extension RoomPermission {
    /// Nil unless the pattern is just a name.
    fileprivate var onlyRoom: RoomName? {
        let special = #"\*?["#.utf8
        return pattern.pattern.contains(where: special.contains) ? nil : RoomName(pattern.pattern)
    }
}
