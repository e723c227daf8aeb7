/// Identifies one incarnation of a relay: the source of a stream of commands to a partition. With it, a command that
/// is sent again after a failover takes effect only once (Raft dissertation 6.3, RIFL).
public struct RelayID: RawRepresentable, Hashable, Sendable {
    /// The number itself.
    public var rawValue: UInt64

    /// Creates the id with this number.
    @inlinable public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// Compares the numbers, without the generic code of `RawRepresentable`.
    @inlinable public static func == (a: RelayID, b: RelayID) -> Bool { a.rawValue == b.rawValue }

    /// See `QuickHash`.
    public func _rawHashValue(seed: Int) -> Int { QuickHash.key(rawValue, seed: seed) }
}

/// The result of a relay's command. Replicas keep it until the relay has seen it.
public protocol StreamOutcome: Sendable {
    /// Encodes the outcome for snapshots and messages.
    func encode(into writer: inout ByteWriter)
    /// Decodes an outcome that `encode` has written.
    init(from reader: inout ByteReader) throws(DecodeError)
}

/// The state of each relay's stream of commands in a partition. It lets replicas recognize commands that were sent
/// again after a failover: the relay gets the first outcome, and the command does not take effect twice.
///
/// Sequence numbers have no gaps for each relay and partition. Outcomes below `acknowledgedBelow` are removed,
/// because the relay has seen them.
///
/// This type and its dependencies are public, because only then does the optimizer specialize it in other modules.
/// Without that, it takes 7 % of the time of a write.
public struct RelayStreams<Outcome: StreamOutcome>: Sendable {
    /// Maximum number of relays.
    @inlinable public static var limit: Int { 65_536 }
    /// Milliseconds after which a silent relay is forgotten.
    @inlinable public static var idle: UInt64 { 10 * 60 * 1000 }
    /// Maximum time in milliseconds that counts between two calls of `expire`. A clock that jumps forward therefore
    /// does not make all relays silent.
    @inlinable public static var leap: UInt64 { 5 * 60 * 1000 }
    /// Maximum number of outcomes per relay.
    @inlinable public static var outcomesPerRelay: Int { 65_536 }

    @usableFromInline struct Stream: Sendable {
        @usableFromInline var next: UInt64
        /// Outcomes of the sequence numbers `next - outcomes.count ..< next`.
        @usableFromInline var outcomes: Ring<Outcome>
        @usableFromInline var lastTime: Timestamp

        @usableFromInline init(next: UInt64, outcomes: Ring<Outcome>, lastTime: Timestamp) {
            self.next = next
            self.outcomes = outcomes
            self.lastTime = lastTime
        }

        @inlinable @inline(__always) mutating func record(_ outcome: Outcome, acknowledgedBelow: UInt64, now: Timestamp)
        {
            outcomes.append(outcome)
            next += 1
            lastTime = now
            // The relay may still ask for the outcomes from `acknowledgedBelow` on.
            let wanted = min(next - min(next, acknowledgedBelow), UInt64(RelayStreams.outcomesPerRelay))
            while outcomes.count > Int(truncatingIfNeeded: wanted) { _ = outcomes.popFirst() }
        }
    }

    /// What a sequence number says about its command.
    public enum Verdict {
        /// The command was not executed yet.
        case fresh
        /// The command was executed before. The outcome is nil if it is no longer stored.
        case repeated(Outcome?)
        /// The sequence number is too high: the owner has missed a gap in the stream. The command must not be executed.
        case outOfOrder
    }

    @usableFromInline var streams: [RelayID: Int] = [:]
    /// The result of the last lookup, because commands of one relay often follow each other.
    @usableFromInline var lastID = RelayID(rawValue: 0)
    @usableFromInline var lastRow = -1
    @usableFromInline var ids: [RelayID] = []
    @usableFromInline var rows: [Stream] = []
    /// The time of the last call of `expire`.
    @usableFromInline var lastLook: Timestamp = 0

    /// Creates a state without any relays.
    @inlinable public init() {}

    @inlinable @inline(__always) mutating func row(of relay: RelayID) -> Int? {
        lastRow >= 0 && relay == lastID ? lastRow : findRow(of: relay)
    }

    @inlinable @inline(never) mutating func findRow(of relay: RelayID) -> Int? {
        guard let row = streams[relay] else { return nil }
        lastID = relay
        lastRow = row
        return row
    }

    /// True if `verdict` is `fresh`.
    @inlinable @inline(__always) public mutating func isFresh(_ relay: RelayID, _ sequence: UInt64) -> Bool {
        guard let row = row(of: relay) else { return true }
        return rows[row].next == sequence
    }

    /// Whether the relay's command with this sequence number was executed before.
    @inlinable public mutating func verdict(_ relay: RelayID, _ sequence: UInt64) -> Verdict {
        guard let row = row(of: relay) else { return .fresh }
        let next = rows[row].next
        if sequence == next { return .fresh }
        if sequence > next { return .outOfOrder }
        let back = next - sequence
        let count = UInt64(rows[row].outcomes.count)
        return .repeated(back <= count ? rows[row].outcomes[Int(count - back)] : nil)
    }

    /// Continues the stream at `sequence`, because the relay has seen the outcomes of all earlier commands. Returns
    /// true if some of these commands are missing here: they were answered, and then lost.
    @inlinable public mutating func skip(_ relay: RelayID, to sequence: UInt64) -> Bool {
        guard let row = row(of: relay), rows[row].next < sequence else { return false }
        rows[row].next = sequence
        rows[row].outcomes = Ring()
        return true
    }

    /// Stores the outcome of a new command.
    @inlinable public mutating func record(
        _ relay: RelayID,
        _ sequence: UInt64,
        _ outcome: Outcome,
        acknowledgedBelow: UInt64,
        now: Timestamp
    ) {
        let row = self.row(of: relay) ?? addRow(for: relay, next: sequence, now: now)
        rows[row].record(outcome, acknowledgedBelow: acknowledgedBelow, now: now)
    }

    @inlinable @inline(never) mutating func addRow(for relay: RelayID, next: UInt64, now: Timestamp) -> Int {
        streams[relay] = rows.count
        ids.append(relay)
        rows.append(Stream(next: next, outcomes: Ring(), lastTime: now))
        return rows.count - 1
    }

    /// Whether there are relays, so that `expire` must be called.
    @inlinable package var isRemembering: Bool { !rows.isEmpty }

    /// Call this before a command. While there are no relays, `expire` is not called, and that time must not look
    /// like a clock jump.
    @inlinable package mutating func resumeLooks(now: Timestamp) {
        if rows.isEmpty { lastLook = max(lastLook, now) }
    }

    /// Forgets relays that were silent for too long. Call this regularly: of the time since the last call, at most
    /// `leap` counts.
    @inlinable package mutating func expire(now: Timestamp) {
        if lastLook > 0, now > lastLook + RelayStreams.leap {
            let unheard = now - lastLook - RelayStreams.leap
            for row in rows.indices { rows[row].lastTime += unheard }
        }
        lastLook = max(lastLook, now)
        guard rows.contains(where: { now > $0.lastTime + RelayStreams.idle }) || rows.count > RelayStreams.limit
        else { return }
        var kept: [(RelayID, Stream)] = []
        for (index, row) in rows.enumerated() where now <= row.lastTime + RelayStreams.idle {
            kept.append((ids[index], row))
        }
        if kept.count > RelayStreams.limit { kept.removeFirst(kept.count - RelayStreams.limit) }
        lastRow = -1
        streams.removeAll(keepingCapacity: true)
        ids.removeAll(keepingCapacity: true)
        rows.removeAll(keepingCapacity: true)
        for (id, row) in kept {
            streams[id] = rows.count
            ids.append(id)
            rows.append(row)
        }
    }

    @inlinable package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(rows.count))
        for (index, row) in rows.enumerated() {
            writer.write(ids[index].rawValue)
            writer.writeVarint(row.next)
            writer.writeVarint(row.lastTime)
            writer.writeVarint(UInt64(row.outcomes.count))
            for index in 0..<row.outcomes.count { row.outcomes[index].encode(into: &writer) }
        }
        writer.writeVarint(lastLook)
    }

    @inlinable package init(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: RelayStreams.limit * 2, "relay streams")) {
            let id = RelayID(rawValue: try reader.read())
            let next = try reader.readVarint()
            let time = try reader.readVarint()
            var outcomes = Ring<Outcome>()
            for _ in 0..<(try reader.readCount(limit: RelayStreams.outcomesPerRelay + 1, "outcomes")) {
                outcomes.append(try Outcome(from: &reader))
            }
            streams[id] = rows.count
            ids.append(id)
            rows.append(Stream(next: next, outcomes: outcomes, lastTime: time))
        }
        lastLook = try reader.readVarint()
    }
}
