import ClusterConfiguration
import HTTP
import VencejoClient

extension ClusterConfiguration {
    /// The WebSocket URLs of all nodes, in configuration order.
    package var gatewayURLs: [String] {
        nodes.map { node in
            (needsTLS(node) ? "wss" : "ws") + ClusterConfiguration.gatewayURL(of: node).dropFirst(2)
        }
    }

    /// Whether a WebSocket URL leads to one of the nodes, with TLS if that node requires it.
    package func hasGateway(at text: String) -> Bool {
        guard let url = HTTPURL(gateway: text) else { return false }
        return nodes.contains { node in
            let isSameHost = node.host == url.host || Node.isLoopback(node.host) && Node.isLoopback(url.host)
            return isSameHost && node.gatewayPort == url.port && (url.isSecure || !needsTLS(node))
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
