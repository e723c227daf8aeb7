import Keys
import Primitives
import RESP

/// The key in which an import records its progress. It exists from the first imported key until the import succeeds, so
/// that an interrupted import can be detected. Each master of a Redis Cluster has another such key.
package struct ImportProgress: Equatable, Sendable {
    package static let key = Array("vencejo:import".utf8)

    /// The name of the key that holds this progress.
    package var key = ImportProgress.key
    /// The address of the server or the path of the file.
    package var source: String
    /// The position up to which commands are applied. Nil until the snapshot is complete.
    package var position: ReplicationPosition?
    /// The database that the source's next command concerns.
    package var database = 0
    /// True if keys have expiries that are held back; see `HeldExpiry`.
    package var holdsExpiries = false

    package init(source: String) { self.source = source }

    /// Reads the value of the key.
    package init?(_ text: String) {
        let words = text.split(separator: " ", maxSplits: 4).map(String.init)
        guard words.count == 5, let offset = Int64(words[1]), let database = Int(words[2]) else { return nil }
        source = words[4]
        position = words[0] == "?" ? nil : ReplicationPosition(id: words[0], offset: offset)
        self.database = database
        holdsExpiries = words[3] == "held"
    }

    package var text: String {
        "\(position?.id ?? "?") \(position?.offset ?? 0) \(database) \(holdsExpiries ? "held" : "exact") \(source)"
    }

    /// The command that writes the key.
    package var command: [[UInt8]] { [Array("SET".utf8), key, Array(text.utf8)] }
}

/// Expiries during an import. A Redis replica expires nothing by itself, because the master may still extend the TTL of
/// a key that has expired for the replica. An import therefore adds centuries to all expiries until it ends: it may
/// fall behind at any moment. If a key expires, the source sends a DEL.
package struct HeldExpiry: Sendable {
    package static let keys = HeldExpiry(delay: 1 << 50, reach: 1 << 49, latest: .max)
    /// For fields of hashes, whose deadlines must be below 1 << 46.
    /// A field's deadline after the year 2527 may therefore be shortened.
    package static let fields = HeldExpiry(delay: 3 << 44, reach: 1 << 44, latest: RDBDialect.latestFieldDeadline)

    let delay: Int64
    /// Later times are not held back, because no import takes that long.
    let reach: Int64
    /// The latest time that nodes accept.
    let latest: Int64

    package func hold(_ time: Int64) -> Int64 {
        if time > 0, time < reach { return time + delay }
        // A real time in the held-back range would later be mistaken for a held-back one.
        return isHeld(time) ? delay - 1 : time
    }

    /// Returns the real time of an expiry that is held back, or nil for others.
    package func release(_ time: Int64) -> Int64? { isHeld(time) ? time - delay : nil }

    /// Holds back the time of an HPEXPIREAT, the only command with a time among those that write a large value. Returns
    /// other commands unchanged.
    static func holdingFields(_ words: [[UInt8]]) -> [[UInt8]] {
        guard isFieldExpiry(words), let time = Decimal.integer(words[2]) else { return words }
        var words = words
        words[2] = Decimal.bytes(of: fields.hold(time))
        return words
    }

    static func isFieldExpiry(_ words: [[UInt8]]) -> Bool { words[0].elementsEqual("HPEXPIREAT".utf8) }

    private func isHeld(_ time: Int64) -> Bool { time >= delay && time < delay + reach }
}
