import RESP
import TestKit
import Testing

extension RealProcesses {
    @Suite struct RedisUserTests {
        @Test(
            "a user created on one node can log in on all, even on one that starts alone after a power failure",
            .timeLimit(.minutes(3))
        )
        func users() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try cluster.startAll()
                var operatorsClient = try? await RedisSocket.connect(cluster.nodes[0].resp)
                while operatorsClient == nil {
                    try await Task.sleep(for: .milliseconds(5))
                    operatorsClient = try? await RedisSocket.connect(cluster.nodes[0].resp)
                }
                // The new cluster has not agreed on a leader or on its feature level yet.
                let rules = ["on", ">secret", "~shop:*", "+@all"]
                #expect(try await operatorsClient?.pipeline([["ACL", "SETUSER", "shop"] + rules])[0] == .simple("OK"))
                try await cluster.awaitReady()
                for node in cluster.nodes {
                    let client = try await RedisSocket.connect(node.resp)
                    let isThere = try await eventually(within: 10) {
                        try await client.call("AUTH", "shop", "secret") == .simple("OK")
                    }
                    #expect(isThere)
                    #expect(try await client.call("SET", "shop:a", "1") == .simple("OK"))
                    #expect(try await client.call("GET", "b").errorText?.hasPrefix("NOPERM") == true)
                }
                for index in cluster.nodes.indices { await cluster.kill(index) }
                try cluster.start(1)
                // No other node is up to supply the users.
                let isRight = try await eventually(within: 30) {
                    guard let client = try? await RedisSocket.connect(cluster.nodes[1].resp) else { return false }
                    let wrong = try await client.call("AUTH", "shop", "wrong")
                    let right = try await client.call("AUTH", "shop", "secret")
                    return wrong.errorText?.hasPrefix("WRONGPASS") == true && right == .simple("OK")
                }
                #expect(isRight)
            }
        }
    }
}
