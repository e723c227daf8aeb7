import Admin
import AdminClient
import ClusterConfiguration
import CommandKit
import Erasure
import EventLoops
import Hubs
import Primitives
import Rooms

/// The work of `vencejo erase`: erases messages and their copies, and waits until they have left the disks.
///
/// A *copy* is a message that the cluster has made from another, such as a dead letter or the record of a failed outbox
/// row. The output calls all of them dead letters. An `ErasureSweep` searches all partitions for the copies, and for a
/// user's messages. See docs/operations/erasure.md.
package struct ErasureJob {
    package enum Subject: Sendable {
        case message(room: String, offset: UInt64, epoch: String?)
        case room(String)
        case user(String)
    }

    /// The output of `--json`.
    private struct Summary: Encodable {
        var dryRun = false
        var messages: UInt64 = 0
        var deadLetters = 0
        /// Every node has confirmed that the erased messages have left its files. This includes the nodes of the other
        /// region, unless `ignoresOtherRegion` is set.
        var complete = false
        var waitingFor: [ErasureObstacle] = []
        /// The places that may still have copies, because the job does not look there.
        var notChecked: [String] = []

        private enum CodingKeys: String, CodingKey {
            case messages, complete
            case dryRun = "dry_run"
            case deadLetters = "dead_letters"
            case waitingFor = "waiting_for"
            case notChecked = "not_checked"
        }
    }

    private static let backupNotice = """
        Earlier backups keep their copies. restore --until cannot reach the time between the last backup and an erasure.
        """

    /// What to erase. If nil, the job erases nothing new, and only completes earlier erasures.
    package var subject: Subject?
    package var isDryRun = false
    package var isJSON = false
    /// How long to wait for the erased messages to leave the disks.
    package var timeout = Interval.zero
    /// The configuration of the other region, whose disks the job then waits for too (`--standby`).
    package var standby: ClusterConfiguration?
    /// Whether the erasure counts as complete without a check of the other region (`--this-region`).
    package var ignoresOtherRegion = false

    package init() {}

    /// Runs the job and prints its result. Returns false if erased messages may still be on some disk, unless this is a
    /// dry run.
    package func run(_ configuration: ClusterConfiguration) async throws -> Bool {
        guard configuration.mode != .redis else { throw ErasureFailure("erasure is not available in Redis mode") }
        var client = await ErasureClient(await AdminPorts(configuration))
        guard let partitions = client.partitions else { throw ErasureFailure("no node answers: \(client.failures)") }
        var summary = Summary()
        summary.dryRun = isDryRun
        summary.notChecked = ErasureJob.unchecked(for: subject)
        // The job cannot search an outbox's table, or the rows that the outbox copied to rooms below feature level 6.
        for outbox in configuration.postgresOutboxes {
            summary.notChecked.append(
                "PostgreSQL outbox \(outbox.name): its table, and the failed rows in \(outbox.failedRoom) "
                    + "and the records of outbox rows in \(outbox.migratedRoom) that are from below feature level 6"
            )
        }
        var sweep = ErasureSweep(partitions: partitions, isDryRun: isDryRun) { partition, found in
            Output.error("searching partition \(partition + 1) of \(partitions): found \(found)")
        }
        if let subject {
            let record = try await erase(subject, partitions: partitions, &sweep, &client, &summary)
            try await sweep.eraseCopies(with: record, &client)
            tell(result(of: subject, messages: summary.messages, deadLetters: sweep.copies))
        } else if client.isStandby {
            summary.notChecked.append("dead letters: vencejo erase searches them on the primary")
        } else {
            do {
                try await sweep.eraseCopies(with: nil, &client)
            } catch {
                summary.waitingFor = [ErasureObstacle(reason: "dead letters were not searched: \(error)")]
            }
            if sweep.copies > 0 { tell("Erased \(ErasureJob.counted(sweep.copies, "dead letter")).") }
        }
        summary.deadLetters = sweep.copies
        if sweep.lacksRecords { summary.notChecked.append("dead letters of erasures that are no longer on record") }
        if !isDryRun {
            let obstacles = try await waitForDisks(partitions: partitions, &client)
            summary.waitingFor += obstacles
            summary.complete = summary.waitingFor.isEmpty
            let left = summary.waitingFor.map { "\n  \($0.text)" }.joined()
            let advice = "The cluster goes on erasing. To wait for it again, run: vencejo erase --status"
            let nodes = ignoresOtherRegion ? "every node of this region" : "every node"
            let done = "Complete: the erased messages have left the files of rooms and keys on \(nodes)."
            tell(summary.complete ? done : "Not complete:\(left)\n\(advice)")
        }
        tell("Not checked:\n  " + summary.notChecked.joined(separator: "\n  "))
        if subject != nil { tell(ErasureJob.backupNotice) }
        if isJSON { Output.line(AdminJSON.encode(summary)) }
        return isDryRun || summary.complete
    }

    private static func counted(_ count: some BinaryInteger, _ noun: String) -> String {
        count == 1 ? "1 \(noun)" : "\(count) \(noun)s"
    }

    func result(of subject: Subject, messages: UInt64, deadLetters: Int) -> String {
        let first = ErasureJob.counted(messages, "message")
        let second = ErasureJob.counted(deadLetters, "dead letter")
        let text = isDryRun ? "Would erase \(first) and \(second)." : "Erased \(first) and \(second)."
        guard case .room(let room) = subject else { return text }
        if messages > 0 { return "\(text) Changes, and markers of earlier erasures, count as messages." }
        return "\(text) The room \(room) is empty or does not exist: --room takes a name, not a pattern."
    }

    /// Lists the main places where the nodes may have copies that the job neither finds nor waits for. The manual has
    /// all of them.
    static func unchecked(for subject: Subject?) -> [String] {
        var places = ["the logs of key partitions, for what Redis scripts published below feature level 5"]
        // Dead letters from below feature level 6 can only be recognized by their content. Any room may once have been
        // a `dead_letter_room`, so the search samples each room's 16 oldest messages, and reads on only if one is a
        // dead letter. It misses dead letters that come later, and expired ones that are still on disk.
        places.append(
            "from below feature level 6: dead letters of a former webhook or dead_letter_room that have expired or "
                + "follow other messages"
        )
        if case .user? = subject {
            places.append(
                "from below feature level 6: messages from /ws whose user a publish hook has changed or removed"
            )
        }
        return places
    }

    private func tell(_ text: String) { if !isJSON { Output.line(text) } }

    // MARK: Erasing

    /// Erases the subject. Returns a record of the erasure, with which `ErasureSweep.eraseCopies` finds the dead
    /// letters of the erased messages.
    private func erase(
        _ subject: Subject,
        partitions: Int,
        _ sweep: inout ErasureSweep,
        _ client: inout ErasureClient,
        _ summary: inout Summary
    )
        async throws -> ErasureRecord
    {
        let map = PartitionMap(partitions: partitions)
        var query: String
        var targets = Array(0..<partitions)
        switch subject {
        case .message(let room, let offset, let epoch):
            query = "&room=" + AdminClient.escaped(room) + "&offsets=\(offset)"
            if let epoch { query += "&epoch=" + AdminClient.escaped(epoch) }
            targets = [Int(map.partition(of: RoomName(room)).rawValue)]
        case .room(let room):
            query = "&room=" + AdminClient.escaped(room) + "&all"
            targets = [Int(map.partition(of: RoomName(room)).rawValue)]
        case .user(let user): query = "&user=" + AdminClient.escaped(user)
        }
        var epochs = ""
        // The partitions record the erasure before the sweep searches them. Otherwise a scheduled message or a dead
        // letter could be published to a place that the sweep has already passed.
        for partition in targets {
            // A preview erases nothing. It counts the messages, and returns the room's current and former epochs. The
            // epochs are needed to find a message's dead letters, which name it by epoch and offset.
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
            summary.messages += UInt64(try await sweep.eraseMessages(ofUser: query, &client))
            return ErasureRecord(room: RoomName([UInt8]()), scope: .user(UserKey(user: Array(user.utf8))), epochs: [])
        }
    }

    // MARK: Waiting

    /// Waits until the erased messages have left the files of all nodes, including the other region's unless
    /// `ignoresOtherRegion` is set. Returns the obstacles that remain after `timeout`.
    private func waitForDisks(partitions: Int, _ client: inout ErasureClient) async throws -> [ErasureObstacle] {
        let deadline = MonotonicClock.now() + timeout
        await client.survey()
        let statuses = client.reports.compactMap(\.status)
        let since = client.time
        var found = try await wait(for: &client, since: since, partitions: partitions, until: deadline)
        // `peer` is the other region's cluster id. Use the reports from both before and after the wait, because the
        // only nodes that know the id may have been silent at first.
        let peers: [String] = (statuses + client.reports.compactMap(\.status)).compactMap(\.peer)
        guard !ignoresOtherRegion, let peer = peers.first else { return found }
        guard let standby else {
            let reason = "the other region was not checked: use --standby, or --this-region in each of them"
            return found + [ErasureObstacle(reason: reason)]
        }
        var other = await ErasureClient(await AdminPorts(standby))
        try other.expect(cluster: peer)
        for var obstacle in try await wait(for: &other, since: since, partitions: partitions, until: deadline) {
            obstacle.reason += " (in the other region)"
            found.append(obstacle)
        }
        // Check the cluster id again, because the other region's nodes may not have answered before the wait.
        try other.expect(cluster: peer)
        return found
    }

    /// Waits for the files of one region, and prints the obstacles when they change, at most every two seconds.
    ///
    /// - Parameter since: a time on the nodes' clocks. The wait covers everything that was erased before it.
    private func wait(for client: inout ErasureClient, since: Timestamp, partitions: Int, until deadline: Instant)
        async throws -> [ErasureObstacle]
    {
        var told: [ErasureObstacle] = []
        var nextProgress = MonotonicClock.now()
        var files = CleanFiles(since: since, partitions: partitions)
        return try await files.wait(for: &client, until: deadline, pause: .milliseconds(500)) { obstacles in
            guard obstacles != told, MonotonicClock.now() >= nextProgress, !isJSON else { return }
            told = obstacles
            nextProgress = MonotonicClock.now() + .seconds(2)
            Output.error("waiting: " + obstacles.map(\.text).joined(separator: "; "))
        }
    }
}
