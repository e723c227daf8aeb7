import LogStorage
import NodeKit
import Primitives

/// The feature levels that the other founders gave when they met. They are saved with the `Formation`, because all
/// founders may crash before the level has risen, and one of them may never return.
enum FounderLevels {
    static let file = "founder-levels"

    /// Returns no levels if the node has joined its cluster, or has founded it with a version before 0.6.0.
    static func load<D: Disk>(from store: LogStore<D>) throws -> [NodeID: UInt16] {
        guard let bytes = try store.readMeta(file) else { return [:] }
        var levels: [NodeID: UInt16] = [:]
        do {
            try bytes.withUnsafeBytes { raw in
                var reader = ByteReader(raw)
                for _ in 0..<(try reader.readCount(limit: 4096, "founders")) {
                    let node = NodeID(try reader.read(UInt64.self))
                    levels[node] = try reader.read(UInt16.self)
                }
                try reader.expectEnd()
            }
        } catch is DecodeError {
            throw NodeError.damagedMeta(file)
        }
        return levels
    }

    static func encode(_ levels: [NodeID: UInt16]) -> [UInt8] {
        var writer = ByteWriter()
        writer.writeVarint(UInt64(levels.count))
        for (node, level) in levels.sorted(by: { $0.key < $1.key }) {
            writer.write(node.rawValue)
            writer.write(level)
        }
        return writer.bytes
    }
}
