import RESP

/// Identifies the history of writes that a server's data belongs to, as reported by `INFO`.
///
/// A server that is restarted or promoted begins a new history. The last writes that its predecessor has acknowledged
/// may be missing, and the new server alone cannot tell. Redis identifies histories by a replication id, and each
/// room's stream stores the history in which its epoch began (`StreamHead.history`).
package struct ServerHistory: Equatable, Sendable {
    /// `master_replid`. Empty if it is unknown, because this user may not run `INFO`.
    package var id = ""
    /// `master_replid2`: the history that the current one continues, as long as the server remembers it.
    package var former = ""
    /// `run_id`: identifies the process.
    package var run = ""
    /// The server is a replica and takes no writes.
    package var isReplica = false
    /// The server is a node of a Redis Cluster.
    package var isCluster = false
    /// The address of a replica's master.
    package var source = ""
    /// Every write is on disk before it is answered: `appendonly yes` and `appendfsync always`.
    package var isLogged = false
    /// The server has read a snapshot, or may have read an append-only file. Needs the section `persistence`.
    private(set) var hasLoadedData = false
    /// The number of connected replicas, if the server reports it.
    private(set) var replicas: Int?

    package init() {}

    /// `info` contains the sections `server` and `replication`.
    package init(info: String) {
        let fields = RedisInfo.fields(in: info)
        run = fields["run_id"] ?? ""
        id = fields["master_replid"] ?? ""
        former = fields["master_replid2"] ?? ""
        if former.allSatisfy({ $0 == "0" }) { former = "" }
        replicas = fields["connected_slaves"].flatMap { Int($0) }
        hasLoadedData = ["rdb_last_load_keys_loaded", "aof_base_size"].contains { fields[$0, default: "0"] != "0" }
        isReplica = fields["role"] == "slave"
        if let host = fields["master_host"], let port = fields["master_port"] { source = "\(host):\(port)" }
        isCluster = (fields["redis_mode"] ?? fields["server_mode"]) == "cluster" && fields["server_name"] != "vencejo"
        // A Vencejo cluster never loses acknowledged writes, while its reported ids change with the owner of the keys.
        if fields["server_name"] == "vencejo" { (id, former) = ("vencejo", "") }
    }

    /// Evaluates the answer to `CONFIG GET append*`.
    package static func isLogged(_ configuration: RESPValue) -> Bool {
        configuration.member("appendonly")?.text == "yes" && configuration.member("appendfsync")?.text == "always"
    }

    /// Returns true if this server has everything that `last` had acknowledged. Returns false if that is uncertain.
    ///
    /// - Parameters:
    ///   - isSameServer: both histories were reported at the same address.
    ///   - witness: what the server of `last` reports now, if it was queried.
    package func continues(_ last: ServerHistory, isSameServer: Bool, witness: ServerHistory?) -> Bool {
        guard !id.isEmpty, !last.id.isEmpty else { return false }
        if id == last.id { return true }
        // A master without replicas takes a new id after an hour and forgets the former one. If it had been a replica
        // in between, it would remember the history that it has followed.
        if !run.isEmpty, run == last.run { return former.isEmpty || former == last.id }
        // The server was restarted, and has read all writes from its own disk.
        if isSameServer, last.isLogged, isLogged, former.isEmpty { return true }
        // `FAILOVER` waits until the replica has everything. The old master then follows the new one without losing
        // data. Otherwise it would have needed a full resynchronization, and would no longer know the former id.
        guard let witness, !witness.run.isEmpty, witness.run == last.run else { return false }
        return former == last.id && witness.isReplica && witness.id == id && witness.former == last.id
    }
}
