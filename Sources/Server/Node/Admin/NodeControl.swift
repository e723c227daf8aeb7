import Admin
import Broker
import ClusterConfiguration
import EventLoops
import NodeData
import PeerProtocol
import Primitives

/// Carries out operators' commands to the control group. Operators name nodes, the group uses their identities.
struct NodeControl: Sendable {
    let members: ClusterMembers
    let records: NodeRecords
    let inboxes: ShardInboxes
    let report: NodeReport

    func run(_ command: String, _ parameters: [String: String]) async -> CommandOutcome {
        if command == "revoke" { return await RevocationRequest.run(parameters, revoke) }
        if command == "activate" { return await activate() }
        switch request(command, parameters) {
        case .failure(let refusal): return .invalid(refusal.reason)
        case .success(let request):
            if case .forget = request, let refusal = await dataAtRisk() { return .unavailable(refusal) }
            return outcome(await askWithRetries(request))
        }
    }

    /// Retries, because a new cluster is ready before it has elected a control leader and agreed on its settings, which
    /// takes a few changes.
    private func askWithRetries(_ request: ControlRequest) async -> ControlReply {
        let began = MonotonicClock.now()
        let isNew = began - report.node.setup.started < .seconds(10)
        while true {
            let reply = await ask(request)
            var mayChange = reply == .isChanging
            if case .unavailable = reply { mayChange = isNew }
            guard mayChange, MonotonicClock.now() - began < .seconds(3) else { return reply }
            try? await Task.sleep(for: .milliseconds(100))
        }
    }

    private func revoke(_ request: RevocationRequest) async -> CommandOutcome {
        let outcome = await withCheckedContinuation { continuation in
            records.revoke(request.user, for: request.period) { continuation.resume(returning: $0) }
        }
        switch outcome {
        case .done:
            let spread: RecordSpread = await withCheckedContinuation { continuation in
                records.awaitOtherNodes { continuation.resume(returning: $0) }
            }
            return .done(RevocationReport(unreached: spread.unreached).json())
        case .outdated: return .refused("another change came first: try again")
        case .failed(let reason): return .unavailable(reason)
        }
    }

    /// Ends the isolation of a copy. Repeating it does no harm.
    private func activate() async -> CommandOutcome {
        switch await records.change([.isolation(false)]) {
        case .done: .done(#"{"state":"done"}"#)
        case .outdated: .refused("another change came first: try again")
        case .failed(let reason): .unavailable(reason)
        }
    }

    /// A partition without an owner may have lost the majority of its replicas. The disk of a dead node can be what is
    /// missing, and a node that was forgotten cannot come back with it.
    private func dataAtRisk() async -> String? {
        let partitions = await report.ownerless().map { "\($0)" }.joined(separator: ", ")
        guard !partitions.isEmpty else { return nil }
        return
            "no owner is reachable for \(partitions), which may need the data of this node: wait until there is one. "
            + "If the disks of a majority are lost, see vencejo recover --help"
    }

    /// Asks the control group's leader, on whichever node it is.
    private func ask(_ request: ControlRequest) async -> ControlReply {
        await withCheckedContinuation { continuation in
            // The control group belongs to the first shard.
            inboxes.post(.call { $0.requestControl(request) { continuation.resume(returning: $0) } }, to: 0)
        }
    }

    private struct Refusal: Error { var reason: String }

    private func request(_ command: String, _ parameters: [String: String]) -> Result<ControlRequest, Refusal> {
        switch (command, parameters["force"]) {
        case ("rebalance", _):
            // `/reload` spells it `dry_run`.
            let isDryRun = parameters["dry-run"] != nil || parameters["dry_run", default: "false"] != "false"
            return .success(isDryRun ? .plan : .rebalance)
        case ("promote", nil), ("promote", "false"): return .success(.region(.promote))
        case ("promote", "true"): return .success(.region(.forcePromote))
        case ("promote", _): return .failure(Refusal(reason: "force must be true or false"))
        case ("follow", _): return .success(.region(.follow))
        case ("detach", _): return .success(.region(.detach))
        default: return nodeRequest(command, parameters)
        }
    }

    private func nodeRequest(_ command: String, _ parameters: [String: String]) -> Result<ControlRequest, Refusal> {
        guard let name = parameters["node"] else { return .failure(Refusal(reason: "which node? node=n2")) }
        let nodes = members.list.nodes
        guard let id = nodes.first(where: { $0.name == name })?.id else {
            let known = nodes.map(\.name).sorted().joined(separator: ", ")
            return .failure(Refusal(reason: "\(name) is not a node of this cluster, which has \(known)"))
        }
        switch command {
        case "move":
            guard let number = parameters["partition"].flatMap({ UInt32($0) }) else {
                return .failure(Refusal(reason: "which partition? partition=3"))
            }
            return .success(.move(PartitionID(number), id))
        case "weight":
            guard let weight = parameters["weight"].flatMap({ UInt8($0) }), (1...100).contains(weight) else {
                return .failure(Refusal(reason: "weight must be 1 to 100"))
            }
            return .success(.setWeight(id, weight))
        case "leave": return .success(.setLeaving(id, true))
        case "stay": return .success(.setLeaving(id, false))
        default: return .success(.forget(id))
        }
    }

    private func outcome(_ reply: ControlReply) -> CommandOutcome {
        switch reply {
        case .accepted: return .done(#"{"state":"accepted"}"#)
        case .refused(let reason): return .refused(reason)
        case .unavailable(let reason): return .unavailable(reason)
        case .notMember: return .refused("it is not a node of this cluster any more")
        case .outdated: return .refused("another change came first: try again")
        case .plan(let moves):
            let report = PlacementPlan(
                moves: moves.map { move in
                    PlacementPlan.Move(
                        partition: Int(move.partition.rawValue),
                        from: move.from.map(members.name(of:)),
                        to: move.to.map(members.name(of:))
                    )
                }
            )
            return .done(report.json())
        }
    }
}

/// Operators' requests that wait for an answer. Confined to the loop of the shard that has the control group.
struct ControlRequests {
    private var waiting: [UInt64: @Sendable (ControlReply) -> Void] = [:]
    private var lastToken: UInt64 = 0

    mutating func begin(
        _ request: ControlRequest,
        on broker: Broker,
        _ done: @escaping @Sendable (ControlReply) -> Void
    ) {
        lastToken += 1
        waiting[lastToken] = done
        broker.requestControl(lastToken, request)
    }

    mutating func answered(_ token: UInt64, _ reply: ControlReply) { waiting.removeValue(forKey: token)?(reply) }
}
