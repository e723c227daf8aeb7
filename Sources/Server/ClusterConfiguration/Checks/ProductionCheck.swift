import HTTP
import Primitives

extension ClusterConfiguration {
    /// Something that a careful operator would close before untrusted clients can reach the cluster.
    package struct Opening: Sendable, Hashable {
        /// The setting that closes it, e.g. `tls.required`.
        package let key: String
        /// Who may do what, and how to prevent it.
        package let advice: String

        package init(_ key: String, _ advice: String) {
            self.key = key
            self.advice = advice
        }
    }

    /// How an outsider could bypass a listener's authentication, or read its traffic.
    package var listenerOpenings: [Opening] {
        let listeners = activeListeners
        let all =
            NodeListener.Audience.allCases.filter(listeners.map(\.audience).contains).flatMap(credentialOpenings)
            + webhookOpenings + pusherOpenings + listeners.compactMap(plaintextOpening)
        var seen: Set<Opening> = []
        return all.filter { seen.insert($0).inserted }
    }

    private func credentialOpenings(of audience: NodeListener.Audience) -> [Opening] {
        switch audience {
        case .nodes:
            cluster.secret.isEmpty
                ? [Opening("cluster.secret", "anybody can join as a node. Set one: openssl rand -hex 32")]
                : cluster.secrets.flatMap { weakSecret($0.key, $0.value, "join as a node") }
        case .webClients: identityOpenings + originOpenings + apiOpenings + backendOpenings
        case .redisClients: redisOpenings
        case .operators: adminOpenings
        case .otherRegion: region.secrets.flatMap { weakSecret($0.key, $0.value, "pose as the other region") }
        }
    }

    /// Nil unless the listener accepts unencrypted traffic from other machines.
    func plaintextOpening(of listener: NodeListener) -> Opening? {
        guard listener.isPublic else { return nil }
        let risk = "others on the network can read"
        switch listener.audience {
        // These links always use TLS.
        case .otherRegion: return nil
        case .webClients, .redisClients:
            guard !tls.isRequired else { return nil }
            return Opening("tls.required", "\(risk) what clients send. Set it, with tls.certificates and tls.keys")
        case .operators:
            return admin.needsTLS ? nil : Opening("admin.tls", "\(risk) the password for the admin port. Set it")
        case .nodes:
            let spansMachines = discoveryName != nil || nodes.contains { $0.machine != nodes[0].machine }
            // Gossip is always encrypted.
            guard listener.kind != .gossip, !mesh.isEncrypted, spansMachines else { return nil }
            return Opening(
                "mesh.tls_certificate",
                "\(risk) what nodes send each other. Set it, with mesh.tls_ca and mesh.tls_key"
            )
        }
    }

    private func weakSecret(_ key: String, _ secret: Secret, _ harm: String) -> [Opening] {
        secret.isGuessable ? [Opening(key, "others can guess it and \(harm). Set one: openssl rand -hex 32")] : []
    }

    private var identityOpenings: [Opening] {
        var openings = weakSecret("auth.token_secret", auth.tokenSecret, "sign tokens")
        func add(_ key: String, _ advice: String) { openings.append(Opening(key, advice)) }
        if !auth.knowsUsers {
            add("auth.token_secret", "clients can claim to be any user. Set a signing key, or auth.token_keys")
        }
        if !auth.tokenKeys.isEmpty, auth.tokenAudience.isEmpty {
            add("auth.token_audience", "tokens that auth.token_keys sign for other applications are accepted. Set it")
        }
        if !auth.tokenKeys.isEmpty, auth.tokenIssuer.isEmpty {
            add("auth.token_issuer", "tokens of every issuer that shares auth.token_keys are accepted. Set it")
        }
        let harm =
            auth.userHeader.isEmpty
            ? "forge their address, evading per-address limits and misleading the audit log"
            : "impersonate any user through auth.user_header"
        for network in gateway.trustedProxies where Self.admitsOutsiders(network: network) {
            add("gateway.trusted_proxies", "anybody in \(network) can \(harm). List only your proxies")
        }
        return openings
    }

    /// The backends that nodes exchange credentials with.
    private var backendOpenings: [Opening] {
        let calls = "read calls, and auth.hook_key in them"
        let hooks = sessionHooks.flatMap {
            plaintext($0.key, $0.url, "read cookies and auth.hook_key, and forge answers")
        }
        return plaintext("auth.token_keys", auth.tokenKeys, "substitute their own keys")
            + plaintext("auth.connect_url", auth.connectURL, "read clients' credentials and admit anybody")
            + plaintext("gateway.rpc_url", gateway.rpcURL, calls)
            + gateway.routes.flatMap { plaintext("gateway.rpc_routes", $0.url, calls) } + hooks
    }

    private func plaintext(_ key: String, _ address: String, _ harm: String) -> [Opening] {
        guard let url = HTTPURL(address), !url.isSecure, !Node.isLoopback(url.host) else { return [] }
        return [Opening(key, "others on the network can \(harm). Use https://")]
    }

    private var originOpenings: [Opening] {
        guard !auth.origins.isEmpty else {
            return [Opening("auth.origins", "any site can connect as its visitors. List your origins")]
        }
        return auth.origins.filter(Self.admitsOutsiders(origin:)).map {
            Opening("auth.origins", "\(SettingText.quote($0)) also matches other people's sites. List your origins")
        }
    }

    private var apiOpenings: [Opening] {
        guard !allAPIKeys.isEmpty else {
            let advice = "programs on a node's machine may publish, and so may the clients of a proxy there"
            return [Opening("auth.api_key", advice)]
        }
        return allAPIKeys.flatMap { entry in
            let name = apiKeys.firstIndex(of: entry).map { "api_key[\($0)].key" } ?? "auth.api_key"
            guard entry.key == auth.tokenSecret else {
                return weakSecret(name, entry.key, "publish to \(entry.prefixes.isEmpty ? "every room" : "its rooms")")
            }
            let advice = "it equals auth.token_secret, so anybody who sees an API request can sign tokens. Change it"
            return [Opening(name, advice)]
        }
    }

    private var redisOpenings: [Opening] {
        guard resp.password.isEmpty else {
            return weakSecret("resp.password", resp.password, "read and write every key")
        }
        let ports = Set(activeListeners.filter { $0.audience == .redisClients }.map(\.kind.rawValue)).sorted()
        let advice = "not set for \(ports.joined(separator: ", ")). Set one, or set these ports to 0 on all nodes"
        return [Opening("resp.password", advice)]
    }

    private var adminOpenings: [Opening] {
        guard admin.isProtected else {
            return [Opening("admin.password", "whoever reaches the admin port may drain nodes and remove members")]
        }
        let openings = weakSecret("admin.password", admin.password, "drain nodes and remove members")
        if !admin.password.isEmpty, admin.readPassword.text == admin.password.text {
            return openings + [
                Opening("admin.read_password", "it equals admin.password, and permits commands. Change it")
            ]
        }
        return openings
            + weakSecret("admin.read_password", admin.readPassword, "see the names of users, rooms and keys")
    }

    private var webhookOpenings: [Opening] {
        webhooks.enumerated().flatMap { index, webhook in
            let forgery =
                webhook.secret.isEmpty
                ? weakSecret("auth.webhook_secret", auth.webhookSecret, "forge webhooks")
                : weakSecret("webhook[\(index)].secret", webhook.secret, "forge webhooks")
            return forgery + plaintext("webhook[\(index)].url", webhook.url, "read its events")
        }
    }

    private var pusherOpenings: [Opening] {
        pusherApps.enumerated().flatMap { index, app in
            let (name, harm) = ("pusher_app[\(index)]", "read and write all channels of the app")
            var openings = plaintext("\(name).webhook_url", app.webhookURL, "read its events")
            for (key, secret) in [("\(name).secret", app.secret), ("\(name).previous_secret", app.previousSecret)] {
                let isPublic = pusherApps.contains { $0.key == secret.text }
                openings +=
                    isPublic
                    ? [Opening(key, "it equals a public key, so anybody can \(harm). Change it")]
                    : weakSecret(key, secret, harm)
            }
            return openings
        }
    }

    /// Whether anybody can get an origin that matches. Wildcards are safe in front of a domain only, and every
    /// sandboxed frame has the origin `null`.
    private static func admitsOutsiders(origin pattern: String) -> Bool {
        let authority = pattern.firstRange(of: "://").map { pattern[$0.upperBound...] } ?? pattern[...]
        let host = authority.prefix { $0 != ":" }
        guard let wildcard = host.lastIndex(where: "*?".contains) else {
            return pattern.lowercased() == "null" || !pattern.contains("://") && pattern.hasSuffix("*")
        }
        return host[wildcard...].count { $0 == "." } < 2
    }

    /// Whether a network has more public addresses than one site's proxies need.
    private static func admitsOutsiders(network: String) -> Bool {
        let parts = network.split(separator: "/")
        guard parts.count == 2, let address = IPAddress(parts[0]), let bits = Int(parts[1]) else { return false }
        return IPNetwork(network)?.isPrivate != true && bits < (address.isVersion4 ? 24 : 48)
    }
}

extension Secret {
    /// The secrets in the sample file and the documentation.
    private static let published = [
        ClusterConfiguration.Cluster.sampleSecret, "a-secret-for-trials-only", "for-operators-only", "a-long-password",
        // The command itself: neither TOML nor systemd's environment files expand `$(openssl rand -hex 32)`.
        "openssl rand",
    ]

    fileprivate var isGuessable: Bool {
        !isEmpty && (text.utf8.count < 16 || Set(text).count < 4 || Secret.published.contains { text.contains($0) })
    }
}
