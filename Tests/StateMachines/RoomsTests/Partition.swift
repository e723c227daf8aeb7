import Primitives
import Rooms
import Testing

/// A partition whose log is kept, so that it can be replayed, restored and read back.
struct Partition {
    var state: PartitionState
    private(set) var log: [Entry] = []
    private(set) var effects: [PartitionState.Effect] = []
    var now: Timestamp = 1_700_000_000_000
    var loadsSpilledMessages = true
    private var sequence: UInt64 = 1

    init(namespaces: [NamespacePolicy] = [], limits: RoomLimits = RoomLimits(), tail: Int = 4 << 20) throws {
        state = PartitionState(partition: PartitionID(3), tailBytesMax: tail)
        try entry { $0.configure(NamespaceTable(namespaces, limits: limits), epochSeed: 99) }
    }

    mutating func entry(_ fill: (inout RoomEntryWriter) -> Void) throws {
        var batch = RoomEntryWriter(timestamp: now)
        fill(&batch)
        try append(batch.bytes)
    }

    mutating func append(_ data: [UInt8]) throws {
        let index = LogIndex(log.count + 1)
        log.append(Entry(term: 1, index: index, data: data))
        try state.apply(index: index, data: data, into: &effects)
    }

    @discardableResult
    mutating func publish(
        _ room: String,
        _ texts: [String],
        producer: ProducerStamp? = nil,
        key: String = "",
        relay: UInt64 = 1,
        sequence given: UInt64? = nil,
        acknowledgedBelow: UInt64 = 0
    ) throws -> [PublishOutcome] {
        let before = effects.count
        var next = sequence
        try entry { batch in
            for text in texts {
                let number = given ?? next
                if given == nil { next += 1 }
                let command = PublishCommand(
                    room: RoomName(room),
                    producer: producer,
                    idempotencyKey: Array(key.utf8)[...],
                    body: MessageBody(payload: Array(text.utf8)[...]).encoded()[...]
                )
                batch.publish(
                    relay: RelayID(rawValue: relay),
                    sequence: number,
                    acknowledgedBelow: acknowledgedBelow,
                    command: command.encoded()[...]
                )
            }
        }
        sequence = next
        return effects[before...].compactMap {
            if case .published(_, _, _, let outcome, _) = $0 { return outcome }
            return nil
        }
    }

    /// Sends a command as a relay does, and returns its outcome.
    mutating func send(_ command: [UInt8]) throws -> PublishOutcome? {
        var loaded: LoadedMessage?
        if loadsSpilledMessages, let target = ChangedMessage(encoded: command[...]),
            case .body(let place, let version) = state.need(ofChanging: target)
        {
            loaded = LoadedMessage(target, version: version, body: try place.body(in: retained(place.entry).data))
        }
        let number = sequence
        sequence += 1
        try entry {
            if let loaded = loaded?.fitting(beside: command[...]) { $0.load(loaded) }
            $0.publish(relay: RelayID(rawValue: 1), sequence: number, acknowledgedBelow: number, command: command[...])
        }
        if case .published(_, _, _, let outcome, _)? = effects.last { return outcome } else { return nil }
    }

    func retained(_ index: LogIndex) -> Entry {
        #expect(index >= state.logFloor, "entries below the floor may be gone")
        return log[Int(index) - 1]
    }

    /// All retained messages of a room from `offset` on, from memory or out of the log.
    func read(_ room: String, from offset: UInt64, limit: Int = 10_000) throws -> [(UInt64, String)] {
        switch state.read(RoomName(room), from: offset, limit: limit, maxBytes: .max) {
        case .publications(let publications): return try publications.map(text)
        case .log(var scan):
            while !scan.isComplete, scan.index <= LogIndex(log.count) {
                #expect(scan.index >= state.logFloor, "entries below the floor may be gone")
                try scan.consume(log[Int(scan.index) - 1])
            }
            return try scan.publications.map(text)
        }
    }

    /// Moves the retained messages in the oldest part of the log to its end. Stops after collecting `bytes`.
    mutating func sweep(bytes: Int = .max) throws {
        guard var sweep = LogSweep(state, at: now) else { return }
        while sweep.bytes < bytes, sweep.index <= LogIndex(log.count) {
            try sweep.consume(log[Int(sweep.index) - 1], state)
        }
        let before = state
        try entry { sweep.write(into: &$0, before) }
        #expect(state.logFloor >= sweep.index, "nothing holds the part that was swept")
    }

    func head(_ room: String) -> RoomHead { state.head(of: RoomName(room)) }

    /// Deletes those of the rooms that are no longer needed, and returns their number.
    mutating func end(_ rooms: [String], told: [String] = []) throws -> Int {
        let before = state.roomCount
        try entry { $0.end(rooms.map { RoomName($0) }, told: told.map { RoomName($0) }) }
        return before - state.roomCount
    }

    private func text(_ publication: Publication) throws -> (UInt64, String) {
        let body = try MessageBody(decoding: publication.body)
        return (publication.offset, String(decoding: body.payload, as: UTF8.self))
    }
}
