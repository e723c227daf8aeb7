import ClusterConfiguration

extension ClusterConfiguration {
    /// The WebSocket URLs of all nodes, in configuration order.
    package var gatewayURLs: [String] {
        nodes.map { node in
            (needsTLS(node) ? "wss" : "ws") + ClusterConfiguration.gatewayURL(of: node).dropFirst(2)
        }
    }

    /// Whether a node requires TLS from clients on other machines.
    package func needsTLS(_ node: Node) -> Bool { tls.isRequired && !Node.isLoopback(node.host) }

    /// Returns the WebSocket URL of a node: `ws://host:port/connection/websocket`.
    package static func gatewayURL(of node: Node) -> String {
        let host = node.host.contains(":") ? "[\(node.host)]" : node.host
        return "ws://\(host):\(node.gatewayPort)/connection/websocket"
    }
}
