import ClusterConfiguration
import Foundation
import Primitives
import TestKit
import Testing

@Suite struct OverrideTests {
    @Test("environment variables override the file, by section and key")
    func overrides() throws {
        let configuration = try SampleFile.load([
            "PATH": "/bin",
            "REDIS_ENABLED": "false",
            "VENCEJO_SEED": "42",
            "VENCEJO_REWRITE": "1",
            "VENCEJO_WARNINGS_AS_ERRORS": "1",
            "VENCEJO_CLUSTER_MODE": "standalone",
            "VENCEJO_CLUSTER_THREADS": "3",
            "VENCEJO_LIMITS_MAX_CONNECTIONS": "20000",
            "VENCEJO_LIMITS_MAX_SIZE": "32KiB",
            "VENCEJO_LIMITS_WRITE_LIMIT": "131072",
            "VENCEJO_RAFT_ELECTION_MS": "900",
            "VENCEJO_HEARTBEAT_CRITICAL_PING_INTERVAL": "2s",
            "VENCEJO_AUTH_ORIGINS": "https://a.example,https://b.example",
            "VENCEJO_AUTH_ALLOW_ANONYMOUS_ON_PUBLIC": "true",
            "VENCEJO_LOG_RETENTION_COUNT": "7",
            "VENCEJO_LOG_COMMIT_DELAY": "0s",
            "VENCEJO_LOG_SYNC": "everysec",
            "VENCEJO_LIMITS_SLOW_TIMEOUT": "7s",
            "VENCEJO_LIMITS_CLOSE_TIMEOUT": "300ms",
            "VENCEJO_GATEWAY_BROADCAST_ROOM": "",
            "VENCEJO_SLO_ERROR_RATIO": "0.5",
        ])
        #expect(configuration.cluster.mode == .standalone)
        #expect(configuration.replicationFactor == 1)
        #expect(configuration.cluster.threads == .count(3))
        #expect(configuration.limits.maxConnections == 20_000)
        #expect(configuration.limits.maxSize == 32 << 10)
        #expect(configuration.limits.writeLimit == 128 << 10)
        #expect(configuration.raft.election == .milliseconds(900))
        #expect(configuration.heartbeats.first { $0.name == "critical" }?.pingInterval == .seconds(2))
        #expect(configuration.auth.origins == ["https://a.example", "https://b.example"])
        #expect(configuration.auth.allowAnonymousOnPublic)
        #expect(configuration.slo.errorRatio == 0.5)
        #expect(configuration.log.commitDelay == .zero)
        #expect(configuration.log.sync == .everysec)
        #expect(configuration.warnings.contains { $0.hasPrefix("log.sync = \"everysec\": ") })
        #expect(configuration.limits.slowTimeout == .seconds(7))
        #expect(configuration.limits.closeTimeout == .milliseconds(300))
        #expect(configuration.gateway.broadcastRoom.isEmpty)
        let inherited = configuration.namespace(for: Array("other".utf8))
        #expect(inherited.retention.count == 7, "a namespace inherits the overridden default")
        #expect(configuration.namespace(for: Array("ops:system:health".utf8)).retention.count == 1_000_000)
    }

    @Test(
        "variables that Kubernetes and Docker make for a service of this name are no settings; misspelt ones are named"
    )
    func orchestrators() throws {
        var environment = [
            "VENCEJO_PORT": "tcp://10.0.0.12:8000", "VENCEJO_SERVICE_HOST": "10.0.0.12", "VENCEJO_SERVICE_PORT": "8000",
            "VENCEJO_SERVICE_PORT_CLIENTS": "8000", "VENCEJO_PORT_8000_TCP": "tcp://10.0.0.12:8000",
            "VENCEJO_PORT_8000_TCP_PROTO": "tcp", "VENCEJO_PORT_8000_TCP_PORT": "8000",
            "VENCEJO_PORT_8000_TCP_ADDR": "10.0.0.12", "VENCEJO_PORT_7947_UDP_ADDR": "10.0.0.12",
            "VENCEJO_N1_SERVICE_HOST": "10.0.0.13", "VENCEJO_N1_PORT_6379_TCP_PORT": "6379",
            "VENCEJO_CLUSTER_PORT": "tcp://172.17.0.2:8000", "VENCEJO_CLUSTER_NAME": "/web/vencejo-cluster",
            "VENCEJO_CLUSTER_ENV_LANG": "C", "VENCEJO_LIMITS_MAX_CONNECTIONS": "77",
        ]
        let configuration = try SampleFile.load(environment)
        #expect(configuration.limits.maxConnections == 77)
        #expect(configuration.cluster.name == "vencejo", "the name of a link, not of the cluster")
        #expect(!configuration.warnings.contains { $0.hasPrefix("ignoring") })
        let misspelt = ["VENCEJO_GATEWAY_PORT": "8000", "VENCEJO_LIMITS_ENV_SIZE": "1"]
        environment.merge(misspelt) { $1 }
        // Docker sets all of these variables for a link.
        environment["VENCEJO_PORT"] = nil
        do {
            _ = try SampleFile.load(environment)
            Issue.record("accepted")
        } catch let error as ConfigurationError {
            #expect(error.problems.map(\.keyPath) == misspelt.keys.sorted())
        }
    }

    @Test("a variable that belongs to no section is only a warning, because it may be an application's")
    func foreignVariables() throws {
        let environment = ["VENCEJO_URL": "ws://localhost:8000", "VENCEJO_API_KEY": "x", "VENCEJO_PORTS": "tcp://a:1"]
        let warnings = try SampleFile.load(environment).warnings
        #expect(warnings.contains { $0.hasPrefix("ignoring VENCEJO_API_KEY, VENCEJO_PORTS, VENCEJO_URL: ") })
    }

    @Test("variables accept TOML syntax, and lists with spaces after their commas")
    func forms() throws {
        let origins = ["https://a.example", "https://b.example"]
        for text in [
            "https://a.example, https://b.example", " https://a.example ,https://b.example, ",
            #"["https://a.example", "https://b.example"]"#, #""https://a.example", 'https://b.example'"#,
            "https://a.example,\nhttps://b.example\n",
        ] {
            #expect(try SampleFile.load(["VENCEJO_AUTH_ORIGINS": text]).auth.origins == origins, "\(text)")
        }
        for text in ["", " ", "[]"] {
            #expect(try SampleFile.load(["VENCEJO_AUTH_ORIGINS": text]).auth.origins == [], "\(text)")
        }
        #expect(try SampleFile.load(["VENCEJO_AUTH_CONNECT_HEADERS": "1,true"]).auth.connectHeaders == ["1", "true"])
        let configuration = try SampleFile.load([
            "VENCEJO_LIMITS_MAX_CONNECTIONS": "20_000", "VENCEJO_LIMITS_MAX_SIZE": "\"32KiB\"",
            "VENCEJO_DRAIN_BUDGET": "'7s' ", "VENCEJO_LOG_SYNC": "\"everysec\"", "VENCEJO_RAFT_ELECTION_MS": "0900",
            "VENCEJO_CLUSTER_NAME": "\"quoted\"",
        ])
        #expect(configuration.limits.maxConnections == 20_000 && configuration.limits.maxSize == 32 << 10)
        #expect(configuration.drain.budget == .seconds(7) && configuration.log.sync == .everysec)
        #expect(configuration.raft.election == .milliseconds(900))
        #expect(configuration.cluster.name == "\"quoted\"", "a text may contain quotes")
        #expect(throws: ConfigurationError.self) {
            try SampleFile.load(["VENCEJO_LIMITS_MAX_CONNECTIONS": "5\nother = 6"])
        }
    }

    @Test("build and test variables are not mistaken for settings")
    func ownVariables() throws {
        let root = URL(filePath: Checkout.root)
        var names: Set<String> = []
        for folder in ["Package.swift", ".ci", "scripts", "Tests", "Sources", "bench"] {
            let files = FileManager.default.enumerator(atPath: root.appending(path: folder).path())
            for path in [""] + (files?.allObjects as? [String] ?? []) where !path.contains("ClusterConfigurationTests")
            {
                guard let text = try? String(contentsOf: root.appending(path: "\(folder)/\(path)"), encoding: .utf8)
                else {
                    continue
                }
                // A regular expression would take seconds for all files.
                guard text.withCString({ strstr($0, "VENCEJO_") != nil }) else { continue }
                for match in text.matches(
                    of: /(?:environment\["|(?:getenv|isSet)\("|\$\{)(VENCEJO_\w+)(?:"\](?! = )|"\)|[\}:])/
                ) {
                    names.insert(String(match.output.1))
                }
            }
        }
        #expect(names.isSuperset(of: ["VENCEJO_WITHOUT_REDIS", "VENCEJO_SUITES", "VENCEJO_SANITIZER_SECONDS"]))
        for name in names.sorted() {
            #expect(throws: Never.self, "\(name)") { try SampleFile.load([name: "1"]) }
        }
    }

    @Test("the three run modes are known, and a single node needs no quorum in standalone mode")
    func modes() throws {
        #expect(ClusterConfiguration.Mode.allCases.map(\.rawValue) == ["cluster", "standalone", "redis"])
        let alone = try ClusterConfiguration.load(
            text: "cluster.mode = 'standalone'\nnode = [{ id = 'solo', data_dir = 'd' }]",
            path: "solo",
            environment: [:]
        )
        #expect(alone.replicationFactor == 1)
        #expect(alone.warnings.isEmpty)
        #expect(alone.members(asSeenBy: alone.nodes[0]).map(\.id) == ["solo"])
        #expect(alone.node(id: "solo")?.gatewayPort == 8000)
        #expect(alone.node(id: "other") == nil)
        #expect(alone.namespaces.map(\.prefix) == [""])
    }

    @Test("automatic threads share the cores among the nodes of one machine")
    func threads() throws {
        let configuration = try SampleFile.load()
        let node = configuration.nodes[0]
        #expect(configuration.threads(for: node, cores: 12) == 4)
        #expect(configuration.threads(for: node, cores: 2) == 1)
        let standalone = try SampleFile.load(["VENCEJO_CLUSTER_MODE": "standalone"])
        #expect(standalone.threads(for: node, cores: 12) == 12)
        let redis = try SampleFile.load(["VENCEJO_CLUSTER_BACKPLANE": "redis"])
        #expect(redis.mode == .redis)
        #expect(redis.threads(for: node, cores: 12) == 4)
        let fixed = try SampleFile.load(["VENCEJO_CLUSTER_THREADS": "5"])
        #expect(fixed.threads(for: node, cores: 12) == 5)
    }
}

@Suite struct NamespaceTests {
    @Test("the longest prefix of a name governs the room")
    func longestPrefix() throws {
        let configuration = try ClusterConfiguration.load(
            text: """
                cluster.mode = 'standalone'
                node = [{ id = 'solo', data_dir = 'd' }]
                namespace = [
                    { prefix = 'a' }, { prefix = 'a:b:c' }, { prefix = 'a:b' }, { prefix = 'x:' }, { prefix = 'é' },
                ]
                """,
            path: "n",
            environment: [:]
        )
        let expectations = [
            "a": "a", "a:": "a", "ab": "a", "a:b": "a:b", "a:bc": "a:b", "a:b:c": "a:b:c", "a:b:c:d": "a:b:c", "x": "",
            "x:": "x:", "x:y": "x:", "": "", ":": "", "é:1": "é", "A": "",
        ]
        for (room, prefix) in expectations {
            #expect(configuration.namespace(for: Array(room.utf8)).prefix == prefix, "room \(room)")
        }
    }

    @Test("roles have limits of their own, and each is named once")
    func roles() throws {
        func load(_ text: String) throws -> ClusterConfiguration {
            let node = "cluster.mode = 'standalone'\n[[node]]\nid = 'solo'\ndata_dir = 'd'\n"
            return try ClusterConfiguration.load(text: node + text, path: "r", environment: [:])
        }
        let text = "[[role]]\nname = 'guest'\nconnections = 9\nconnections_per_user = 2\npublishes_per_user = 3\n"
        let configuration = try load(text)
        var guest = ClusterConfiguration.Role()
        guest.name = "guest"
        guest.connections = 9
        guest.connectionsPerUser = 2
        guest.publishesPerUser = 3
        #expect(configuration.roles == [guest])
        #expect(configuration.differences(from: try load("")) == ["role"])
        #expect {
            try load(text + text)
        } throws: {
            "\($0)".contains("role[1].name = \"guest\": it is listed twice")
        }
    }

    @Test("each key of a key category takes effect, and invalid values are refused by name")
    func keyCategories() throws {
        func load(_ text: String) throws -> ClusterConfiguration {
            try ClusterConfiguration.load(
                text: "cluster.mode = 'standalone'\n[[node]]\nid = 'solo'\ndata_dir = 'd'\n\(text)",
                path: "k",
                environment: [:]
            )
        }
        let configuration = try load(
            """
            [[key_category]]
            prefix = 'profile:'
            name = 'profiles'
            ttl = '10m'
            max_ttl = '15m'
            ttl_spread = 5
            [[key_category]]
            prefix = 'x'
            """
        )
        var profiles = ClusterConfiguration.KeyCategory(prefix: "profile:")
        profiles.name = "profiles"
        profiles.timeToLive = .seconds(600)
        profiles.maxTimeToLive = .seconds(900)
        profiles.spread = 5
        #expect(configuration.keyCategories == [profiles, .init(prefix: "x")])
        #expect(configuration.keyCategories.map(\.label) == ["profiles", "x"])
        #expect(configuration.differences(from: try load("")) == ["key_category"])
        for (text, problem) in [
            ("ttl = '1h'\nmax_ttl = '1m'", "key_category[prefix \"a\"].ttl = \"1h\": must be at most max_ttl, 1m"),
            ("[[key_category]]\nprefix = 'a'", "key_category[prefix \"a\"].prefix: is listed twice"),
            ("ttl_spread = 51", "key_category[0].ttl_spread = 51: must be"),
            ("patterns = ['b{id}']", "must begin with the prefix"),
            ("patterns = ['a{id}']\ndepends_on = ['u{di}']", "{di} is in none of the patterns"),
            ("invalidated_by = ['{x}:{y}']", "has several placeholders"),
            ("depends_on = ['u{id}*']", "needs a separator"),
        ] {
            #expect {
                try load("[[key_category]]\nprefix = 'a'\n\(text)")
            } throws: {
                "\($0)".contains(problem)
            }
        }
    }

    @Test("each key of a namespace takes effect")
    func everyKey() throws {
        let configuration = try ClusterConfiguration.load(
            text: """
                cluster.mode = 'standalone'
                [[node]]
                id = 'solo'
                data_dir = 'd'
                [[namespace]]
                prefix = 'p'
                class = 'retained'
                priority = 'high'
                retention = { time = '2h', count = 3, bytes = '4KiB' }
                message_ttl = '5s'
                heartbeat = 'fast'
                publish_rate = 7
                publish_burst = 8
                subscribe_roles = ['r']
                publish_roles = ['s', 't']
                anonymous_subscribe = true
                anonymous_publish = true
                max_message_size = 512
                [heartbeat.fast]
                ping_interval = '100ms'
                ping_timeout = '200ms'
                """,
            path: "n",
            environment: [:]
        )
        let namespace = configuration.namespace(for: Array("p".utf8))
        #expect(namespace.deliveryClass == .retained)
        #expect(namespace.priority == .high)
        #expect(namespace.retention.time == .seconds(7200))
        #expect(namespace.retention.count == 3)
        #expect(namespace.retention.bytes == 4096)
        #expect(namespace.messageTTL == .seconds(5))
        #expect(configuration.heartbeat(of: namespace).detection == .milliseconds(300))
        #expect(namespace.publishRate == 7)
        #expect(namespace.publishBurst == 8)
        #expect(namespace.subscribeRoles == ["r"])
        #expect(namespace.publishRoles == ["s", "t"])
        #expect(namespace.anonymousSubscribe && namespace.anonymousPublish)
        #expect(namespace.maxPublicationBytes(limits: configuration.limits) == 512)
        let other = configuration.namespace(for: Array("q".utf8))
        #expect(other == configuration.namespaces.last)
        #expect(other.maxPublicationBytes(limits: configuration.limits) == 64 << 10)
        #expect(ClusterConfiguration.Priority.critical < .high)
    }
}

@Suite struct SettingTextTests {
    @Test("durations and sizes are read exactly and written in their shortest form")
    func forms() {
        let durations: [(String, UInt64?)] = [
            ("5s", 5_000_000_000), ("100ms", 100_000_000), ("24h", 86_400_000_000_000), ("7d", 604_800_000_000_000),
            ("10m", 600_000_000_000), ("250us", 250_000), ("0", 0), ("0s", 0), ("5 s", 5_000_000_000), ("5", nil),
            ("", nil), ("s", nil), ("-5s", nil), ("1.5s", nil), ("5S", nil), ("99999999999999d", nil), ("٥s", nil),
        ]
        for (text, nanoseconds) in durations {
            #expect(SettingText.duration(text)?.nanoseconds == nanoseconds, "\(text)")
        }
        let sizes: [(String, Int?)] = [
            ("64KiB", 65536), ("1MiB", 1 << 20), ("2GiB", 2 << 30), ("1TiB", 1 << 40), ("512B", 512), ("512", 512),
            ("64KB", nil), ("64K", nil), ("-1", nil), ("", nil), ("9999999999GiB", nil),
        ]
        for (text, bytes) in sizes { #expect(SettingText.size(text) == bytes, "\(text)") }
        for text in ["5s", "100ms", "1d", "36h", "90s", "250us", "0s"] {
            #expect(SettingText.duration(text).map(SettingText.duration) == text)
        }
        for text in ["64KiB", "1MiB", "1000B", "3GiB", "0"] {
            #expect(SettingText.size(text).map(SettingText.size) == text)
        }
        #expect(SettingText.quote("a\"b\\c\n\u{1}é") == "\"a\\\"b\\\\c\\n\\u0001é\"")
    }

    @Test("the settings table has one row per key, with type, bounds, default and meaning")
    func reference() {
        let settings = ClusterConfiguration.settings
        #expect(Set(settings.map(\.keyPath)).count == settings.count)
        let row = settings.first { $0.keyPath == "limits.max_size" }
        #expect(settings.count > 80)
        #expect(settings.filter { $0.documentation.isEmpty || $0.allowed.isEmpty }.map(\.keyPath) == [])
        #expect(settings.first { $0.keyPath == "redis.url" }?.defaultValue == "\"redis://localhost:6379/0\"")
        #expect(row?.type == "size")
        #expect(row?.allowed == "128B...64MiB")
        #expect(row?.defaultValue == "\"64KiB\"")
        #expect(settings.first { $0.keyPath == "node[].id" }?.defaultValue == nil)
        #expect(settings.contains { $0.keyPath == "namespace[].retention.time" })
        #expect(settings.contains { $0.keyPath == "heartbeat.<name>.ping_interval" })
        #expect(SettingsReference.markdown.contains("| `limits.max_size` | size | 128B...64MiB |"))
    }
}
