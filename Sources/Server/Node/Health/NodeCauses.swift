import Admin
import BackupEngine
import Cluster
import EventLoops
import Hubs
import LogStorage
import Primitives

/// Says in one line each what is wrong with a node, and how to cure it. Every method returns nothing if all is well.
struct NodeCauses {
    /// Fewer bad requests than this are chance, or the problem of a single client.
    private static let fewRequests: UInt64 = 5

    let node: String

    // MARK: Outcomes

    func failures(_ recent: Outcomes, isFailing: Bool) -> [Cause] {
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
        case .noMemory: "a node that stores their keys is out of memory. Add memory, or set keys.max_memory"
        case .redis: "Redis does not take them. Run `vencejo events --kind redis`"
        }
    }

    func credentials(_ recent: Outcomes) -> [Cause] {
        Outcomes.Credential.allCases.compactMap { kind -> Cause? in
            let (refused, accepted) = (recent[.refused(kind)], recent[.accepted(kind)])
            guard refused >= NodeCauses.fewRequests, refused > accepted else { return nil }
            let rest =
                switch kind {
                case .apiKey: "API calls: wrong API key. Give the backends and all nodes the same key"
                case .token: "tokens: wrong signature. Compare auth.token_secret or auth.token_keys with the issuer's"
                }
            let text = "\(node) refuses \(refused * 100 / (refused + accepted)) % of \(rest)"
            return Cause(.warning, text, see: "CredentialsRefused")
        }
    }

    // MARK: The machine

    func descriptors(areExhausted: Bool, limit: UInt64) -> [Cause] {
        let text =
            "\(node) refuses all new clients: it has used up its \(limit) file descriptors. Raise LimitNOFILE= or "
            + "ulimit -n, and restart it"
        return areExhausted ? [Cause(.critical, text, see: "NodeFailing")] : []
    }

    func disk(_ space: DiskSpace?, flushError: StorageError?) -> [Cause] {
        var causes: [Cause] = []
        if let inodes = space?.freeInodes, inodes.count < ConditionCatalogue.fewInodes {
            let text =
                "\(node) has \(inodes.count) inodes left in \(inodes.path), and needs them for its log. Delete other "
                + "files on that file system, or grow it"
            causes.append(Cause(.warning, text, see: "InodesLow"))
        }
        if let flushError {
            let text =
                "\(node) \(NodeWarnings.flush(flushError)). Its memory grows until that path is writable and has space"
            causes.append(Cause(.warning, text, see: "FlushFailing"))
        }
        return causes
    }

    func restarts(_ count: Int) -> [Cause] {
        let text =
            "\(node) has restarted \(count) times in ten minutes, each after a crash or a kill. Read the end of its "
            + "previous log, and look for the OOM killer in the kernel's"
        return count >= ConditionCatalogue.restartLoop ? [Cause(.warning, text, see: "RestartLoop")] : []
    }

    // MARK: Settings

    func reloads(_ failures: [(subject: LiveSettings.Subject, reason: String)]) -> [Cause] {
        failures.map { failure in
            let cure = failure.subject == .configuration ? "Correct that, and reload" : "It tries again by itself"
            let text = "\(node) cannot reload its \(failure.subject.rawValue): \(failure.reason). \(cure)"
            return Cause(.warning, text, see: "ReloadFailed")
        }
    }

    func secrets(differing settings: [String]) -> [Cause] {
        let text =
            "\(node) differs from most nodes in \(settings.joined(separator: ", ")). Finish the rotation, or give it "
            + "the secrets of the others"
        return settings.isEmpty ? [] : [Cause(.warning, text, see: "SecretsDiffer")]
    }

    // MARK: The cluster

    /// Both ends of a bad link see the same. A node whose links are all bad blames itself, as the others do.
    func links(_ links: [LinkStatistics]) -> [Cause] {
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
        return (texts + NodeMesh.problems(of: links, at: node)).map { Cause(.warning, $0, see: "NodeUnreachable") }
    }

    func region(_ report: RegionReport?) -> [Cause] {
        guard let report, report.role != .primary, report.peerID != nil, !report.isInContact else { return [] }
        let text =
            "As far as \(node) knows, no region accepts writes: its own is not the primary, and the other one is "
            + "silent. Run `vencejo region status` in both"
        return [Cause(.warning, text, see: "NoRegionWritable")]
    }

    func backups(_ history: BackupHistory) -> [Cause] {
        guard let run = history.failure else { return [] }
        let text = "The last backup failed at \(UTCText.of(run.finished)): \(run.explanation)"
        return [Cause(.info, text, see: "BackupFailed")]
    }
}
