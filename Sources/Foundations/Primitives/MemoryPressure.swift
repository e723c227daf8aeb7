/// How near a node is to its memory limit. Each stage refuses more, so that what exists is served for as long as
/// possible. Reads, acknowledgements and deletions are never refused. The raw values are on the wire.
package enum MemoryPressure: UInt8, CaseIterable, Comparable, Sendable {
    case normal
    /// New data is refused: Redis keys, rooms, cursors, scheduled messages and rows.
    case high
    /// So are connections, subscriptions, and messages that need more memory than their place in the index.
    case severe
    /// So are all stored messages.
    case critical

    package static func < (a: MemoryPressure, b: MemoryPressure) -> Bool { a.rawValue < b.rawValue }
}
