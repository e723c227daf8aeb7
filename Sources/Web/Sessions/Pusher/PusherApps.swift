import Primitives
import Rooms

/// All Pusher apps of a node, indexed by ID and by room prefix, so that a lookup does not scan all apps.
struct PusherApps {
    private let byID: [String: PusherApp]
    /// The apps, grouped by `roomPrefix`. The apps of a group share their channels.
    private let groups: [[PusherApp]]
    /// Finds the row of `groups` whose prefix is the longest match for a room's name.
    private let index: PrefixIndex

    init(_ apps: [PusherApp]) {
        byID = Dictionary(apps.map { ($0.settings.id, $0) }) { first, _ in first }
        groups = Array(Dictionary(grouping: apps) { $0.settings.roomPrefix }.values)
        index = PrefixIndex(groups.map { $0[0].settings.roomPrefix })
    }

    subscript(id: String) -> PusherApp? { byID[id] }

    /// Whether the room is a channel of an app that passes `test`.
    func hasChannel(_ room: RoomName, where test: (PusherApp) -> Bool = { _ in true }) -> Bool {
        guard !groups.isEmpty else { return false }
        // One app's prefix may begin with another's, so try every matching prefix, longest first.
        var start = room.bytes
        while let row = index.longestMatch(of: start) {
            let apps = groups[row]
            if apps[0].channel(of: room) != nil, apps.contains(where: test) { return true }
            guard !apps[0].settings.roomPrefix.isEmpty else { break }
            start = start.prefix(apps[0].settings.roomPrefix.count - 1)
        }
        return false
    }
}
