import Hubs
import Primitives
import Rooms

/// How far a client of `/sse` has read each of its rooms. As text, this is an event id, with which the client can
/// resume at any node.
///
/// For a single room, the id is a `PositionText`. For several, it is a list of `tag:position`, where the tag is a hash
/// of the room's name, so that an id stays valid if the client adds, removes or reorders rooms.
/// Every message carries the id, which takes up to 43 bytes for each room.
///
/// If the last room with a position stops being stored, the client keeps that position in case the room is stored
/// again. A trailing comma then says that the client knows of the change.
struct EventPositions: Equatable {
    private struct Entry: Equatable {
        /// Nil for the only room of a URL.
        let tag: UInt64?
        /// -1 unless the session is in the room.
        var room: HubRoomID = -1
        var position: Position?

        func append(to out: inout [UInt8]) {
            guard let position else { return }
            if let tag {
                EpochText.append(tag, to: &out)
                out.append(UInt8(ascii: ":"))
            }
            PositionText.append(position, to: &out)
        }
    }

    /// In the order of the rooms.
    private var entries: [Entry]
    /// The last room that has stopped being stored, with the position that it had.
    private var former: Entry?
    /// The client's id has a trailing comma.
    let knowsOfChange: Bool

    /// Returns nil if the id is malformed, or does not say which of the rooms it is for.
    ///
    /// - Parameters:
    ///   - areNamed: the URL names the rooms, so they are the same after a reconnect.
    ///   - id: empty to start with the next message, and "0" to start with the oldest one.
    init?(_ rooms: [RoomName], areNamed: Bool, after id: ArraySlice<UInt8>) {
        knowsOfChange = id.last == UInt8(ascii: ",")
        let isSingle = areNamed && rooms.count == 1
        let tags = rooms.map { UInt64(CRC32C.checksum(Array($0.bytes))) }
        let start = id.elementsEqual("0".utf8) ? Position(epoch: 0, offset: 0) : nil
        entries = tags.map { Entry(tag: isSingle ? nil : $0, position: start) }
        guard start == nil, !id.isEmpty else { return }
        // Rooms with the same tag are told apart by their order.
        var unset = Dictionary(grouping: tags.indices.reversed()) { tags[$0] }
        for item in id.split(separator: UInt8(ascii: ",")) {
            let parts = item.split(separator: UInt8(ascii: ":"), maxSplits: 1, omittingEmptySubsequences: false)
            guard let position = EventPositions.position(parts[parts.count - 1]),
                let tag = parts.count == 2 ? EpochText.parse(parts[0]) : isSingle ? tags[0] : nil
            else { return nil }
            if let index = unset[tag]?.popLast() { entries[index].position = position }
        }
    }

    /// Also accepts `epoch-offset`, which a backend can compose from the result of a publish.
    private static func position(_ text: ArraySlice<UInt8>) -> Position? {
        let parts = String(decoding: text, as: UTF8.self).split { $0 == "_" || $0 == "-" }
        guard parts.count == 2, let epoch = UInt64(parts[0], radix: 16), let offset = UInt64(parts[1]) else {
            return nil
        }
        return Position(epoch: epoch, offset: offset)
    }

    var count: Int { entries.count }

    subscript(index: Int) -> Position? { entries[index].position }

    /// False if the client starts at the beginning or the end of the room.
    func isResuming(_ index: Int) -> Bool { entries[index].position?.epoch ?? 0 != 0 }

    func index(of room: HubRoomID) -> Int? { entries.firstIndex { $0.room == room } }

    mutating func set(_ index: Int, room: HubRoomID, position: Position?) {
        if position == nil, isResuming(index) { former = entries[index] }
        entries[index].room = room
        entries[index].position = position
    }

    /// Returns false if the frame changes no position.
    mutating func advance(past frame: OutboundFrame) -> Bool {
        guard frame.isStored, let index = index(of: frame.room), let known = entries[index].position,
            frame.offset > known.offset
        else { return false }
        entries[index].position = Position(epoch: known.epoch, offset: frame.offset)
        return true
    }

    /// Appends the `id` line of an event, unless no room has had a position.
    func appendID(to out: inout [UInt8]) {
        var isFirst = true
        for entry in entries where entry.position != nil {
            out += (isFirst ? "id: " : ",").utf8
            isFirst = false
            entry.append(to: &out)
        }
        if !isFirst {
            out.append(UInt8(ascii: "\n"))
        } else if let former {
            out += "id: ".utf8
            former.append(to: &out)
            out += ",\n".utf8
        }
    }
}
