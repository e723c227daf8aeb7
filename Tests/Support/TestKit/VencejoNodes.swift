import Foundation

extension RedisProcess {
    /// The binary that was built with these tests, or `VENCEJO_BIN`.
    private static let vencejo: String = {
        if let named = ProcessInfo.processInfo.environment["VENCEJO_BIN"] { return named }
        let own = (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? ""
        return URL(fileURLWithPath: own).deletingLastPathComponent().path + "/vencejo"
    }()

    /// Creates the nodes of a cluster without starting them. They are real processes whose keys survive `kill`.
    public static func vencejoNodes(_ count: Int = 1, password: String = "") throws -> [RedisProcess] {
        var text = """
            [cluster]
            name = "shim"
            partitions = 8
            replication_factor = \(min(3, count))
            secret = "a-secret-of-the-tests-only"
            threads = 1
            [resp]
            password = "\(password)"
            [log]
            wal_file_size = "4MiB"
            min_free_disk = 0
            [admin]
            host = "127.0.0.1"

            """
        // As in the example configuration, what the adapter publishes on channels is not stored.
        for (prefix, deliveryClass) in [("", "guaranteed"), ("chat_system", "best_effort")] {
            text += """
                [[namespace]]
                prefix = "\(prefix)"
                class = "\(deliveryClass)"
                anonymous_subscribe = true
                anonymous_publish = true

                """
        }
        var nodes: [RedisProcess] = []
        for index in 0..<count {
            let (resp, sentinel) = (freePort(), freePort())
            let directory = RedisProcess.directory(resp)
            text += """
                [[node]]
                id = "n\(index + 1)"
                host = "127.0.0.1"
                zone = "\(index)"
                gateway_port = \(freePort())
                resp_port = \(resp)
                sentinel_port = \(sentinel)
                mesh_port = \(freePort())
                gossip_port = \(freePort())
                admin_port = 0
                data_dir = "\(directory)/data"

                """
            nodes.append(
                try RedisProcess(
                    port: resp,
                    sentinelPort: sentinel,
                    program: [vencejo, "serve", "--node", "n\(index + 1)", "--config", "\(directory)/cluster.toml"],
                    // Only the owner of the keys can answer this, so a reply shows that there is one.
                    question: (["DBSIZE"], ":")
                )
            )
        }
        for node in nodes {
            try text.write(toFile: node.directory + "/cluster.toml", atomically: true, encoding: .utf8)
        }
        return nodes
    }
}
