import Primitives

/// Where a cluster ran when it was backed up. A cluster on cloned disks has the same id, but different addresses.
package struct BackupSite: Equatable, Sendable {
    /// The most checksums that fit into a header that version 0.3.0 can read.
    private static let limit = 12

    /// The smallest checksums of the nodes' addresses. Empty if they are unknown.
    private let checksums: [UInt32]

    package init(addresses: [String]) {
        checksums = Array(addresses.map { CRC32C.checksum(Array($0.utf8)) }.sorted().prefix(BackupSite.limit))
    }

    init(text: String?) { checksums = (text ?? "").split(separator: ",").compactMap { UInt32($0, radix: 16) } }

    var text: String? { checksums.isEmpty ? nil : checksums.map { String($0, radix: 16) }.joined(separator: ",") }

    /// One common address is enough, because nodes join, leave and move.
    func matches(_ other: BackupSite) -> Bool { self == other || checksums.contains { other.checksums.contains($0) } }
}
