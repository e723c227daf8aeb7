import ClientProtocol
import Primitives
import Rooms

/// What a token allows in the rooms that it names. A page with many rooms asks about each of them, so names are looked
/// up, and only patterns are searched.
struct RoomGrants: Equatable, Sendable {
    private struct Actions: OptionSet {
        let rawValue: UInt8

        init(rawValue: UInt8) { self.rawValue = rawValue }
        init(_ action: Action) { rawValue = 1 << action.rawValue }
        init(of permission: RoomPermission) { self = permission.actions.reduce([]) { $0.union(Actions($1)) } }
    }

    private struct Pattern: Equatable {
        let glob: Glob
        /// The number of ordinary bytes that the pattern begins with. They rule out most rooms.
        let literalCount: Int
        let actions: Actions

        init(_ permission: RoomPermission) {
            glob = permission.pattern
            literalCount = glob.pattern.prefix { !#"\*?["#.utf8.contains($0) }.count
            actions = Actions(of: permission)
        }

        var isName: Bool { literalCount == glob.pattern.count }

        @inline(__always)
        func matches(_ name: UnsafeRawBufferPointer) -> Bool {
            guard glob.pattern.withUnsafeBytes({ name.agrees(with: $0, inFirst: literalCount) }) else { return false }
            guard !isName else { return name.count == literalCount }
            let isPrefix = literalCount == glob.pattern.count - 1 && glob.pattern[literalCount] == UInt8(ascii: "*")
            return isPrefix || glob.matches(name)
        }
    }

    private struct Restriction: Equatable {
        let pattern: Pattern
        let filter: TagFilter
    }

    /// Up to this many entries, a dictionary would only cost memory.
    private static let few = 16

    /// The client may read these.
    let rooms: [RoomName]
    private var searched: [Pattern]
    /// Nil, or has `rooms` and the permissions that are not `searched`.
    private var named: [RoomName: Actions]?
    private let restrictions: [Restriction]

    init(rooms: [RoomName] = [], permissions: [RoomPermission] = []) {
        self.rooms = rooms
        searched = permissions.map(Pattern.init)
        restrictions = permissions.compactMap { row in row.filter.map { Restriction(pattern: Pattern(row), filter: $0) }
        }
        guard rooms.count + permissions.count > RoomGrants.few else { return }
        var named: [RoomName: Actions] = [:]
        for room in rooms { named[room] = Actions(.read) }
        for pattern in searched where pattern.isName {
            named[RoomName(pattern.glob.pattern), default: []].formUnion(pattern.actions)
        }
        searched = searched.filter { !$0.isName }
        self.named = named
    }

    var isEmpty: Bool { rooms.isEmpty && searched.isEmpty && named == nil }

    var hasFilters: Bool { !restrictions.isEmpty }

    func filter(in room: RoomName) -> TagFilter? {
        guard !restrictions.isEmpty else { return nil }
        return room.bytes.withUnsafeBytes { name in
            restrictions.reduce(nil) { $1.pattern.matches(name) ? TagFilter.both($0, $1.filter) : $0 }
        }
    }

    func allows(_ action: Action, in room: RoomName) -> Bool {
        let wanted = Actions(action)
        if let named {
            if named[room]?.contains(wanted) == true { return true }
        } else if action == .read {
            for row in rooms.indices where rooms[row].count == room.count && rooms[row] == room { return true }
        }
        return room.bytes.withUnsafeBytes { name in
            searched.indices.contains { searched[$0].actions.contains(wanted) && searched[$0].matches(name) }
        }
    }
}

extension UnsafeRawBufferPointer {
    /// Whether both begin with the same `length` bytes. `other` has at least so many.
    @inline(__always)
    func agrees(with other: UnsafeRawBufferPointer, inFirst length: Int) -> Bool {
        assert(length <= other.count)
        guard length <= count else { return false }
        // Names differ more often at the end of a prefix than at its start.
        var end = length
        while end >= 8 {
            end &-= 8
            let word = loadUnaligned(fromByteOffset: end, as: UInt64.self)
            guard word == other.loadUnaligned(fromByteOffset: end, as: UInt64.self) else { return false }
        }
        while end > 0 {
            end &-= 1
            guard self[end] == other[end] else { return false }
        }
        return true
    }
}
