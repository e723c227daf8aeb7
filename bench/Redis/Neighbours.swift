import ArgumentParser
import Locks

/// Measures how a Redis client's slow commands affect rooms.
struct Neighbours: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Runs long Redis commands at three nodes, and measures how long guaranteed rooms are silent.",
        discussion: """
            A client at each node publishes to 16 rooms in turn, and pauses for 2 ms after each acknowledgement. A \
            silence is the time between two acknowledgements of one client. The long command is sent to a node that \
            does not own the keys. The exit code is 1 if a silence is too long, a leader changes, or a command fails.
            """
    )

    @Option(help: "Commands separated by commas.")
    var commands = Choice<LongCommand>()
    @Option(help: "Keys, members or fields that a long command works on.")
    var members = 1_000_000
    @Option(help: "Event loops per node; by default as many as a node chooses.")
    var threads: Int?
    @Option(help: "Seconds for which rooms are monitored after the reply, because followers apply a command later.")
    var linger = 1.5
    @Option(help: "Rounds of each command.")
    var rounds = 3
    @Option(name: .customLong("max-silence-ms"), help: "The goal for the median of the rounds' longest silences.")
    var maxSilenceMilliseconds = 50.0
    @OptionGroup var servers: ServerOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard (1...64).contains(threads ?? 1) else { throw ValidationError("--threads must be 1 to 64") }
        guard (2...10_000_000).contains(members), (0...60).contains(linger), rounds > 0 else {
            throw ValidationError("--members must be 2 to 10000000, --linger 0 to 60, --rounds at least 1")
        }
    }

    private struct Round {
        var milliseconds: Double
        /// The longest silence at the owner of the keys, at the node of the Redis client, and at the third one.
        var silences: [Double]
        var refusedPublishes: Int
        var newLeaders: UInt64
        var error: String?

        var silence: Double { silences.max() ?? 0 }
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        let programs = try beside.programs(servers)
        var (progress, verdicts, comparison) = (Progress(), Verdicts(), BesideTable())
        var rows: [[String]] = []
        var breaches: [String] = []
        for (number, command) in commands.cases.enumerated() {
            let name = command.label(members: members)
            progress.show("preparing \(name)", Double(number) / Double(commands.cases.count))
            // New clusters keep one command's keys, snapshots and elections out of the figures of the next.
            let clusters = try VencejoCluster.threeNodes(
                "neighbours-\(number)",
                of: programs,
                threads: threads,
                workspace
            )
            defer { for cluster in clusters { cluster.stop() } }
            let filling = command.filling(members: members)
            for cluster in clusters { try RedisPipe(port: cluster.respPortBesideKeys()).exchange(filling) }
            var results = [[Round]](repeating: [], count: clusters.count)
            for round in 0..<rounds {
                progress.show(name, (Double(number) + Double(round) / Double(rounds)) / Double(commands.cases.count))
                for index in clusters.turns(in: round) { results[index].append(try measure(command, clusters[index])) }
            }
            for (program, rounds) in zip(programs, results) {
                let goal = program.isBeside || command == .ping ? nil : Bound.atMost(maxSilenceMilliseconds)
                let verdict = verdicts.cells(median(rounds.map(\.silence)), goal, unit: "ms")
                rows.append([name, program.label("vencejo")] + Self.cells(rounds) + verdict)
                guard !program.isBeside else { continue }
                breaches += Set(rounds.compactMap(\.error)).sorted().map { "\(name): \($0)" }
                if rounds.contains(where: { $0.newLeaders > 0 }) {
                    breaches.append("target missed: leaders changed during \(name)")
                }
            }
            guard results.count > 1 else { continue }
            comparison.add(name, "command", own: results[0].map(\.milliseconds), beside: results[1].map(\.milliseconds))
            comparison.add(name, "silence", own: results[0].map(\.silence), beside: results[1].map(\.silence))
        }
        progress.finish()
        let title = "Milliseconds, as medians of the rounds; the worst silence and the counts are of all rounds"
        let report = BenchmarkReport(
            "redis neighbours",
            ["threads": threads.map(String.init) ?? "default", "rounds": rounds],
            details: [.init(title: title, columns: Self.columns, rows: rows)] + comparison.details,
            breaches: verdicts.breaches + breaches
        )
        try output.finish(report, Thresholds())
    }

    private static let columns = [
        "neighbour", "program", "command", "silence", "at owner", "at client's node", "at third node", "worst",
        "new leaders", "refused publishes", "goal", "verdict",
    ]

    private static func cells(_ rounds: [Round]) -> [String] {
        let times =
            [rounds.map(\.milliseconds), rounds.map(\.silence)] + (0..<3).map { n in rounds.map { $0.silences[n] } }
        return times.map { format(median($0) ?? 0) } + [
            format(rounds.map(\.silence).max() ?? 0), "\(rounds.map(\.newLeaders).reduce(0, +))",
            "\(rounds.map(\.refusedPublishes).reduce(0, +))",
        ]
    }

    private func measure(_ command: LongCommand, _ cluster: VencejoCluster) throws -> Round {
        try RedisPipe(port: cluster.respPortBesideKeys()).exchange(command.preparation(members: members))
        awaitCalm(cluster)
        let owner = try cluster.ownerOfKeys()
        let nodes = (0..<3).map { cluster.file.nodes[(owner + $0) % 3] }
        let pipe = try RedisPipe(port: nodes[1].respPort)
        let before = OwnershipCount(nodes)
        let watches = nodes.map { _ in RoomWatch() }
        let tasks = zip(watches, nodes).map { watch, node in BackgroundTask { try watch.run(at: node) } }
        Clock.wait(every: 2) { !zip(watches, tasks).contains { $0.isStarting && !$1.isDone } }
        var failure: String?
        let time = Clock.milliseconds {
            do { try pipe.exchange(command.batch(members: members)) } catch { failure = "\(error)" }
        }
        Clock.sleep(milliseconds: UInt32(linger * 1000))
        for watch in watches { watch.stop() }
        let seen = try tasks.map { try $0.wait() }
        return Round(
            milliseconds: time,
            silences: seen.map(\.longestSilenceMilliseconds),
            refusedPublishes: seen.map(\.refused).reduce(0, +),
            newLeaders: OwnershipCount(nodes).since(before),
            error: failure
        )
    }

    /// Waits, for half a minute at most, until the nodes are nearly idle and each partition has its preferred owner.
    /// Otherwise, leaderships that return after the last round's elections would count for this one.
    private func awaitCalm(_ cluster: VencejoCluster) {
        for _ in 0..<60 {
            let time = cluster.processorMicroseconds().reduce(0, +)
            Clock.sleep(milliseconds: 500)
            let isIdle = cluster.processorMicroseconds().reduce(0, +) < time + 100_000
            guard isIdle, let status = NodeStatus.ask(cluster.file.nodes[0]) else { continue }
            if status.partitions.allSatisfy({ $0.owner == $0.replicas.first }) { return }
        }
    }
}

/// A client that publishes to guaranteed rooms at one node, and notes the longest wait for an acknowledgement.
private final class RoomWatch: Sendable {
    struct Outcome {
        var longestSilenceMilliseconds = 0.0
        var refused = 0
    }

    private enum Phase { case starting, watching, stopping }

    private static let rooms = 16
    private let phase = Lock(Phase.starting)

    /// Publishes until `stop()` is called.
    func run(at node: ClusterFile.Node) throws -> Outcome {
        let client = try BlockingClient(node, timeoutMilliseconds: 60_000)
        func publish(_ number: Int) throws -> Bool {
            try client.send([#""publish":{"channel":"room\#(number % Self.rooms)","data":\#(number)}"#])
            return try client.next().member("offset") != nil
        }
        // The first message of a room costs more than later ones.
        for number in 0..<Self.rooms { _ = try publish(number) }
        var (outcome, last, number) = (Outcome(), Clock.now(), 0)
        phase.withLock { if $0 == .starting { $0 = .watching } }
        repeat {
            Clock.sleep(milliseconds: 2)
            number += 1
            let isAcknowledged = try publish(number)
            let now = Clock.now()
            outcome.longestSilenceMilliseconds = max(outcome.longestSilenceMilliseconds, Double(now - last) / 1e6)
            if isAcknowledged { last = now } else { outcome.refused += 1 }
        } while phase.withLock({ $0 == .watching })
        return outcome
    }

    var isStarting: Bool { phase.withLock { $0 == .starting } }

    func stop() { phase.withLock { $0 = .stopping } }
}
