import Primitives
import RESP

/// Polls the nodes of a Redis Cluster, in turn, for the slot map and the cluster's state. Redirects alone would not
/// do, because a dead master sends none.
struct ClusterDiscovery {
    struct Query {
        let server: RedisAddress
        fileprivate let number: Int
    }

    static let commands = [RESPCommand("CLUSTER", "SLOTS"), RESPCommand("CLUSTER", "INFO")]

    /// The latest map. Nil until a node has answered.
    private(set) var map: SlotMap?
    /// What is wrong with the cluster as a whole.
    private(set) var problem: String?

    private let seeds: [RedisAddress]
    private var lastSlots: RESPValue?
    private var lastQuery: Instant?
    private var sent = 0
    private var answered = 0
    private var isWaiting = false

    init(seeds: [RedisAddress]) { self.seeds = seeds }

    /// - Parameter isUrgent: a failover or a resharding may be under way.
    mutating func queryIfDue(at now: Instant, connected: [RedisAddress], isUrgent: Bool) -> Query? {
        let pause: UInt64 = !isUrgent ? 1000 : isWaiting ? 500 : connected.isEmpty ? 250 : 100
        if let lastQuery, now - lastQuery < .milliseconds(pause) { return nil }
        // Masters that report a failed cluster may be the minority side of a partition.
        let known = seeds + (map?.replicas ?? []) + (map?.masters ?? [])
        let candidates = connected.isEmpty || problem != nil ? known : connected
        lastQuery = now
        isWaiting = true
        sent += 1
        return Query(server: candidates[(sent - 1) % candidates.count], number: sent)
    }

    /// Returns the map, or nil if a later query has been answered already.
    mutating func onReply(to query: Query, _ result: RedisResult) throws(RedisError) -> SlotMap? {
        if query.number == sent { isWaiting = false }
        guard query.number > answered else { return nil }
        let replies = try result.get()
        answered = query.number
        if replies[0] != lastSlots {
            do {
                map = try SlotMap(clusterSlots: replies[0], from: query.server)
                lastSlots = replies[0]
            } catch {
                problem = error.description
                throw error
            }
        }
        let lacksAddress = map?.slotsWithoutAddress.isEmpty == false
        problem = lacksAddress ? SlotMap.missingAddress : Self.problem(in: replies[1], from: query.server)
        return map
    }

    private static func problem(in info: RESPValue, from server: RedisAddress) -> String? {
        if let error = info.errorText, error.hasPrefix("NOPERM") {
            return "cannot check the cluster's state at \(server): \(error) (ACL rule +cluster|info)"
        }
        let fields = RedisInfo.fields(in: info.text ?? "")
        if let count = fields["cluster_slots_assigned"].flatMap({ Int($0) }), count < SlotMap.slotCount {
            return "\(SlotMap.slotCount - count) hash slots have no master: run redis-cli --cluster fix \(server)"
        }
        guard fields["cluster_state"] == "fail" else { return nil }
        return "Redis Cluster is down: run redis-cli --cluster check \(server)"
    }
}
