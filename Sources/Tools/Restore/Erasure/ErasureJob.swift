import Admin
import AdminClient
import Backup
import BackupEngine
import ClusterConfiguration
import CommandKit
import EventLoops
import Hubs
import Primitives
import Rooms

/// The work of `vencejo erase`: erases messages and their dead letters, and waits until they have left the disks.
package struct ErasureJob {
    package enum Subject: Sendable {
        case message(room: String, offset: UInt64, epoch: String?)
        case room(String)
        case user(String)
    }

    private struct Summary: Encodable {
        var dryRun = false
        var messages: UInt64 = 0
        var deadLetters = 0
        /// Every node of the regions that count has confirmed that its rooms have no trace.
        var complete = false
        var waitingFor: [ErasureWatch.Obstacle] = []
        var notChecked: [String] = []

        private enum CodingKeys: String, CodingKey {
            case messages, complete
            case dryRun = "dry_run"
            case deadLetters = "dead_letters"
            case waitingFor = "waiting_for"
            case notChecked = "not_checked"
        }
    }

    /// Keeps a request short enough to be forwarded.
    private static let offsetsPerRequest = 64

    /// Nil only completes earlier erasures.
    package var subject: Subject?
    package var isDryRun = false
    package var isJSON = false
    /// How long to wait for the disks.
    package var timeout = Interval.zero
    /// The configuration of the other region.
    package var standby: ClusterConfiguration?
    package var ignoresOtherRegion = false

    package init() {}

    /// Returns false if the content may still be on some disk, unless this is a dry run.
    package func run(_ configuration: ClusterConfiguration) async throws -> Bool {
        guard configuration.mode != .redis else { throw BackupFailure("erasure is not available in Redis mode") }
        var client = await ErasureClient(configuration)
        guard let partitions = client.partitions else { throw BackupFailure("no node answers: \(client.failures)") }
        var summary = Summary()
        summary.dryRun = isDryRun
        summary.notChecked = ErasureJob.unchecked(for: subject)
        for outbox in configuration.postgresOutboxes {
            summary.notChecked.append(
                "PostgreSQL outbox \(outbox.name): \(outbox.failedRoom), and rows that were published but not yet "
                    + "deleted, which a new reader writes to the log again"
            )
        }
        if let subject {
            try ErasureJob.expectSupport(in: client.reports)
            let record = try await erase(subject, partitions: partitions, &client, &summary)
            try await eraseLetters(with: record, partitions: partitions, &client, &summary)
            tell(result(of: subject, messages: summary.messages, deadLetters: summary.deadLetters))
        } else if client.isStandby {
            summary.notChecked.append("dead letters: vencejo erase searches them on the primary")
        } else {
            do {
                try await eraseLetters(with: nil, partitions: partitions, &client, &summary)
            } catch {
                summary.waitingFor = [ErasureWatch.Obstacle(reason: "dead letters were not searched: \(error)")]
            }
            if summary.deadLetters > 0 { tell("Erased \(ErasureJob.counted(summary.deadLetters, "dead letter")).") }
        }
        if !isDryRun {
            let obstacles = try await waitForDisks(partitions: partitions, &client)
            summary.waitingFor += obstacles
            summary.complete = summary.waitingFor.isEmpty
            let left = summary.waitingFor.map { "\n  \($0.text)" }.joined()
            let advice = "Rooms go on erasing by themselves. To finish, run: vencejo erase --status"
            let nodes = ignoresOtherRegion ? "every node of this region" : "every node"
            let done = "Complete: the erased messages have left the files of rooms and keys on \(nodes)."
            tell(summary.complete ? done : "Not complete:\(left)\n\(advice)")
        }
        tell("Not checked:\n  " + summary.notChecked.joined(separator: "\n  "))
        if isJSON { Output.line(AdminJSON.encode(summary)) }
        return isDryRun || summary.complete
    }

    /// The partitions of a node that is too old would seem to have no owner.
    static func expectSupport(in reports: [ErasureClient.Report]) throws {
        if let old = reports.first(where: { $0.isTooOld }) { throw BackupFailure("\(old.node): \(old.reason)") }
    }

    private static func counted(_ count: some BinaryInteger, _ noun: String) -> String {
        count == 1 ? "1 \(noun)" : "\(count) \(noun)s"
    }

    func result(of subject: Subject, messages: UInt64, deadLetters: Int) -> String {
        let (first, second) = (ErasureJob.counted(messages, "message"), ErasureJob.counted(deadLetters, "dead letter"))
        let text = isDryRun ? "Would erase \(first) and \(second)." : "Erased \(first) and \(second)."
        guard case .room(let room) = subject else { return text }
        if messages > 0 { return "\(text) Changes, and markers of earlier erasures, count as messages." }
        return "\(text) The room \(room) is empty or does not exist: --room takes a name, not a pattern."
    }

    /// Where the nodes may have copies that the command neither finds nor waits for.
    static func unchecked(for subject: Subject?) -> [String] {
        var places = ["the logs of key partitions, for what Redis scripts published below feature level 5"]
        places.append("dead letters of a former webhook or dead_letter_room that have expired or follow other messages")
        if case .user? = subject { places.append("messages from /ws whose user a publish hook has changed or removed") }
        return places
    }

    private func tell(_ text: String) { if !isJSON { Output.line(text) } }

    // MARK: Erasing

    private static func query(room name: [UInt8]) -> String {
        guard let text = String(validating: name, as: UTF8.self) else { return "&room_hex=" + Hex.text(name) }
        return "&room=" + AdminClient.escaped(text)
    }

    /// Returns the erasure in a form that recognizes its dead letters.
    private func erase(_ subject: Subject, partitions: Int, _ client: inout ErasureClient, _ summary: inout Summary)
        async throws -> ErasureRecord
    {
        let map = PartitionMap(partitions: partitions)
        var query: String
        var targets = Array(0..<partitions)
        switch subject {
        case .message(let room, let offset, let epoch):
            query = ErasureJob.query(room: Array(room.utf8)) + "&offsets=\(offset)"
            if let epoch { query += "&epoch=" + AdminClient.escaped(epoch) }
            targets = [Int(map.partition(of: RoomName(room)).rawValue)]
        case .room(let room):
            query = ErasureJob.query(room: Array(room.utf8)) + "&all"
            targets = [Int(map.partition(of: RoomName(room)).rawValue)]
        case .user(let user): query = "&user=" + AdminClient.escaped(user)
        }
        var epochs = ""
        // This comes before the search, so that no scheduled message or dead letter is written behind it.
        for partition in targets {
            var answer = try await client.ask("preview", query, of: partition)
            if case .message = subject { epochs = answer.epochs }
            if !isDryRun { answer = try await client.ask("erase", query, of: partition) }
            summary.messages += answer.messages
        }
        switch subject {
        case .message(let room, let offset, _):
            let all: [UInt64] = epochs.split(separator: ",").compactMap { UInt64($0, radix: 16) }
            return ErasureRecord(room: RoomName(room), scope: .messages([offset]), epochs: all)
        case .room(let room): return ErasureRecord(room: RoomName(room), scope: .room, epochs: [])
        case .user(let user):
            let found = try await search("search", query, partitions: partitions, &client) { $0.offsets }
            summary.messages += UInt64(found.count)
            return ErasureRecord(room: RoomName([UInt8]()), scope: .user(UserKey(user: Array(user.utf8))), epochs: [])
        }
    }

    /// Erases the dead letters of `record`, and of all erasures that the partitions remember.
    private func eraseLetters(
        with record: ErasureRecord?,
        partitions: Int,
        _ client: inout ErasureClient,
        _ summary: inout Summary
    ) async throws {
        var rewritten: Set<Int> = []
        // Erasing dead letters changes the ledgers, which the marks refer to.
        for isLast in [isDryRun, true] {
            await client.survey()
            var ledgers: [ErasureLedger?] = []
            for number in 0..<partitions { ledgers.append(try await client.ledger(of: PartitionID(UInt32(number)))) }
            let erased = ErasedLetters(ledgers, subject: record)
            guard record != nil || erased.version > 0 else { return }
            let found = try await search("letters", "", partitions: partitions, &client) { finding in
                finding.letters.filter { erased.covers($0) }.map { $0.offset }
            }
            summary.deadLetters += found.count
            rewritten.formUnion(found.withLetters)
            guard isLast || found.count == 0 else { continue }
            if erased.hasForgotten {
                summary.notChecked.append("dead letters of erasures that are no longer on record")
            }
            for partition in rewritten.sorted() where !isDryRun {
                let mark = erased.mark(of: partition)
                guard record != nil || !mark.isPresent else { continue }
                try await erase([0], in: Hex.text(Array(mark.room.bytes)), of: partition, &client)
            }
            return
        }
    }

    /// Erases the messages that `select` picks from the findings in all partitions. Returns their number, and the
    /// partitions that get or have dead letters.
    private func search(
        _ operation: String,
        _ query: String,
        partitions: Int,
        _ client: inout ErasureClient,
        select: (ErasureAnswer.Finding) -> [UInt64]
    ) async throws -> (count: Int, withLetters: Set<Int>) {
        var (count, withLetters) = (0, Set<Int>())
        var nextProgress = MonotonicClock.now() + .seconds(2)
        for partition in 0..<partitions {
            var cursor: String? = ""
            // A message and its changes may be on different pages.
            var found: [String: Set<UInt64>] = [:]
            while let after = cursor {
                let page = try await client.ask(operation, "\(query)&after=\(after)", of: partition)
                cursor = page.next
                if page.hasLetterRoom { withLetters.insert(partition) }
                for finding in page.findings {
                    if !finding.letters.isEmpty { withLetters.insert(partition) }
                    for offset in select(finding) where found[finding.room, default: []].insert(offset).inserted {
                        count += 1
                    }
                }
                guard MonotonicClock.now() >= nextProgress else { continue }
                nextProgress = MonotonicClock.now() + .seconds(2)
                Output.error("searching partition \(partition + 1) of \(partitions): found \(count)")
            }
            // An earlier erasure would have the log rewritten under the search.
            for (room, offsets) in found where !isDryRun {
                try await erase(offsets.sorted(), in: room, of: partition, &client)
            }
        }
        return (count, withLetters)
    }

    /// - Parameter room: in hexadecimal.
    private func erase(_ offsets: [UInt64], in room: String, of partition: Int, _ client: inout ErasureClient)
        async throws
    {
        let name = ErasureJob.query(room: Hex.decode(Array(room.utf8)) ?? [])
        for start in stride(from: 0, to: offsets.count, by: ErasureJob.offsetsPerRequest) {
            let list: [String] = offsets[start...].prefix(ErasureJob.offsetsPerRequest).map { String($0) }
            // With a second offset, a room that has expired meanwhile is not an error. It stays in the record, where it
            // tells `ErasedLetters` that nobody has asked for this one message.
            let query = "\(name)&offsets=\(list.joined(separator: ",")),\(list[0])"
            _ = try await client.ask("erase", query, of: partition)
        }
    }

    // MARK: Waiting

    /// Returns what still stands in the way when the time is up.
    private func waitForDisks(partitions: Int, _ client: inout ErasureClient) async throws -> [ErasureWatch.Obstacle] {
        let deadline = MonotonicClock.now() + timeout
        await client.survey()
        let statuses = client.reports.compactMap(\.status)
        let since: Timestamp = statuses.map(\.time).max() ?? WallClock.now()
        var watch = ErasureWatch(since: since)
        var found = try await wait(for: &client, &watch, partitions: partitions, until: deadline)
        // Nodes that were silent at first may be the only ones that know the other region.
        let peers: [String] = (statuses + client.reports.compactMap(\.status)).compactMap(\.peer)
        guard !ignoresOtherRegion, let peer = peers.first else { return found }
        guard let standby else {
            let reason = "the other region was not checked: use --standby, or --this-region in each of them"
            return found + [ErasureWatch.Obstacle(reason: reason)]
        }
        var other = await ErasureClient(standby)
        var otherWatch = ErasureWatch(since: since)
        try other.expect(cluster: peer)
        for var obstacle in try await wait(for: &other, &otherWatch, partitions: partitions, until: deadline) {
            obstacle.reason += " (in the other region)"
            found.append(obstacle)
        }
        // Its nodes may not have answered the first time.
        try other.expect(cluster: peer)
        return found
    }

    private func wait(
        for client: inout ErasureClient,
        _ watch: inout ErasureWatch,
        partitions: Int,
        until deadline: Instant
    ) async throws -> [ErasureWatch.Obstacle] {
        var (told, nextProgress) = ([ErasureWatch.Obstacle](), MonotonicClock.now())
        var keys: KeyPurgeWatch?
        while true {
            var obstacles = watch.obstacles(in: client.reports, partitions: partitions)
            if keys == nil, let erasures = watch.erasures(partitions: partitions), erasures > 0 {
                await client.survey()
                let time: Timestamp = client.reports.compactMap { $0.status?.time }.max() ?? WallClock.now()
                keys = KeyPurgeWatch(since: watch.since, erasures: erasures, countedAt: time)
                continue
            }
            if let found = await keys?.proceed(client) { obstacles += found }
            if obstacles.isEmpty || MonotonicClock.now() >= deadline { return obstacles }
            if obstacles != told, MonotonicClock.now() >= nextProgress, !isJSON {
                (told, nextProgress) = (obstacles, MonotonicClock.now() + .seconds(2))
                Output.error("waiting: " + obstacles.map(\.text).joined(separator: "; "))
            }
            try await Task.sleep(for: .milliseconds(500))
            await client.survey()
        }
    }
}
