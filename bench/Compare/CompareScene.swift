import FoundationEssentials
import Glibc

/// The servers of a comparison. Runs single steps of the schedule on them.
final class CompareScene {
    private let cluster: VencejoCluster
    private let replication: (any RedisDeployment)?
    private let redisMode: VencejoCluster?
    private let redis: RedisServer?
    private let nats: Deployment?
    private let nchan: Deployment?

    init(vencejo: String, redis setup: RedisSetup?, targets: [CompareTarget], workspace: Workspace) throws {
        cluster = try VencejoCluster(name: "cluster", nodeCount: 3, binary: vencejo, workspace: workspace)
        nats = targets.contains(.nats) ? try OtherServers.nats(workspace) : nil
        nchan = targets.contains(.nchan) ? try OtherServers.nchan(workspace) : nil
        guard let setup else {
            replication = nil
            redisMode = nil
            redis = nil
            return
        }
        let (binary, topology, fsync) = (setup.binary, setup.topology, setup.fsync)
        let replication: any RedisDeployment =
            topology == .sentinel
            ? try RedisReplication(binary: binary, workspace: workspace, fsync: fsync, replicas: 1)
            : try RedisShards(binary: binary, workspace: workspace, fsync: fsync, isCluster: topology == .cluster)
        try replication.awaitHealth(seconds: 60)
        redisMode = try VencejoCluster(
            name: "redis-mode",
            nodeCount: 3,
            binary: vencejo,
            workspace: workspace,
            redis: replication.settings
        )
        self.replication = replication
        redis = targets.contains(.redis) ? try RedisServer(binary: binary, workspace: workspace, name: "pubsub") : nil
    }

    /// True if the nodes and this program are release builds. Only those link the Swift runtime statically.
    var isOptimized: Bool {
        let maps = [getpid(), cluster.servers[0].pid].map { "/proc/\($0)/maps" }
        // `String(contentsOfFile:)` would return only the first page of these files.
        return (try? SystemTool.run(["grep", "--quiet", "libswiftCore.so"] + maps)) == nil
    }

    private func deployment(_ target: CompareTarget) throws -> Deployment {
        switch target {
        case .cluster: return Deployment(cluster)
        case .redisMode:
            guard let redisMode, let replication else { break }
            return Deployment(redisMode, and: replication.processes)
        case .redis:
            guard let redis else { break }
            return Deployment(redis: redis)
        case .nats: if let nats { return nats }
        case .nchan: if let nchan { return nchan }
        }
        throw BenchError("\(target.label) was not started")
    }

    func run(
        _ step: CompareRound,
        on target: CompareTarget,
        _ size: CompareSize,
        messageSize: Int,
        isSticky: Bool,
        into results: inout CompareResults
    ) throws {
        let name = "\(step.workload.rawValue)-\(step.inFlight)-\(step.number)"
        switch step.workload {
        case .fanOut:
            let round = FanoutRound(
                backend: try deployment(target),
                room: ClusterFile.room(name, bestEffort: true),
                subscribers: size.subscribers,
                size: messageSize,
                inFlight: step.inFlight,
                seconds: size.seconds
            )
            results.fanOut[target, default: [:]][step.inFlight, default: []].append(try round.run())
        case .guaranteed:
            var load = GuaranteedRound.Load()
            load.publishers = size.publishers
            load.size = messageSize
            load.seconds = size.seconds
            let round = GuaranteedRound(deployment: try deployment(target), name: name, load: load)
            results.guaranteed[target, default: []].append(try round.run())
        case .latency:
            var load = GuaranteedRound.Load.oneAtATime
            load.size = messageSize
            load.seconds = size.seconds
            let round = GuaranteedRound(deployment: try deployment(target), name: name, load: load)
            results.latency[target, default: []].append(try round.run())
        case .resumeStorm:
            let load = ResumeStorm.Load(
                clients: size.storm.clients,
                rooms: size.storm.rooms,
                missed: size.storm.missed,
                size: messageSize,
                isSticky: isSticky
            )
            let storm = ResumeStorm(deployment: try deployment(target), name: name, load: load)
            results.storms[target, default: []].append(try storm.run())
        case .failover:
            let round = FailoverRound(name: name, load: FailoverRound.Load(size: messageSize))
            guard let nodes = target == .cluster ? cluster : redisMode else { return }
            results.failovers[target, default: []].append(try round.killNode(nodes, round: step.number))
        case .redisFailover:
            guard let redisMode, let replication else { return }
            // With only one replica, no publish could be acknowledged between the master's death and its return.
            if step.number == 0 { try replication.addReplica() }
            let round = FailoverRound(name: name, load: FailoverRound.Load(size: messageSize))
            results.redisFailovers.append(try round.killMaster(replication, redisMode))
        }
    }
}

/// Returns the machine's load averages, which show whether other programs disturbed the measurement.
func loadAverage() -> String {
    guard let text = try? String(contentsOfFile: "/proc/loadavg", encoding: .utf8) else { return "unknown" }
    return text.split(separator: " ").prefix(3).joined(separator: " ")
}
