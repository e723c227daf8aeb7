/// The token revocations of up to a million users, with one row per user.
///
/// Other threads share each version of the table, so a change has to make a copy. To keep that copy small, the table is
/// a hash tree of 128 *pages* with 128 *leaves* each. A change copies one page and one leaf.
///
/// Each page and leaf stores a digest of its rows, and the earliest end of its revocations. A search for changed or
/// ended rows uses these to skip whole pages and leaves.
package struct RevocationTable: Equatable, Sendable {
    package typealias Row = (user: [UInt8], record: RevocationRecord)
    /// A user's new record, or nil to remove the user's row.
    package typealias Change = (user: [UInt8], record: RevocationRecord?)

    private struct Page: Equatable {
        var leaves: [RevocationLeaf]
        var totals = RevocationTotals()
    }

    package static let usersMax = 1_000_000
    package static let bytesMax = 64 << 20
    private static let fanOut = 128
    private static let emptyPage = Page(leaves: Array(repeating: RevocationLeaf(), count: fanOut))
    private static let emptyPages = Array(repeating: emptyPage, count: fanOut)

    private var pages = RevocationTable.emptyPages
    private var totals = RevocationTotals()

    package init() {}

    package var count: Int { totals.count }
    /// The total size of the users' names and the encoded records.
    package var byteCount: Int { totals.bytes }
    /// A hash of all rows, for comparing tables: the wrapping sum of the leaves' digests.
    package var digest: UInt64 { totals.digest }

    /// The share of `usersMax` or of `bytesMax` that is used, whichever is larger. At 1, revocations of further users
    /// are refused with `refusal`.
    package var usage: Double {
        max(Double(count) / Double(RevocationTable.usersMax), Double(byteCount) / Double(RevocationTable.bytesMax))
    }

    package static let refusal = """
        the limit of 1,000,000 revoked users, or 64 MiB of revocations, is reached: rotate the signing key instead, \
        or undo revocations whose tokens have expired. Those made with --for end by themselves
        """

    package subscript(user: [UInt8]) -> RevocationRecord? {
        get { count == 0 ? nil : leaf(at: RevocationTable.index(of: user))[user] }
        set {
            let (page, leaf) = RevocationTable.index(of: user).quotientAndRemainder(dividingBy: RevocationTable.fanOut)
            pages[page].leaves[leaf] = pages[page].leaves[leaf].setting(user, to: newValue)
            recount(page)
        }
    }

    package var rows: [Row] { pages.flatMap { $0.leaves.flatMap { $0.rows() } } }

    private static func index(of user: [UInt8]) -> Int { Int(RevocationLeaf.hash(user) % UInt64(fanOut * fanOut)) }

    private func leaf(at index: Int) -> RevocationLeaf {
        pages[index / RevocationTable.fanOut].leaves[index % RevocationTable.fanOut]
    }

    private mutating func recount(_ page: Int) {
        let leaves = pages[page].leaves
        pages[page].totals = leaves.indices.reduce(into: RevocationTotals()) { $0.add(leaves[$1].totals) }
        totals = pages.indices.reduce(into: RevocationTotals()) { [pages] in $0.add(pages[$1].totals) }
    }

    // MARK: Ends

    /// Returns the rows whose revocations have ended by `time`. It stops once it has `limit` rows, but only at the end
    /// of a leaf, so it may return a few more.
    package func ended(by time: Timestamp, limit: Int = .max) -> [Row] {
        var rows: [Row] = []
        for page in pages where page.totals.earliestExpiry <= time {
            for leaf in page.leaves where leaf.totals.earliestExpiry <= time && rows.count < limit {
                rows += leaf.rows { $0.until <= time }
            }
        }
        return rows
    }

    /// The earliest end among the revocations that are still in force at `time`. Nil if there are none.
    package func earliestExpiry(after time: Timestamp) -> Timestamp? {
        var first = Timestamp.max
        /// Counts `end` towards the result if it is after `time`. Otherwise returns false, and the caller has to look
        /// inside the page or leaf for later ends.
        func take(_ end: Timestamp) -> Bool {
            if end > time { first = min(first, end) }
            return end > time
        }
        for page in pages where !take(page.totals.earliestExpiry) {
            for leaf in page.leaves where !take(leaf.totals.earliestExpiry) {
                leaf.visit { _, record, _ in
                    _ = take(record.until)
                    return true
                }
            }
        }
        return first == .max ? nil : first
    }

    // MARK: Differences

    /// Compares only the digests of the user's leaf. False means that the user's row is the same in both tables. True
    /// may also be due to another row of that leaf.
    package func mayDiffer(from other: RevocationTable, for user: [UInt8]) -> Bool {
        let index = RevocationTable.index(of: user)
        return leaf(at: index).totals.digest != other.leaf(at: index).totals.digest
    }

    package func changes(since former: RevocationTable) -> [Change] {
        zip(pages, former.pages).filter { $0.totals.digest != $1.totals.digest }
            .flatMap { zip($0.leaves, $1.leaves).flatMap { $0.changes(since: $1) } }
    }

    // MARK: Copying

    /// The leaves in which a table (the *original*, in the primary cluster) differs from its *copy* in a standby.
    /// Leaves that do not fit the limit of `patch(for:limit:)` are left out.
    package struct Patch: Equatable, Sendable {
        /// The digest of the whole original table. The copy uses it to tell whether this patch is complete.
        fileprivate var digest: UInt64
        fileprivate var leaves: [Int: RevocationLeaf] = [:]

        package func encode(into writer: inout ByteWriter) {
            writer.writeVarints(digest, UInt64(leaves.count))
            for (index, leaf) in leaves.sorted(by: { $0.key < $1.key }) {
                writer.writeVarint(UInt64(index))
                writer.writeBytes(leaf.bytes)
            }
        }

        package init(from reader: inout ByteReader) throws(DecodeError) {
            digest = try reader.readVarint()
            for _ in 0..<(try reader.readCount(limit: fanOut * fanOut, "leaves")) {
                let index = try reader.readCount(limit: fanOut * fanOut - 1, "leaf")
                leaves[index] = try RevocationLeaf(bytes: reader.readBytes(limit: reader.remaining, "leaf"))
            }
        }

        fileprivate init(digest: UInt64) { self.digest = digest }
    }

    /// The first step of bringing a copy up to date: the original sends the digests of its pages.
    package var pageDigests: [UInt64] { pages.map(\.totals.digest) }

    /// The second step: the copy answers with the number of each page that differs, followed by its leaves' digests.
    package func leafDigests(ofPagesUnlike digests: [UInt64]) -> [UInt64] {
        zip(pages.indices, digests).filter { pages[$0].totals.digest != $1 }
            .flatMap { page, _ in [UInt64(page)] + pages[page].leaves.map(\.totals.digest) }
    }

    /// The third step: the original sends the leaves that differ, up to about `limit` bytes.
    package func patch(for digests: [UInt64], limit: Int) -> Patch {
        var (patch, bytes, rest) = (Patch(digest: digest), 0, digests[...])
        while let number = rest.popFirst(), number < pages.count {
            for (row, leaf) in pages[Int(number)].leaves.enumerated() {
                guard rest.popFirst() != leaf.totals.digest, bytes < limit else { continue }
                patch.leaves[Int(number) * RevocationTable.fanOut + row] = leaf
                bytes += leaf.bytes.count
            }
        }
        return patch
    }

    /// The last step: returns the changes that the copy has to make, and whether it then equals the original.
    package func changes(by patch: Patch) -> (changes: [Change], isComplete: Bool) {
        var (changes, digest) = ([Change](), digest)
        for (index, new) in patch.leaves.sorted(by: { $0.key < $1.key }) {
            changes += new.changes(since: leaf(at: index))
            digest &+= new.totals.digest &- leaf(at: index).totals.digest
        }
        return (changes, digest == patch.digest)
    }

    // MARK: Encoding

    package func encode(into writer: inout ByteWriter) {
        writer.bytes.reserveCapacity(writer.count + byteCount + 2 * count + (64 << 10))
        for page in pages { for leaf in page.leaves { writer.writeBytes(leaf.bytes) } }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        for page in pages.indices {
            for leaf in 0..<RevocationTable.fanOut {
                pages[page].leaves[leaf] = try RevocationLeaf(bytes: reader.readBytes(limit: reader.remaining, "leaf"))
            }
            recount(page)
        }
    }
}
