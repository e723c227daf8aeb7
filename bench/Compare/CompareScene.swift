import Foundation

/// The servers of a comparison. Runs single steps of the schedule on them.
final class CompareScene {
    private let cluster: VencejoCluster
    private let replication: (any RedisDeployment)?
    private let redisMode: VencejoCluster?
    private let redis: RedisServer?
    private let nats: Deployment?
    private let nchan: Deployment?
    private var hasSecondReplica = false

    /// `binary` is the redis-server program. Nil if there is none.
    init(vencejo: String, redis binary: String?, topology: BenchTopology, fsync: RedisFsync, workspace: Workspace)
        throws
    {
        cluster = try VencejoCluster(name: "cluster", nodeCount: 3, binary: vencejo, workspace: workspace)
        nats = OtherServers.absence(of: .nats) == nil ? try OtherServers.nats(workspace) : nil
        nchan = OtherServers.absence(of: .nchan) == nil ? try OtherServers.nchan(workspace) : nil
        guard let binary else {
            replication = nil
            redisMode = nil
            redis = nil
            return
        }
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
        redis = try RedisServer(binary: binary, workspace: workspace, name: "redis-alone")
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
        _ step: CompareSchedule.Step,
        _ size: CompareSize,
        messageSize: Int,
        isSticky: Bool,
        into results: inout CompareResults
    ) throws {
        let name = "\(step.workload.rawValue)-\(step.inFlight)-\(step.round)"
        switch step.workload {
        case .fanOut:
            let round = FanoutRound(
                backend: try deployment(step.target),
                room: ClusterFile.room(name, bestEffort: true),
                subscribers: size.subscribers,
                size: messageSize,
                inFlight: step.inFlight,
                seconds: size.seconds
            )
            results.fanOut[step.target, default: [:]][step.inFlight, default: []].append(try round.run())
        case .guaranteed:
            var load = GuaranteedRound.Load()
            load.publishers = size.publishers
            load.size = messageSize
            load.seconds = size.seconds
            let round = GuaranteedRound(deployment: try deployment(step.target), name: name, load: load)
            results.guaranteed[step.target, default: []].append(try round.run())
        case .resumeStorm:
            let load = ResumeStorm.Load(
                clients: size.storm.clients,
                rooms: size.storm.rooms,
                missed: size.storm.missed,
                size: messageSize,
                isSticky: isSticky
            )
            let storm = ResumeStorm(deployment: try deployment(step.target), name: name, load: load)
            results.storms[step.target, default: []].append(try storm.run())
        case .failover:
            let round = FailoverRound(name: name, load: FailoverRound.Load(size: messageSize))
            if step.target == .cluster {
                results.failovers[.cluster, default: []].append(try round.killOwner(cluster, round: step.round))
            } else if let redisMode, let replication {
                // With only one replica, no publish could be acknowledged between the master's death and its return.
                if !hasSecondReplica {
                    try replication.addReplica()
                    hasSecondReplica = true
                }
                results.failovers[.redisMode, default: []].append(try round.killMaster(replication, redisMode))
            }
        }
    }
}

/// Returns the machine's load averages, which show whether other programs disturbed the measurement.
func loadAverage() -> String {
    guard let text = try? String(contentsOfFile: "/proc/loadavg", encoding: .utf8) else { return "unknown" }
    return text.split(separator: " ").prefix(3).joined(separator: " ")
}
