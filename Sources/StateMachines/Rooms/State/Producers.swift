import DequeModule
import Primitives

/// The result of a publish or a `RoomOperation`. It is decided when the entry is applied, so that all replicas agree.
package enum PublishOutcome: Equatable, Sendable, StreamOutcome {
    /// Appended at this position.
    case appended(Position)
    /// The message was appended earlier, at this position.
    case duplicate(Position)
    /// The message was appended earlier, but its position is no longer remembered.
    case duplicateUnknownOffset
    /// The producer has skipped a sequence number, and must send `expected` next.
    case sequenceGap(expected: UInt64)
    /// A newer generation of the producer has taken over.
    case fenced(currentGeneration: UInt64)
    /// The producer is unknown or forgotten. It must start again at sequence 0 with a higher generation.
    case unknownProducer
    /// A limit is reached: rooms per partition or producers per room.
    case limitReached
    /// The message will be published at this time.
    case scheduled(Timestamp)
    /// The partition's scheduled messages would take more than `Schedule.bytesMax`.
    case scheduleFull
    /// This many messages or keys were removed.
    case removed(UInt64)
    /// Nothing was published, because the condition with this index in `TableTerms` does not hold.
    case unmet(condition: UInt64)
    /// The room has reached its limit on row keys, or the partition's tables would take more than
    /// `KeyedTable.bytesMax`.
    case tableFull
    /// The user has created as many rooms in the partition as `UserLimits` allow. Since feature level 4.
    case tooManyRoomsOfUser
    /// The result of a `StreamCommand`. Since feature level 4.
    case stream(StreamReceipt)
    /// A message was not changed. Since feature level 5.
    case changeRefused(ChangeRefusal, number: UInt64 = 0)
    /// A command of a PostgreSQL outbox was not looked at. Since feature level 5.
    case deferred(OutboxDeferral)
    /// How far the partition has got, and how far its copy in the standby. Replicas decide zeros, and the owner fills
    /// in its figures. Since feature level 5.
    case copied(applied: LogIndex, byStandby: LogIndex)
    /// See `ErasureLedger`. Since feature level 6.
    case erasureFinished
    /// A row of a PostgreSQL outbox was not published, because it may be a repeat (`OutboxCreation.Match`). The
    /// position is the earlier row's `sourcePosition`. Since feature level 6.
    case ambiguousRow(Position)
    /// Like `ambiguousRow`, but the row is almost certainly a repeat, so it does not count as failed. Since feature
    /// level 6.
    case migratedRow(Position)
    /// The partition's idempotency keys have reached `PartitionState.idempotencyLimit`. A retry succeeds once some have
    /// expired. Since feature level 7.
    case idempotencyFull
    /// See `RoomOperation.refuse`. Since feature level 7.
    case noMemory(Growth)
    /// Where the user's read marker is now. Since feature level 7.
    case marked(Position)
    case markRefused(MarkRefusal)

    /// A condition that does not hold is no refusal, and a `StreamReceipt` has its own verdict.
    @inlinable package var isRefusal: Bool {
        switch self {
        case .appended, .duplicate, .duplicateUnknownOffset, .scheduled, .removed: false
        case .unmet, .stream, .copied, .erasureFinished, .marked: false
        default: true
        }
    }

    /// Where the command's content is stored, as the `MessageOrigin` of a copy names it.
    package var sourcePosition: Position {
        switch self {
        case .appended(let position), .duplicate(let position): position
        case .ambiguousRow(let position), .migratedRow(let position): position
        case .scheduled, .duplicateUnknownOffset: MessageOrigin.Source.unknown
        default: MessageOrigin.Source.notStored
        }
    }

    package func encode(into writer: inout ByteWriter) {
        func position(_ tag: UInt8, _ position: Position) {
            writer.write(tag)
            writer.write(position.epoch)
            writer.writeVarint(position.offset)
        }
        switch self {
        case .appended(let at): position(0, at)
        case .duplicate(let at): position(1, at)
        case .duplicateUnknownOffset: writer.write(UInt8(2))
        case .sequenceGap(let expected):
            writer.write(UInt8(3))
            writer.writeVarint(expected)
        case .fenced(let current):
            writer.write(UInt8(4))
            writer.writeVarint(current)
        case .unknownProducer: writer.write(UInt8(5))
        case .limitReached: writer.write(UInt8(6))
        case .scheduled(let due):
            writer.write(UInt8(7))
            writer.writeVarint(due)
        case .scheduleFull: writer.write(UInt8(8))
        case .removed(let count):
            writer.write(UInt8(9))
            writer.writeVarint(count)
        case .unmet(let condition):
            writer.write(UInt8(10))
            writer.writeVarint(condition)
        case .tableFull: writer.write(UInt8(11))
        case .tooManyRoomsOfUser: writer.write(UInt8(12))
        case .stream(let receipt):
            writer.write(UInt8(13))
            receipt.encode(into: &writer)
        case .changeRefused(let reason, let number):
            writer.write(UInt8(14))
            writer.write(reason.rawValue)
            writer.writeVarint(number)
        case .deferred(let reason):
            writer.write(UInt8(15))
            writer.write(reason.rawValue)
        case .copied(let applied, let byStandby):
            writer.write(UInt8(16))
            writer.writeVarints(applied, byStandby)
        case .erasureFinished: writer.write(UInt8(17))
        case .ambiguousRow(let at): position(18, at)
        case .migratedRow(let at): position(19, at)
        case .idempotencyFull: writer.write(UInt8(20))
        case .noMemory(let growth):
            writer.write(UInt8(21))
            writer.write(growth.rawValue)
        case .marked(let at): position(22, at)
        case .markRefused(let reason):
            writer.write(UInt8(23))
            writer.write(reason.rawValue)
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        let tag = try reader.readByte()
        switch tag {
        case 0: self = .appended(Position(epoch: try reader.read(), offset: try reader.readVarint()))
        case 1: self = .duplicate(Position(epoch: try reader.read(), offset: try reader.readVarint()))
        case 2: self = .duplicateUnknownOffset
        case 3: self = .sequenceGap(expected: try reader.readVarint())
        case 4: self = .fenced(currentGeneration: try reader.readVarint())
        case 5: self = .unknownProducer
        case 6: self = .limitReached
        case 7: self = .scheduled(try reader.readVarint())
        case 8: self = .scheduleFull
        case 9: self = .removed(try reader.readVarint())
        case 10: self = .unmet(condition: try reader.readVarint())
        case 11: self = .tableFull
        case 12: self = .tooManyRoomsOfUser
        case 13: self = .stream(try StreamReceipt(from: &reader))
        case 14:
            guard let reason = ChangeRefusal(rawValue: try reader.readByte()) else { throw .malformed("refusal") }
            self = .changeRefused(reason, number: try reader.readVarint())
        case 15:
            guard let reason = OutboxDeferral(rawValue: try reader.readByte()) else { throw .malformed("deferral") }
            self = .deferred(reason)
        case 16: self = .copied(applied: try reader.readVarint(), byStandby: try reader.readVarint())
        case 17: self = .erasureFinished
        case 18: self = .ambiguousRow(Position(epoch: try reader.read(), offset: try reader.readVarint()))
        case 19: self = .migratedRow(Position(epoch: try reader.read(), offset: try reader.readVarint()))
        case 20: self = .idempotencyFull
        case 21: self = .noMemory(try Growth(from: &reader))
        case 22: self = .marked(Position(epoch: try reader.read(), offset: try reader.readVarint()))
        case 23:
            guard let reason = MarkRefusal(rawValue: try reader.readByte()) else { throw .malformed("refusal") }
            self = .markRefused(reason)
        default: throw .unknown(field: "publish outcome", value: UInt64(tag))
        }
    }
}

/// The idempotent producers and idempotency keys of one room. Only changed when entries are applied. Independent of the
/// retention of messages.
///
/// Producers and keys belong to users. Those of the unknown user, which include all from before feature level 4, apply
/// to every user. Backends and clients are limited separately, so that clients cannot crowd out a backend's entries.
struct ProducerRegistry: SparseValue, Sendable {
    /// Number of publishes per producer whose offsets are remembered (Kafka's NUM_BATCHES_TO_RETAIN is 5).
    static let ringSize = 8
    /// The upper bound for the configurable limits. Snapshots with more elements are rejected.
    static let decodedMax = 10_000_000
    static let producerIdle: UInt64 = 24 * 3600 * 1000

    struct Producer: Equatable, Sendable {
        var generation: UInt64
        var lastSequence: UInt64
        /// Offsets of sequences `lastSequence - ring.count + 1 ... lastSequence`.
        var ring: Deque<UInt64>
        var lastTime: Timestamp

        mutating func advance(to stamp: ProducerStamp, offset: UInt64, at now: Timestamp) {
            assert(
                ring.isEmpty || (stamp.epoch, stamp.sequence) > (generation, lastSequence),
                "a producer's publish is appended once"
            )
            if stamp.epoch != generation { ring.removeAll() }
            generation = stamp.epoch
            lastSequence = stamp.sequence
            lastTime = now
            ring.append(offset)
            if ring.count > ProducerRegistry.ringSize { ring.removeFirst() }
        }
    }

    private struct Name: Hashable, Sendable {
        var user: UserKey
        var bytes: ArraySlice<UInt8>

        var withoutUser: Name { Name(user: .unknown, bytes: bytes) }
        /// A copy that does not keep a whole log entry in memory.
        var compacted: Name { Name(user: user, bytes: Array(bytes)[...]) }
        /// Producers of the same pool share a limit.
        var pool: UserKey { user == .unknown || user == .backend ? user : .anonymous }
    }

    private var producers: [Name: Producer] = [:]
    /// Producers in order of first use, for a deterministic iteration order.
    private var order: [Name] = []
    private var backendKeys = IdempotencyKeys()
    private var otherKeys = IdempotencyKeys()

    /// The number of producers and keys.
    var count: Int { order.count + backendKeys.count + otherKeys.count }
    var isEmpty: Bool { count == 0 }
    static var blank: ProducerRegistry { ProducerRegistry() }
    var isBlank: Bool { isEmpty }
    var usage: IdempotencyUsage { IdempotencyUsage(backends: backendKeys.byteCount, clients: otherKeys.byteCount) }
    /// About how many elements `expire` visits. Keys go in whole blocks, except for a few.
    var expiryWork: Int { order.count + min(backendKeys.count + otherKeys.count, 4096) }

    /// The offset of the message that was published with this idempotency key.
    func offset(ofKey key: ArraySlice<UInt8>, of user: UserKey) -> UInt64? {
        key.isEmpty ? nil : offset(ofOwnKey: key, of: user) ?? offset(ofOwnKey: key, of: .unknown)
    }

    private func offset(ofOwnKey key: ArraySlice<UInt8>, of user: UserKey) -> UInt64? {
        user == .backend ? backendKeys.answer(to: key, of: user) : otherKeys.answer(to: key, of: user)
    }

    func knows(producer id: ArraySlice<UInt8>, of user: UserKey) -> Bool {
        let name = Name(user: user, bytes: id)
        return producers[name] != nil || producers[name.withoutUser] != nil
    }

    func lastSequence(ofProducer id: ArraySlice<UInt8>, of user: UserKey) -> UInt64 {
        let name = Name(user: user, bytes: id)
        return (producers[name] ?? producers[name.withoutUser])?.lastSequence ?? 0
    }

    /// Checks a publish before it is appended. Returns nil if it may be appended.
    func verdict(
        producer stamp: ProducerStamp?,
        key: ArraySlice<UInt8>,
        of user: UserKey,
        epoch roomEpoch: UInt64,
        limits: RoomLimits
    ) -> PublishOutcome? {
        if let stamp {
            let name = Name(user: user, bytes: stamp.id)
            let own = producers[name]
            if let verdict = verdict(on: stamp, after: own ?? producers[name.withoutUser], roomEpoch) { return verdict }
            if own == nil, order.count >= limits.producersPerRoom,
                order.count(where: { $0.pool == name.pool }) >= limits.producersPerRoom
            {
                return .limitReached
            }
        }
        return offset(ofKey: key, of: user).map { .duplicate(Position(epoch: roomEpoch, offset: $0)) }
    }

    private func verdict(on stamp: ProducerStamp, after known: Producer?, _ roomEpoch: UInt64) -> PublishOutcome? {
        guard let known else { return stamp.sequence == 0 ? nil : .unknownProducer }
        if stamp.epoch < known.generation { return .fenced(currentGeneration: known.generation) }
        if stamp.epoch > known.generation { return stamp.sequence == 0 ? nil : .sequenceGap(expected: 0) }
        if stamp.sequence <= known.lastSequence {
            let back = known.lastSequence - stamp.sequence
            guard back < UInt64(known.ring.count) else { return .duplicateUnknownOffset }
            return .duplicate(Position(epoch: roomEpoch, offset: known.ring[known.ring.count - 1 - Int(back)]))
        }
        return stamp.sequence == known.lastSequence + 1 ? nil : .sequenceGap(expected: known.lastSequence + 1)
    }

    /// Remembers that a publish with this stamp was appended at `offset`.
    mutating func record(_ stamp: ProducerStamp, of user: UserKey, offset: UInt64, now: Timestamp) {
        let name = Name(user: user, bytes: stamp.id)
        guard producers[name]?.advance(to: stamp, offset: offset, at: now) == nil else { return }
        // If a producer with this id exists without a user, the user continues with a private copy of it, and so cannot
        // fence others.
        var producer = producers[name.withoutUser] ?? Producer(generation: 0, lastSequence: 0, ring: [], lastTime: 0)
        producer.advance(to: stamp, offset: offset, at: now)
        let owned = name.compacted
        order.append(owned)
        producers[owned] = producer
    }

    /// Remembers an idempotency key, whose answer is the offset of its message.
    mutating func record(_ key: IdempotencyKeys.Key, hashSeed: UInt64) {
        assert(offset(ofOwnKey: key.bytes, of: key.user) == nil, "an idempotency key is appended once")
        if key.user == .backend {
            backendKeys.append(key, hashSeed: hashSeed)
        } else {
            otherKeys.append(key, hashSeed: hashSeed)
        }
    }

    mutating func expireKeys(now: Timestamp, _ limits: RoomLimits) {
        backendKeys.expire(now: now, window: limits.keyWindow, countMax: limits.keysPerRoom)
        otherKeys.expire(now: now, window: limits.keyWindow, countMax: limits.keysPerRoom)
    }

    /// Removes producers and keys that have expired at the log's time `now`.
    mutating func expire(now: Timestamp, limits: RoomLimits) {
        expireKeys(now: now, limits)
        guard order.contains(where: { isIdle($0, now) }) else { return }
        for id in order where isIdle(id, now) { producers[id] = nil }
        order.removeAll { producers[$0] == nil }
    }

    /// When `expire` will next remove something, or `.max` for never.
    func nextExpiry(_ limits: RoomLimits) -> Timestamp {
        var due = min(backendKeys.oldestTime ?? .max, otherKeys.oldestTime ?? .max).later(by: limits.keyWindow)
        for id in order { due = min(due, (producers[id]?.lastTime ?? 0).later(by: ProducerRegistry.producerIdle)) }
        return due
    }

    /// Whether `expire` would remove everything.
    func hasExpired(at time: Timestamp, _ limits: RoomLimits) -> Bool {
        for case let newest? in [backendKeys.newestTime, otherKeys.newestTime]
        where newest.later(by: limits.keyWindow) > time {
            return false
        }
        return order.allSatisfy { isIdle($0, time) }
    }

    private func isIdle(_ id: Name, _ now: Timestamp) -> Bool {
        guard let known = producers[id] else { return true }
        return now > known.lastTime + ProducerRegistry.producerIdle
    }

    func encode(into writer: inout ByteWriter, withUsers: Bool) {
        func write(_ name: Name) {
            assert(withUsers || name.user == .unknown, "users come with the format that stores them")
            if withUsers { writer.writeVarint(name.user.rawValue) }
            writer.writeBytes(name.bytes)
        }
        writer.writeVarint(UInt64(order.count))
        for id in order {
            guard let known = producers[id] else { continue }
            write(id)
            writer.writeVarint(known.generation)
            writer.writeVarint(known.lastSequence)
            writer.writeVarint(known.lastTime)
            writer.writeVarint(UInt64(known.ring.count))
            for offset in known.ring { writer.writeVarint(offset) }
        }
        writer.writeVarint(UInt64(backendKeys.count + otherKeys.count))
        for keys in [backendKeys, otherKeys] {
            keys.forEach { key in
                write(Name(user: key.user, bytes: key.bytes))
                writer.writeVarint(key.time)
                writer.writeVarint(key.answer)
            }
        }
    }

    init() {}

    init(from reader: inout ByteReader, withUsers: Bool, hashSeed: UInt64) throws(DecodeError) {
        func name(_ field: StaticStringName) throws(DecodeError) -> Name {
            let user = withUsers ? UserKey(rawValue: try reader.readVarint()) : .unknown
            return Name(user: user, bytes: try reader.readBytes(limit: 255, field)[...])
        }
        for _ in 0..<(try reader.readCount(limit: ProducerRegistry.decodedMax, "producers")) {
            let id = try name("producer id")
            let generation = try reader.readVarint()
            let sequence = try reader.readVarint()
            let time = try reader.readVarint()
            var ring: Deque<UInt64> = []
            for _ in 0..<(try reader.readCount(limit: ProducerRegistry.ringSize, "producer ring")) {
                ring.append(try reader.readVarint())
            }
            order.append(id)
            producers[id] = Producer(generation: generation, lastSequence: sequence, ring: ring, lastTime: time)
        }
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "idempotency keys")) {
            let key = try name("idempotency key")
            let (time, offset) = (try reader.readVarint(), try reader.readVarint())
            guard self.offset(ofOwnKey: key.bytes, of: key.user) == nil else { throw .malformed("idempotency keys") }
            record(
                IdempotencyKeys.Key(user: key.user, bytes: key.bytes, time: time, answer: offset),
                hashSeed: hashSeed
            )
        }
    }
}
