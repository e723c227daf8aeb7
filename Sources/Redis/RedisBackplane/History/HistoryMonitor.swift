import Primitives
import RESP

/// Tracks the server's replication history (`ServerHistory`) across reconnects and failovers, and which earlier
/// histories it continues without data loss.
final class HistoryMonitor {
    /// The commands that together identify a history, in the order in which they are sent.
    enum Query {
        case server, persistence, replication
    }

    /// The server of the current link has replied to the queries.
    private(set) var isKnown = false

    private let context: BackplaneContext
    /// The most recently identified history, and the address of the server that reported it.
    private var latest: (history: ServerHistory, server: String)?
    /// The ids of earlier histories that the current one continues without data loss.
    private var continued: Set<String> = []
    /// By slot, the history of the master from which its keys have migrated to this one.
    private var sources: [Int: String] = [:]
    private var wasReplica = false
    private var server = ""
    /// What the previous server reports about its own history.
    private var witness: ServerHistory?
    /// The replies so far. Nil unless queries are in flight.
    private var replies: (info: String, isLogged: Bool)?
    private var isPolling = false
    private var nextPoll = Instant.zero

    init(_ context: BackplaneContext) { self.context = context }

    /// The id of the current history. Empty if it is unknown, as for a user who may not run `INFO`.
    var id: String { latest?.history.id ?? "" }

    /// Whether the server is assumed to have every write that was acknowledged in the history `other`.
    func trusts(_ other: String) -> Bool { id.isEmpty || other == id || continued.contains(other) }

    func noteMigration(of slot: Int, from source: String) { sources[slot] = source }

    /// Whether `key` has come from the history `other` by resharding. A former replica cannot vouch for that: it may
    /// have taken over from `other`, or from a master that had imported the key and written to it.
    func hasImported(_ key: [UInt8], from other: String) -> Bool {
        !wasReplica && sources[Int(HashSlot.slot(of: key))] == other
    }

    func onConnected(to server: String, witness: ServerHistory?) {
        self.server = server
        self.witness = witness
        isKnown = false
        sendQueries()
    }

    func onLinkLost() {
        replies = nil
        isPolling = false
    }

    // MARK: Identifying the history

    private func sendQueries() {
        replies = ("", false)
        context.sendOnPublisher(RESPCommand("INFO", "server"), for: .history(.server))
        context.sendOnPublisher(RESPCommand("CONFIG", "GET", "append*"), for: .history(.persistence))
        context.sendOnPublisher(RESPCommand("INFO", "replication"), for: .history(.replication))
    }

    /// Returns true if this was the last reply and the server is usable. All streams must then be reopened.
    func onReply(to query: Query, _ value: RESPValue) -> Bool {
        guard !value.isTransient else {
            // The server's history must be known before anything is read from it.
            context.disconnect(value.errorText ?? "")
            return false
        }
        switch query {
        case .server, .replication: replies?.info += value.text ?? ""
        case .persistence: replies?.isLogged = ServerHistory.isLogged(value)
        }
        guard query == .replication, let replies else { return false }
        self.replies = nil
        var reported = ServerHistory(info: replies.info)
        reported.isLogged = replies.isLogged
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
            if latest != nil { sources.removeAll() }
        }
        if !history.former.isEmpty { wasReplica = true }
        latest = (history, server)
        isKnown = true
    }

    // MARK: Polling

    /// Checks once a second that the server is still a master with the same history. A demoted master still accepts
    /// PUBLISH, but the messages reach no other server.
    func pollIfDue() {
        guard context.now >= nextPoll, !isPolling, !id.isEmpty else { return }
        nextPoll = context.now + .seconds(1)
        isPolling = true
        context.sendOnPublisher(RESPCommand("INFO", "replication"), for: .historyPoll)
    }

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

    private func disconnect(fromReplica replica: ServerHistory) {
        context.disconnect("\(server) is a replica of \(replica.source): publishes would reach no other server")
    }
}
