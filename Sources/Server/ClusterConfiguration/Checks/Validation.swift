import HTTP
import Primitives
import TOML

/// Checks that involve more than one setting.
extension ClusterConfiguration {
    mutating func validate(for reader: Reader, _ problems: inout ProblemList) {
        refuseWhatIsNotBuilt(&problems)
        validateCluster(&problems)
        validateNodes(&problems)
        if reader == .node {
            validateExposure(&problems)
            validateAdminExposure(&problems)
            validateEncryption(&problems)
            validateWebhookSecrets(&problems)
        }
        validateHeartbeats(&problems)
        validateNamespaces(&problems)
        validateKeyCategories(&problems)
        validateRoles(&problems)
        validateAPIKeys(&problems)
        validateQuotas(&problems)
        validateEvents(&problems)
        validatePostgresOutboxes(for: reader, &problems)
        validatePusherApps(&problems)
        validateLimits(&problems)
        validateTimers(&problems)
        validateMesh(&problems)
        validateRegion(for: reader, &problems)
        validateKeyPaths(&problems)
        httpClient.validate(&problems)
        validateTLS(&problems)
        validateGossip(&problems)
        validateRedis(&problems)
        validateAnnouncedAddresses(&problems)
        warnings = settingWarnings
        if discoveryName == nil { warnings += clusterWarnings(of: nodes.map { ($0.host, $0.zone) }) }
    }

    func validate(clusterID id: String, _ key: String, _ problems: inout ProblemList) {
        let digits = id.utf8.filter { $0 != UInt8(ascii: "-") }
        if !id.isEmpty, digits.count != 32 || !digits.allSatisfy({ Character(UnicodeScalar($0)).isHexDigit }) {
            problems.add(key, value: .string(id), "must be an id as `vencejo status` prints it")
        }
    }

    private func validateCluster(_ problems: inout ProblemList) {
        validate(clusterID: cluster.id, "cluster.id", &problems)
        if cluster.partitions & (cluster.partitions - 1) != 0 {
            problems.add("cluster.partitions", value: .integer(cluster.partitions), "must be a power of two, 1...16384")
        }
        // A cluster with gossip may have or get other nodes than those in the file.
        if mode == .cluster, !gossip.enabled, !nodes.isEmpty, cluster.replicationFactor > nodes.count {
            problems.add(
                "cluster.replication_factor",
                value: .integer(cluster.replicationFactor),
                "must be at most the number of nodes, \(nodes.count)"
            )
        }
    }

    private func validateNodes(_ problems: inout ProblemList) {
        if resp.socketPermissions == nil {
            problems.add(
                "resp.socket_mode",
                value: .string(resp.socketMode),
                "must be octal permissions, such as \"660\""
            )
        }
        if admin.host != "*", let refusal = HostText.refusal(admin.host) {
            problems.add("admin.host", value: .string(admin.host), refusal)
        }
        if nodes.isEmpty { problems.add("node", "at least one [[node]] is needed") }
        var ids: [String: Int] = [:]
        var ports: [String: String] = [:]
        var directories: [String: Int] = [:]
        for (index, node) in nodes.enumerated() {
            let isName = node.id.utf8.allSatisfy { byte in
                (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte)
                    || (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte)
                    || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) || "._-".utf8.contains(byte)
            }
            if !isName {
                problems.add("node[\(index)].id", value: .string(node.id), "must be letters, digits, '.', '_' and '-'")
            }
            if let first = ids.updateValue(index, forKey: node.id) {
                problems.add("node[\(index)].id", value: .string(node.id), "already the id of node[\(first)]")
            }
            for (key, host) in [("host", node.host), ("bind", node.bind)] where !["*", "::"].contains(host) {
                // `bind` was empty, so it is a copy of `host`, which is already checked.
                guard key == "host" || node.bind != node.host, let refusal = HostText.refusal(host) else { continue }
                problems.add("node[\(index)].\(key)", value: .string(host), refusal)
            }
            if ["0.0.0.0", "::", "*"].contains(node.host) {
                problems.add(
                    "node[\(index)].host",
                    value: .string(node.host),
                    "peers cannot dial it; set host to a specific address, and use bind to listen on all interfaces"
                )
            }
            if let first = directories.updateValue(index, forKey: node.machine + " " + node.dataDirectory) {
                problems.add(
                    "node[\(index)].data_dir",
                    value: .string(node.dataDirectory),
                    "already the directory of node[\(first)] on the same host"
                )
            }
            if replicaPort(of: node) > 65535 {
                problems.add(
                    "resp.replica_port_offset",
                    value: .integer(resp.replicaPortOffset),
                    "gives more than 65535 when added to node[\(index)].resp_port"
                )
            }
            for listener in listeners(of: node) {
                let (keyPath, port) = ("node[\(index)].\(listener.kind.rawValue)", listener.port)
                if let first = ports.updateValue(keyPath, forKey: "\(node.machine) \(port)") {
                    problems.add(keyPath, value: .integer(port), "already \(first) on the same host")
                }
            }
        }
    }

    /// The port on which the node acts as a replica for Redis clients, or 0 if there is none.
    package func replicaPort(of node: Node) -> Int {
        node.respPort == 0 || resp.replicaPortOffset == 0 ? 0 : node.respPort + resp.replicaPortOffset
    }

    private func validateExposure(_ problems: inout ProblemList) {
        // Invalid hosts are already reported.
        guard nodes.allSatisfy({ HostText.refusal($0.host) == nil }),
            let index = nodes.firstIndex(where: { !$0.isLoopback })
        else { return }
        let exposed = "node[\(index)] listens on \(nodes[index].bind)"
        for (key, secret) in cluster.secrets where mode == .cluster {
            if secret.text == Cluster.sampleSecret {
                problems.add(key, "is the sample value, which everyone knows, and \(exposed); set your own")
            } else if secret.text.utf8.count < 16 {
                problems.add(key, "must have at least 16 bytes, because \(exposed)")
            }
        }
        if !auth.tokenSecret.isEmpty, auth.tokenSecret.text.utf8.count < 16 {
            problems.add("auth.token_secret", "must have at least 16 bytes, because \(exposed)")
        }
        if resp.password.isEmpty, let index = nodes.firstIndex(where: { !$0.isLoopback && $0.respPort != 0 }) {
            problems.add(
                "resp.password",
                "must be set, because node[\(index)] listens on \(nodes[index].bind) for Redis clients; or set "
                    + "resp_port = 0"
            )
        }
        if !auth.allowAnonymousOnPublic {
            for namespace in namespaces where namespace.anonymousSubscribe || namespace.anonymousPublish {
                let key = namespace.anonymousSubscribe ? "anonymous_subscribe" : "anonymous_publish"
                problems.add(
                    "\(namespace.keyPath).\(key)",
                    value: .boolean(true),
                    "must be false, because \(exposed); or set auth.allow_anonymous_on_public = true"
                )
            }
        }
    }

    private func validateAdminExposure(_ problems: inout ProblemList) {
        // An invalid host is already reported.
        guard admin.host == "*" || HostText.refusal(admin.host) == nil, !Node.isLoopback(admin.host),
            !admin.isProtected, nodes.contains(where: { $0.adminPort != 0 })
        else { return }
        problems.add(
            "admin.password",
            "must be set, because the admin port listens on \(admin.host) and accepts commands; set "
                + "VENCEJO_ADMIN_PASSWORD, or admin.host = \"127.0.0.1\""
        )
    }

    private func validateEncryption(_ problems: inout ProblemList) {
        guard !tls.allowsPlaintext else { return }
        var reported: Set<String> = []
        for listener in activeListeners {
            guard let reason = reasonForTLS(toward: listener.audience),
                let key = plaintextOpening(of: listener)?.key, reported.insert(key).inserted
            else { continue }
            problems.add(
                key,
                "must be true, because \(reason) and \(listener.kind.rawValue) listens on \(listener.host); behind a "
                    + "proxy that terminates TLS, set tls.allow_plaintext = true"
            )
        }
    }

    private func reasonForTLS(toward audience: NodeListener.Audience) -> String? {
        guard audience != .nodes else { return nil }
        if auth.deniesByDefault { return "auth.default_access is \"deny\"" }
        // Operators who use plaintext still have to sign in.
        guard audience != .operators, !tls.clientAuthorities.isEmpty, tls.clientCertificates == .required else {
            return nil
        }
        return "plaintext clients would bypass tls.client_ca"
    }

    private func validateHeartbeats(_ problems: inout ProblemList) {
        for profile in heartbeats {
            if profile.detection > HeartbeatProfile.longestDetection {
                problems.add(
                    "heartbeat.\(profile.name)",
                    "ping_interval + ping_timeout = \(SettingText.duration(profile.detection)), must be at most 30s"
                )
            }
            if limits.idleTimeout != .zero, limits.idleTimeout <= profile.detection {
                problems.add(
                    "limits.idle_timeout",
                    value: .string(SettingText.duration(limits.idleTimeout)),
                    "must be longer than ping_interval + ping_timeout of [heartbeat.\(profile.name)], "
                        + SettingText.duration(profile.detection)
                )
            }
        }
    }

    private func validateNamespaces(_ problems: inout ProblemList) {
        // All of them go into one log entry.
        if namespaces.reduce(0, { $0 + $1.prefixBytes.count }) > 256 << 10 {
            problems.add("namespace", "all prefixes together must have at most 256KiB")
        }
        for (index, namespace) in namespaces.enumerated() {
            let name = namespace.keyPath
            if index > 0, namespaces[index - 1].prefix == namespace.prefix {
                problems.add("\(name).prefix", "is listed twice")
            }
            if namespace.prefixBytes.count > limits.roomNameBytes {
                problems.add("\(name).prefix", "must be at most limits.room_name_bytes, \(limits.roomNameBytes)")
            }
            if !heartbeats.contains(where: { $0.name == namespace.heartbeat }) {
                let known = heartbeats.map { SettingText.quote($0.name) }.joined(separator: ", ")
                problems.add("\(name).heartbeat", value: .string(namespace.heartbeat), "must be one of \(known)")
            }
            if namespace.maxMessageSize > limits.maxSize {
                problems.add(
                    "\(name).max_message_size",
                    value: .string(SettingText.size(namespace.maxMessageSize)),
                    "must be at most limits.max_size, \(SettingText.size(limits.maxSize))"
                )
            }
            if namespace.deliveryClass == .bestEffort, namespace.retention != log.retention {
                problems.add("\(name).retention", "best_effort publications are not stored; leave retention out")
            }
            if namespace.ackTimeout > .zero, namespace.deliveryClass == .bestEffort {
                problems.add("\(name).ack_timeout", "best_effort publications are not acknowledged; leave it out")
            }
            let deadLetters = namespace.deadLetterRoom
            if !deadLetters.isEmpty, namespace.ackTimeout == .zero {
                problems.add("\(name).dead_letter_room", "needs ack_timeout")
            } else if !deadLetters.isEmpty, self.namespace(for: deadLetters.utf8).deliveryClass == .bestEffort {
                problems.add(
                    "\(name).dead_letter_room",
                    value: .string(deadLetters),
                    "must not be of class best_effort"
                )
            }
            validateExtras(of: namespace, as: name, &problems)
            if namespace.forcesJoinLeave, !namespace.joinLeave {
                problems.add("\(name).force_push_join_leave", "needs join_leave = true")
            }
            for (key, isOn) in [("presence", namespace.presence), ("join_leave", namespace.joinLeave)]
            where isOn && mode == .redis {
                problems.add(
                    "\(name).\(key)",
                    "Redis mode has no presence; leave it out, or use backplane = \"cluster\""
                )
            }
        }
    }

    private func validateLimits(_ problems: inout ProblemList) {
        if auth.stage == .upgrade, !auth.knowsUsers {
            problems.add("auth.stage", value: .string("upgrade"), "needs auth.token_secret or auth.token_keys")
        }
        validateHooks(&problems)
        var routingKeys: Set<String> = []
        for (key, url) in gateway.routes {
            if key.isEmpty || key.contains(":") || HTTPURL(url) == nil {
                problems.add("gateway.rpc_routes", "each entry must look like \"billing=https://example.org/rpc\"")
            } else if !routingKeys.insert(key).inserted {
                problems.add("gateway.rpc_routes", value: .string(key), "this routing key is listed twice")
            }
        }
        if auth.tokenKeys.contains("://"), HTTPURL(auth.tokenKeys) == nil {
            problems.add("auth.token_keys", value: .string(auth.tokenKeys), URLSecrets.requirement(for: auth.tokenKeys))
        } else if auth.tokenKeys.contains("://"), auth.tokenIssuer.isEmpty, auth.tokenAudience.isEmpty {
            problems.add(
                "auth.token_issuer",
                "missing; an identity provider may sign the tokens of all its customers with the keys at "
                    + "auth.token_keys. Set it to the iss claim of your tokens, or auth.token_audience to their aud"
            )
        }
        if !auth.userHeader.isEmpty, gateway.takesProxyHeaders {
            problems.add("auth.user_header", "does not work with gateway.proxy_protocol, because clients can write it")
        }
        if admin.hasRoles, !auth.hasTokens, tls.clientAuthorities.isEmpty {
            let roles = [("own", admin.ownRoles), ("operate", admin.operateRoles), ("read", admin.readRoles)]
            let name = roles.first { !$0.1.isEmpty }?.0 ?? "read"
            problems.add("admin.\(name)_roles", "needs auth.token_keys, or tls.client_ca")
        }
        for (key, list) in [("read_messages", admin.messageReaders), ("publish_messages", admin.messagePublishers)] {
            for name in list where !["password", "read_password", "no_password"].contains(name) {
                guard !name.hasPrefix("role:") || name == "role:" else { continue }
                problems.add("admin.\(key)", "each entry must be password, read_password, no_password or role:NAME")
                break
            }
        }
        if admin.clientCertificate.isEmpty != admin.clientKey.isEmpty {
            let missing = admin.clientKey.isEmpty ? "client_key" : "client_certificate"
            problems.add("admin.\(missing)", "missing; a certificate and its key belong together")
        }
        if !admin.clientCertificate.isEmpty, tls.certificates.isEmpty {
            problems.add("admin.client_certificate", "needs tls.certificates")
        }
        if admin.needsTLS, tls.certificates.isEmpty {
            problems.add("admin.tls", value: .boolean(true), "needs tls.certificates")
        }
        // Browsers send cookies and logins with the requests of all pages.
        let passesCookies = !auth.connectURL.isEmpty && auth.forwardsCookies
        for (key, isUsed) in [
            ("token_cookie", !auth.tokenCookie.isEmpty), ("user_header", !auth.userHeader.isEmpty),
            ("connect_url", passesCookies),
        ] where isUsed && auth.origins.isEmpty {
            problems.add("auth.origins", "missing; with auth.\(key), any page could connect as its visitor")
        }
        if limits.reservedShare > 0, limits.reservedRoles.isEmpty {
            problems.add("limits.reserved_roles", "missing; no client could use limits.reserved_share")
        }
        for proxy in gateway.trustedProxies where IPNetwork(proxy) == nil {
            problems.add(
                "gateway.trusted_proxies",
                value: .string(proxy),
                "must be addresses or networks, such as 10.0.0.1 or 10.0.0.0/8"
            )
        }
        if !Node.isLoopback(admin.host) {
            for (key, password) in [("password", admin.password), ("read_password", admin.readPassword)]
            where !password.isEmpty && password.text.utf8.count < 16 {
                problems.add("admin.\(key)", "must have at least 16 bytes, because \(admin.host) is not loopback")
            }
        }
        if gateway.broadcastRoom.utf8.count > limits.roomNameBytes {
            problems.add(
                "gateway.broadcast_room",
                value: .string(gateway.broadcastRoom),
                "must be at most limits.room_name_bytes, \(limits.roomNameBytes)"
            )
        }
        if limits.writeLimit < 2 * limits.maxSize {
            problems.add(
                "limits.write_limit",
                value: .string(SettingText.size(limits.writeLimit)),
                "must be at least twice limits.max_size, \(SettingText.size(2 * limits.maxSize))"
            )
        }
        if log.tailRingBytes < limits.maxSize {
            problems.add(
                "log.tail_ring_bytes",
                value: .string(SettingText.size(log.tailRingBytes)),
                "must be at least limits.max_size, \(SettingText.size(limits.maxSize))"
            )
        }
        if log.walFileSize < 4 * limits.maxSize {
            problems.add(
                "log.wal_file_size",
                value: .string(SettingText.size(log.walFileSize)),
                "must be at least four times limits.max_size, \(SettingText.size(4 * limits.maxSize))"
            )
        }
        if raft.maxInflightBytes < raft.maxMessageBytes {
            problems.add(
                "raft.max_inflight_bytes",
                value: .string(SettingText.size(raft.maxInflightBytes)),
                "must be at least raft.max_message_bytes, \(SettingText.size(raft.maxMessageBytes))"
            )
        }
        if raft.maxUncommittedBytes < 2 * limits.maxSize {
            problems.add(
                "raft.max_uncommitted_bytes",
                value: .string(SettingText.size(raft.maxUncommittedBytes)),
                "must be at least twice limits.max_size, \(SettingText.size(2 * limits.maxSize))"
            )
        }
    }

    private func validateTimers(_ problems: inout ProblemList) {
        func atLeast(_ key: String, _ value: Interval, _ bound: Interval, _ meaning: String) {
            guard value < bound else { return }
            problems.add(
                key,
                value: .integer(Int(value.milliseconds)),
                "must be at least \(meaning), \(bound.milliseconds)"
            )
        }
        atLeast("raft.heartbeat_ms", raft.heartbeat, raft.tick, "raft.tick_ms")
        atLeast("raft.election_ms", raft.election, raft.heartbeat * 3, "3 x raft.heartbeat_ms")
        atLeast("raft.control_election_ms", raft.controlElection, raft.election, "raft.election_ms")
        atLeast("liveness.suspect_ms", liveness.suspect, liveness.keepalive * 2, "2 x liveness.keepalive_ms")
    }

    /// Questionable properties of a cluster with these nodes. At first, they are the nodes of the file; for a running
    /// cluster, its actual members.
    package func clusterWarnings(of nodes: [(host: String, zone: String)]) -> [String] {
        var warnings: [String] = []
        guard mode == .cluster else {
            if mode == .standalone, nodes.count > 1 {
                warnings.append(
                    "\(nodes.count) nodes that run alone: a message only reaches the clients of the node that "
                        + "received it"
                )
            }
            return warnings
        }
        if nodes.count < 3 {
            warnings.append(
                "\(nodes.count) node\(nodes.count == 1 ? "" : "s"): the loss of one stops guaranteed publishes; "
                    + "high availability needs at least 3"
            )
        } else if cluster.replicationFactor < 3 {
            warnings.append(
                "cluster.replication_factor = \(cluster.replicationFactor): the loss of one replica stops its "
                    + "partitions; high availability needs at least 3"
            )
        } else if cluster.replicationFactor > nodes.count {
            warnings.append(
                "cluster.replication_factor = \(cluster.replicationFactor), and there are \(nodes.count) nodes: each "
                    + "partition has \(nodes.count) replicas until others join"
            )
        }
        if cluster.replicationFactor > 2, cluster.replicationFactor % 2 == 0 {
            warnings.append(
                "cluster.replication_factor = \(cluster.replicationFactor): an even number costs an extra "
                    + "replica without tolerating more failures"
            )
        }
        if nodes.count > 1 {
            if nodes.allSatisfy({ $0.zone == nodes[0].zone }) {
                warnings.append(
                    "all nodes are in zone \(SettingText.quote(nodes[0].zone)): losing that zone stops the cluster"
                )
            }
            if nodes.allSatisfy({ Node.machine(of: $0.host) == Node.machine(of: nodes[0].host) }) {
                warnings.append("all nodes are on host \(nodes[0].host): if it fails, they all do")
            }
        }
        return warnings
    }

    /// Questionable settings that do not depend on the nodes.
    package var settingWarnings: [String] {
        var warnings = redisWarnings + secretWarnings + apiKeyWarnings + WebhookWarnings(configuration: self).all
        warnings += prefixWarnings + openTelemetry.warnings
        if !foreignVariables.isEmpty {
            warnings.append(
                "ignoring \(foreignVariables.joined(separator: ", ")): variables for settings are named "
                    + "VENCEJO_<SECTION>_<KEY>, such as VENCEJO_AUTH_API_KEY"
            )
        }
        if limits.redirectAbove > 0, mode != .cluster || !gossips {
            warnings.append(
                "limits.redirect_above = \(limits.redirectAbove): has no effect without gossip, which tells "
                    + "nodes about each other's load"
            )
        }
        if limits.overloadDelay > .zero, mode == .redis {
            warnings.append("limits.overload_delay has no effect in Redis mode: limit publish rates instead")
        } else if limits.overloadDelay > .zero, Set(namespaces.map(\.priority)).count == 1 {
            warnings.append(
                "limits.overload_delay has no effect, because all namespaces have the same priority: give those that "
                    + "may be shed a lower one"
            )
        }
        for pattern in auth.origins where !Auth.isOriginPattern(pattern) {
            warnings.append(
                "auth.origins has \(SettingText.quote(pattern)), which can never match: an origin is a scheme, a "
                    + "host and an optional port, such as https://example.org"
            )
        }
        if log.sync != .always {
            warnings.append(
                "log.sync = \"\(log.sync.rawValue)\": acknowledged publications may be lost if the replicas' "
                    + "machines fail together"
            )
        }
        for namespace in namespaces where !auth.knowsUsers {
            for (key, roles) in [
                ("subscribe_roles", namespace.subscribeRoles), ("publish_roles", namespace.publishRoles),
            ] where !roles.isEmpty && !roles.contains(Namespace.anonymousRole) {
                warnings.append(
                    "\(namespace.keyPath).\(key): clients have no tokens "
                        + "(auth.token_secret, auth.token_keys), so nobody can have these roles"
                )
            }
        }
        if let node = nodes.first(where: locksDefaultRedisUser) {
            warnings.append(
                "resp.password is empty, and node \(node.id) listens on \(node.bind) for Redis clients: it only serves "
                    + "users created with ACL SETUSER. Set a password, or set cluster_port and sentinel_port to 0"
            )
        }
        if auth.allowAnonymousOnPublic, nodes.contains(where: { !$0.isLoopback }),
            namespaces.contains(where: { $0.anonymousSubscribe || $0.anonymousPublish })
        {
            warnings.append("auth.allow_anonymous_on_public: clients without a token are served beyond loopback")
        }
        return warnings
    }
}
