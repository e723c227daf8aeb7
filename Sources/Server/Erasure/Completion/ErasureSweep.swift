import EventLoops
import Hubs
import Primitives
import Rooms

/// Searches all partitions for a user's messages, or for the copies of erased messages, and erases what it finds.
///
/// A *copy* is a dead letter, the record that a PostgreSQL outbox keeps of a row that it has not published, or a Pusher
/// client event that is queued for a webhook. In the code, *letter* stands for any kind of copy.
///
/// Each partition records its erasures in a *ledger*. After an erasure, the partition's owner *rewrites* the log
/// without the erased and expired messages (`LogSweep`).
package struct ErasureSweep {
    /// The most offsets in one erase request. This keeps the request short enough for a node to forward it.
    private static let offsetsPerRequest = 64

    private let partitions: Int
    private let isDryRun: Bool
    /// Called every two seconds with the partition that is being searched, and the number of messages found so far.
    private let progress: (_ partition: Int, _ found: Int) -> Void
    /// In a dry run: the erasures that the search for a user would have made.
    private var previewed: [ErasureRecord] = []
    /// How many copies `eraseCopies` has erased, or would have erased in a dry run.
    package private(set) var copies = 0
    /// True if a full ledger has dropped the records of old erasures, whose copies therefore cannot be found.
    package private(set) var lacksRecords = false

    package init(partitions: Int, isDryRun: Bool = false, progress: @escaping (Int, Int) -> Void = { _, _ in }) {
        self.partitions = partitions
        self.isDryRun = isDryRun
        self.progress = progress
    }

    /// Erases a user's messages in all partitions, and returns how many it has found.
    ///
    /// - Parameter query: `&user=`, followed by the user's URL-escaped name.
    package mutating func eraseMessages(ofUser query: String, _ client: inout ErasureClient) async throws -> Int {
        var records: [ErasureRecord] = []
        let found = try await search("search", query, &client) { [isDryRun] finding in
            if isDryRun, let epochs = finding.epochs {
                records.append(ErasureRecord(room: finding.name, scope: .messages(finding.offsets), epochs: epochs))
            }
            return finding.offsets
        }
        previewed = records
        // The search cannot find expired messages, whose bytes may still be in the log. Every partition therefore needs
        // a rewrite. Request one wherever the search has not caused one by erasing something.
        let map = PartitionMap(partitions: partitions)
        for partition in 0..<partitions where !isDryRun && !found.erasedIn.contains(partition) {
            let room = map.someRoom(in: PartitionID(UInt32(partition)), prefix: "searched-\(client.time)-")
            try await requestRewrite(of: partition, recordedIn: room, &client)
        }
        return found.count
    }

    /// Erases the copies of erased messages, for all erasures in the ledgers and for `record`.
    ///
    /// - Parameter record: the erasure that the caller has just requested. The ledgers may lack it, as they do in a dry
    ///   run. Nil if the caller only completes earlier erasures.
    package mutating func eraseCopies(with record: ErasureRecord?, _ client: inout ErasureClient) async throws {
        var rewritten: Set<Int> = []
        // The search cannot find expired copies, whose bytes may still be in the log. Every partition with copies
        // therefore needs a rewrite. The request leaves a *mark* in the ledger: a record whose room name contains the
        // number of erasures so far. A later sweep that finds a mark with the current number need not ask again.
        //
        // Erasing copies raises that number. If the loop's first round erases any, a second round therefore reads the
        // ledgers again, and only then requests the rewrites.
        for isLast in [isDryRun, true] {
            let ledgers = try await client.ledgers(partitions: partitions)
            let erased = ErasedCopies(ledgers, subject: record, found: previewed)
            // If nothing was ever erased, there are no copies to look for.
            guard record != nil || erased.erasureCount > 0 else { return }
            let found = try await search("letters", "", &client) { finding in
                finding.letters.filter { erased.covers($0) }.map { $0.offset }
            }
            copies += found.count
            rewritten.formUnion(found.partitionsWithCopies)
            guard isLast || found.count == 0 else { continue }
            lacksRecords = erased.hasForgotten
            for partition in rewritten.sorted() where !isDryRun {
                let mark = erased.mark(of: partition)
                guard record != nil || !mark.isPresent else { continue }
                try await requestRewrite(of: partition, recordedIn: mark.room, &client)
            }
            return
        }
    }

    private struct Findings {
        var count = 0
        /// The partitions in which `select` has picked a message.
        var erasedIn: Set<Int> = []
        /// The partitions that have, or have had, a room for copies such as dead letters.
        var partitionsWithCopies: Set<Int> = []
    }

    /// Asks each partition for its findings, page by page, and erases the offsets that `select` picks from them. A dry
    /// run only counts them.
    ///
    /// - Parameter operation: `search` for a user's messages, or `letters` for copies.
    private func search(
        _ operation: String,
        _ query: String,
        _ client: inout ErasureClient,
        select: (ErasureAnswer.Finding) -> [UInt64]
    ) async throws -> Findings {
        var all = Findings()
        var nextProgress = MonotonicClock.now() + .seconds(2)
        for partition in 0..<partitions {
            var cursor: String? = ""
            // The offsets by room. They are sets, because a message and its changes may be found on different pages.
            var found: [String: Set<UInt64>] = [:]
            while let after = cursor {
                try Task.checkCancellation()
                let page = try await client.ask(operation, "\(query)&after=\(after)", of: partition)
                cursor = page.next
                if page.hasLetterRoom { all.partitionsWithCopies.insert(partition) }
                for finding in page.findings {
                    if !finding.letters.isEmpty { all.partitionsWithCopies.insert(partition) }
                    for offset in select(finding) where found[finding.room, default: []].insert(offset).inserted {
                        all.count += 1
                        all.erasedIn.insert(partition)
                    }
                }
                guard MonotonicClock.now() >= nextProgress else { continue }
                nextProgress = MonotonicClock.now() + .seconds(2)
                progress(partition, all.count)
            }
            // Erase only after the partition's last page, because an erasure rewrites the log that the search is
            // reading.
            for (room, offsets) in found where !isDryRun {
                try await erase(offsets.sorted(), in: room, of: partition, &client)
            }
        }
        return all
    }

    /// Has the partition's log rewritten by erasing offset 0, which no message has. `room` must belong to the
    /// partition, but need not exist. The ledger records the erasure under its name.
    private func requestRewrite(of partition: Int, recordedIn room: RoomName, _ client: inout ErasureClient)
        async throws
    {
        try await erase([0], in: Hex.text(Array(room.bytes)), of: partition, &client)
    }

    /// - Parameter room: the room's name, in hexadecimal.
    private func erase(_ offsets: [UInt64], in room: String, of partition: Int, _ client: inout ErasureClient)
        async throws
    {
        // The audit log shows the request, so a name that needs no escapes stays readable.
        let bytes = Hex.decode(Array(room.utf8)) ?? []
        let isPlain = bytes.allSatisfy { (0x21...0x7E).contains($0) && !#"%&+#=?"<>\^`{|}[]"#.utf8.contains($0) }
        let name = isPlain ? "&room=" + String(decoding: bytes, as: UTF8.self) : "&room_hex=" + room
        for start in stride(from: 0, to: offsets.count, by: ErasureSweep.offsetsPerRequest) {
            // Always send several offsets. A request with only one is refused if the message does not exist, as with
            // offset 0 or a room that was deleted after the search.
            let batch = ErasureKind.offsetsToErase(for: offsets[start...].prefix(ErasureSweep.offsetsPerRequest))
            let list: [String] = batch.map { String($0) }
            let query = "\(name)&offsets=\(list.joined(separator: ","))"
            _ = try await client.ask("erase", query, of: partition)
        }
    }
}
