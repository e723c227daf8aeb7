import Primitives

/// What a partition knows about the PostgreSQL outboxes: who reads each, and the outcomes of the steps whose rows may
/// still be in its table. Nothing expires with time.
struct OutboxLedger: Sendable {
    private struct Step: Hashable {
        let row: Int64
        let number: UInt64
    }

    private struct Outbox: Sendable {
        let name: UInt64
        var claim: UInt64 = 0
        var batch: UInt64 = 0
        /// The number of the batch's last step that was admitted.
        var steps: UInt64 = 0
        var receipts: [OutboxReceipt: PublishOutcome] = [:]
        /// The same outcomes, for rows whose receipts a migration has changed. Of the rows that have had an ID, only
        /// the last one is here.
        var creations: [Step: (creation: OutboxCreation, outcome: PublishOutcome)] = [:]
        /// Derived: the lowest ID among the receipts.
        var lowest = Int64.max

        /// Every receipt is from a read before the batch's, so its row was committed by then. If the row is below the
        /// floor, it has been deleted, and the fence keeps older reads from presenting it again.
        mutating func begin(_ stamp: OutboxStamp) {
            batch = stamp.batch
            steps = 0
            guard lowest < stamp.floor else { return }
            receipts = receipts.filter { $0.key.id >= stamp.floor }
            creations = creations.filter { $0.key.row >= stamp.floor }
            lowest = receipts.keys.reduce(Int64.max) { min($0, $1.id) }
        }

        mutating func add(_ receipt: OutboxReceipt, _ outcome: PublishOutcome) {
            receipts[receipt] = outcome
            lowest = min(lowest, receipt.id)
        }

        mutating func add(_ creation: OutboxCreation, of receipt: OutboxReceipt, _ outcome: PublishOutcome) {
            creations[Step(row: receipt.id, number: creation.step)] = (creation, outcome)
        }

        func outcome(of receipt: OutboxReceipt, _ creation: OutboxCreation?) -> PublishOutcome? {
            guard let creation else { return receipts[receipt] }
            var outcome = receipts[receipt]
            let earlier = creations[Step(row: receipt.id, number: creation.step)]
            guard let first = outcome ?? earlier?.outcome else { return nil }
            // A receipt from below feature level 6 has no creation, so nothing proves that its row is this one.
            switch earlier.map({ creation.match($0.creation, hasSameBytes: outcome != nil) }) ?? .probable {
            case .different: return nil
            case .same: outcome = earlier?.outcome
            case .ambiguous: outcome = .ambiguousRow(first.sourcePosition)
            // A row with a refused step fails anyway.
            case .probable: outcome = first.isRefusal ? first : .migratedRow(first.sourcePosition)
            }
            switch outcome {
            case .appended?, .migratedRow?: return outcome
            // A reader that sends the creation tries again after these refusals.
            default: return creation.step == 0 || outcome == .changeRefused(.tooManyErasures) ? nil : outcome
            }
        }
    }

    private static let outboxLimit = 256
    /// For each outbox. Receipts pile up while one row stays in the table and later ones pass it.
    private static let receiptLimit = 100_000

    /// In the order of their first claims.
    private var outboxes: [Outbox] = []

    init() {}

    var receiptCount: Int { outboxes.reduce(0) { $0 + $1.receipts.count } }

    /// Returns the command's outcome, or nil if it is a new step, which the caller must decide and `record`.
    mutating func admit(_ stamp: OutboxStamp) -> PublishOutcome? {
        if stamp.action == .probe { return .copied(applied: 0, byStandby: 0) }
        if stamp.action == .claim { return claim(stamp) }
        guard let row = outboxes.firstIndex(where: { $0.name == stamp.outbox }), outboxes[row].claim == stamp.claim
        else { return .deferred(.fenced) }
        guard stamp.batch >= outboxes[row].batch else { return .deferred(.outOfOrder) }
        if stamp.batch > outboxes[row].batch { outboxes[row].begin(stamp) }
        guard case .step(let number, let receipt) = stamp.action else { return .removed(0) }
        guard number == outboxes[row].steps + 1 else { return .deferred(.outOfOrder) }
        let first = outboxes[row].outcome(of: receipt, stamp.creation)
        // Only the table's first row can raise the floor, so it is always admitted.
        guard first != nil || outboxes[row].receipts.count < OutboxLedger.receiptLimit || receipt.id == stamp.floor
        else { return .deferred(.full) }
        outboxes[row].steps = number
        // The receipt may be from before feature level 6.
        if let first, let creation = stamp.creation { outboxes[row].add(creation, of: receipt, first) }
        if case .appended(let position)? = first { return .duplicate(position) }
        return first
    }

    func hasOutcome(of stamp: OutboxStamp) -> Bool {
        guard case .step(_, let receipt) = stamp.action else { return false }
        return outboxes.first { $0.name == stamp.outbox }?.outcome(of: receipt, stamp.creation) != nil
    }

    private mutating func claim(_ stamp: OutboxStamp) -> PublishOutcome {
        if let row = outboxes.firstIndex(where: { $0.name == stamp.outbox }) {
            outboxes[row].claim = stamp.claim
            outboxes[row].batch = 0
            return .removed(0)
        }
        if outboxes.count == OutboxLedger.outboxLimit {
            guard let unused = outboxes.firstIndex(where: { $0.receipts.isEmpty }) else { return .deferred(.full) }
            outboxes.remove(at: unused)
        }
        outboxes.append(Outbox(name: stamp.outbox, claim: stamp.claim))
        return .removed(0)
    }

    /// Refusals are kept too. Otherwise a row that was reported as failed could still take effect.
    mutating func record(_ outcome: PublishOutcome, of stamp: OutboxStamp) {
        guard case .step(_, let receipt) = stamp.action,
            let row = outboxes.firstIndex(where: { $0.name == stamp.outbox })
        else { return }
        outboxes[row].add(receipt, outcome)
        if let creation = stamp.creation { outboxes[row].add(creation, of: receipt, outcome) }
    }

    func encode(into writer: inout ByteWriter, format: UInt8) {
        writer.writeVarint(UInt64(outboxes.count))
        for outbox in outboxes {
            writer.writeVarints(outbox.name, outbox.claim, outbox.batch, outbox.steps, UInt64(outbox.receipts.count))
            for (receipt, outcome) in outbox.receipts.sorted(by: { $0.key < $1.key }) {
                receipt.encode(into: &writer)
                outcome.encode(into: &writer)
            }
            guard format >= PartitionFormat.outboxCreation else { continue }
            writer.writeVarint(UInt64(outbox.creations.count))
            for (step, known) in outbox.creations.sorted(by: {
                ($0.key.row, $0.key.number) < ($1.key.row, $1.key.number)
            }) {
                writer.writeVarint(UInt64(bitPattern: step.row))
                known.creation.encode(into: &writer)
                known.outcome.encode(into: &writer)
            }
        }
    }

    init(from reader: inout ByteReader, format: UInt8) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: OutboxLedger.outboxLimit, "outboxes")) {
            var outbox = Outbox(name: try reader.readVarint())
            outbox.claim = try reader.readVarint()
            outbox.batch = try reader.readVarint()
            outbox.steps = UInt64(try reader.readCount(limit: Int(Int32.max), "steps"))
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "receipts")) {
                let receipt = try OutboxReceipt(from: &reader)
                outbox.add(receipt, try PublishOutcome(from: &reader))
            }
            let hasCreations = format >= PartitionFormat.outboxCreation
            for _ in 0..<(hasCreations ? try reader.readCount(limit: reader.remaining, "creations") : 0) {
                let row = Int64(bitPattern: try reader.readVarint())
                let creation = try OutboxCreation(from: &reader)
                outbox.creations[Step(row: row, number: creation.step)] = (creation, try PublishOutcome(from: &reader))
            }
            outboxes.append(outbox)
        }
    }
}

extension PartitionState {
    /// The number of steps of PostgreSQL outboxes that the partition would recognize.
    package var outboxReceiptCount: Int { outboxes.receiptCount }

    /// A new reader of an outbox presents the rows again that are still in its table, and their messages may have been
    /// erased since. Returns a command without the content if the step has an outcome, which both would repeat.
    package func withoutRepeatedContent(_ command: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let stamped = command.withUnsafeBytes { raw in
            OutboxStamp.isEncoded(in: raw) ? try? StampedCommand(decoding: raw, of: command) : nil
        }
        guard let stamped, outboxes.hasOutcome(of: stamped.stamp) else { return command }
        let room: RoomName
        switch stamped.content {
        case .publish(let publish): room = publish.room
        case .operation(.schedule(let name, _, _)): room = name
        case .operation, .nothing: return command
        }
        return stamped.stamp.encoded(before: RoomOperation.cancel(room, id: []).encoded())[...]
    }

    /// - Parameter ordinal: the number of the entry's publishes so far.
    mutating func applyStamped(
        _ command: StampedCommand,
        from origin: Origin,
        index: LogIndex,
        ordinal: inout UInt32,
        into effects: inout [Effect]
    ) {
        let stamp = command.stamp
        adopt(stamp.creation == nil ? PartitionFormat.outbox : PartitionFormat.outboxCreation)
        switch command.content {
        case .nothing:
            applyOnce(in: RoomName(""), from: origin, into: &effects) { $0.outboxes.admit(stamp) ?? .removed(0) }
        case .publish(let publish):
            applyPublish(publish, stamp: stamp, from: origin, index: index, ordinal: ordinal, into: &effects)
            ordinal += 1
        case .operation(let operation):
            applyOnce(in: operation.room, from: origin, into: &effects) { state in
                // A temporary refusal must get no receipt.
                guard state.admitsReceipt(of: operation) else { return .idempotencyFull }
                if let known = state.outboxes.admit(stamp) { return known }
                let outcome = state.decide(operation)
                state.outboxes.record(outcome, of: stamp)
                return outcome
            }
        }
    }
}
