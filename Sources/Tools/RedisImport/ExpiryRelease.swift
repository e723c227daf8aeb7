import Primitives
import RESP

/// Restores the real expiry times of keys and hash fields at the end of an import; see `HeldExpiry`.
///
/// It scans all keys of a node in steps. No writes may happen between the requests of one step.
package struct ExpiryRelease {
    /// Sends commands to the node and returns its replies, none of which is an error.
    package typealias Node<Failure: Error> = ([[[UInt8]]]) throws(Failure) -> [RESPValue]

    package enum Progress {
        case underWay
        case done
        /// The node does not answer as expected.
        case failed
    }

    private static let zero = Array("0".utf8)
    private static let expiryTime = Array("PEXPIRETIME".utf8)
    private static let expire = Array("PEXPIREAT".utf8)

    private let includesFields: Bool
    /// The databases left in this pass. The first one is being scanned.
    private var databases: ArraySlice<Int>?
    private var cursor = ExpiryRelease.zero
    /// The database of the last page of keys.
    private var database = 0
    /// Hashes from the last page that are not fully scanned yet, each with its cursor.
    private var hashes: ArraySlice<(key: [UInt8], cursor: [UInt8])> = []
    /// The number of expiry times restored in this pass.
    private var released = 0
    private var writtenBefore = 0

    /// - Parameter includesFields: whether fields may have expiries, too. They take much longer to find.
    package init(includesFields: Bool) { self.includesFields = includesFields }

    /// Runs the next step. `written` counts the commands that other connections have applied.
    ///
    /// A key that is renamed during a pass may be missed. If anything was written, another pass follows, until one
    /// finds nothing to do.
    package mutating func advance<Failure: Error>(
        written: Int,
        _ ask: Node<Failure>
    ) throws(Failure) -> Progress {
        if !hashes.isEmpty { return try releaseFields(ask) }
        guard let numbers = databases else {
            let text = try ask([ExpiryRelease.words("INFO", "keyspace")]).first?.text ?? ""
            databases = KeyCounts.parse(text).filter { $0.value.expiring > 0 || includesFields }.keys.sorted()[...]
            cursor = ExpiryRelease.zero
            released = 0
            writtenBefore = written
            return .underWay
        }
        guard let number = numbers.first else {
            databases = nil
            return released == 0 || written == writtenBefore ? .done : .underWay
        }
        let scan = [Array("SCAN".utf8), cursor] + ExpiryRelease.words("COUNT", "2000")
        database = number
        let replies = try ask([selection, scan])
        guard let page = replies.last?.elements, page.count == 2, let next = page[0].bytes, let names = page[1].elements
        else { return .failed }
        let keys = names.compactMap(\.bytes)
        if !keys.isEmpty {
            try releaseKeys(keys, ask)
            if includesFields { try findHashes(keys, ask) }
        }
        cursor = next
        if next == ExpiryRelease.zero { databases = numbers.dropFirst() }
        return .underWay
    }

    private var selection: [[UInt8]] { ExpiryRelease.words("SELECT", String(database)) }

    private mutating func releaseKeys<Failure: Error>(_ keys: [[UInt8]], _ ask: Node<Failure>) throws(Failure) {
        let times = try ask(keys.map { [ExpiryRelease.expiryTime, $0] })
        var changes: [[[UInt8]]] = []
        for (key, time) in zip(keys, times) {
            guard case .integer(let number) = time, let real = HeldExpiry.keys.release(number) else { continue }
            changes.append([ExpiryRelease.expire, key, Decimal.bytes(of: real)])
        }
        if !changes.isEmpty { _ = try ask(changes) }
        released += changes.count
    }

    // MARK: Fields

    /// Notes which of the keys are hashes that may have fields with expiries.
    private mutating func findHashes<Failure: Error>(_ keys: [[UInt8]], _ ask: Node<Failure>) throws(Failure) {
        let types = try ask(keys.map { [Array("TYPE".utf8), $0] })
        let candidates = zip(keys, types).filter { $0.1.text == "hash" }.map(\.0)
        guard !candidates.isEmpty else { return }
        let encodings = try ask(candidates.map { ExpiryRelease.words("OBJECT", "ENCODING") + [$0] })
        for (key, encoding) in zip(candidates, encodings) where encoding.text != "listpack" {
            hashes.append((key, ExpiryRelease.zero))
        }
    }

    private mutating func releaseFields<Failure: Error>(_ ask: Node<Failure>) throws(Failure) -> Progress {
        let batch = Array(hashes.prefix(100))
        hashes.removeFirst(batch.count)
        let scans = batch.map { [Array("HSCAN".utf8), $0.key, $0.cursor] + ExpiryRelease.words("COUNT", "100") }
        let pages = try ask([selection] + scans).dropFirst()
        var found: [(key: [UInt8], fields: [[UInt8]])] = []
        for (hash, page) in zip(batch, pages) {
            // The source has replaced the hash in the meantime.
            if page.errorText?.hasPrefix("WRONGTYPE") == true { continue }
            guard let page = page.elements, page.count == 2, let next = page[0].bytes, let pairs = page[1].elements
            else { return .failed }
            if next != ExpiryRelease.zero { hashes.append((hash.key, next)) }
            let fields = stride(from: 0, to: pairs.count, by: 2).compactMap { pairs[$0].bytes }
            if !fields.isEmpty { found.append((hash.key, fields)) }
        }
        guard !found.isEmpty else { return .underWay }
        let times = try ask(found.map { ExpiryRelease.command("HPEXPIRETIME", $0.key, [], $0.fields) })
        var changes: [[[UInt8]]] = []
        for (hash, times) in zip(found, times) {
            // Fields that were set together have the same time.
            var fields: [Int64: [[UInt8]]] = [:]
            for (field, time) in zip(hash.fields, times.elements ?? []) {
                guard let real = time.number.flatMap({ HeldExpiry.fields.release($0) }) else { continue }
                fields[real, default: []].append(field)
            }
            for (time, fields) in fields.sorted(by: { $0.key < $1.key }) {
                changes.append(ExpiryRelease.command("HPEXPIREAT", hash.key, [Decimal.bytes(of: time)], fields))
            }
        }
        if !changes.isEmpty { _ = try ask(changes) }
        released += changes.count
        return .underWay
    }

    // MARK: Commands and replies

    private static func words(_ texts: String...) -> [[UInt8]] { texts.map { Array($0.utf8) } }

    private static func command(_ name: String, _ key: [UInt8], _ time: [[UInt8]], _ fields: [[UInt8]]) -> [[UInt8]] {
        [Array(name.utf8), key] + time + words("FIELDS", String(fields.count)) + fields
    }
}
