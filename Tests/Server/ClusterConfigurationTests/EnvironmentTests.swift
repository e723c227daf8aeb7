import ClusterConfiguration
import Foundation
import Primitives
import Testing

@Suite struct EnvironmentTests {
    private static let node = "node = [{ id = 'a', data_dir = 'data' }]\n"

    /// `variables` are assignments without the prefix `VENCEJO_`, separated by whitespace.
    private func load(_ file: String, _ variables: String = "") throws(ConfigurationError) -> ClusterConfiguration {
        var environment: [String: String] = [:]
        for assignment in variables.split(whereSeparator: \.isWhitespace) {
            let name = assignment.prefix { $0 != "=" }
            environment["VENCEJO_\(name)"] = String(assignment.dropFirst(name.count + 1))
        }
        return try ClusterConfiguration.load(text: file, path: "c.toml", environment: environment)
    }

    private static let equivalents: [(file: String, variables: String, same: String)] = [
        ("", "NODE=web-0 NODE_ZONE=b", "node = [{ id = 'web-0', zone = 'b', data_dir = 'data' }]"),
        (
            "", "NODE_BIND=::1 NODE_ZONE=z NODE_0_ID=a NODE_0_HOST=a NODE_1_ID=b NODE_1_HOST=b NODE_1_ZONE=y",
            """
            node = [{ id = 'a', host = 'a', bind = '::1', zone = 'z', data_dir = 'data' },
                    { id = 'b', host = 'b', bind = '::1', zone = 'y', data_dir = 'data' }]
            """
        ),
        (node, "NODE_ZONE=", node),
        (node, "NODE_MESH_PORT=7000 NODE_DATA_DIR=/d", "node = [{ id = 'a', mesh_port = 7000, data_dir = '/d' }]"),
        (
            node + "namespace = [{ prefix = 'a', retention = { time = '1h', count = 5 } }]",
            "NAMESPACE_0_RETENTION_COUNT=7 NAMESPACE_1_PREFIX=42 NAMESPACE_1_PUBLISH_ROLES=x,y",
            node + """
                namespace = [{ prefix = 'a', retention = { time = '1h', count = 7 } },
                             { prefix = '42', publish_roles = ['x', 'y'] }]
                """
        ),
        (
            node, "NAMESPACE_0_PREFIX= NAMESPACE_0_HEARTBEAT=game HEARTBEAT_GAME_PING_INTERVAL=2s",
            node + "namespace = [{ prefix = '', heartbeat = 'game' }]\nheartbeat.game.ping_interval = '2s'"
        ),
        (node + "api_key = [{ name = 'n' }]", "API_KEY_0_KEY=123", node + "api_key = [{ name = 'n', key = '123' }]"),
        // What Kubernetes injects for the services vencejo, vencejo-node-1 and vencejo-node-admin.
        (
            node,
            """
            PORT=tcp://10.0.0.1:80 SERVICE_HOST=10.0.0.1 NODE_1_SERVICE_PORT=80 NODE_1_PORT_80_TCP_ADDR=10.0.0.2
            NODE_1_PORT=tcp://10.0.0.2:80 NODE_ADMIN_PORT=tcp://10.0.0.3:9000
            """, node
        ),
    ]

    @Test("variables define and override arrays of tables, with the same result as a file")
    func tables() throws {
        for (file, variables, same) in EnvironmentTests.equivalents {
            let differences = try load(file, variables).differences(from: load(same))
            #expect(differences.isEmpty, "\(variables)")
        }
    }

    @Test("a wrong variable is named, with what is wrong")
    func refusals() {
        for (variables, expected) in [
            ("ROLE_1_NAME=x", "VENCEJO_ROLE_1_NAME: no such setting"),
            ("HEARTBEAT_CRITICL_PING_INTERVAL=2s", "CRITICL_PING_INTERVAL: no such setting"),
            ("NODE_0_WEIGHT=0", "environment: VENCEJO_NODE_0_WEIGHT = \"0\": must be 1...100"),
            ("NAMESPACE_0_CLASS=guaranteed", "namespace[0].prefix: missing"),
            ("NODE_1_ID=b NODE_HOST=h", "VENCEJO_NODE_HOST: would apply to all 2 nodes"),
            ("ADMIN_PASSWORD_FILE=/dev/null", "VENCEJO_ADMIN_PASSWORD_FILE: the file is empty"),
            ("ADMIN_PASSWORD_FILE=hunter2", "VENCEJO_ADMIN_PASSWORD_FILE: cannot read the file: No such"),
            ("ADMIN_PASSWORD_FILE=/dev/null ADMIN_PASSWORD=x", "VENCEJO_ADMIN_PASSWORD is set too"),
        ] {
            var message = ""
            do { _ = try load(EnvironmentTests.node, variables) } catch { message = error.description }
            #expect(message.contains(expected))
        }
    }

    @Test("a secret is read from a file, without its line ending")
    func secretFile() throws {
        let path = "/tmp/vencejo-secret-\(UUID())"
        try "s3cret\r\n".write(toFile: path, atomically: false, encoding: .utf8)
        defer { try? FileManager.default.removeItem(atPath: path) }
        let password = try load(EnvironmentTests.node, "ADMIN_PASSWORD_FILE=\(path)").admin.password
        #expect(password.text == "s3cret")
    }

    @Test("the error for a secret of two lines names its file and the line break, and does not show it")
    func secretFileOfTwoLines() throws {
        let path = "/tmp/vencejo-secret-\(UUID())"
        try "s3cret\r\nmore\n".write(toFile: path, atomically: false, encoding: .utf8)
        defer { try? FileManager.default.removeItem(atPath: path) }
        var message = ""
        do { _ = try load(EnvironmentTests.node, "ADMIN_PASSWORD_FILE=\(path)") } catch { message = error.description }
        #expect(message.contains("VENCEJO_ADMIN_PASSWORD_FILE = \"\(path)\"") && message.contains("line break"))
        #expect(!message.contains("s3cret"))
    }

    @Test("the OTEL_ variables have the defaults of OpenTelemetry, and an invalid one gets a warning")
    func spanExport() throws {
        func load(_ name: String, _ value: String) -> ClusterConfiguration? {
            let text = EnvironmentTests.node + "opentelemetry.enabled = true"
            return try? ClusterConfiguration.load(text: text, path: "c", environment: ["OTEL_\(name)": value])
        }
        func export(_ name: String, _ value: String) -> ClusterConfiguration.SpanExport? {
            load(name, value)?.openTelemetry.export
        }
        let usual = try #require(export("TRACES_SAMPLER", "always_off"))
        #expect(usual.timeout == .seconds(10) && usual.delay == .seconds(5))
        #expect(usual.queueSize == 2048 && usual.batchSize == 512)
        #expect(usual.ratio == 0)
        #expect(export("BSP_MAX_QUEUE_SIZE", "7")?.batchSize == 7)
        let cases: [(name: String, good: String, bad: String)] = [
            ("BSP_MAX_QUEUE_SIZE", "1", "0"), ("BSP_MAX_QUEUE_SIZE", "1000000", "1000001"),
            ("BSP_MAX_EXPORT_BATCH_SIZE", "1", "0"), ("BSP_SCHEDULE_DELAY", "0", "600001"),
            ("EXPORTER_OTLP_TIMEOUT", "600000", "0"), ("EXPORTER_OTLP_HEADERS", "a=", "=a"),
            ("EXPORTER_OTLP_ENDPOINT", "http://b", "b"), ("EXPORTER_OTLP_PROTOCOL", "http/protobuf", "grpc"),
            ("TRACES_SAMPLER", "always_on", "xray"),
        ]
        for (name, good, bad) in cases {
            let warnings: [Int?] = [good, bad].map {
                load(name, $0)?.settingWarnings.count { $0.hasPrefix("OTEL_" + name) }
            }
            #expect(warnings == [0, 1], "\(name)")
        }
        #expect(export("BSP_MAX_QUEUE_SIZE", "0")?.queueSize == 2048 && export("TRACES_EXPORTER", "none") == nil)
        #expect(export("EXPORTER_OTLP_CERTIFICATE", "ca.pem")?.certificate == "ca.pem")
    }
}
