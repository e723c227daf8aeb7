import Primitives

/// What a client's request would add to the nodes' memory. The raw values are in the log and on the wire.
package enum Growth: UInt8, CaseIterable, Sendable {
    case keys, room, cursor, scheduledMessage, row
    case idempotencyKey, producer, change, subscription, connection
    case message

    /// The lowest pressure at which it is refused.
    package var refusedFrom: MemoryPressure {
        switch self {
        case .keys, .room, .cursor, .scheduledMessage, .row: .high
        case .idempotencyKey, .producer, .change, .subscription, .connection: .severe
        case .message: .critical
        }
    }

    package func isRefused(at pressure: MemoryPressure) -> Bool { pressure >= refusedFrom }

    /// What is refused, in the plural.
    package var name: String {
        switch self {
        case .keys: "writes to Redis keys"
        case .room: "new rooms"
        case .cursor: "new named cursors"
        case .scheduledMessage: "new scheduled messages"
        case .row: "new rows"
        case .idempotencyKey: "new idempotency keys"
        case .producer: "new producers"
        case .change: "edits"
        case .subscription: "new subscriptions"
        case .connection: "new connections"
        case .message: "stored messages"
        }
    }

    package static func names(refusedAt pressure: MemoryPressure) -> String {
        allCases.filter { $0.isRefused(at: pressure) }.map(\.name).joined(separator: ", ")
    }

    /// The error message, which is the same in all protocols.
    package var refusalText: String { "a node is out of memory for \(name); nothing was done" }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let tag = try reader.readByte()
        guard let growth = Growth(rawValue: tag) else { throw .unknown(field: "growth", value: UInt64(tag)) }
        self = growth
    }
}
