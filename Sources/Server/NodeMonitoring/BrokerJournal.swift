import Admin
import Broker
import Keys
import Logging
import NodeKit
import PeerProtocol
import Primitives

/// Writes the events of a node's brokers to its log and its list of events.
package struct BrokerJournal: Sendable {
    /// This node's name.
    let name: String
    let members: any MemberView
    let events: EventLog
    let audit: AuditLog?
    let logger: Logger

    package init(name: String, members: any MemberView, events: EventLog, audit: AuditLog?, logger: Logger) {
        self.name = name
        self.members = members
        self.events = events
        self.audit = audit
        self.logger = logger
    }

    /// Called on a shard's loop.
    package func note(_ event: BrokerEvent) {
        func label(_ node: NodeID?) -> String { node.map(members.name(of:)) ?? "nobody" }
        switch event {
        case .becameOwner(let partition, let term, let silence):
            let milliseconds = silence?.milliseconds ?? 0
            events.append(
                kind: "owner",
                "\(name) owns \(partition) in term \(term), \(milliseconds) ms after its last owner was heard"
            )
            logger.debug(
                "became owner",
                metadata: ["partition": "\(partition)", "term": "\(term)", "silence.ms": "\(milliseconds)"]
            )
        case .lostOwnership(let partition, let term, let owner):
            events.append(kind: "owner", "\(name) no longer owns \(partition) (term \(term)); \(label(owner)) leads")
            logger.debug("lost ownership", metadata: ["partition": "\(partition)", "term": "\(term)"])
        case .controlLeader(let leader, let term):
            events.append(kind: "control", "\(label(leader)) leads the control group in term \(term)")
            logger.info("control leader", metadata: ["leader": "\(label(leader))", "term": "\(term)"])
        case .peerSuspected(let peer, _) where members.isDraining(peer):
            events.append(kind: "peer", "\(label(peer)) has stopped after a drain")
            logger.info("peer stopped", metadata: ["peer": "\(label(peer))"])
        case .peerSuspected(let peer, let silent):
            let reason = silent == .zero ? "its link has closed" : "\(silent.milliseconds) ms of silence"
            events.append(kind: "peer", "\(label(peer)) is suspected after \(reason)")
            logger.warning("peer suspected", metadata: ["peer": "\(label(peer))"])
        case .peerRecovered(let peer):
            events.append(kind: "peer", "\(label(peer)) is heard again, after it was suspected")
            logger.info("peer recovered", metadata: ["peer": "\(label(peer))"])
        case .degraded(let partition):
            events.append(kind: "quorum", "\(partition) has no owner: guaranteed publishes are refused")
            logger.debug("degraded", metadata: ["partition": "\(partition)"])
        case .restored(let partition):
            events.append(kind: "quorum", "\(partition) has an owner again")
            logger.debug("restored", metadata: ["partition": "\(partition)"])
        case .clientsStranded:
            let text = "\(name) is cut off, and asks the subscribers of rooms that it cannot serve to reconnect"
            events.append(kind: "node", text)
            logger.warning("\(text)")
        case .placementApplied(let version, let partitions):
            events.append(kind: "placement", "version \(version), \(partitions) partitions")
            logger.info("placement", metadata: ["epoch": "\(version)", "partitions": "\(partitions)"])
        case .snapshotInstalled(let group, let index):
            events.append(kind: "snapshot", "\(group) was replaced by a snapshot at \(index)")
            logger.notice("snapshot installed", metadata: ["group": "\(group)", "index": "\(index)"])
        case .scriptFlushed(let partition, let flush):
            let text = "a script has run \(flush.command) in \(partition)"
            logger.notice("\(text)")
            audit?.write(AuditLog.Entry(.command, what: text, client: ""))
        case .replicaFaulty(let group):
            events.append(kind: "damage", "\(group) is damaged here and waits for repair by its leader")
            logger.error("replica damaged", metadata: ["group": "\(group)"])
        case .replicaOutvoted(let group, let node):
            let text = "the replica of \(group) on \(label(node)) differs from the others, which replace it"
            events.append(kind: "damage", text)
            logger.error("\(text)")
        case .replicasDiffer(let group, let nodes):
            let names = nodes.map(members.name(of:)).sorted().joined(separator: " and ")
            let text = "the replicas of \(group) on \(names) differ, and no majority says which is right"
            events.append(kind: "damage", text)
            logger.error("\(text)")
        case .replicaRemains(let group):
            events.append(
                kind: "placement",
                "\(group) was removed here earlier, except for its vote: checking with its leader"
            )
            logger.info("remnant of a removed replica", metadata: ["group": "\(group)"])
        case .replicaAdded(let group):
            events.append(kind: "placement", "\(group) is new here and waits for its leader's snapshot")
            logger.info("replica added", metadata: ["group": "\(group)"])
        case .replicaRemoved(let group):
            events.append(kind: "placement", "\(group) was removed here: others keep it now")
            logger.info("replica removed", metadata: ["group": "\(group)"])
        case .partitionHot(let load, let share, let busiest):
            let names = busiest.prefix(3).map { "\($0.shownName) \($0.rate)/s" }
            let text =
                "\(load.partition) is hot: \(load.operations) operations and \(load.bytes) bytes a second, "
                + "\(LoadReport.percent(share)) of this node's load"
                + (names.isEmpty ? "" : "; busiest in it: \(names.joined(separator: ", "))")
            events.append(kind: "load", text)
            logger.warning("\(text)")
        case .scheduleBlocked(let partition):
            let text = "scheduled messages are overdue: \(partition) has too many rooms to create theirs"
            events.append(kind: "load", text)
            logger.warning("\(text)", metadata: ["advice": "raise limits.rooms_per_partition, or shorten retention"])
        case .partitionCool(let partition):
            events.append(kind: "load", "\(partition) is not hot any more")
            logger.info("partition is not hot any more", metadata: ["partition": "\(partition)"])
        case .loadUneven(let imbalance, let most):
            let most = members.name(of: most)
            let text = "the load is uneven: \(most) is \(LoadReport.percent(imbalance)) above the mean"
            events.append(kind: "load", text)
            logger.warning("\(text)")
        case .loadEven(let imbalance):
            let text = "the load is even: no node is more than \(LoadReport.percent(imbalance)) above the mean"
            events.append(kind: "load", text)
            logger.notice("\(text)")
        case .leadershipMoved(let move):
            let from = members.name(of: move.from)
            let to = members.name(of: move.to)
            let text = "\(move.partition) goes from \(from) to \(to), to balance the load"
            events.append(kind: "load", text)
            logger.notice("\(text)")
        case .recovered(let recovery, let lost):
            let partitions = BrokerJournal.ranges(recovery.partitions.map { Int($0.rawValue) })
            events.append(
                kind: "recovery",
                "the cluster was recovered from the loss of a majority: \(lost.sorted().joined(separator: ", ")) "
                    + "removed by force, \(partitions.isEmpty ? "no partition" : partitions) may have lost data",
                at: recovery.time
            )
            logger.notice("recovered from the loss of a majority", metadata: ["lost": "\(lost)"])
        case .endsMayBeMissing(let partitions):
            let names = BrokerJournal.ranges(partitions.map { Int($0.rawValue) }.sorted())
            let text =
                "\(names): the replicas were restored or lost power, and continue from the most complete one. "
                + "What was acknowledged last may be missing"
            events.append(kind: "recovery", text)
            logger.error("\(text)")
        case .awaitsVoters(let voters):
            let text = NodeWarnings.awaited(voters: voters.map(members.name(of:)), by: name)
            events.append(kind: "recovery", text)
            logger.warning("\(text)")
        case .joinRefused(let node, let name, let refusal):
            let reason =
                switch refusal {
                case .nameIsTaken: "which is up: give it another name"
                case .featureLevel(let level, let cluster):
                    "and supports feature level \(level), but the cluster has agreed on \(cluster): it needs a "
                        + "newer version"
                }
            events.append(kind: "member", "\(node) asks to join as \(name), \(reason)")
            logger.error("\(node) asks to join as \(name), \(reason)")
        case .clockWrong(let milliseconds):
            let text = "this node's clock is \(LoadReport.skew(milliseconds)) the cluster's time"
            events.append(kind: "clock", text)
            logger.warning("\(text)", metadata: ["advice": "is a time service (chrony, systemd-timesyncd) running?"])
        case .clockRight:
            events.append(kind: "clock", "this node's clock is correct again")
            logger.notice("this node's clock is correct again")
        }
    }

    /// For example `p0-p3, p7`.
    private static func ranges(_ numbers: [Int]) -> String {
        var ranges: [ClosedRange<Int>] = []
        for number in numbers {
            if let last = ranges.last, last.upperBound + 1 == number {
                ranges[ranges.count - 1] = last.lowerBound...number
            } else {
                ranges.append(number...number)
            }
        }
        return ranges.map { $0.count == 1 ? "p\($0.lowerBound)" : "p\($0.lowerBound)-p\($0.upperBound)" }
            .joined(separator: ", ")
    }
}
