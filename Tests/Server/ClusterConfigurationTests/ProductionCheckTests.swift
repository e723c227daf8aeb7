import ClusterConfiguration
import Testing

@Suite struct ProductionCheckTests {
    private func configuration(_ change: (inout ClusterConfiguration) -> Void = { _ in }) -> ClusterConfiguration {
        var configuration = ClusterConfiguration()
        configuration.nodes = ["10.0.0.1", "10.0.0.2"].map {
            var node = ClusterConfiguration.Node()
            node.host = $0
            return node
        }
        configuration.cluster.secret = Secret("0123456789abcdef")
        configuration.auth.tokenSecret = Secret("0123456789abcdef")
        configuration.auth.origins = ["https://example.org"]
        configuration.auth.apiKey = Secret("fedcba9876543210")
        configuration.resp.password = Secret("0123456789abcdef")
        configuration.admin.password = Secret("0123456789abcdef")
        configuration.tls.isRequired = true
        configuration.mesh.tlsCertificate = "node.pem"
        change(&configuration)
        return configuration
    }

    @Test("a secured cluster has no findings")
    func closed() { #expect(configuration().listenerOpenings == []) }

    @Test("each thing that is open is named by the setting that closes it")
    func open() {
        let changes: [(key: String, change: (inout ClusterConfiguration) -> Void)] = [
            ("cluster.secret", { $0.cluster.secret = ClusterConfiguration().cluster.secret }),
            ("auth.token_secret", { $0.auth.tokenSecret = Secret("") }),
            ("auth.token_secret", { $0.auth.tokenSecret = Secret("short") }),
            ("auth.origins", { $0.auth.origins = [] }),
            ("auth.api_key", { $0.auth.apiKey = Secret("") }), ("auth.api_key", { $0.auth.apiKey = Secret("k") }),
            ("resp.password", { $0.resp.password = Secret("") }),
            ("resp.password", { $0.resp.password = Secret("password") }),
            ("admin.password", { $0.admin.password = Secret("") }),
            ("admin.password", { $0.admin.password = Secret("password") }),
            ("tls.required", { $0.tls.isRequired = false }),
            ("mesh.tls_certificate", { $0.mesh.tlsCertificate = "" }),
        ]
        for (key, change) in changes { #expect(configuration(change).listenerOpenings.map(\.key) == [key]) }
    }

    @Test("every Redis port needs the password, and locks the default user without it")
    func redisPorts() {
        for port in [\ClusterConfiguration.Node.respPort, \.clusterPort, \.sentinelPort] {
            var open = configuration { $0.resp.password = Secret("") }
            for index in open.nodes.indices { open.nodes[index].respPort = 0 }
            #expect(open.listenerOpenings == [])
            open.nodes[1][keyPath: port] = 7079
            #expect(open.listenerOpenings.map(\.key) == ["resp.password"])
            #expect(open.nodes.map(open.locksDefaultRedisUser) == [false, true])
        }
    }

    @Test("an admin port beyond loopback needs TLS, wherever the other ports listen")
    func publicAdminPort() {
        let open = configuration { ($0.nodes, $0.admin.host) = ([ClusterConfiguration.Node()], "0.0.0.0") }
        #expect(open.listenerOpenings.map(\.key) == ["admin.tls"])
    }

    @Test("settings that are present but protect nothing are named")
    func ineffective() {
        func keys(_ change: (inout ClusterConfiguration) -> Void) -> [String] {
            configuration(change).listenerOpenings.map(\.key)
        }
        #expect(keys { $0.admin.readPassword = Secret("a") } == ["admin.read_password"])
        #expect(keys { $0.admin.readPassword = $0.admin.password } == ["admin.read_password"])
        #expect(keys { $0.auth.tokenSecret = Secret("a-secret-for-trials-only") } == ["auth.token_secret"])
        #expect(keys { $0.auth.apiKey = ClusterConfiguration().cluster.secret } == ["auth.api_key"])
        #expect(keys { $0.admin.password = Secret("$(openssl rand -hex 32)") } == ["admin.password"])
        #expect(keys { $0.auth.tokenKeys = "keys.pem" } == ["auth.token_audience", "auth.token_issuer"])
        #expect(keys { $0.auth.tokenKeys = "http://idp.example/keys" }.contains("auth.token_keys"))
        for origin in ["*", "https://*", "https:*", "https://*.org", "*example.org", "https://example.org*", "null"] {
            #expect(keys { $0.auth.origins.append(origin) } == ["auth.origins"], "\(origin)")
        }
        #expect(keys { $0.auth.origins = ["https://*.example.org", "*://example.org", "http://localhost:*"] } == [])
        func trusting(_ network: String) -> [String] {
            keys { ($0.auth.userHeader, $0.gateway.trustedProxies) = ("X-User", [network]) }
        }
        for network in ["0.0.0.0/0", "::/0", "128.0.0.0/1", "10.0.0.0/7"] {
            #expect(trusting(network) == ["gateway.trusted_proxies"], "\(network)")
        }
        #expect(["10.0.0.0/8", "192.0.2.0/28", "::1"].flatMap(trusting) == [])
    }

    @Test("token keys need both an audience and an issuer")
    func audienceAndIssuerAreBothNeeded() {
        let withoutIssuer = configuration { ($0.auth.tokenKeys, $0.auth.tokenAudience) = ("keys.pem", "app") }
        let withoutAudience = configuration { ($0.auth.tokenKeys, $0.auth.tokenIssuer) = ("keys.pem", "us") }
        #expect(withoutIssuer.listenerOpenings.map(\.key) == ["auth.token_issuer"])
        #expect(withoutAudience.listenerOpenings.map(\.key) == ["auth.token_audience"])
    }

    @Test("trusting the whole internet as a proxy is reported without auth.user_header, too")
    func wideProxies() {
        let open = configuration { $0.gateway.trustedProxies = ["10.0.0.0/8", "0.0.0.0/0"] }
        #expect(open.listenerOpenings.map(\.key) == ["gateway.trusted_proxies"])
    }

    @Test("an API key that also signs tokens is reported")
    func reusedSigningKey() {
        let open = configuration { $0.auth.apiKey = $0.auth.tokenSecret }
        #expect(open.listenerOpenings.map(\.key) == ["auth.api_key"])
    }

    @Test("backends on other machines need TLS")
    func backends() {
        func keys(_ url: String) -> [String] {
            var open = configuration()
            open.auth.connectURL = url
            open.gateway.rpcURL = url
            open.gateway.rpcRoutes = ["a=" + url]
            return open.listenerOpenings.map(\.key)
        }
        #expect(keys("http://example.org/a") == ["auth.connect_url", "gateway.rpc_url", "gateway.rpc_routes"])
        #expect(["https://example.org/a", "http://127.0.0.1:3000/a"].flatMap(keys) == [])
    }

    @Test("with access denied by default, a public node needs TLS unless plaintext is allowed")
    func denyNeedsTLS() throws {
        func load(_ more: String) throws(ConfigurationError) {
            let text = """
                cluster.secret = "0123456789abcdef"
                node = [{ id = "a", data_dir = "d", host = "192.0.2.1", resp_port = 0 }]
                \(more)
                """
            _ = try ClusterConfiguration.load(text: text, path: "c", environment: [:])
        }
        let deny = "auth.default_access = \"deny\"\n"
        try load("")
        try load(deny + "tls.allow_plaintext = true")
        try load(deny + #"tls = { certificates = ["a.crt"], keys = ["a.key"], required = true }"#)
        let error = #expect(throws: ConfigurationError.self) { try load(deny) }
        #expect(error?.problems.map(\.keyPath) == ["tls.required"])
    }

    @Test("nodes that only their own machine reaches need no encryption")
    func loopback() {
        let local = configuration { configuration in
            configuration.nodes = [ClusterConfiguration.Node()]
            configuration.tls.isRequired = false
            configuration.mesh.tlsCertificate = ""
        }
        #expect(local.listenerOpenings == [])
    }

    @Test("a secret with quotation marks or whitespace around it causes a warning")
    func wrapped() {
        for (secret, word) in [
            ("\"0123456789abcdef\"", "quotation mark"), ("'0123456789abcdef'", "quotation mark"),
            ("0123456789abcdef ", "ends with whitespace"), ("\n0123456789abcdef", "begins with whitespace"),
        ] {
            let warnings = configuration { $0.auth.tokenSecret = Secret(secret) }.settingWarnings
            #expect(warnings.contains { $0.hasPrefix("auth.token_secret ") && $0.contains(word) }, "\(warnings)")
        }
        #expect(!configuration().settingWarnings.contains { $0.contains("_secret") })
    }
}
