import HTTP

/// The URL of a node's gateway: `ws://host:port/path`, or `wss://…` with TLS.
struct NodeURL: Equatable, Sendable {
    var host: String
    var port: Int
    var target: String
    var usesTLS: Bool

    /// The defaults are port 8000, or 443 with TLS, and the path `/connection/websocket`.
    init(_ text: String) throws(ClientFailure) {
        guard let url = HTTPURL(gateway: text) else { throw .invalidURL(text) }
        host = url.host
        port = url.port
        usesTLS = url.isSecure
        let isWithoutPath = url.target == "/" || url.target.hasPrefix("/?")
        target = isWithoutPath ? "/connection/websocket" + url.target.dropFirst() : url.target
    }

    var authority: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// Returns the target of a redirect. Nil if it is invalid, or would expose the token by leaving TLS.
    func following(_ location: String) -> NodeURL? {
        let isWebSocket = ["ws:", "wss:"].contains { location.lowercased().hasPrefix($0) }
        let base = HTTPURL("\(usesTLS ? "https" : "http")://\(authority)\(target)")
        guard let url = base?.following(isWebSocket ? "http\(location.dropFirst(2))" : location),
            url.isSecure || !usesTLS
        else { return nil }
        var next = self
        next.host = url.host
        next.port = url.port
        next.target = url.target
        next.usesTLS = url.isSecure
        return next
    }
}

extension HTTPURL {
    /// Reads the WebSocket URL of a node.
    package init?(gateway text: String) { self.init(text, scheme: "ws", plainPort: 8000) }
}
