import Glibc
import HistoryChecker
import Primitives

/// Tests all combinations of faults and victims, one after the other, on one cluster.
final class FaultMatrix {
    struct Size {
        var rounds = 3
        /// The time between two bursts of a publisher in milliseconds, and the number of messages in a burst.
        var interval = 20.0
        var burst: UInt64 = 2
        var size = 128
        /// A factor for the durations of the faults.
        var pace = 1.0
        var settle = 1.0
    }

    /// The results of one fault on one kind of victim.
    struct Outcome {
        var cell: FaultCell
        var role: FaultVictim
        var balancer: FaultBalancer?
        /// Why it was not run, or did not finish.
        var reason: String?
        var rounds: [FaultRound.Result] = []
        var silence = FaultSilence()
        /// For each round, the longest silence of any publisher in `silence`.
        var pauses: [Double] = []
        var attempted = 0
        var statistics = CheckStatistics()
        var delivery = DeliveryCounts()
        var wronglyAcknowledged = 0
        var breaches: [String] = []
        /// For each round with a change of members: the latencies of publishes before and during the change, measured
        /// from their due times.
        var latencies: [(before: LatencySummary, during: LatencySummary)?] = []
        /// The same for all rounds together.
        var latency: (before: LatencySummary, during: LatencySummary)?

        /// The values of the options that select this case.
        var names: [String] { [cell.rawValue, role.rawValue] + (balancer.map { [$0.rawValue] } ?? []) }
        var target: String { balancer.map { "\(role.title), behind \($0.title)" } ?? role.title }
    }

    /// The comparison of the nodes' logs after all nodes have stopped.
    struct LogComparison {
        var text: String
        var isEqual: Bool
    }

    private let scene: FaultScene
    private let size: Size

    init(scene: FaultScene, size: Size) {
        self.scene = scene
        self.size = size
    }

    /// Returns the cases to run. A cell with a balancer hits only the first kind of victim, once for each balancer.
    static func plan(_ cells: [FaultCell], _ victims: [FaultVictim], _ balancers: [FaultBalancer]) -> [Outcome] {
        cells.flatMap { cell -> [Outcome] in
            if cell == .join { return [Outcome(cell: cell, role: .newcomer)] }
            guard cell.isBalanced, let role = victims.first else {
                return victims.map { Outcome(cell: cell, role: $0) }
            }
            return balancers.map { Outcome(cell: cell, role: role, balancer: $0) }
        }
    }

    func run(_ plan: [Outcome]) -> [Outcome] {
        var outcomes: [Outcome] = []
        var isBroken: String?
        for var outcome in plan {
            let name = outcome.names.joined(separator: ", ")
            FaultProgress.say("\(outcomes.count + 1)/\(plan.count) \(name)")
            outcome.reason = isBroken ?? outcome.cell.isMissing
            if outcome.reason == nil { outcome.reason = outcome.balancer?.isMissing }
            if outcome.reason == nil {
                do {
                    try scene.awaitReady()
                    try run(&outcome)
                } catch {
                    outcome.reason = "\(error)"
                    outcome.breaches.append("\(name): \(error)")
                    isBroken = repair()
                }
            }
            FaultProgress.say("  " + FaultSummary.line(outcome))
            outcomes.append(outcome)
        }
        return outcomes
    }

    /// Undoes the fault of a cell that failed. Returns why the cluster did not recover, or nil if it did.
    private func repair() -> String? {
        do {
            if FaultNetwork.dropIsMissing == nil { try scene.network.drop([]) }
            for index in scene.nodes.indices {
                try scene.network.setLink(index, isUp: true)
                scene.disks?.empty(index)
                scene.cluster.servers[index].signal(SIGCONT)
            }
            scene.newcomer?.abandon(scene)
            try scene.awaitReady()
            return nil
        } catch {
            return "the cluster did not recover from the previous cell: \(error)"
        }
    }

    private func run(_ outcome: inout Outcome) throws {
        let (cell, role) = (outcome.cell, outcome.role)
        let name = outcome.names.joined(separator: "-")
        let first = try scene.status()
        let rooms = scene.rooms(name, first)
        guard !rooms.isEmpty else { throw BenchError("no partition has an owner") }
        let count = scene.nodes.count
        var layout = LoadLayout(
            rooms: rooms,
            publishers: rooms.indices.flatMap { room in
                [room % count, (room + 2) % count].map { LoadLayout.Client(room: room, node: $0) }
            },
            subscribers: rooms.indices.flatMap { room in
                (0..<count).map { LoadLayout.Client(room: room, node: $0) }
            }
        )
        layout.isPinned = !cell.movesClients
        layout.burst = size.burst
        var interval = size.interval
        let balancer = try outcome.balancer?.start(before: scene.nodes, in: scene.workspace)
        defer { balancer?.kill() }
        if balancer != nil {
            // Every node publishes to every room, and all of them together as much as two do otherwise.
            layout.publishers = layout.subscribers
            layout.balancerPort = FaultBalancer.port
            interval *= Double(count) / 2
        }
        let load = try FailoverLoad(
            cluster: scene.cluster,
            layout: layout,
            interval: UInt64(interval * 1e6),
            size: size.size
        )
        try load.start()
        for turn in 0..<size.rounds {
            try scene.newcomer?.leave(scene, load)
            if balancer != nil { try load.gather() }
            load.run(seconds: size.settle) { false }
            let status = try scene.status()
            guard let victim = scene.victim(role, rooms, turn: turn, status) else {
                throw BenchError("nobody is \(role.title)")
            }
            var round = FaultRound(cell: cell, scene: scene, load: load)
            round.pace = size.pace
            outcome.rounds.append(try round.run(victim: victim.node, name: "\(name)-\(turn)", status))
            for index in scene.nodes.indices where !scene.cluster.servers[index].isRunning {
                try scene.cluster.servers[index].start()
            }
        }
        try load.drain()
        try judge(load, &outcome)
        try scene.newcomer?.leave(scene, nil)
    }

    private func judge(_ load: FailoverLoad, _ outcome: inout Outcome) throws {
        var history = load.history()
        let readBack = ReadBack(cluster: scene.cluster, others: scene.newcomer?.joined ?? [])
        let logs = try readBack.read(load.roomNumbers, epochs: &history.epochs)
        let checked = FailoverLoad.check(history, logs)
        let name = outcome.names.joined(separator: ", ")
        outcome.attempted = load.publishCount
        outcome.statistics = checked.statistics
        outcome.delivery = DeliveryCounts(checked)
        outcome.breaches += breaches(of: checked).map { "\(name): \($0)" }
        if checked.statistics.acknowledged < load.publishCount {
            let missing = load.publishCount - checked.statistics.acknowledged
            outcome.breaches.append("\(name): \(missing) publishes were never acknowledged")
        }
        var (quiet, moving): ([Range<UInt64>], [Range<UInt64>]) = ([], [])
        for (turn, round) in outcome.rounds.enumerated() {
            let silence = FaultSilence(round, load)
            outcome.silence.publishers += silence.publishers
            if let longest = silence.publishers.max() { outcome.pauses.append(longest) }
            outcome.silence.subscribers += silence.subscribers
            outcome.silence.readyPublishers += silence.readyPublishers
            outcome.silence.victimSubscribers += silence.victimSubscribers
            let wrong = FaultSilence.wronglyAcknowledged(round, load)
            outcome.wronglyAcknowledged += wrong
            if wrong > 0 {
                outcome.breaches.append("\(name): \(wrong) publishes acknowledged on the side without a majority")
            }
            if let window = round.placement?.window, !window.isEmpty {
                let during = round.whole.lowerBound.nanoseconds..<round.whole.upperBound.nanoseconds
                outcome.latencies.append((load.latencies(dueIn: [window]), load.latencies(dueIn: [during])))
                quiet.append(window)
                moving.append(during)
            } else {
                outcome.latencies.append(nil)
            }
            outcome.breaches += round.findings.map { "\(name), round \(turn + 1): \($0)" }
        }
        if !moving.isEmpty {
            outcome.latency = (load.latencies(dueIn: quiet), load.latencies(dueIn: moving))
        }
    }

    /// Stops all nodes, and compares their logs entry by entry.
    func compareLogs(binary: String) -> LogComparison {
        for server in scene.cluster.servers { server.signal(SIGTERM) }
        Clock.wait(seconds: 30, every: 50) { !scene.cluster.servers.contains(where: \.isRunning) }
        scene.cluster.stop()
        do {
            let text = try SystemTool.run([binary, "log", "compare"] + scene.nodes.map(\.dataDirectory))
            return LogComparison(text: text.split(separator: "\n").last.map(String.init) ?? "", isEqual: true)
        } catch {
            return LogComparison(text: "\(error)", isEqual: false)
        }
    }
}

/// Prints the progress to standard error.
enum FaultProgress {
    static func say(_ line: String) { writeAll((line + "\n").utf8, to: STDERR_FILENO) }
}
