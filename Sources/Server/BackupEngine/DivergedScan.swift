import JSON
import Keys
import LogStorage
import Primitives
import Rooms

/// A file in `diverged` that may have an erased message.
package struct DivergedFile: Codable, Equatable, Sendable {
    package let partition: Int
    package let name: String
    /// The first of the lines in question, counted from 1. Empty if it may be any.
    package let lines: [Int]
}

/// Finds the lines in `diverged` that may have an erased message. An operator has to judge them: their messages have no
/// offsets, and nothing says what a script has published.
struct DivergedScan {
    enum Sign: Equatable {
        case anything
        /// The name of one of these rooms.
        case rooms([[UInt8]])
        /// A command on keys that can publish.
        case publishing

        /// - Parameter ledger: nil if the node has no replica of the partition.
        init(_ ledger: ErasureLedger?) {
            let records: [ErasureRecord] = ledger?.remembered ?? []
            let names = Set<[UInt8]>(records.map { Array($0.room.bytes) })
            let isWhole = ledger?.count == UInt64(records.count)
            let hasUsers = records.contains { $0.isOfUser }
            self = isWhole && !hasUsers && names.count <= DivergedScan.roomsMax ? .rooms(Array(names)) : .anything
        }
    }

    private static let roomsMax = 64
    private static let linesMax = 20
    private static let publishers: Set<String> = ["eval", "evalsha", "fcall", KeyPublication.command]

    /// The bytes that are left to read. Further files count as a whole.
    private var budget = 16 << 20

    init() {}

    /// The files are named `g<generation>-p<partition>-<index>.jsonl`.
    static func partition(ofFile name: String) -> Int? {
        let parts: [Substring] = name.split(separator: "-")
        return parts.count > 1 ? Int(parts[1].dropFirst()) : nil
    }

    /// Returns nil if the file has no erased message.
    mutating func check(_ name: String, in folder: String, partition: Int, for sign: Sign) -> DivergedFile? {
        guard sign != .rooms([]) else { return nil }
        guard sign != .anything, let text = try? PosixDisk().contents(of: folder + "/" + name, limit: budget) else {
            return DivergedFile(partition: partition, name: name, lines: [])
        }
        budget -= text.count
        let lines = DivergedScan.lines(in: text, with: sign)
        return lines.isEmpty ? nil : DivergedFile(partition: partition, name: name, lines: lines)
    }

    static func lines(in text: [UInt8], with sign: Sign) -> [Int] {
        var found: [Int] = []
        let lines: [ArraySlice<UInt8>] = text.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        for (row, line) in lines.enumerated() where found.count < linesMax && !line.isEmpty {
            if line.elementsEqual("{\"truncated\":true}".utf8) { continue }
            if has(sign, line: Array(line)) { found.append(row + 1) }
        }
        return found
    }

    /// What cannot be decoded may have anything.
    private static func has(_ sign: Sign, line: [UInt8]) -> Bool {
        guard let members = try? JSONMembers(line), let encoded = members.string("entry"),
            let entry = Base64.standard.decode(encoded.utf8)
        else { return true }
        switch sign {
        case .anything: return true
        case .rooms(let names):
            var isInitial = [Bool](repeating: false, count: 256)
            for name in names { isInitial[Int(name.first ?? 0)] = true }
            for start in entry.indices where isInitial[Int(entry[start])] {
                for name in names where name.first == entry[start] && entry[start...].starts(with: name) { return true }
            }
            return false
        case .publishing:
            guard let logged = try? LoggedCommands(entry: entry) else { return true }
            for command in logged.commands {
                let name: [UInt8] = command.arguments.first ?? []
                if publishers.contains(String(decoding: name, as: UTF8.self).lowercased()) { return true }
            }
            return false
        }
    }
}
