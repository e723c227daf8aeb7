import Access
import Admin
import BackupEngine
import Broker
import Cluster
import EventLoops
import Hubs
import LogStorage
import NodeData
import NodeSettings
import PostgresOutbox
import Primitives
import RESPServer
import Rooms
import Tracing

/// Turns findings about a node into `Cause`s: lines for `vencejo status` that say what is wrong, and how to cure it.
/// Every method returns an empty list if all is well.
///
/// A *condition* is an alert rule of `ConditionCatalogue`. The `see:` argument names the one whose runbook applies.
package struct NodeCauses {
    /// Fewer failed or refused requests than this within `OutcomeJudge.window` are put down to chance, or to a single
    /// client.
    private static let fewRequests: UInt64 = 5
    /// The maximum number of changes that `traffic` reports.
    private static let changesMax = 10

    let node: String

    package init(node: String) {
        self.node = node
    }

    // MARK: Outcomes

    /// Reports failed publishes and Redis commands, with their commonest reason.
    ///
    /// - Parameter isFailing: the verdict of `OutcomeJudge`. If no request has failed recently, the verdict rests on
    ///   the node's own test message (`DeliveryProbe`).
    package func failures(_ recent: Outcomes, isFailing: Bool) -> [Cause] {
        let commonest = RequestFailure.allCases.max { recent[.failed($0)] < recent[.failed($1)] }
        guard recent.failed > 0, let commonest else {
            let text = "\(node) cannot serve its clients: its probe does not come back. \(NodeCauses.checkLinks)"
            return isFailing ? [Cause(.critical, text, see: "NodeFailing")] : []
        }
        let percent = recent.failed * 100 / (recent.failed + recent[.served])
        guard isFailing || recent.failed >= NodeCauses.fewRequests && percent > 0 else { return [] }
        let text = "\(node) fails \(max(1, percent)) % of publishes and commands: \(NodeCauses.explain(commonest))"
        return [isFailing ? Cause(.critical, text, see: "NodeFailing") : Cause(.warning, text, see: "RequestsFailing")]
    }

    private static let checkLinks = "Check its links to the other nodes"

    private static func explain(_ failure: RequestFailure) -> String {
        switch failure {
        case .noQuorum: "it reaches no owner of their partitions. \(checkLinks)"
        case .timeout: "their owners do not answer in time. \(checkLinks), and their load and disks"
        case .diskFull: "the disks of their partitions are full. Free space, or lower log.min_free_disk"
        case .noMemory: "a node that stores their rooms or keys is out of memory. Delete some, or add memory"
        case .redis: "Redis does not take them. Run `vencejo events --kind redis`"
        }
    }

    /// Reports API keys or tokens, if the node refuses more of them than it accepts.
    package func credentials(_ recent: Outcomes) -> [Cause] {
        Outcomes.Credential.allCases.compactMap { kind -> Cause? in
            let refused = recent[.refused(kind)]
            let accepted = recent[.accepted(kind)]
            guard refused >= NodeCauses.fewRequests, refused > accepted else { return nil }
            let rest =
                switch kind {
                case .apiKey: "API calls: wrong API key. Give the backends and all nodes the same key"
                case .token: "tokens: wrong signature or unknown key. Compare the node's keys with the issuer's"
                }
            let text = "\(node) refuses \(refused * 100 / (refused + accepted)) % of \(rest)"
            return Cause(.warning, text, see: "CredentialsRefused")
        }
    }

    /// For each active condition, quotes the newest event of each kind that may explain it (`Condition.eventKinds`).
    /// Events from more than two minutes before the condition began are ignored.
    package func evidence(for conditions: [ActiveCondition], in events: [StatusReport.Event]) -> [Cause] {
        conditions.flatMap { condition -> [Cause] in
            let kinds = ConditionCatalogue.all.first { $0.name == condition.name }?.eventKinds ?? []
            return kinds.compactMap { kind in events.last { $0.kind == kind && $0.time + 120_000 >= condition.since } }
                .map { Cause(.info, "At \(node), \($0.text)", see: condition.name) }
        }
    }

    /// Explains why the node refuses new clients.
    package func refusedClients(_ troubles: [RefusalJudge.Trouble], quotas: QuotaReport = QuotaReport()) -> [Cause] {
        let rates: [String] = QuotaKey.Kind.allCases.filter(\.isRate).map(\.label)
        let full: [String] = quotas.quotas.filter { !rates.contains($0.kind) && $0.used >= $0.limit ?? .max }.map {
            "\($0.kind) of \($0.name)"
        }
        let limit = full.isEmpty ? "a limit on connections" : "the quota \(full.prefix(3).joined(separator: ", "))"
        return troubles.map { trouble in
            var rest =
                switch trouble.reason {
                case .origin: "new clients: auth.origins does not list the origin of their pages"
                case .credentials: "new clients: their tokens are missing, malformed or revoked"
                case .claims: "signed tokens: they have expired, are not valid yet, or have another issuer or audience"
                case .limit: "new clients: they exceed \(limit)"
                case .proxy:
                    "new clients: their balancer disagrees with gateway.proxy_protocol or gateway.trusted_proxies"
                case .upgrade: "new clients: a proxy drops their Upgrade header, or speaks HTTP/1.0"
                case .hook: "new clients: the backend at auth.connect_url rejects them"
                case .redisCredentials: "new Redis clients: their passwords are wrong or missing"
                case .redisLimit: "new Redis clients: it has reached resp.max_clients"
                }
            let differences = trouble.differences.joined(separator: ", ")
            rest +=
                differences.isEmpty
                ? ". `vencejo events --kind refusals` has examples" : ". It differs from most nodes in \(differences)"
            return Cause(.warning, "\(node) refuses \(trouble.percent) % of \(rest)", see: "ClientsRefused")
        }
    }

    /// Reports the backend hooks for which more than half of the calls fail.
    package func hooks(_ recent: Outcomes) -> [Cause] {
        Hook.allCases.compactMap { hook -> Cause? in
            let failed = recent[.hookFailed(hook)]
            let calls = recent[.hookCalled(hook)]
            guard failed >= NodeCauses.fewRequests, failed * 2 > calls else { return nil }
            let reason = PrintableText.of(recent.hookFailures[hook] ?? hook.rawValue)
            return Cause(.warning, "\(failed * 100 / calls) % of \(node)'s calls fail at \(reason)", see: "HookFailing")
        }
    }

    // MARK: Work that waits

    package func outboxes(_ samples: [OutboxSample]) -> [Cause] {
        samples.flatMap { outbox -> [Cause] in
            var causes: [Cause] = []
            let subject = "PostgreSQL outbox \(outbox.name)"
            if outbox.figures.hasOtherReader {
                let text = "\(subject) has another reader besides \(node), which takes some of its rows. Stop that one"
                causes.append(Cause(.warning, text, see: "PostgresOutboxShared"))
            }
            if outbox.figures.lag > .seconds(5), let reason = outbox.delay {
                causes.append(
                    Cause(.warning, "\(subject) is stalled at \(node): \(reason)", see: "PostgresOutboxStalled")
                )
            }
            return causes
        }
    }

    /// Names up to three of the stalled consumers, those with the highest lag.
    package func consumers(_ findings: ConsumerWatch.Findings) -> [Cause] {
        let worst: [String] = findings.worst.prefix(3).enumerated().map { row, consumer in
            let user = consumer.user.isEmpty ? "" : " of \(consumer.user)"
            let since = UTCText.of(consumer.since)
            return "\(consumer.cursor)\(user) in \(consumer.room), \(consumer.lag) behind since \(since)"
                + (findings.failures[row].map { ", at its message \($0.offset), which has failed \($0.count) times" }
                    ?? "")
        }
        let more = findings.count > worst.count ? ", and \(findings.count - worst.count) more" : ""
        let text =
            "Named consumers of \(node)'s rooms have stopped or fallen behind: \(worst.joined(separator: "; "))\(more)"
        return worst.isEmpty ? [] : [Cause(.info, PrintableText.of(text), see: "ConsumersStalled")]
    }

    package func clientPause(_ pause: RESPNode.Pause?, at now: Instant) -> [Cause] {
        guard let pause, pause.until > now else { return [] }
        let text =
            "CLIENT PAUSE holds back the \(pause.isAll ? "commands" : "writes") of \(node)'s Redis clients for another "
            + "\((pause.until - now).milliseconds / 1000 + 1) s. `redis-cli CLIENT UNPAUSE` on that node ends it"
        return [Cause(.warning, text, see: "RedisClientsBlocked")]
    }

    /// Reports sudden rises and falls in traffic and errors.
    package func traffic(_ changes: [TrafficJudge.Change]) -> [Cause] {
        changes.prefix(NodeCauses.changesMax).map { change in
            let text =
                "At \(node), \(change.measure.text(change.detail)) have \(change.isFall ? "fallen" : "risen") from "
                + "\(Int(change.usual.rounded())) to \(Int(change.current.rounded()))"
                + (change.measure.isRate ? " a minute" : "")
            let condition = change.isFall ? "TrafficFell" : change.measure.isError ? "ErrorsRose" : "TrafficRose"
            return Cause(.info, PrintableText.of(text), see: condition)
        }
    }

    /// Reports what a sample of the Redis keys shows, such as long lists or typical TTLs, to help explain an alert.
    package func keySample(_ finding: KeySample?) -> [Cause] {
        guard let finding, !finding.text.isEmpty else { return [] }
        return [
            Cause(.info, PrintableText.of("In a sample of the Redis keys, \(finding.text)"), see: finding.condition)
        ]
    }

    /// Names the node's busiest room. `BusyRoomWatch` looks for it only during an alert that a busy room could cause.
    package func load(_ busiest: BusyRoomWatch.Finding?) -> [Cause] {
        guard let busiest else { return [] }
        let text =
            "\(node)'s busiest room is \(busiest.room): "
            + "\(busiest.messages) messages and \(busiest.bytes) bytes a second"
            + (busiest.hasNoSubscribers ? ", and no subscribers" : "")
        return [Cause(.info, PrintableText.of(text), see: busiest.condition)]
    }

    // MARK: The machine

    package func descriptors(areExhausted: Bool, limit: UInt64) -> [Cause] {
        let text =
            "\(node) refuses all new clients: it has used up its \(limit) file descriptors. Raise LimitNOFILE= or "
            + "ulimit -n, and restart it"
        return areExhausted ? [Cause(.critical, text, see: "NodeFailing")] : []
    }

    package func disk(_ space: DiskSpace?, flushError: StorageError?) -> [Cause] {
        var causes: [Cause] = []
        if let inodes = space?.freeInodes, inodes.count < ConditionCatalogue.fewInodes {
            let text =
                "\(node) has \(inodes.count) inodes left in \(inodes.path), and needs them for its log. Delete other "
                + "files on that file system, or grow it"
            causes.append(Cause(.warning, text, see: "InodesLow"))
        }
        if let flushError {
            let text =
                "\(node) \(NodeStorage.flushWarning(for: flushError)). "
                + "Its memory grows until that path is writable and has space"
            causes.append(Cause(.warning, text, see: "FlushFailing"))
        }
        return causes
    }

    package func memory(_ pressure: MemoryPressure, _ use: MemoryUse) -> [Cause] {
        guard pressure > .normal else { return [] }
        let text =
            "\(node) is out of memory for \(Growth.names(refusedAt: pressure)): \(use.summary). "
            + "Delete rooms or keys, or add memory"
        return [Cause(.warning, text, see: "MemoryHigh")]
    }

    /// Warns when the Redis keys approach or reach `maxmemory` or the capacity of the node's memory.
    package func keys(_ memory: KeyMemory) -> [Cause] {
        guard memory.usage > ConditionCatalogue.keysNearLimit else { return [] }
        let (limit, cure) =
            memory.shareOfMaxmemory >= memory.shareOfNode
            ? ("maxmemory", "Raise it, delete keys, or choose a policy that evicts")
            : ("what its memory can hold", "Add memory, delete keys, or set maxmemory with a policy that evicts")
        guard memory.usage < 1 else {
            let text = "\(node) refuses writes to Redis keys with OOM: they have reached \(limit). \(cure)"
            return [Cause(.warning, text, see: "KeysMemoryFull")]
        }
        let text =
            "The Redis keys on \(node) use \(Int(memory.usage * 100)) % of \(limit); at 100 %, writes fail. \(cure)"
        return [Cause(.warning, text, see: "KeysMemoryHigh")]
    }

    package func gossip(_ faults: GossipFaults) -> [Cause] {
        if let address = faults.lostAddress {
            let text = "\(node)'s machine no longer has its address \(address). Give it back, or change the node's host"
            return [Cause(.warning, text, see: "AddressLost")]
        }
        let text =
            "\(node)'s gossip is answered only over TCP, so UDP is blocked. Open gossip_port for UDP on all nodes"
        return faults.isUDPBlocked ? [Cause(.warning, text, see: "GossipBlocked")] : []
    }

    /// - Parameter count: the node's starts after a crash or a kill in the last ten minutes.
    package func restarts(_ count: Int) -> [Cause] {
        let text =
            "\(node) has restarted \(count) times in ten minutes, each after a crash or a kill. Read the end of its "
            + "previous log, and look for the OOM killer in the kernel's"
        return count >= ConditionCatalogue.restartLoop ? [Cause(.warning, text, see: "RestartLoop")] : []
    }

    // MARK: Settings

    /// Warns when the cluster's Redis users or token revocations (`ClusterRecords`) are near their limits.
    package func records(_ usage: RecordUsage) -> [Cause] {
        [
            (usage.users, "1 MiB for Redis users"),
            (usage.revocations, "1,000,000 revoked users, or 64 MiB of their names"),
        ].filter { $0.0 > 0.8 }.map { share, limit in
            Cause(.warning, "The cluster uses \(Int(share * 100)) % of its limit of \(limit)", see: "RecordsNearLimit")
        }
    }

    package func reloads(_ failures: [(subject: LiveSettings.Subject, reason: String)]) -> [Cause] {
        failures.map { failure in
            let cure = failure.subject == .configuration ? "Check the file, and reload" : "It tries again by itself"
            let text = "\(node) cannot reload its \(failure.subject.rawValue): \(failure.reason). \(cure)"
            return Cause(.warning, text, see: "ReloadFailed")
        }
    }

    package func secrets(differing settings: [String]) -> [Cause] {
        let text =
            "\(node) differs from most nodes in \(settings.joined(separator: ", ")). Finish the rotation, or give it "
            + "the secrets of the others"
        return settings.isEmpty ? [] : [Cause(.warning, text, see: "SecretsDiffer")]
    }

    // MARK: The cluster

    /// Reports links whose round trip exceeds half of `objective`, the target for a message's latency
    /// (`slo.message_p95`). The limit is half because a message crosses a link at least twice.
    package func slowLinks(_ links: [LinkStatistics], objective: Interval) -> [Cause] {
        links.filter { $0.roundTrip * 2 > objective }.map { link in
            let text = "The link between \(node) and \(link.name) has a round trip of \(link.roundTrip.milliseconds) ms"
            return Cause(.warning, text + ". Look for a saturated or rerouted network", see: "LinkDegraded")
        }
    }

    /// Reports broken and unstable links. Both ends of a bad link report it, and each names the other node. A node
    /// whose links are all bad is the likely cause, so it names itself instead.
    ///
    /// - Parameter stopped: the nodes that have drained themselves and exited.
    package func links(_ links: [LinkStatistics], stopped: [String] = []) -> [Cause] {
        let flapping = links.filter(\.isFlapping)
        let cure = "Check the network's MTU and packet loss"
        if links.count > 1, !flapping.isEmpty, !links.contains(where: \.isUp) {
            return [
                Cause(
                    .warning,
                    "\(node)'s links to all other nodes lose packets or keep breaking. \(cure)",
                    see: "NodeIsolated"
                )
            ]
        }
        let texts: [String] = flapping.map { "\($0.name)'s link to \(node) loses packets or keeps breaking. \(cure)" }
        let detours = NodeWarnings.unreachablePeers(links.filter(\.isDetour), at: node)
        let lost = NodeWarnings.unreachablePeers(links.filter { !$0.isDetour && !stopped.contains($0.name) }, at: node)
        return (texts + detours).map { Cause(.warning, $0, see: "LinkDegraded") }
            + lost.map { Cause(.warning, $0, see: "NodeUnreachable") }
            + stopped.map {
                Cause(.info, "\($0) has stopped after a drain, and is not back yet", see: "NodeUnreachable")
            }
    }

    /// In Redis mode, reports a round trip through Redis that exceeds half of `objective`, as `slowLinks` does.
    package func redis(roundTrip: Interval?, objective: Interval) -> [Cause] {
        guard let roundTrip, roundTrip * 2 > objective else { return [] }
        let text =
            "A message of \(node) takes \(roundTrip.milliseconds) ms through Redis. "
            + "Read its SLOWLOG, and check the network"
        return [Cause(.warning, text, see: "LatencyHigh")]
    }

    /// Warns that writes may have stopped everywhere: this region is not the primary, and the other one is silent.
    package func region(_ report: RegionReport?) -> [Cause] {
        guard let report, report.role != .primary, report.peerID != nil, !report.isInContact else { return [] }
        let text =
            "As far as \(node) knows, no region accepts writes: its own is not the primary, and the other one is "
            + "silent. Run `vencejo region status` in both"
        // A standby only warns, because it cannot tell a lost primary from a broken link. For a primary that is handing
        // over, the cause is critical, because it knows that it has stopped writing.
        return [Cause(report.role == .handingOver ? .critical : .warning, text, see: "NoRegionWritable")]
    }

    package func backups(_ history: BackupHistory) -> [Cause] {
        guard let run = history.failure else { return [] }
        let text = "The last backup failed at \(UTCText.of(run.finished)): \(run.explanation)"
        return [Cause(.info, text, see: "BackupFailed")]
    }
}
