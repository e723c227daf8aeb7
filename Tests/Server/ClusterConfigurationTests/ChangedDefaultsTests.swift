import ClusterConfiguration
import Testing

@Suite struct ChangedDefaultsTests {
    private static let tokens = "auth.token_secret = 'a secret for the tests only'\n"
    private static let catchAll = "[[namespace]]\nprefix = ''\n"
    private static let roles = "subscribe_roles = ['a']\npublish_roles = ['a']\nshared_cursor_roles = ['a']\n"
    private static let rpc = "auth.api_key = 'k'\ngateway.rpc_url = 'http://backend/rpc'\n"

    private func changed(_ toml: String, _ environment: [String: String] = [:]) throws -> ChangedDefaults? {
        let node = ["VENCEJO_NODE_ID": "n1", "VENCEJO_CLUSTER_REPLICATION_FACTOR": "1"]
        let variables = node.merging(environment) { $1 }
        return ChangedDefaults(in: try ClusterConfiguration.load(text: toml, path: "c.toml", environment: variables))
    }

    /// The last line of each choice that keeps the earlier behaviour, up to its value.
    private func asked(_ toml: String, _ environment: [String: String] = [:]) throws -> [String] {
        let changes = try changed(toml, environment)?.changes ?? []
        return changes.map { String(($0.keep.lines.last ?? "").prefix { $0 != " " }) }
    }

    @Test("access is asked about only if users exist and some namespace leaves it to the default")
    func access() throws {
        let guarded = Self.tokens + Self.catchAll + Self.roles
        #expect(try asked(Self.catchAll) == [])
        #expect(try asked(guarded) == [])
        #expect(try asked(guarded + "[[namespace]]\nprefix = '$private'") == [])
        #expect(try asked(Self.tokens + "auth.default_access = 'deny'\n" + Self.catchAll) == [])
        #expect(try asked(Self.tokens + Self.catchAll) == ["default_access"])
        #expect(try asked(guarded + "[[namespace]]\nprefix = 'hr:'") == ["default_access"])
        for line in Self.roles.split(separator: "\n") {
            #expect(try asked(guarded.replacing(line, with: "")) == ["default_access"], "without \(line)")
        }
        let proxied = "auth.user_header = 'X-User'\nauth.origins = ['https://a.example']\n"
        #expect(try asked(proxied + Self.catchAll) == ["default_access"])
    }

    @Test("storage is asked about only if Redis clients can reach rooms without a namespace")
    func storage() throws {
        #expect(try asked("") == ["prefix"])
        #expect(try asked("", ["VENCEJO_NODE_RESP_PORT": "0"]) == [])
        #expect(try asked("", ["VENCEJO_NODE_RESP_PORT": "0", "VENCEJO_NODE_RESP_SOCKET": "/run/v"]) == ["prefix"])
        #expect(try asked("cluster.backplane = 'redis'") == [])
    }

    @Test("the hooks' key is asked about only if they received the API key")
    func hookKey() throws {
        #expect(try asked(Self.rpc + Self.catchAll) == ["hook_key"])
        #expect(
            try asked("auth.api_key = 'k'\n" + Self.catchAll + "publish_url = 'http://b'", noCookies) == ["hook_key"]
        )
        #expect(try asked("auth.api_key = 'k'\n" + Self.catchAll) == [])
        #expect(try asked("gateway.rpc_url = 'http://backend/rpc'\n" + Self.catchAll) == [])
    }

    private var noCookies: [String: String] { ["VENCEJO_AUTH_CONNECT_HEADERS": "Origin"] }

    @Test("either choice settles each question, as lines and as variables", arguments: [true, false])
    func choices(keeps: Bool) throws {
        let file = "[[namespace]]\nprefix = 'chat:'\n"
        let base = [
            "VENCEJO_AUTH_TOKEN_SECRET": "s", "VENCEJO_AUTH_API_KEY": "k", "VENCEJO_GATEWAY_RPC_URL": "http://b",
        ]
        let all = try #require(try changed(file, base))
        #expect(all.changes.count == 3)
        for change in all.changes {
            let choice = keeps ? change.keep : change.adopt
            var environment = base
            for variable in choice.variables {
                let name = variable.prefix { $0 != "=" }
                environment[String(name)] = String(variable.dropFirst(name.count + 1))
            }
            let others = all.changes.filter { $0 != change }.map(\.keep)
            #expect(try changed(file + choice.lines.joined(separator: "\n"), base)?.changes.map(\.keep) == others)
            #expect(try changed(file, environment)?.changes.map(\.keep) == others)
            #expect((choice.lines + choice.variables).allSatisfy { all.description.contains($0) })
        }
    }

    @Test(
        "a removed setting gets one error that says to delete it",
        arguments: [
            ("auth.refresh_leaves_channels = true", ""), ("resp.split_key_events = false", ""),
            ("", "VENCEJO_AUTH_REFRESH_LEAVES_CHANNELS"), ("", "VENCEJO_RESP_SPLIT_KEY_EVENTS"),
            ("", "VENCEJO_AWS_STRICT"),
        ]
    )
    func removed(_ toml: String, variable: String) {
        let error = #expect(throws: ConfigurationError.self) {
            try changed(toml, variable.isEmpty ? [:] : [variable: "true"])
        }
        #expect(error?.problems.map { $0.reason.hasPrefix("was removed in version 0.7.0, so delete it") } == [true])
    }
}
