import HTTP
import TOML

extension ClusterConfiguration {
    /// The hooks that decide about connected clients, with the names of their settings.
    package var sessionHooks: [(key: String, url: String)] {
        var hooks = [(key: "auth.refresh_url", url: auth.refreshURL)]
        for namespace in namespaces {
            for hook in Namespace.hookURLs where !namespace[keyPath: hook.path].isEmpty {
                hooks.append(("\(namespace.keyPath).\(hook.key)", namespace[keyPath: hook.path]))
            }
        }
        return hooks.filter { !$0.url.isEmpty }
    }

    func validateHooks(_ problems: inout ProblemList) {
        validateHookOptions(&problems)
        for (key, url) in [("auth.connect_url", auth.connectURL), ("gateway.rpc_url", gateway.rpcURL)] + sessionHooks
        where !url.isEmpty && HTTPURL(url) == nil {
            problems.add(key, value: .string(URLSecrets.hidden(in: url)), URLSecrets.requirement(for: url))
        }
        let receivers = sessionHooks.map(\.key) + (gateway.forwardsHeadersToRPC ? ["gateway.rpc_headers"] : [])
        // Browsers send cookies with the requests of all pages.
        if let key = receivers.first, auth.forwardsCookies, auth.origins.isEmpty, auth.connectURL.isEmpty {
            problems.add(
                "auth.origins",
                "missing; with \(key), any page could use its visitor's cookies. List your origins, or remove Cookie "
                    + "from auth.connect_headers"
            )
        }
    }
}

extension ClusterConfiguration.Namespace {
    static var hookURLs: [(key: String, path: WritableKeyPath<Self, String>)] {
        [("subscribe_url", \.subscribeURL), ("sub_refresh_url", \.subRefreshURL), ("publish_url", \.publishURL)]
    }
}
