import Primitives
import RESP

/// Tracks the server's replication history (`ServerHistory`) across reconnects and failovers, and which earlier
/// histories it continues without data loss.
final class HistoryMonitor {
    /// The commands that together identify a history, in the order in which they are sent.
    enum Query {
        case server, persistence, receipt, replication
    }

    /// The server of the current link has replied to the queries.
    private(set) var isKnown = false

    private let context: BackplaneContext
    /// The most recently identified history, and the address of the server that reported it.
    private var latest: (history: ServerHistory, server: String)?
    /// The ids of earlier histories that the current one continues without data loss.
    private var continued: Set<String> = []
    private var migrations = SlotMigrations()
    /// The server has been restarted or promoted, so it may have a stream from before its latest writes.
    private var mayHaveOldCopies = false
    private var server = ""
    /// What the previous server reports about its own history.
    private var witness: ServerHistory?
    /// The replies so far. Nil unless queries are in flight.
    private var replies: (info: String, isLogged: Bool, receipt: RESPValue?)?
    private var restores = RestoreCheck()
    private var isNodeListDenied = false
    private var isPolling = false
    private var nextPoll = Instant.zero

    init(_ context: BackplaneContext) { self.context = context }

    /// The id of the current history. Empty if it is unknown, as for a user who may not run `INFO`.
    var id: String { latest?.history.id ?? "" }

    /// Whether the stream is assumed to have every write that was acknowledged since its epoch started. One without a
    /// history was written by a program that does not store any.
    func trusts(_ stream: StreamHead, in slot: Int) -> Bool {
        guard !id.isEmpty, let other = stream.history else { return true }
        return (other == id || continued.contains(other)) && !migrations.mayHaveBeenAway(slot, stamp: stream.stamp)
    }

    /// See `SlotMigrations`.
    func stamp(in slot: Int) -> UInt64? { migrations.stamp(in: slot) }

    func noteStamp(of stream: StreamHead) {
        if stream.history == id, let stamp = stream.stamp { migrations.noteStamp(stamp) }
    }

    func noteMigration(of slot: Int, from source: HistoryMonitor, at now: Instant) {
        let origin = source.migrations.export(
            slot,
            history: source.id,
            hasLostNothing: !source.mayHaveOldCopies,
            now: now
        )
        migrations.noteArrival(of: slot, from: origin)
    }

    /// Whether the stream has only changed masters since its epoch started.
    func hasImported(_ stream: StreamHead, in slot: Int) -> Bool {
        guard !mayHaveOldCopies, let other = stream.history else { return false }
        return migrations.hasImported(slot, from: other, stamp: stream.stamp)
    }

    func onConnected(to server: String, witness: ServerHistory?) {
        self.server = server
        self.witness = witness
        isKnown = false
        isNodeListDenied = false
        sendQueries()
    }

    func onLinkLost() {
        replies = nil
        isPolling = false
    }

    // MARK: Identifying the history

    private func sendQueries() {
        replies = ("", false, nil)
        let sections: [RESPArgument] = context.isCluster ? ["server", "persistence"] : ["server"]
        context.sendOnPublisher(RESPCommand(["INFO"] + sections), for: .history(.server))
        pollMigrations()
        context.sendOnPublisher(RESPCommand("CONFIG", "GET", "append*"), for: .history(.persistence))
        if let query = restores.query { context.sendOnPublisher(query, for: .history(.receipt)) }
        context.sendOnPublisher(RESPCommand("INFO", "replication"), for: .history(.replication))
    }

    /// Returns true if this was the last reply and the server is usable. All streams must then be reopened.
    func onReply(to query: Query, _ value: RESPValue) -> Bool {
        guard !value.isTransient || query == .receipt else {
            // The server's history must be known before anything is read from it.
            context.disconnect(value.errorText ?? "")
            return false
        }
        switch query {
        case .server, .replication: replies?.info += value.text ?? ""
        case .persistence: replies?.isLogged = ServerHistory.isLogged(value)
        case .receipt: replies?.receipt = value
        }
        guard query == .replication, let replies else { return false }
        self.replies = nil
        var reported = ServerHistory(info: replies.info)
        reported.isLogged = replies.isLogged
        // A restarted Redis Cluster master serves no keys at first.
        if let reply = replies.receipt, reply.isTransient, reported.id != id {
            context.disconnect(reply.errorText ?? "")
            return false
        }
        // A server that syncs every write can still lose some if its files are replaced.
        if reported.id != id, restores.mayBeRestored(replies.receipt) { latest?.history.isLogged = false }
        let isMismatch = reported.isCluster && !context.isCluster
        let advice = #"the server is a Redis Cluster node: set redis.topology = "cluster""#
        if isMismatch, context.settings.topology == .sharded {
            context.disconnect(advice)
            return false
        }
        // Classic Pub/Sub works through any one node of a cluster, but streams do not.
        context.health.onTopology(problem: isMismatch && context.storesMessages ? advice : nil)
        if reported.isReplica { disconnect(fromReplica: reported) } else { adopt(reported) }
        return !reported.isReplica
    }

    private func adopt(_ history: ServerHistory) {
        if history.id.isEmpty {
            context.emit(
                .refused("INFO: without +info, message loss in a failover is only detected if a stream has shrunk")
            )
        }
        if let latest, history.continues(latest.history, isSameServer: latest.server == server, witness: witness) {
            continued.insert(latest.history.id)
        } else {
            continued.removeAll()
            restores = RestoreCheck()
            if latest != nil { mayHaveOldCopies = true }
        }
        if !history.former.isEmpty || latest == nil && history.hasLoadedData { mayHaveOldCopies = true }
        latest = (history, server)
        isKnown = true
    }

    // MARK: Polling

    /// Call it at each tick, also while the link is down.
    func tick() { restores.tick(at: context.now, isUp: context.isUp) }

    /// Checks once a second that the server is still a master with the same history. A demoted master still accepts
    /// PUBLISH, but the messages reach no other server.
    func pollIfDue() {
        guard context.now >= nextPoll, !isPolling, !id.isEmpty else { return }
        nextPoll = context.now + .seconds(1)
        isPolling = true
        if latest?.history.isLogged == true { restores.write(context) }
        pollMigrations()
        context.sendOnPublisher(RESPCommand("INFO", "replication"), for: .historyPoll)
    }

    /// The server has left a poll unanswered for half a second.
    var isPollOverdue: Bool { isPolling && context.now + .milliseconds(500) > nextPoll }

    func onPollReply(_ value: RESPValue) {
        isPolling = false
        guard let text = value.text else { return }
        let reported = ServerHistory(info: text)
        if reported.isReplica { return disconnect(fromReplica: reported) }
        if let replicas = reported.replicas {
            context.health.onReplicas(connected: replicas, needed: context.settings.waitReplicas)
        }
        // The replication ids that a Vencejo cluster reports say nothing about its history.
        if reported.id != id, id != "vencejo", replies == nil { sendQueries() }
    }

    func onWritten(_ receipt: RestoreCheck.Receipt, _ reply: RESPValue) { restores.onWritten(receipt, reply) }

    private func pollMigrations() {
        guard context.isCluster else { return }
        if !isNodeListDenied { context.sendOnPublisher(RESPCommand("CLUSTER", "NODES"), for: .clusterNodes) }
        context.sendOnPublisher(RESPCommand("CLUSTER", "INFO"), for: .configEpoch(sentAt: context.now))
    }

    func onClusterNodes(_ value: RESPValue) {
        isNodeListDenied = value.errorText?.hasPrefix("NOPERM") == true
        migrations.onNodes(value.text ?? "")
    }

    /// Returns true if the config epoch has changed. All streams must then be reopened.
    func onConfigEpoch(_ value: RESPValue, sentAt: Instant) -> Bool {
        // No stream may be read before its stamp can be checked.
        if value.isTransient, !isKnown { context.disconnect(value.errorText ?? "") }
        guard let epoch = RedisInfo.fields(in: value.text ?? "")["cluster_my_epoch"].flatMap({ UInt64($0) }) else {
            return false
        }
        return migrations.onPoll(configEpoch: epoch, sentAt: sentAt, now: context.now)
    }

    private func disconnect(fromReplica replica: ServerHistory) {
        context.disconnect("\(server) is a replica of \(replica.source): publishes would reach no other server")
    }
}
