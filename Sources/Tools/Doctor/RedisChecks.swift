import ClusterConfiguration
import Import
import RESP

/// Logs in to the servers of Redis mode, and compares what they are with `redis.topology`.
struct RedisChecks {
    let redis: ClusterConfiguration.Redis

    var findings: [Finding] {
        guard redis.sentinels.isEmpty, redis.replicas.isEmpty, let url = try? RedisURL(redis.url.text) else {
            let fix = "Start the node, and run `vencejo status`"
            return [Check("network", "Redis login")(.unchecked, "only a node looks for the master", fix: fix)]
        }
        let addresses = [(host: url.host, port: url.port)] + (ClusterConfiguration.Redis.addresses(redis.servers) ?? [])
        var findings: [Finding] = []
        var members: Set<String>?
        for (host, port) in addresses {
            let endpoint = RedisEndpoint(url, host: host, port: port, of: redis)
            let check = Check("redis", endpoint.name)
            do {
                let client = try BlockingRedisClient(endpoint)
                let kind = kind(try ask(client, "HELLO", "2"), check)
                guard kind.status == .ok, redis.topology == .cluster else {
                    findings.append(kind.status == .ok ? try writes(client, check) ?? kind : kind)
                    continue
                }
                findings += try cluster(client, url, members: &members, check)
            } catch {
                let isLogin = ["WRONGPASS", "ERR"].contains(where: error.description.hasPrefix)
                let fix = isLogin ? "Correct the login in redis.url" : "Check the address and the TLS settings"
                findings.append(check(isLogin ? .failed : .unchecked, error.description, fix: fix))
            }
        }
        return findings
    }

    private func ask(_ client: BlockingRedisClient, _ words: String...) throws(ImportSocketError) -> RESPValue {
        try client.ask([words.map { Array($0.utf8) }], seconds: 5)[0]
    }

    /// Redis checks permissions, memory and its disk when it queues a command, so nothing has to be written.
    private func writes(_ client: BlockingRedisClient, _ check: Check) throws(ImportSocketError) -> Finding? {
        guard try ask(client, "MULTI").errorText == nil else {
            return check(.unchecked, "is a master, but refuses MULTI, so writes were not tried")
        }
        let publish = try ask(client, "PUBLISH", redis.channelPrefix + ":doctor", "")
        let append = try ask(client, "XADD", redis.channelPrefix + ":stream:doctor", "*", "data", "")
        _ = try ask(client, "DISCARD")
        let fix = "Check the ACL of the user in redis.url, and the server's memory and disk"
        if let error = publish.errorText { return check(.failed, "refuses to publish: \(error)", fix: fix) }
        return append.errorText.map { check(.warning, "refuses to store messages: \($0)", fix: fix) }
    }

    /// HELLO needs no permission.
    private func kind(_ hello: RESPValue, _ check: Check) -> Finding {
        if hello.errorText?.hasPrefix("NOAUTH") == true {
            return check(.failed, "requires a login", fix: "Correct the login in redis.url")
        }
        guard let mode = hello.member("mode")?.text else { return check(.unchecked, "does not answer HELLO") }
        switch (mode, redis.topology) {
        case ("sentinel", _): return check(.failed, "is a Sentinel", fix: "List it in redis.sentinels instead")
        case ("cluster", .cluster): return check(.ok, "is a Redis Cluster node")
        case ("cluster", _): return check(.failed, "is a Redis Cluster node", fix: #"Set redis.topology = "cluster""#)
        case (_, .cluster):
            return check(.failed, "is not a Redis Cluster node", fix: "Correct redis.topology or the address")
        default:
            let isMaster = hello.member("role")?.text != "replica"
            return isMaster
                ? check(.ok, "is a master") : check(.failed, "is a replica", fix: "Use its master's address")
        }
    }

    /// - Parameter members: the masters' ids according to the first node, whose masters are the ones probed.
    private func cluster(
        _ client: BlockingRedisClient,
        _ url: RedisURL,
        members: inout Set<String>?,
        _ check: Check
    ) throws(ImportSocketError) -> [Finding] {
        let (slots, info) = (try ask(client, "CLUSTER", "SLOTS"), try ask(client, "CLUSTER", "INFO"))
        if let error = slots.errorText ?? info.errorText {
            return [check(.failed, error, fix: "Allow +cluster|slots and +cluster|info for the Redis user")]
        }
        let lines = (info.text ?? "").split(whereSeparator: \.isNewline)
        guard lines.contains("cluster_state:ok"), lines.contains("cluster_slots_ok:16384") else {
            let fix = "Run `redis-cli --cluster check \(client.endpoint.name)`"
            return [check(.failed, "some hash slots have no working master", fix: fix)]
        }
        // Each row is [first, last, [host, port, id], replica, …].
        var ids: Set<String> = []
        let masters = (slots.elements ?? []).compactMap { $0.elements?.dropFirst(2).first?.elements }
            .filter { $0.count >= 3 && ids.insert($0[2].text ?? "").inserted }
        let healthy = check(.ok, "is a node of a Redis Cluster with \(masters.count) masters")
        if let members {
            guard members.isDisjoint(with: ids) else { return [healthy] }
            return [check(.failed, "belongs to a different Redis Cluster", fix: "List nodes of one cluster only")]
        }
        members = ids
        return [healthy]
            + masters.map { master in
                let host = master[0].text.flatMap { $0.isEmpty ? nil : $0 } ?? client.endpoint.host
                return announced(RedisEndpoint(url, host: host, port: Int(master[1].number ?? 0), of: redis))
            }
    }

    private func announced(_ master: RedisEndpoint) -> Finding {
        let check = Check("redis", "master \(master.name)")
        let fix = "Make it reachable with the same login, or correct cluster-announce-ip and -port in Redis"
        do {
            let error = try ask(BlockingRedisClient(master), "PING").errorText
            return check(error == nil ? .ok : .failed, error ?? "answers at its announced address", fix: fix)
        } catch {
            let naming = "Set redis.tls_server_name to the host name in the certificate"
            return check(.failed, error.description, fix: error.description.hasSuffix("mismatch") ? naming : fix)
        }
    }
}
