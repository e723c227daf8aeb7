import Primitives
import RESP

/// Writes the keys of a snapshot over several connections. All commands for a key, and for all keys of a hash slot,
/// take the same connection.
package struct SnapshotWriter {
    package typealias Session = TargetSession<[UInt8]?>

    private static let restore = Array("RESTORE".utf8)
    private static let options = [Array("REPLACE".utf8), Array("ABSTTL".utf8)]
    private static let never = Array("0".utf8)
    /// The maximum number of bytes in flight per connection.
    private static let window = 4 << 20

    package var lanes: [Session]
    /// The number of keys that are complete and answered.
    package private(set) var refusals = Refusals()
    package private(set) var keys = 0
    private var databases: [Int]
    private let holdsExpiries: Bool
    /// The names of the function libraries that were written.
    package private(set) var libraries: [String] = []
    /// Whether fields that expire were written.
    package private(set) var hasFieldDeadlines = false

    package init(lanes count: Int, holdsExpiries: Bool) {
        lanes = (0..<count).map { _ in Session() }
        databases = Array(repeating: 0, count: count)
        self.holdsExpiries = holdsExpiries
    }

    package var isIdle: Bool { lanes.allSatisfy(\.isIdle) }
    package var hasCapacity: Bool { lanes.allSatisfy { $0.unanswered < SnapshotWriter.window } }

    package mutating func write(_ event: RDBFileReader.Event) {
        switch event {
        case .value(let key, let payload):
            keys += 1
            let time = expiry(of: key).map { Decimal.bytes(of: $0) } ?? SnapshotWriter.never
            send(key, [SnapshotWriter.restore, key.name, time, payload] + SnapshotWriter.options)
        case .commands(let key, let commands):
            for words in commands {
                hasFieldDeadlines = hasFieldDeadlines || HeldExpiry.isFieldExpiry(words)
                send(key, holdsExpiries ? HeldExpiry.holdingFields(words) : words)
            }
        case .completed(let key):
            keys += 1
            guard let time = expiry(of: key) else { return }
            send(key, [Array("PEXPIREAT".utf8), key.name, Decimal.bytes(of: time)])
        case .library(let code):
            let words = ["FUNCTION", "LOAD", "REPLACE"].map { Array($0.utf8) }
            lanes[0].send(words + [code], words[0])
            if let name = SnapshotWriter.name(ofLibrary: code) { libraries.append(name) }
        case .refused(let reason, let key, let isPartial):
            refusals.add(reason.text, key?.name ?? [])
            if isPartial, let key { send(key, [Array("UNLINK".utf8), key.name]) }
        case .end: break
        }
    }

    /// The first line of a library is, for example, `#!lua name=counters`.
    private static func name(ofLibrary code: [UInt8]) -> String? {
        let line = String(decoding: code.prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
        return line.split(separator: " ").first { $0.lowercased().hasPrefix("name=") }.map { String($0.dropFirst(5)) }
    }

    private func expiry(of key: RDBKey) -> Int64? {
        key.expiresAt.map { holdsExpiries ? HeldExpiry.keys.hold($0) : $0 }
    }

    private mutating func send(_ key: RDBKey, _ words: [[UInt8]]) {
        let lane = Int(HashSlot.slot(of: key.name)) * lanes.count / Int(HashSlot.count)
        if databases[lane] != key.database {
            databases[lane] = key.database
            lanes[lane].send("SELECT", String(key.database), label: nil)
        }
        lanes[lane].send(words, key.name)
    }

    /// Handles the replies on one connection.
    package mutating func receive(_ bytes: UnsafeRawBufferPointer, lane: Int) throws(TargetFailure) {
        do {
            for reply in try lanes[lane].receive(bytes) {
                guard let error = reply.value.errorText else { continue }
                if let failure = TargetFailure.of(error) { throw failure }
                guard let key = reply.label else { throw TargetFailure.refused(error) }
                refusals.add(error, key)
            }
        } catch let failure as TargetFailure {
            throw failure
        } catch {
            throw .interrupted("a node replied \(error)")
        }
    }
}
