import Hubs
import Keys
import Primitives
import RESP

/// How a node reports its replication role. ROLE, HELLO and `INFO replication` agree with the cluster and Sentinel
/// listeners.
///
/// On the standalone listener, every node takes every command. Some clients look for a master before they write
/// (StackExchange.Redis, GLIDE), and must find one at whichever node they connect to. Therefore every node is a master
/// there, and never the replica of another one.
///
/// Clients such as nchan connect to every replica that a master lists, and fail if it also claims to be a master. So
/// only the addresses of replica listeners are listed, and only by the node that those listeners report as their
/// master.
extension CommandContext {
    /// The replicas that clients of this listener can connect to, with their positions in the log if those are known.
    private var replicasHere: [(node: RESPTopology.Node, port: Int, known: RESPReplication.Replica?)] {
        guard let topology = shard.node.topology else { return [] }
        let known = shard.node.replication.replicas
        func described(_ node: RESPTopology.Node, _ port: Int) -> (RESPTopology.Node, Int, RESPReplication.Replica?) {
            (node, port, known.first { $0.id == node.id })
        }
        if listenerRole.kind == .cluster {
            return topology.replicas(of: topology.me).map {
                described(topology.nodes[$0], topology.nodes[$0].clusterPort)
            }
        }
        guard settings.replicaPortOffset > 0, topology.partitions.first?.owner == topology.me else { return [] }
        return topology.otherReplicas.map { described($0, $0.port + settings.replicaPortOffset) }
    }

    /// A node's position in the log of the first key partition, or 0 if it is not known.
    func offset(of node: RESPTopology.Node, isMe: Bool) -> UInt64 {
        let known = shard.node.replication
        return isMe ? known.offset : known.replicas.first { $0.id == node.id }?.offset ?? 0
    }

    func role() {
        if listenerRole.kind == .sentinel {
            reply.array(2)
            reply.bulk("sentinel")
            reply.array(1)
            reply.bulk(settings.masterName)
            return
        }
        let offset = shard.node.replication.offset
        if let master = listenerRole.master {
            reply.array(5)
            reply.bulk("slave")
            reply.bulk(master.node.host)
            reply.integer(master.port)
            reply.bulk(master.node.isAlive ? "connected" : "connect")
            reply.integer(offset)
            return
        }
        let replicas = replicasHere
        reply.array(3)
        reply.bulk("master")
        reply.integer(offset)
        reply.array(replicas.count)
        for replica in replicas {
            reply.array(3)
            reply.bulk(replica.node.host)
            reply.bulk(String(replica.port))
            reply.bulk(String(replica.known?.offset ?? 0))
        }
    }

    /// `INFO replication`. Offsets are positions in the log of the first key partition.
    var replicationRows: [(String, String)] {
        let offset = String(shard.node.replication.offset)
        var rows: [(String, String)]
        if let master = listenerRole.master {
            rows = [
                ("role", "slave"), ("master_host", master.node.host), ("master_port", String(master.port)),
                ("master_link_status", master.node.isAlive ? "up" : "down"), ("master_sync_in_progress", "0"),
                ("slave_read_repl_offset", offset), ("slave_repl_offset", offset), ("slave_priority", "100"),
                ("slave_read_only", "1"), ("replica_announced", "1"), ("connected_slaves", "0"),
            ]
        } else {
            let replicas = replicasHere
            // Monitoring tools watch this number. On the standalone listener it counts the replicas on other nodes,
            // whether or not they have a replica listener.
            let count = listenerRole.kind == .cluster ? replicas.count : shard.node.topology?.otherReplicas.count ?? 0
            rows = [("role", "master"), ("connected_slaves", String(count))]
            for (index, replica) in replicas.enumerated() {
                var text = "ip=\(replica.node.host),port=\(replica.port)"
                text += ",state=\(replica.node.isOffered ? "online" : "wait_bgsave")"
                // Only the owner of the keys knows the positions of the others.
                if let known = replica.known { text += ",offset=\(known.offset),lag=\(known.lag)" }
                rows.append(("slave\(index)", text))
            }
        }
        let id = shard.node.topology?.partitions.first.map { String($0.epoch, radix: 16) } ?? "0"
        rows += [
            ("master_failover_state", "no-failover"),
            ("master_replid", String(repeating: "0", count: max(0, 40 - id.utf8.count)) + id),
            ("master_replid2", String(repeating: "0", count: 40)), ("master_repl_offset", offset),
            ("second_repl_offset", "-1"), ("repl_backlog_active", "0"), ("repl_backlog_size", "0"),
            ("repl_backlog_first_byte_offset", "0"), ("repl_backlog_histlen", "0"),
        ]
        return rows
    }
}
