import Primitives

/// Precedes each command of a PostgreSQL outbox's reader in a relay's stream. Since feature level 5.
package struct OutboxStamp: Equatable, Sendable {
    package enum Action: Equatable, Sendable {
        /// Fences all other readers. The outcome is `removed`.
        case claim
        /// Changes nothing, and needs no claim. The outcome is `copied`.
        case probe
        /// Only begins a batch, so that its floor takes effect. The outcome is `removed`.
        case forget
        /// A publish or a `RoomOperation` follows. `number` counts the batch's steps in this partition, from 1.
        case step(number: UInt64, OutboxReceipt)
    }

    /// The first byte of the encoding. No other command starts with it.
    private static let tag: UInt8 = 0x40

    package var outbox: UInt64
    /// Random, and new for each claim.
    package var claim: UInt64
    /// Numbers the reads of the table. Only those that began after the claim was answered may be used.
    package var batch: UInt64
    /// The table had no row with a lower ID in this read.
    package var floor: Int64
    package var action: Action
    /// Only for a step, and from feature level 6 on.
    package var creation: OutboxCreation?

    package init(outbox: UInt64, claim: UInt64, batch: UInt64, floor: Int64, _ action: Action) {
        self.outbox = outbox
        self.claim = claim
        self.batch = batch
        self.floor = floor
        self.action = action
    }

    static func isEncoded(in command: UnsafeRawBufferPointer) -> Bool { command.first == tag }

    /// Returns what follows the stamp at the start of a command, or nil if there is no stamp.
    static func content(of command: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        command.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            guard isEncoded(in: raw), (try? OutboxStamp(from: &reader)) != nil else { return nil }
            return command.dropFirst(reader.position)
        }
    }

    /// - Parameter command: empty unless the action is a step.
    package func encoded(before command: [UInt8] = []) -> [UInt8] {
        var writer = ByteWriter(capacity: command.count + 64)
        writer.write(OutboxStamp.tag)
        writer.write(outbox)
        writer.write(claim)
        writer.writeVarints(batch, UInt64(bitPattern: floor))
        switch action {
        case .claim: writer.write(UInt8(0))
        case .probe: writer.write(UInt8(1))
        case .forget: writer.write(UInt8(2))
        case .step(let number, let receipt):
            writer.write(UInt8(creation == nil ? 3 : 4))
            writer.writeVarint(number)
            receipt.encode(into: &writer)
            creation?.encode(into: &writer)
        }
        writer.writeRaw(command[...])
        return writer.bytes
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        _ = try reader.readByte()
        outbox = try reader.read(UInt64.self)
        claim = try reader.read(UInt64.self)
        batch = try reader.readVarint()
        floor = Int64(bitPattern: try reader.readVarint())
        let kind = try reader.readByte()
        switch kind {
        case 0: action = .claim
        case 1: action = .probe
        case 2: action = .forget
        case 3, 4:
            let number = try reader.readVarint()
            action = .step(number: number, try OutboxReceipt(from: &reader))
            if kind == 4 { creation = try OutboxCreation(from: &reader) }
        default: throw .unknown(field: "outbox action", value: UInt64(kind))
        }
    }
}

/// Identifies one step of a row, such as one room of a broadcast.
package struct OutboxReceipt: Hashable, Comparable, Sendable {
    package let id: Int64
    private let high: UInt64
    private let low: UInt64

    package init(id: Int64, digest: [UInt8], step: Int) {
        func number(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
        self.id = id
        high = number(digest.prefix(8))
        low = number(digest.suffix(8)) &+ UInt64(truncatingIfNeeded: step)
    }

    package static func < (a: OutboxReceipt, b: OutboxReceipt) -> Bool { (a.id, a.high, a.low) < (b.id, b.high, b.low) }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(bitPattern: id))
        writer.write(high)
        writer.write(low)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        id = Int64(bitPattern: try reader.readVarint())
        high = try reader.read(UInt64.self)
        low = try reader.read(UInt64.self)
    }
}

/// Why a partition has not looked at a stamped command. A later batch may succeed.
package enum OutboxDeferral: UInt8, Sendable {
    /// Another reader has claimed the partition.
    case fenced
    /// An earlier step of the batch is missing, or a later batch has begun.
    case outOfOrder
    /// The partition has too many receipts of this outbox, or too many outboxes.
    case full
}

/// An `OutboxStamp` with what follows it.
struct StampedCommand {
    enum Content {
        case nothing
        case publish(PublishCommand)
        case operation(RoomOperation)
    }

    let stamp: OutboxStamp
    let content: Content

    /// `raw` are the bytes of `data`.
    init(decoding raw: UnsafeRawBufferPointer, of data: ArraySlice<UInt8>) throws(DecodeError) {
        var reader = ByteReader(raw)
        let stamp = try OutboxStamp(from: &reader)
        self.stamp = stamp
        guard case .step = stamp.action else {
            try reader.expectEnd()
            content = .nothing
            return
        }
        let rest = UnsafeRawBufferPointer(rebasing: raw[reader.position...])
        guard !RoomOperation.isStreamCommand(rest) else { throw .malformed("stamped command") }
        if RoomOperation.isEncoded(in: rest) {
            content = .operation(try RoomOperation(decoding: rest))
        } else {
            content = .publish(try PublishCommand(decoding: rest, of: data.dropFirst(reader.position)))
        }
    }
}
