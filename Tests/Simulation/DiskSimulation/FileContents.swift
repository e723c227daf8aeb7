import Glibc
import LogFormat
import Primitives

/// Everything that can be read from one file of a data directory: its bytes, and all compressed parts unpacked. That
/// includes the records which a recycled write-ahead file has from its earlier uses.
package struct FileContents {
    private var parts: [[UInt8]]

    package init(_ bytes: [UInt8], path: String) {
        let names: [Substring] = path.split(separator: "/")
        let folder: Substring = names.count > 1 ? names[names.count - 2] : ""
        let group = GroupID(rawValue: UInt32(folder.prefix(while: { $0 != "." })) ?? 0)
        let unpacked = bytes.withUnsafeBytes { (raw: UnsafeRawBufferPointer) -> [[UInt8]] in
            if folder == "wal" { return FileContents.records(in: raw) }
            if let snapshot = try? SnapshotFormat.decode(raw, group: group) { return [snapshot.state] }
            return FileContents.entries(in: raw)
        }
        parts = [bytes] + unpacked
    }

    package func contains(_ text: String) -> Bool {
        let wanted = Array(text.utf8)
        return parts.contains { part in part.withUnsafeBytes { FileContents.find(wanted, in: $0) } }
    }

    private static func find(_ wanted: [UInt8], in raw: UnsafeRawBufferPointer) -> Bool {
        guard let base = raw.baseAddress else { return false }
        var start = 0
        while start < raw.count, let hit = memchr(base + start, Int32(wanted[0]), raw.count - start) {
            start = base.distance(to: UnsafeRawPointer(hit))
            if raw[start...].starts(with: wanted) { return true }
            start += 1
        }
        return false
    }

    private static func records(in raw: UnsafeRawBufferPointer) -> [[UInt8]] {
        var found: [[UInt8]] = []
        // A record begins with its file's salt, which is odd.
        for offset in stride(from: 0, to: raw.count, by: RecordHeader.alignment) where raw[offset] & 1 == 1 {
            guard case .valid(let header) = RecordHeader.decode(raw, at: offset) else { continue }
            if let body = try? header.body(raw, at: offset) { found.append(body) }
        }
        return found
    }

    private static func entries(in raw: UnsafeRawBufferPointer) -> [[UInt8]] {
        guard raw.count >= SegmentHeader.size,
            let header = try? SegmentHeader.decode(UnsafeRawBufferPointer(rebasing: raw[..<SegmentHeader.size]))
        else { return [] }
        var (found, offset) = ([[UInt8]](), SegmentHeader.size)
        while raw.count - offset >= SegmentBlock.headSize,
            let block = try? SegmentBlock.decode(raw, at: offset, of: header), raw.count - offset >= block.totalLength
        {
            let unpacked: [Entry] = (try? block.entries(raw, at: offset, of: header)) ?? []
            found += unpacked.map(\.data)
            offset += block.totalLength
        }
        return found
    }
}
