import ClusterConfiguration
import Foundation
import Primitives
import TestKit
import Testing

/// The full example configuration.
enum SampleFile {
    static let path = Checkout.root + "/docs/examples/cluster.toml"

    static func text() throws -> String { try String(contentsOfFile: path, encoding: .utf8) }

    static func load(_ environment: [String: String] = [:]) throws -> ClusterConfiguration {
        try ClusterConfiguration.load(path: path, environment: environment)
    }

    /// The sample with one line replaced.
    static func load(replacing line: String, with replacement: String) throws -> ClusterConfiguration {
        let text = try text()
        try #require(text.contains(line), "the sample has no \(line)")
        let range = try #require(text.range(of: line))
        return try ClusterConfiguration.load(
            text: text.replacingCharacters(in: range, with: replacement),
            path: "cluster.toml",
            environment: [:]
        )
    }
}

@Suite struct SampleFileTests {
    @Test("the printed settings load back as the same configuration")
    func lines() throws {
        let sample = try SampleFile.load()
        // Tables that a file repeats come as `node[n1].host = "…"`.
        var (single, repeated, table) = ("", "", Substring())
        for line in sample.lines {
            let parts = line.split(separator: "].", maxSplits: 1)
            let name = parts[0].prefix { $0 != "[" }
            guard parts.count == 2, !name.contains(" ") else {
                single += line + "\n"
                continue
            }
            if parts[0] != table { repeated += "[[\(name)]]\n" }
            table = parts[0]
            repeated += parts[1] + "\n"
        }
        let again = try ClusterConfiguration.load(text: single + repeated, path: "lines.toml", environment: [:])
        #expect(again.differences(from: sample) == ["cluster.secret", "redis.url"], "only secrets are left out")
    }

    @Test("the example describes three loopback nodes")
    func threeNodes() throws {
        let configuration = try SampleFile.load()
        #expect(configuration.cluster.mode == .cluster)
        #expect(configuration.cluster.partitions == 64)
        #expect(configuration.replicationFactor == 3)
        #expect(configuration.nodes.map(\.id) == ["n1", "n2", "n3"])
        #expect(configuration.nodes.map(\.gatewayPort) == [8000, 8010, 8020])
        #expect(configuration.nodes.map(\.respPort) == [6379, 6380, 6381])
        #expect(configuration.nodes.map(\.sentinelPort) == [26379, 26380, 26381])
        #expect(configuration.nodes.map(\.meshPort) == [7946, 7956, 7966])
        #expect(configuration.nodes.map(\.gossipPort) == [7947, 7957, 7967])
        #expect(configuration.nodes.map(\.adminPort) == [9000, 9010, 9020])
        #expect(configuration.nodes.map(\.dataDirectory) == ["./data/n1", "./data/n2", "./data/n3"])
        #expect(configuration.nodes.allSatisfy { $0.bind == "127.0.0.1" && $0.isLoopback })
        #expect(configuration.warnings.count == 1)
        #expect(configuration.warnings[0].contains("all nodes are on host 127.0.0.1"))
    }

    @Test("new clusters report errors as Centrifugo's libraries expect; a file of version 0.1.0 keeps its statuses")
    func apiErrors() throws {
        #expect(try SampleFile.load().auth.apiErrorMode == .reply)
        let older = try SampleFile.load(replacing: "api_error_mode = \"reply\"\n", with: "")
        #expect(older.auth.apiErrorMode == .transport)
    }

    @Test("the example's namespaces have the classes and priorities of the three domains")
    func namespaces() throws {
        let configuration = try SampleFile.load()
        func policy(_ room: String) -> ClusterConfiguration.Namespace { configuration.namespace(for: Array(room.utf8)) }
        #expect(policy("gov:alerts:critical").deliveryClass == .guaranteed)
        #expect(policy("gov:alerts:critical").priority == .critical)
        #expect(policy("gov:alerts:critical").retention.time == .seconds(7 * 86400))
        #expect(policy("gov:alerts:critical").retention.count == 100_000)
        #expect(configuration.heartbeat(of: policy("gov:alerts:critical")).pingInterval == .seconds(5))
        #expect(
            configuration.heartbeat(of: policy("gov:alerts:critical")).detection
                < configuration.heartbeat(of: policy("other")).detection
        )
        #expect(policy("citizen:notifications:42").deliveryClass == .bestEffort)
        #expect(policy("citizen:notifications:42").priority == .low)
        #expect(policy("citizen:notifications").messageTTL == .seconds(60))
        #expect(policy("ops:system:health").deliveryClass == .retained)
        #expect(policy("ops:system:health").retention.bytes == 1 << 30)
        #expect(policy("anything else").prefix.isEmpty)
        #expect(policy("anything else").deliveryClass == .guaranteed)
        #expect(policy("anything else").publishRate == 0, "a load test over one connection meets no rate")
        #expect(configuration.namespaces.allSatisfy { $0.anonymousSubscribe && $0.anonymousPublish })
    }

    @Test("the names of the four Redis schemes have a namespace each")
    func redisNames() throws {
        let configuration = try SampleFile.load()
        for (room, prefix) in [
            ("ws_broadcast", "ws_broadcast"), ("chat_system", "chat_system"), ("chat_system:lobby", "chat_system"),
            ("gov:alerts:critical", "gov:alerts:critical"), ("pubsub:x", "pubsub:"),
        ] {
            #expect(configuration.namespace(for: Array(room.utf8)).prefix == prefix)
        }
    }

    @Test("the starter file only differs from the example in its namespaces, role and key category")
    func starter() throws {
        let text = try Checkout.text("cluster.toml")
        let starter = try ClusterConfiguration.load(text: text, path: "cluster.toml", environment: [:])
        let example = try SampleFile.load()
        #expect(starter.differences(from: example) == ["namespace", "key_category", "role"])
        let common = starter.namespaces.filter { !["demo:", "lobby"].contains($0.prefix) }
        #expect(common == example.namespaces.filter { ["", "ws_broadcast"].contains($0.prefix) })
    }

    @Test("only a namespace that is written down stores Redis publishes, and of the starter's, the catch-all does not")
    func redisPublishes() throws {
        func stores(_ room: String, _ text: String) throws -> Bool {
            let configuration = try ClusterConfiguration.load(text: text, path: "cluster.toml", environment: [:])
            return configuration.namespace(for: Array(room.utf8)).storesRedisPublishes
        }
        let starter = try Checkout.text("cluster.toml")
        let bare = "[[node]]\nid = 'n1'\ndata_dir = 'data'\n[cluster]\nmode = 'standalone'\n"
        for text in [starter, try SampleFile.text(), bare] { #expect(try !stores("celery-task-meta-1", text)) }
        #expect(try stores("lobby", starter))
        #expect(try stores("celery-task-meta-1", bare + "[[namespace]]\nprefix = ''"))
    }

    @Test("values that the example states outside nodes, namespaces and heartbeats are defaults, but for one")
    func defaults() throws {
        var shipped = try SampleFile.load()
        // See `apiErrors`.
        shipped.auth.apiErrorMode = .transport
        let initial = ClusterConfiguration()
        #expect(shipped.cluster == initial.cluster)
        #expect(shipped.heartbeats == initial.heartbeats)
        #expect(shipped.limits == initial.limits)
        #expect(shipped.gateway == initial.gateway)
        #expect(shipped.admin == initial.admin)
        #expect(shipped.auth == initial.auth)
        #expect(shipped.log == initial.log)
        #expect(shipped.raft == initial.raft)
        #expect(shipped.liveness == initial.liveness)
        #expect(shipped.gossip == initial.gossip)
        #expect(shipped.slo == initial.slo)
        #expect(shipped.redis == initial.redis)
    }

    @Test("shedding without different priorities is reported", arguments: [false, true], [false, true])
    func ineffectiveShedding(sheds: Bool, hasPriorities: Bool) throws {
        let text = try SampleFile.text()
        let configuration = try ClusterConfiguration.load(
            text: hasPriorities ? text : text.replacingOccurrences(of: "\npriority =", with: "\n# priority ="),
            path: "cluster.toml",
            environment: sheds ? ["VENCEJO_LIMITS_OVERLOAD_DELAY": "25ms"] : [:]
        )
        #expect(configuration.warnings.joined().contains("overload_delay has no effect") == (sheds && !hasPriorities))
    }

    @Test("shedding in Redis mode is reported")
    func sheddingInRedisMode() throws {
        let environment = ["VENCEJO_CLUSTER_BACKPLANE": "redis", "VENCEJO_LIMITS_OVERLOAD_DELAY": "25ms"]
        #expect(try SampleFile.load(environment).warnings.joined().contains("overload_delay has no effect in Redis"))
    }

    @Test("an origin that can never match is reported at startup")
    func origins() throws {
        func warnings(_ origins: String) throws -> [String] {
            try SampleFile.load(replacing: "origins = []", with: "origins = [\(origins)]").warnings
                .filter { $0.contains("auth.origins") }
        }
        #expect(try warnings(#""https://a.org", "https://*.a.org:8443", "*.a.org", "*", "null", "file://""#).isEmpty)
        let found = try warnings(#""a.org", "https://a.org/", "https://a.org""#)
        #expect(found.count == 2 && found[0].contains("\"a.org\"") && found[1].contains("\"https://a.org/\""))
    }

    @Test("two nodes, or one zone, or one machine start with a warning")
    func warnings() throws {
        let text = """
            cluster.replication_factor = 2
            cluster.secret = "0123456789abcdef"
            [[node]]
            id = "a"
            host = "10.0.0.1"
            resp_port = 0
            data_dir = "d"
            [[node]]
            id = "b"
            host = "10.0.0.2"
            resp_port = 0
            data_dir = "d"
            """
        let two = try ClusterConfiguration.load(text: text, path: "two", environment: [:])
        #expect(two.warnings.contains { $0.hasPrefix("2 nodes") })
        #expect(two.warnings.contains { $0.hasPrefix("all nodes are in zone \"default\"") })
        #expect(!two.warnings.contains { $0.contains("on host") })
        let even = text + "\nzone = \"z\"\n[[node]]\nid = \"c\"\nhost = \"10.0.0.3\"\nresp_port = 0\ndata_dir = \"d\""
        let three = try ClusterConfiguration.load(text: even, path: "three", environment: [:])
        #expect(three.warnings.count == 1)
        #expect(three.warnings[0].hasPrefix("cluster.replication_factor = 2"))
    }
}

@Suite struct FileFormTests {
    /// The sample with multi-byte characters, as an editor saves it.
    private func load(_ encode: (String) throws -> Data) throws -> ClusterConfiguration {
        let file = FileManager.default.temporaryDirectory.appending(path: "vencejo-\(UUID()).toml")
        defer { try? FileManager.default.removeItem(at: file) }
        let text = try SampleFile.text().replacing("name = \"vencejo\"", with: "name = \"Säntis 🏔\"")
        try encode(text).write(to: file)
        var configuration = try ClusterConfiguration.load(path: file.path(), environment: [:])
        configuration.path = ""
        return configuration
    }

    @Test("a file is read whatever editor saved it: byte order marks, UTF-16, line ends of Windows and old Macintoshes")
    func forms() throws {
        let plain = try load { Data($0.utf8) }
        #expect(plain.cluster.name == "Säntis 🏔")
        let forms: [(String, (String) throws -> Data)] = [
            ("UTF-8 with a BOM", { Data([0xef, 0xbb, 0xbf]) + Data($0.utf8) }),
            ("CRLF", { Data($0.replacing("\n", with: "\r\n").utf8) }),
            ("CR", { Data($0.replacing("\n", with: "\r").utf8) }),
            ("UTF-16, little-endian", { Data([0xff, 0xfe]) + (try #require($0.data(using: .utf16LittleEndian))) }),
            ("UTF-16, big-endian", { Data([0xfe, 0xff]) + (try #require($0.data(using: .utf16BigEndian))) }),
        ]
        for (name, encode) in forms { #expect(try load(encode) == plain, "\(name)") }
        #expect(throws: ConfigurationError.self) { try load { Data([0xff, 0xfe]) + Data($0.utf8.prefix(4097)) } }
        let latin = try #require("# one\n# tw\u{f6}\n".data(using: .isoLatin1))
        do {
            _ = try load { _ in latin }
        } catch let error as ConfigurationError {
            #expect(error.problems[0].reason.hasPrefix("not UTF-8 in line 2: "))
        }
    }
}
