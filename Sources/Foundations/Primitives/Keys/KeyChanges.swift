/// The names of keys that have changed, for clients that cache what they have read (`CLIENT TRACKING`).
///
/// The names stand for the keys of all databases, as in Redis.
package struct KeyChanges: Equatable, Sendable {
    /// In the order of the changes. A key may be listed more than once. Empty if `isEverything`.
    package private(set) var keys: [[UInt8]] = []
    /// Every key may have changed: a database was emptied, or the names are too many.
    package private(set) var isEverything = false
    /// Some of the keys were invalidated, so even the client that caused this does not know their names. Only the owner
    /// needs this, and it is not sent to other nodes.
    package var hasIndirectChanges = false
    private var bytes = 0

    /// The memory that the names may take. It is small enough for a message between nodes.
    package static let byteLimit = 8 << 20
    /// Added to the size of each name, so that the number of short names is bounded as well.
    package static let keyOverhead = 64

    package init() {}

    package static let everything: KeyChanges = {
        var changes = KeyChanges()
        changes.noteEverything()
        return changes
    }()

    package var isEmpty: Bool { keys.isEmpty && !isEverything }

    package mutating func note(_ key: [UInt8]) {
        // Many commands report a change more than once.
        guard !isEverything, keys.last != key else { return }
        bytes += key.count + KeyChanges.keyOverhead
        guard bytes <= KeyChanges.byteLimit else { return noteEverything() }
        keys.append(key)
    }

    package mutating func noteEverything() {
        isEverything = true
        keys = []
    }

    package static func == (a: KeyChanges, b: KeyChanges) -> Bool {
        a.isEverything == b.isEverything && a.keys == b.keys
    }
}
