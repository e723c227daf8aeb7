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

    /// Nil only waits for earlier erasures.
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
        if let subject {
            try await erase(subject, partitions: partitions, &client, &summary)
            tell(result(of: subject, messages: summary.messages, deadLetters: summary.deadLetters))
        }
        if !isDryRun {
            summary.waitingFor = try await waitForDisks(partitions: partitions, &client)
            summary.complete = summary.waitingFor.isEmpty
            let left = summary.waitingFor.map { "\n  \($0.text)" }.joined()
            let advice = "Erasure goes on by itself; check again with: vencejo erase --status"
            let nodes = ignoresOtherRegion ? "every node of this region" : "every node"
            let done = "Complete: the erased messages have left the files of rooms on \(nodes)."
            tell(summary.complete ? done : "Not complete:\(left)\n\(advice)")
        }
        summary.notChecked = ErasureJob.unchecked(for: subject)
        tell("Not checked:\n  " + summary.notChecked.joined(separator: "\n  "))
        if isJSON { Output.line(AdminJSON.encode(summary)) }
        return isDryRun || summary.complete
    }

    func result(of subject: Subject, messages: UInt64, deadLetters: Int) -> String {
        let first = messages == 1 ? "1 message" : "\(messages) messages"
        let second = deadLetters == 1 ? "1 dead letter" : "\(deadLetters) dead letters"
        let text = isDryRun ? "Would erase \(first) and \(second)." : "Erased \(first) and \(second)."
        guard case .room(let room) = subject else { return text }
        if messages > 0 { return "\(text) Changes, and markers of earlier erasures, count as messages." }
        return "\(text) The room \(room) is empty or does not exist: --room takes a name, not a pattern."
    }

    /// Where the nodes may have copies that the command neither finds nor waits for.
    static func unchecked(for subject: Subject?) -> [String] {
        var places = ["the logs of key partitions, which keep what Redis scripts and transactions have published"]
        guard let subject else { return places + ["dead letters: only --room and --user search them"] }
        places.append("dead letters in a former dead_letter_room, and expired ones of a former webhook")
        if case .user = subject { places.append("messages from /ws whose user a publish hook has changed or removed") }
        return places
    }

    private func tell(_ text: String) { if !isJSON { Output.line(text) } }

    // MARK: Erasing

    private static func query(room name: [UInt8]) -> String {
        guard let text = String(validating: name, as: UTF8.self) else { return "&room_hex=" + Hex.text(name) }
        return "&room=" + AdminClient.escaped(text)
    }

    private func erase(_ subject: Subject, partitions: Int, _ client: inout ErasureClient, _ summary: inout Summary)
        async throws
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
        var nextProgress = MonotonicClock.now() + .seconds(2)
        for partition in 0..<partitions {
            var cursor: String? = ""
            // A message and its changes may be on different pages.
            var seen: (room: String, offsets: Set<UInt64>) = ("", [])
            while let after = cursor {
                let page = try await client.ask("search", "\(query)&epochs=\(epochs)&after=\(after)", of: partition)
                cursor = page.next
                for finding in page.findings {
                    if seen.room != finding.room { seen = (finding.room, []) }
                    var offsets: [UInt64] = []
                    for offset in finding.offsets where seen.offsets.insert(offset).inserted { offsets.append(offset) }
                    if !isDryRun { try await erase(offsets, in: finding.room, of: partition, &client) }
                    if finding.areDeadLetters {
                        summary.deadLetters += offsets.count
                    } else {
                        summary.messages += UInt64(offsets.count)
                    }
                }
                if cursor == nil, !isDryRun, let room = page.letterRoom {
                    // Expired dead letters cannot be found. Erasing no message has the log rewritten without them.
                    try await erase([0], in: room, of: partition, &client)
                }
                guard MonotonicClock.now() >= nextProgress else { continue }
                nextProgress = MonotonicClock.now() + .seconds(2)
                Output.error("searching partition \(partition + 1) of \(partitions): \(summary.messages) messages")
            }
        }
    }

    /// - Parameter room: in hexadecimal.
    private func erase(_ offsets: [UInt64], in room: String, of partition: Int, _ client: inout ErasureClient)
        async throws
    {
        let name = ErasureJob.query(room: Hex.decode(Array(room.utf8)) ?? [])
        for start in stride(from: 0, to: offsets.count, by: ErasureJob.offsetsPerRequest) {
            let list: [String] = offsets[start...].prefix(ErasureJob.offsetsPerRequest).map { String($0) }
            // With a second offset, which no message has, a room that has expired meanwhile is not an error.
            let query = "\(name)&offsets=\(list.joined(separator: ",")),0"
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
        while true {
            let obstacles = watch.obstacles(in: client.reports, partitions: partitions)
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
