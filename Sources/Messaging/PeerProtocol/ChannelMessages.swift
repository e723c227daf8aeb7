import Primitives
import Rooms

/// The number of subscribers that a node has in a room.
package struct SubscriberCount: Equatable, Sendable {
    package var room: RoomName
    package var count: UInt32

    package init(room: RoomName, count: UInt32) {
        self.room = room
        self.count = count
    }
}

/// What has changed in a node's list of patterns.
package struct PatternChanges: Equatable, Sendable {
    /// The version of the list that the changes were made to. If the owner has another one, it does not answer, and the
    /// node sends the whole list. 0: this is the whole list.
    package var former: UInt64
    package var version: UInt64
    /// The new numbers of subscribers. 0: the pattern is gone.
    package var counts: [PatternCount]

    package init(former: UInt64, version: UInt64, _ counts: [PatternCount]) {
        self.former = former
        self.version = version
        self.counts = counts
    }

    /// It needs the encoding of feature level 7, which has its own tag.
    var hasPrefixes: Bool { counts.contains(where: \.isPrefix) }
}

extension ByteWriter {
    mutating func write(_ counts: [SubscriberCount]) {
        writeVarint(UInt64(counts.count))
        for row in counts {
            writeBytes(row.room.bytes)
            writeVarint(UInt64(row.count))
        }
    }

    mutating func write(_ counts: [PatternCount], withPrefixes: Bool = false) {
        writeVarint(UInt64(counts.count))
        for row in counts {
            writeBytes(row.pattern.pattern)
            writeVarint(UInt64(row.count))
            if withPrefixes { write(UInt8(row.isPrefix ? 1 : 0)) }
        }
    }

    mutating func write(_ query: ChannelQuery) {
        switch query {
        case .names(let glob):
            write(UInt8(glob == nil ? 0 : 1))
            if let glob { writeBytes(glob.pattern) }
        case .counts(let rooms):
            write(UInt8(2))
            writeVarint(UInt64(rooms.count))
            for room in rooms { writeBytes(room.bytes) }
        case .patterns: write(UInt8(3))
        case .scheduled(let room, let place, let limit):
            write(UInt8(4))
            writeBytes(room.bytes)
            write(place)
            writeVarint(UInt64(limit))
        case .table(let query):
            write(UInt8(5))
            query.encode(into: &self)
        case .unread(let query):
            write(UInt8(6))
            query.encode(into: &self)
        }
    }

    mutating func write(_ reply: ChannelReply) {
        switch reply {
        case .names(let rooms):
            write(UInt8(0))
            writeVarint(UInt64(rooms.count))
            for room in rooms { writeBytes(room.bytes) }
        case .counts(let counts):
            write(UInt8(1))
            writeVarint(UInt64(counts.count))
            for count in counts { writeVarint(count) }
        case .patterns(let globs):
            write(UInt8(2))
            writeVarint(UInt64(globs.count))
            for glob in globs { writeBytes(glob.pattern) }
        case .scheduled(let page):
            write(UInt8(3))
            writeVarint(page.total)
            writeVarint(UInt64(page.messages.count))
            for message in page.messages { message.encode(into: &self) }
            write(UInt8(page.next == nil ? 0 : 1))
            if let next = page.next { write(next) }
        case .table(let page):
            write(UInt8(4))
            page.encode(into: &self)
        case .unread(let page):
            write(UInt8(5))
            page.encode(into: &self)
        }
    }

    private mutating func write(_ place: SchedulePosition) {
        writeVarint(place.due)
        writeVarint(place.serial)
    }
}

extension PeerDecoder {
    mutating func subscriberCounts() throws(DecodeError) -> [SubscriberCount] {
        var list: [SubscriberCount] = []
        for _ in 0..<(try elements(atLeast: 2, "subscriber counts")) {
            let room = try roomName()
            list.append(SubscriberCount(room: room, count: try uint32("subscribers")))
        }
        return list
    }

    mutating func patternCounts(withPrefixes: Bool = false) throws(DecodeError) -> [PatternCount] {
        var list: [PatternCount] = []
        for _ in 0..<(try elements(atLeast: 2, "pattern counts")) {
            let pattern = try glob()
            let count = try uint32("subscribers")
            list.append(
                PatternCount(pattern: pattern, count: count, isPrefix: withPrefixes ? try flag("prefix") : false)
            )
        }
        return list
    }

    mutating func channelQuery() throws(DecodeError) -> ChannelQuery {
        switch try reader.readByte() {
        case 0: return .names(nil)
        case 1: return .names(try glob())
        case 2: return .counts(try roomNames())
        case 3: return .patterns
        case 4:
            let (room, place) = (try roomName(), try schedulePlace())
            return .scheduled(room, after: place, limit: try reader.readCount(limit: SchedulePage.limitMax, "limit"))
        case 5: return .table(try TableQuery(from: &reader))
        case 6: return .unread(try UnreadQuery(from: &reader))
        case let other: throw .unknown(field: "channel query", value: UInt64(other))
        }
    }

    mutating func channelReply() throws(DecodeError) -> ChannelReply {
        switch try reader.readByte() {
        case 0: return .names(try roomNames())
        case 1:
            var counts: [UInt64] = []
            for _ in 0..<(try elements(atLeast: 1, "counts")) { counts.append(try reader.readVarint()) }
            return .counts(counts)
        case 2:
            var globs: [Glob] = []
            for _ in 0..<(try elements(atLeast: 1, "patterns")) { globs.append(try glob()) }
            return .patterns(globs)
        case 3:
            var page = SchedulePage(total: try reader.readVarint(), messages: [])
            for _ in 0..<(try elements(atLeast: 4, "scheduled messages")) {
                page.messages.append(try ScheduledMessage(from: &reader))
            }
            if try flag("next page") { page.next = try schedulePlace() }
            return .scheduled(page)
        case 4: return .table(try TablePage(from: &reader))
        case 5: return .unread(try UnreadPage(from: &reader))
        case let other: throw .unknown(field: "channel reply", value: UInt64(other))
        }
    }

    private mutating func schedulePlace() throws(DecodeError) -> SchedulePosition {
        SchedulePosition(due: try reader.readVarint(), serial: try reader.readVarint())
    }

    private mutating func glob() throws(DecodeError) -> Glob {
        Glob(try reader.readBytes(limit: PeerLimits.roomName, "pattern"))
    }

    private mutating func roomNames() throws(DecodeError) -> [RoomName] {
        var rooms: [RoomName] = []
        for _ in 0..<(try elements(atLeast: 1, "room names")) { rooms.append(try roomName()) }
        return rooms
    }
}
