import TOML

extension ClusterConfiguration {
    /// `[[api_key]]`: a named key for the HTTP API.
    package struct APIKey: Sendable, Equatable {
        package var name = ""
        package var key = Secret("")
        package var prefixes: [String] = []

        package init() {}
    }

    /// The named keys, after `auth.api_key` as a key without a name.
    package var allAPIKeys: [APIKey] {
        var unnamed = APIKey()
        unnamed.key = auth.apiKey
        return (auth.apiKey.isEmpty ? [] : [unnamed]) + apiKeys
    }

    var apiKeyWarnings: [String] {
        let callsBackend = !sessionHooks.isEmpty || !gateway.rpcURL.isEmpty || !gateway.routes.isEmpty
        guard callsBackend, !allAPIKeys.isEmpty, auth.hookKey.isEmpty, auth.hookHeaders.isEmpty, hooks.isEmpty else {
            return []
        }
        return ["hooks and RPC calls have no X-API-Key, because API keys are never sent: set auth.hook_key"]
    }

    func validateAPIKeys(_ problems: inout ProblemList) {
        var names: Set<String> = []
        var secrets: Set<String> = [auth.apiKey.text]
        for (index, entry) in apiKeys.enumerated() {
            if !names.insert(entry.name).inserted {
                problems.add("api_key[\(index)].name", value: .string(entry.name), "it is listed twice")
            }
            if entry.key.isEmpty {
                problems.add("api_key[\(index)].key", "missing; generate one with: openssl rand -hex 32")
            } else if !secrets.insert(entry.key.text).inserted {
                problems.add("api_key[\(index)].key", "equals another API key, so requests could not be told apart")
            }
        }
    }
}

extension ClusterConfiguration.APIKey {
    static let settings: [Setting<Self>] = records.map(\.reloading)

    private static let records: [Setting<Self>] = [
        .text("name", \.name, limit: 64, required: true, "Unique name of the key, shown in errors and the audit log."),
        .secret("key", \.key, "What the backend sends as `X-API-Key` or `Authorization: apikey …`."),
        .list(
            "prefixes",
            \.prefixes,
            """
            Limits the key to rooms that begin with one of these. Calls that are not about one room, such as \
            `disconnect`, are then refused. Empty: no limit.
            """
        ),
    ]
}
