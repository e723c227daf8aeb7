import DequeModule
import Primitives

/// The replicated state machine of one partition of rooms. It contains their offsets and retention limits, their
/// producers, cursors and tables, scheduled messages, and the streams of relays. Offsets, duplicates, retention and
/// expiry are decided when an entry is applied, from the log alone. Replicas that have applied the same entries are
/// therefore byte-for-byte identical (see `encodeSnapshot` and `digest`).
///
/// The messages themselves stay in the log. A bounded number of the newest ones is also in memory (`RoomTails`).
package struct PartitionState: Sendable {
    /// The maximum number of offsets between two of a room's *anchors*, which record where its messages are in the log.
    /// Retention by time and size drops messages up to an anchor, and reads from the log start at one.
    package static let anchorInterval: UInt64 = 64
    /// In a room with retention by time, there are about this many anchors per retention period.
    static let anchorsPerRetention: UInt64 = 64
    package static let cursorsPerRoom = 10_000
    /// A named cursor is kept for this time after its last use, or for the retention time of its room if that is
    /// longer.
    package static let cursorIdle: UInt64 = 7 * 24 * 3600 * 1000
    /// If a room has the maximum number of cursors, a new one may replace a cursor that was unused for this time.
    static let cursorReplaceableAfter: UInt64 = 24 * 3600 * 1000

    package let partition: PartitionID
    package internal(set) var applied: LogIndex = 0
    /// The log's time. It never goes back, whatever the owners' clocks do.
    package internal(set) var now: Timestamp = 0
    package internal(set) var namespaces: NamespaceTable?
    /// The namespaces that an entry will probably configure, which saves decoding them. It is not replicated.
    package var expectedNamespaces: NamespaceTable?
    /// The seed for the epochs of rooms, or 0 until the first owner has configured the partition.
    package internal(set) var epochSeed: UInt64 = 0
    /// The rules that this state follows, and the format of its snapshots. An entry changes it, so that replicas
    /// running different versions agree.
    package internal(set) var format = PartitionFormat.first
    package internal(set) var copy = CopyState()
    // Inlined, it makes its caller copy the state.
    @inline(never) var limits: RoomLimits {
        var limits = namespaces?.limits ?? RoomLimits()
        if keepsAllKeys { limits.keysPerRoom = .max }
        return limits
    }
    /// The bytes of idempotency keys that backends may have in the partition. Clients may have as many.
    package internal(set) var idempotencyLimit = PartitionState.initialIdempotencyLimit
    /// A secret of this replica, which keeps clients from choosing keys that collide. No result depends on it.
    let hashSeed: UInt64
    /// True if messages of the room go through the log.
    package func stores(_ room: RoomName) -> Bool { namespaces?.deliveryClass(of: room).isLogged ?? true }
    /// By slot. A room keeps its slot until it is deleted.
    var rooms = SlotMap(blank: Room.free)
    var freeSlots: [Int32] = []
    var roomIndex: RoomDirectory
    /// By row of `namespaces`, for those that have had rooms.
    var policies: [Int?: SharedPolicy] = [:]
    var eras = RoomEras()
    var relays = RelayStreams<PublishOutcome>()
    var forwarded = ForwardedMessages()
    var outboxes = OutboxLedger()
    var schedule = Schedule()
    var receipts = ScheduleReceipts()
    var tables = KeyedRoomTables()
    var folds = FoldedRooms()
    /// By slot, for the rooms whose policies keep read markers.
    var readRooms = SlotMap(blank: ReadRoom())
    package internal(set) var erasures = ErasureLedger()
    /// The rooms that have ever got a copy (see `MessageOrigin`). Only the configuration can name such a room.
    package internal(set) var roomsWithCopies: Set<RoomName> = []
    /// Publishes in the retained log that were rejected, by log index and position among the entry's publishes.
    var rejected: Deque<Rejected> = []
    var milestones = LogMilestones()

    // The following is derived from the rooms, so that nothing has to search all of them.
    /// By room: when something expires next.
    var expiries = SlotQueue()
    /// By room: the first log entry that it needs.
    var logStarts = SlotQueue()
    /// Empty rooms: when they became empty, or when their cursors will have expired.
    var vacancies = SlotQueue()
    /// By room: no key of its table expires before this.
    var keyExpiries = SlotQueue()
    /// The slots of `readRooms`, sorted by the rooms' names.
    var readRoomsByName: [Int32] = []
    /// The number of rooms by creator.
    private var roomsOfUsers: [UserKey: Int] = [:]
    var idempotencyUsage = IdempotencyUsage()
    /// Approximate size of all retained messages in the log.
    package internal(set) var retainedBytes = 0
    /// Approximate size of all messages that were dropped since this value was created.
    package internal(set) var forgottenBytes = 0
    /// How many times entries have visited a room without reporting an effect. This measures the cost of commands that
    /// are small but touch many rooms.
    package internal(set) var roomsTouched = 0

    struct Rejected: Equatable, Sendable {
        var index: LogIndex
        var ordinal: UInt32
    }

    var indexing = Indexing()
    var tails: RoomTails
    package var tailBytes: Int { tails.bytes }
    /// Always nil. A struct with an existential is passed by its address. Without one, each call of a method that is
    /// not `mutating` would first copy all fields to the stack.
    private var pin: (any Sendable)?

    package init(partition: PartitionID, tailBytesMax: Int = 4 << 20, hashSeed: UInt64 = 0) {
        self.partition = partition
        self.hashSeed = hashSeed
        roomIndex = RoomDirectory(hashSeed: hashSeed)
        tails = RoomTails(limit: tailBytesMax)
    }

    // MARK: Apply

    /// A command's position in the stream of the relay that sent it. Replicas recognize retries by it.
    struct Origin {
        let relay: RelayID
        let sequence: UInt64
        /// The relay has seen the outcomes of all its commands below this sequence number.
        let acknowledgedBelow: UInt64

        func effect(in room: RoomName, _ outcome: PublishOutcome, _ publication: Publication? = nil) -> Effect {
            .published(relay: relay, sequence: sequence, room: room, outcome: outcome, publication: publication)
        }
    }

    /// An effect of an applied entry.
    package enum Effect: Sendable {
        /// A publish was decided. `publication` is set only if this entry has appended it.
        case published(
            relay: RelayID,
            sequence: UInt64,
            room: RoomName,
            outcome: PublishOutcome,
            publication: Publication?
        )
        /// A scheduled message was published.
        case released(RoomName, epoch: UInt64, Publication)
        /// A change that the owner has proposed was decided. Without a publication, its terms did not hold.
        case changed(RoomName, epoch: UInt64, Publication?)
        /// A `StreamCommand` has appended a message. Without one, it has created, closed or deleted the stream.
        case streamed(RoomName, epoch: UInt64, Publication?)
        /// The number of cursors that have moved.
        case cursorsMoved(Int)
        /// A user's read marker has moved.
        case marked(RoomName, UserKey)
        /// The number of rooms that an `end` command has removed. `newEra` reports 0.
        case roomsDeleted(Int)
        /// Messages were moved. They no longer need the log below this entry.
        case moved(upTo: LogIndex)
    }

    /// A command that needs a format also adopts it. Its sender knows that the cluster has the feature level, and may
    /// have learned that before the owner.
    mutating func adopt(_ newer: UInt8) {
        guard newer > format else { return }
        if newer >= PartitionFormat.user, format < PartitionFormat.user {
            for slot in rooms.occupied { rooms[slot].cursors.disown() }
        }
        let couldSpill = canSpill
        format = newer
        if format >= PartitionFormat.finish { erasures.awaitSearches() }
        if canSpill, !couldSpill { for slot in rooms.occupied { reopenFold(of: slot) } }
    }

    /// Decides a command that a relay may have sent before, and answers a retry with the first outcome.
    mutating func applyOnce(
        in room: RoomName,
        from origin: Origin,
        into effects: inout [Effect],
        decide: (inout PartitionState) -> PublishOutcome
    ) {
        relays.resumeLooks(now: now)
        let outcome: PublishOutcome
        switch verdict(on: origin) {
        case .fresh:
            outcome = decide(&self)
            record(outcome, from: origin)
        case .repeated(let first?): outcome = first
        case .repeated(nil), .outOfOrder: return
        }
        effects.append(origin.effect(in: room, outcome))
    }

    /// A relay may have seen the outcomes of commands that were then lost with a majority of the disks.
    private mutating func verdict(on origin: Origin) -> RelayStreams<PublishOutcome>.Verdict {
        if format >= PartitionFormat.forward { _ = relays.skip(origin.relay, to: origin.acknowledgedBelow) }
        return relays.verdict(origin.relay, origin.sequence)
    }

    @inline(__always)
    mutating func record(_ outcome: PublishOutcome, from origin: Origin) {
        relays.record(origin.relay, origin.sequence, outcome, acknowledgedBelow: origin.acknowledgedBelow, now: now)
    }

    mutating func applyPublish(
        _ command: PublishCommand,
        stamp: OutboxStamp? = nil,
        from origin: Origin,
        index: LogIndex,
        ordinal: UInt32,
        into effects: inout [Effect]
    ) {
        if command.author.isKnown { adopt(PartitionFormat.identity) }
        if command.forward != nil { adopt(PartitionFormat.forward) }
        if command.version != nil { adopt(PartitionFormat.markers) }
        if format > PartitionFormat.first { relays.resumeLooks(now: now) }
        switch verdict(on: origin) {
        case .fresh: break
        case .repeated(let first):
            rejected.append(Rejected(index: index, ordinal: ordinal))
            if let first { effects.append(origin.effect(in: command.room, first)) }
            return
        case .outOfOrder:
            rejected.append(Rejected(index: index, ordinal: ordinal))
            return
        }
        let outcome: PublishOutcome
        var publication: Publication?
        var known: PublishOutcome?
        if let stamp {
            // An outbox tries again without a receipt, and its later steps must not overtake this one.
            let mustWait = mayNeedLoading && editRefusal(of: command) == .changeRefused(.loading)
            if !command.idempotencyKey.isEmpty, !admitsKeys(of: command.author.user, in: command.room) {
                known = .idempotencyFull
            } else {
                known = mustWait ? .deferred(.outOfOrder) : outboxes.admit(stamp)
            }
        }
        if let known {
            outcome = known
        } else if let forward = command.forward, let verdict = forwarded.admit(forward) {
            outcome = verdict
        } else if command.changeTerms != nil, !contains(command.room), let refusal = editRefusal(of: command) {
            outcome = refusal
        } else if let slot = room(command.room, by: command.author) {
            if command.producer != nil || !command.idempotencyKey.isEmpty,
                let verdict = rooms[slot].producers.verdict(
                    producer: command.producer,
                    key: command.idempotencyKey,
                    of: command.author.user,
                    epoch: rooms[slot].epoch,
                    limits: limits
                )
            {
                outcome = verdict
            } else if command.version?.isOutdated(by: rooms[slot].version) == true {
                outcome = .duplicate(Position(epoch: rooms[slot].epoch, offset: rooms[slot].next - 1))
            } else if rooms[slot].policy.edits != nil || command.changeTerms != nil,
                let refusal = editRefusal(of: command)
            {
                outcome = refusal
            } else if let terms = command.terms, let refusal = refusal(of: command.body, terms: terms, in: slot) {
                outcome = refusal
            } else if !command.idempotencyKey.isEmpty, !admitsKeys(of: command.author.user, in: command.room) {
                outcome = .idempotencyFull
            } else {
                let formerTags = command.changeTerms == nil ? nil : tags(changedBy: command, in: slot)
                var appended = append(command, to: slot, index: index, ordinal: ordinal)
                if let terms = command.terms { updateTable(with: appended, terms: terms, in: slot) }
                if let version = command.version { rooms[slot].version = version }
                if let formerTags { appended.body = MessageBody.adding(formerTags: formerTags, to: appended.body) }
                publication = appended
                outcome = .appended(Position(epoch: rooms[slot].epoch, offset: appended.offset))
            }
        } else {
            outcome = refusalOfRoom(by: command.author) ?? .limitReached
        }
        if let stamp, known == nil { outboxes.record(outcome, of: stamp) }
        if publication == nil { rejected.append(Rejected(index: index, ordinal: ordinal)) }
        record(outcome, from: origin)
        effects.append(origin.effect(in: command.room, outcome, publication))
    }

    /// Returns why the user cannot create another room, or nil if they can.
    func refusalOfRoom(by author: Author) -> PublishOutcome? {
        let limit = author.limits.rooms
        if limit > 0, roomsOfUsers[author.user, default: 0] >= limit { return .tooManyRoomsOfUser }
        return roomCount < limits.roomsPerPartition ? nil : .limitReached
    }

    mutating func countRooms(of creator: UserKey, by change: Int) {
        guard creator != .unknown else { return }
        let count = roomsOfUsers[creator, default: 0] + change
        assert(count >= 0, "each room is counted once")
        roomsOfUsers[creator] = count > 0 ? count : nil
    }

    /// Returns the slot of `name`, and creates the room if necessary. Returns nil if there are too many rooms.
    mutating func room(_ name: RoomName, by author: Author = .unknown) -> Int? {
        if let slot = roomIndex[name] { return slot }
        guard refusalOfRoom(by: author) == nil else { return nil }
        let era = eras.begin(name, namespaces)
        var room = Room(name: name, epoch: epoch(of: name, in: era), policy: sharedPolicy(for: name))
        if author.limits.rooms > 0 { room.creator = author.user }
        countRooms(of: room.creator, by: 1)
        let slot = freeSlots.popLast().map(Int.init) ?? rooms.count
        rooms.insert(room, at: slot)
        roomIndex.insert(name, at: slot)
        if room.policy.keepsReadMarkers { addReadRoom(name, at: slot) }
        schedule.unblock(name)
        vacancies.set(slot, to: now)
        return slot
    }

    mutating func sharedPolicy(for name: RoomName) -> SharedPolicy {
        let row = namespaces?.row(of: name)
        if let known = policies[row] { return known }
        let policy = SharedPolicy(namespaces?.policy(for: name) ?? NamespacePolicy())
        policies[row] = policy
        return policy
    }

    mutating func append(
        _ command: PublishCommand,
        to slot: Int,
        index: LogIndex,
        ordinal: UInt32
    ) -> Publication {
        if rooms[slot].stream != nil {
            // A stream that has already expired must not take this message with it.
            if rooms[slot].streamExpiry <= now { expire(slot) }
            rooms[slot].stream?.noteUse(at: now)
        }
        var due = Timestamp.max
        if !command.idempotencyKey.isEmpty { due = now.later(by: limits.keyWindow) }
        if command.producer != nil { due = min(due, now.later(by: ProducerRegistry.producerIdle)) }
        if command.producer != nil || !command.idempotencyKey.isEmpty {
            remember(
                producer: command.producer,
                key: command.idempotencyKey,
                of: command.author.user,
                offset: rooms[slot].next,
                time: now,
                in: slot
            )
        }
        let position = append(body: command.body, to: slot, index: index, ordinal: ordinal, due: due)
        return Publication(offset: position.offset, timestamp: now, body: command.body)
    }

    /// - Parameter due: when the record of the message's producer or idempotency key expires.
    mutating func append(
        body: ArraySlice<UInt8>,
        to slot: Int,
        index: LogIndex,
        ordinal: UInt32,
        due: Timestamp = .max
    ) -> Position {
        if MessageBody.hasOrigin(body) { noteOrigin(of: body, in: slot) }
        let (now, isTimed) = (now, format > PartitionFormat.first)
        let room = rooms[slot].append(
            bodyLength: body.count,
            index: index,
            ordinal: ordinal,
            now: now,
            isTimed: isTimed
        )
        tails.append(body, offset: room.position.offset, timestamp: now, to: slot)
        if room.keepsMore { keep(Publication(offset: room.position.offset, timestamp: now, body: body), in: slot) }
        noteRetained(growth: room.growth, added: room.addedBytes)
        if room.hasNewLogStart { noteLogStart(slot) }
        if room.isEmpty { vacancies.set(slot, to: now) } else { vacancies.remove(slot) }
        let due = min(due, room.due)
        // Keep an earlier due time: `expire` then finds out what is due next.
        if due < .max, due < expiries.key(of: slot) ?? .max { expiries.set(slot, to: due) }
        return room.position
    }

    @inline(never)
    private mutating func keep(_ publication: Publication, in slot: Int) {
        if rooms[slot].policy.edits != nil { fold(publication, in: slot) }
        if rooms[slot].policy.keepsReadMarkers { count(publication, in: slot) }
    }

    mutating func noteLogStart(_ slot: Int) {
        if let start = rooms[slot].logStart { logStarts.set(slot, to: start) } else { logStarts.remove(slot) }
    }

    /// Updates the sizes after messages were dropped or one of `added` bytes was appended.
    mutating func noteRetained(_ slot: Int, before: Int, added: Int = 0) {
        noteRetained(growth: rooms[slot].retainedBytes - before, added: added)
    }

    private mutating func noteRetained(growth: Int, added: Int) {
        retainedBytes += growth
        forgottenBytes += max(0, added - growth)
    }

    mutating func beginEpochs(_ seed: UInt64, isPromotion: Bool = false) {
        epochSeed = seed
        copy.isInDoubt = false
        for slot in rooms.occupied {
            let name = roomIndex.name(of: slot)
            if format >= PartitionFormat.identity {
                let head = head(of: name)
                rooms[slot].lineage.close(
                    at: Position(epoch: head.epoch, offset: head.next - 1),
                    retainingFrom: isPromotion ? head.first - 1 : head.first
                )
            }
            rooms[slot].epoch = epoch(of: name)
            rooms[slot].cursors.beginEpoch()
        }
    }

    mutating func finishExpiry() {
        relays.expire(now: now)
        receipts.expire(now: now, window: limits.keyWindow)
        dropBelowFloor()
    }

    /// Removes everything in one room that has expired.
    mutating func expire(_ slot: Int) {
        roomsTouched += 1
        let (before, first) = (rooms[slot].anchors.first, rooms[slot].first)
        let retained = rooms[slot].retainedBytes
        rooms[slot].cursors.releaseHolds(unusedSince: now - min(now, PartitionState.cursorIdle))
        rooms[slot].trim(now: now)
        changeKeys(in: slot) { [now, limits] room in
            room.expireStream(now: now)
            if !room.producers.isEmpty { room.producers.expire(now: now, limits: limits) }
        }
        noteRetained(slot, before: retained)
        if rooms[slot].anchors.first != before { noteLogStart(slot) }
        if rooms[slot].first != first { forgetExpiredCounts(in: slot) }
        if rooms[slot].isEmpty, vacancies.key(of: slot) == nil { vacancies.set(slot, to: now) }
        let foldsDue = expireFolds(in: slot)
        let next = min(rooms[slot].nextExpiry(limits), foldsDue)
        if next < .max { expiries.set(slot, to: max(next, now + 1)) } else { expiries.remove(slot) }
    }

    mutating func dropBelowFloor() {
        let floor = logFloor
        copy.trim(below: floor)
        trimClocks(below: floor)
        while let oldest = rejected.first, oldest.index < floor { rejected.removeFirst() }
        milestones.drop(below: floor)
    }

    // MARK: Reads

    package var roomCount: Int { roomIndex.count }
    package var roomNames: [RoomName] { rooms.occupied.map(roomIndex.name) }

    /// The maximum number of rooms.
    package var roomLimit: Int { limits.roomsPerPartition }

    /// Approximate size of the log from its floor on.
    package var logBytes: Int { milestones.retainedBytes }

    /// The oldest log entry that may contain a retained message, or `applied + 1` if there is none.
    package var logFloor: LogIndex {
        min(logStarts.first?.key ?? .max, folds.logStart?.index ?? .max, copy.loadStart ?? applied + 1)
    }

    /// The epoch of a room, which is known before its first message. It depends on the partition's seed, the name, and
    /// the era in which the room is created.
    private func epoch(of room: RoomName) -> UInt64 { epoch(of: room, in: eras.era(of: room, namespaces)) }

    func epoch(of room: RoomName, in era: UInt64, seed: UInt64? = nil) -> UInt64 {
        var mix = SplitMix64.mix(seed ?? epochSeed)
        for byte in room.bytes { mix = SplitMix64.mix(mix ^ UInt64(byte)) }
        if era > 0 { mix = SplitMix64.mix(mix ^ era) }
        return mix | 1
    }

    /// The epoch of a room, its first stored offset and its next one.
    package func head(of room: RoomName) -> RoomHead {
        guard let slot = roomIndex[room] else { return RoomHead(epoch: epoch(of: room), first: 1, next: 1) }
        return RoomHead(epoch: rooms[slot].epoch, first: rooms[slot].first, next: rooms[slot].next)
    }

    /// The head of a room at `time`, which may be later than the log's time. Leaves out expired messages even if no
    /// entry has removed them yet (see `Room.firstUnexpired`).
    package func head(of room: RoomName, at time: Timestamp) -> RoomHead {
        guard let slot = roomIndex[room] else { return head(of: room) }
        return RoomHead(epoch: rooms[slot].epoch, first: rooms[slot].firstUnexpired(at: time), next: rooms[slot].next)
    }

    /// Messages of the room with an earlier timestamp have expired at `time`.
    package func horizon(of room: RoomName, at time: Timestamp) -> Timestamp {
        roomIndex[room].map { rooms[$0].horizon(at: time) } ?? 0
    }
}
