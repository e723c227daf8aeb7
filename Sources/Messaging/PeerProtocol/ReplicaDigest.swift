import Primitives

/// Checksums of a replica's log and state. Replicas that have applied the same entries have equal ones.
package struct ReplicaDigest: Equatable, Sendable {
    package var group: GroupID
    /// The last entry of the log, which is also the last one that the state contains.
    package var index: LogIndex
    package var state: UInt64
    /// The first entry that the replica retains.
    package var first: LogIndex
    package var log: LogDigest

    package init(group: GroupID, index: LogIndex, state: UInt64, first: LogIndex, log: LogDigest) {
        self.group = group
        self.index = index
        self.first = first
        self.state = state
        self.log = log
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(group)
        writer.writeVarint(index)
        writer.write(state)
        writer.writeVarint(first)
        writer.writeVarint(log.firstBlock)
        writer.writeVarint(UInt64(log.checksums.count))
        for checksum in log.checksums { writer.write(checksum) }
    }
}

/// Checksums of a log in blocks, because replicas may have compacted their logs to different points. Example: one
/// replica has the entries from 500 on, and another one those from 1500 on. With blocks of 1024 entries, the second one
/// begins with entry 2048, and both can be compared from there on.
package struct LogDigest: Equatable, Sendable {
    package static let blockEntries: LogIndex = 1024

    package var firstBlock: LogIndex
    package var checksums: [UInt32]

    package init(firstBlock: LogIndex, checksums: [UInt32] = []) {
        self.firstBlock = firstBlock
        self.checksums = checksums
    }

    /// Adds an entry. Call it for consecutive entries, starting at `start`.
    package mutating func add(_ entry: Entry) {
        let block = Int(entry.index / LogDigest.blockEntries - firstBlock)
        if block == checksums.count { checksums.append(0) }
        let head: [UInt8] = withUnsafeBytes(of: entry.term.littleEndian) { $0 + [entry.kind.rawValue] }
        checksums[block] = CRC32C.checksum(entry.data, seed: CRC32C.checksum(head, seed: checksums[block]))
    }

    /// The first entry to include in the digest of a log that starts at `first`, if the comparison starts at `from`.
    package static func start(from: LogIndex, of first: LogIndex) -> LogIndex {
        first <= from ? from : (first + blockEntries - 1) / blockEntries * blockEntries
    }

    /// The checksum of a block, or nil if the log does not have all of it.
    package subscript(block: LogIndex) -> UInt32? {
        guard block >= firstBlock, block - firstBlock < LogIndex(checksums.count) else { return nil }
        return checksums[Int(block - firstBlock)]
    }
}
