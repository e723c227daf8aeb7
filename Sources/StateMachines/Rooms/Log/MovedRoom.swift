import Primitives

/// The retained messages of a room from a part of the log that will be dropped, written again at the end of the log.
/// They keep their offsets and timestamps. Other messages of the room in that part have expired.
package struct MovedRoom: Equatable, Sendable {
    /// One or more messages with consecutive offsets.
    package struct Run: Equatable, Sendable {
        /// Bytes of all message bodies of the room before this run.
        package var bytesBefore: UInt64
        package var publications: [Publication]

        package init(bytesBefore: UInt64, publications: [Publication]) {
            precondition(!publications.isEmpty, "a run has messages")
            self.bytesBefore = bytesBefore
            self.publications = publications
        }
    }

    /// The room's first message after that part of the log.
    package struct Rest: Equatable, Sendable {
        package var offset: UInt64
        package var bytesBefore: UInt64
    }

    package var room: RoomName
    package var epoch: UInt64
    package var runs: [Run]
    package var rest: Rest?

    package init(room: RoomName, epoch: UInt64, runs: [Run], rest: Rest?) {
        self.room = room
        self.epoch = epoch
        self.runs = runs
        self.rest = rest
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeBytes(room.bytes)
        writer.write(epoch)
        writer.writeVarint(rest?.offset ?? 0)
        if let rest { writer.writeVarint(rest.bytesBefore) }
        writer.writeVarint(UInt64(runs.count))
        for run in runs {
            writer.writeVarint(run.bytesBefore)
            writer.writeVarint(run.publications[0].offset)
            writer.writeVarint(UInt64(run.publications.count))
            var before: Timestamp = 0
            for publication in run.publications {
                // Imported messages were timestamped by other clocks, so their times may be out of order.
                let time = max(before, publication.timestamp)
                writer.writeVarint(time - before)
                writer.writeBytes(publication.body)
                before = time
            }
        }
    }

    /// Decodes a room from `data`, which `reader` is reading. Message bodies are slices of `data`.
    init(from reader: inout ByteReader, of data: [UInt8]) throws(DecodeError) {
        room = RoomName(try reader.readBytes(limit: 1024, "room"))
        epoch = try reader.read()
        let offset = try reader.readVarint()
        rest = offset == 0 ? nil : Rest(offset: offset, bytesBefore: try reader.readVarint())
        runs = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "moved runs")) {
            let bytesBefore = try reader.readVarint()
            let first = try reader.readVarint()
            let count = try reader.readCount(limit: reader.remaining, "moved messages")
            guard count > 0, first > 0, first < .max - UInt64(count) else { throw .malformed("moved messages") }
            var publications: [Publication] = []
            publications.reserveCapacity(count)
            var time: Timestamp = 0
            for offset in first..<(first + UInt64(count)) {
                let (next, overflows) = time.addingReportingOverflow(try reader.readVarint())
                guard !overflows else { throw .malformed("time of a moved message") }
                time = next
                let length = try reader.readCount(limit: reader.remaining, "moved message")
                let start = reader.position
                _ = try reader.readRaw(count: length)
                let body = data[start..<(start + length)]
                publications.append(Publication(offset: offset, timestamp: time, body: body))
            }
            runs.append(Run(bytesBefore: bytesBefore, publications: publications))
        }
    }

    /// Decodes a `move` command after its tag.
    static func readMove(
        _ reader: inout ByteReader,
        of data: [UInt8]
    ) throws(DecodeError) -> (upTo: LogIndex, clock: Timestamp, rooms: [MovedRoom]) {
        let upTo = try reader.readVarint()
        let clock = try reader.readVarint()
        var rooms: [MovedRoom] = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "moved rooms")) {
            rooms.append(try MovedRoom(from: &reader, of: data))
        }
        return (upTo, clock, rooms)
    }
}

extension Timestamp {
    /// The first timestamp at which more than `time` milliseconds have passed.
    func later(by time: UInt64) -> Timestamp {
        let (sum, overflows) = addingReportingOverflow(time)
        return overflows || sum == .max ? .max : sum + 1
    }
}
