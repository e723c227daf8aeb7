import Primitives
import Rooms

/// Presence messages between the owner of a partition and a relay.
///
/// The owner opens a *call* to each node: one stream of numbered batches in each direction. Both streams start with the
/// full state that the other side needs, so a new call recovers from any failure.
package enum PresenceMessage: Equatable, Sendable {
    case toOwner(ToOwner)
    case toRelay(ToRelay)

    package enum ToOwner: Equatable, Sendable {
        /// The relay requests a new call.
        case hello
        case reports(call: UInt64, number: UInt64, [PresenceReport])
        /// The relay acknowledges the batch with this number.
        case noted(call: UInt64, number: UInt64)
    }

    package enum ToRelay: Equatable, Sendable {
        /// Starts a call, which replaces the previous one.
        case call(UInt64)
        case news(call: UInt64, number: UInt64, [PresenceNews])
        /// The owner acknowledges the batch with this number.
        case noted(call: UInt64, number: UInt64)
    }
}

/// An update from a relay to the owner.
package enum PresenceReport: Equatable, Sendable {
    case joined(RoomName, PresenceMember)
    case left(RoomName, id: UInt64)
    /// The node has now reported all its members in this call. Any that it reported only in earlier calls are gone.
    case whole
    /// The node wants the list of the room's members, and then its changes.
    case watch(RoomName)
    case unwatch(RoomName)
    case question(token: UInt64, PresenceQuery)
}

/// An update from the owner to a relay.
package enum PresenceNews: Equatable, Sendable {
    /// A part of the list of a room's members. The parts follow each other directly.
    case list(RoomName, [PresenceMember], isFirst: Bool, isLast: Bool)
    case joined(RoomName, PresenceMember)
    case left(RoomName, id: UInt64)
    case answer(token: UInt64, PresencePage)
}

extension ByteWriter {
    mutating func write(_ message: PresenceMessage) {
        switch message {
        case .toOwner(.hello): write(UInt8(0))
        case .toOwner(.reports(let call, let number, let reports)):
            writeBatch(1, call, number)
            writeVarint(UInt64(reports.count))
            for report in reports { write(report) }
        case .toOwner(.noted(let call, let number)): writeBatch(2, call, number)
        case .toRelay(.call(let call)):
            write(UInt8(3))
            write(call)
        case .toRelay(.news(let call, let number, let news)):
            writeBatch(4, call, number)
            writeVarint(UInt64(news.count))
            for item in news { write(item) }
        case .toRelay(.noted(let call, let number)): writeBatch(5, call, number)
        }
    }

    private mutating func writeBatch(_ kind: UInt8, _ call: UInt64, _ number: UInt64) {
        write(kind)
        write(call)
        writeVarint(number)
    }

    private mutating func writeItem(_ kind: UInt8, _ room: RoomName) {
        write(kind)
        writeBytes(room.bytes)
    }

    private mutating func write(_ report: PresenceReport) {
        switch report {
        case .joined(let room, let member):
            writeItem(0, room)
            writeBytes(member.bytes)
        case .left(let room, let id):
            writeItem(1, room)
            write(id)
        case .whole: write(UInt8(2))
        case .watch(let room): writeItem(3, room)
        case .unwatch(let room): writeItem(4, room)
        case .question(let token, let query):
            writeItem(5, query.room)
            for number in [token, query.from, UInt64(query.limit), UInt64(query.bytes)] { writeVarint(number) }
        }
    }

    private mutating func write(_ news: PresenceNews) {
        switch news {
        case .joined(let room, let member):
            writeItem(0, room)
            writeBytes(member.bytes)
        case .left(let room, let id):
            writeItem(1, room)
            write(id)
        case .list(let room, let members, let isFirst, let isLast):
            writeItem(2, room)
            for flag in [isFirst, isLast] { write(UInt8(flag ? 1 : 0)) }
            write(members)
        case .answer(let token, let page):
            write(UInt8(3))
            for number in [token, page.clients, page.users] { writeVarint(number) }
            write(page.members)
            write(UInt8(page.next == nil ? 0 : 1))
            if let next = page.next { write(next) }
        }
    }

    private mutating func write(_ members: [PresenceMember]) {
        writeVarint(UInt64(members.count))
        for member in members { writeBytes(member.bytes) }
    }
}

extension PeerDecoder {
    mutating func presenceMessage() throws(DecodeError) -> PresenceMessage {
        let kind = try reader.readByte()
        guard kind <= 5 else { throw .unknown(field: "presence message", value: UInt64(kind)) }
        if kind == 0 { return .toOwner(.hello) }
        let call = try reader.read(UInt64.self)
        if kind == 3 { return .toRelay(.call(call)) }
        let number = try reader.readVarint()
        switch kind {
        case 1:
            var reports: [PresenceReport] = []
            for _ in 0..<(try elements(atLeast: 1, "reports")) { reports.append(try presenceReport()) }
            return .toOwner(.reports(call: call, number: number, reports))
        case 2: return .toOwner(.noted(call: call, number: number))
        case 4:
            var news: [PresenceNews] = []
            for _ in 0..<(try elements(atLeast: 1, "news")) { news.append(try presenceNews()) }
            return .toRelay(.news(call: call, number: number, news))
        default: return .toRelay(.noted(call: call, number: number))
        }
    }

    private mutating func presenceReport() throws(DecodeError) -> PresenceReport {
        switch try reader.readByte() {
        case 0: return .joined(try ownRoomName(), try member())
        case 1: return .left(try ownRoomName(), id: try reader.read())
        case 2: return .whole
        case 3: return .watch(try ownRoomName())
        case 4: return .unwatch(try ownRoomName())
        case 5:
            let room = try ownRoomName()
            let token = try reader.readVarint()
            let query = PresenceQuery(
                room: room,
                from: try reader.readVarint(),
                limit: try reader.readCount(limit: PresenceQuery.limitMax, "members of a page"),
                bytes: try reader.readCount(limit: PresenceQuery.bytesMax, "bytes of a page")
            )
            return .question(token: token, query)
        case let other: throw .unknown(field: "presence report", value: UInt64(other))
        }
    }

    private mutating func presenceNews() throws(DecodeError) -> PresenceNews {
        switch try reader.readByte() {
        case 0: return .joined(try ownRoomName(), try member())
        case 1: return .left(try ownRoomName(), id: try reader.read())
        case 2:
            let room = try ownRoomName()
            let isFirst = try flag("first part")
            let isLast = try flag("last part")
            return .list(room, try members(), isFirst: isFirst, isLast: isLast)
        case 3:
            let token = try reader.readVarint()
            var page = PresencePage(clients: try reader.readVarint(), users: try reader.readVarint())
            page.members = try members()
            if try flag("next page") { page.next = try reader.read(UInt64.self) }
            return .answer(token: token, page)
        case let other: throw .unknown(field: "presence news", value: UInt64(other))
        }
    }

    /// Names and members are long-lived, so they are copied: a slice would keep its whole frame in memory.
    private mutating func ownRoomName() throws(DecodeError) -> RoomName {
        RoomName(try reader.readBytes(limit: PeerLimits.roomName, "room name"))
    }

    private mutating func member() throws(DecodeError) -> PresenceMember {
        try PresenceMember(decoding: try reader.readBytes(limit: PresenceMember.bytesMax, "member"))
    }

    private mutating func members() throws(DecodeError) -> [PresenceMember] {
        var members: [PresenceMember] = []
        for _ in 0..<(try elements(atLeast: 17, "members")) { members.append(try member()) }
        return members
    }
}
