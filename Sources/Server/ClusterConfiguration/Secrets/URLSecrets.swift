/// Keeps credentials in URLs out of messages. It also works on malformed URLs, which are the ones that errors show.
package enum URLSecrets {
    /// Path segments of at least this length are treated as tokens, as in the webhooks of chat services.
    private static let tokenLength = 20

    /// Replaces the user and password, the query, and tokens in the path with `...`.
    package static func hidden(in url: String) -> String {
        let end = url.firstIndex(where: "?#".contains) ?? url.endIndex
        let start = url[..<end].prefix { $0 != "@" }.firstRange(of: "://")?.upperBound ?? url.startIndex
        // The question mark may be part of a password.
        guard !url[end...].contains("@") else { return url[..<start] + "..." }
        let at = url.lastIndex(of: "@")
        let parts = url[(at ?? start)..<end].split(separator: "/", omittingEmptySubsequences: false)
        let shown = parts.enumerated().map { $0 > 0 && $1.count >= tokenLength ? "..." : String($1) }
        let query = end < url.endIndex ? "\(url[end])..." : ""
        return "\(url[..<start])\(at == nil ? "" : "...")\(shown.joined(separator: "/"))\(query)"
    }

    /// The same for a value that may be something else, such as the path of a file. A key is hidden entirely.
    package static func hidden(inAny text: String) -> String {
        guard !ClusterConfiguration.isPastedKey(text) else { return "..." }
        return text.contains("://") || text.drop { $0 != ":" }.contains("@") ? hidden(in: text) : text
    }

    /// What to tell somebody whose URL was refused.
    static func requirement(for url: String) -> String {
        "must begin with https:// or http://" + (url.contains("@") ? ", with any password percent-encoded" : "")
    }
}

extension ClusterConfiguration {
    /// A copy for printing.
    var withoutURLSecrets: ClusterConfiguration {
        var shown = self
        shown.auth.connectURL = URLSecrets.hidden(in: auth.connectURL)
        shown.auth.refreshURL = URLSecrets.hidden(in: auth.refreshURL)
        shown.auth.tokenKeys = URLSecrets.hidden(inAny: auth.tokenKeys)
        shown.gateway.rpcURL = URLSecrets.hidden(in: gateway.rpcURL)
        shown.gateway.rpcRoutes = gateway.rpcRoutes.map(URLSecrets.hidden(in:))
        shown.httpClient.proxy = URLSecrets.hidden(in: httpClient.proxy)
        shown.admin.clientKey = URLSecrets.hidden(inAny: admin.clientKey)
        shown.mesh.tlsKey = URLSecrets.hidden(inAny: mesh.tlsKey)
        shown.region.tlsKey = URLSecrets.hidden(inAny: region.tlsKey)
        shown.redis.tlsKey = URLSecrets.hidden(inAny: redis.tlsKey)
        shown.redis.sentinels = redis.sentinels.map(URLSecrets.hidden(inAny:))
        shown.redis.replicas = redis.replicas.map(URLSecrets.hidden(inAny:))
        for index in pusherApps.indices {
            shown.pusherApps[index].webhookURL = URLSecrets.hidden(in: pusherApps[index].webhookURL)
        }
        for index in webhooks.indices { shown.webhooks[index].url = URLSecrets.hidden(in: webhooks[index].url) }
        for index in hooks.indices { shown.hooks[index].url = URLSecrets.hidden(in: hooks[index].url) }
        for (index, namespace) in namespaces.enumerated() {
            for (_, url) in Namespace.hookURLs {
                shown.namespaces[index][keyPath: url] = URLSecrets.hidden(in: namespace[keyPath: url])
            }
        }
        return shown
    }
}
