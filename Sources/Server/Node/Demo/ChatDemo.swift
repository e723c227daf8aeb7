import ClusterConfiguration
import Glibc
import JSON
import NodeSettings
import Sessions

/// The chat that the nodes of `vencejo cluster` serve. Its page is an ordinary anonymous client: it gets no token, and
/// may only read and publish where the configuration already lets anyone.
package struct ChatDemo: Sendable {
    private static let prefix = Array("demo:".utf8)
    private static let contentPolicy = """
        default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; img-src data:; \
        connect-src http: https: ws: wss:; frame-ancestors 'none'
        """

    private let configuration: ClusterConfiguration

    /// Returns nil unless all nodes have loopback addresses, and the chat's rooms are open to anonymous clients.
    package init?(_ configuration: ClusterConfiguration) {
        let namespace = configuration.namespace(for: ChatDemo.prefix)
        guard namespace.anonymousSubscribe, namespace.anonymousPublish,
            configuration.nodes.allSatisfy({ ClusterConfiguration.Node.isLoopback($0.host) })
        else { return nil }
        self.configuration = configuration
    }

    /// Adds the page, lets its users own their messages, and turns on presence in its rooms unless they have a
    /// namespace of their own other than an editable one like that of the starter file.
    func install(in gateway: inout GatewayConfiguration, under configuration: ClusterConfiguration) {
        let headers: HTTPHeaders = [("Content-Security-Policy", ChatDemo.contentPolicy)]
        gateway.files += [
            StaticFile(path: "/", type: "text/html; charset=utf-8", body: AssetFiles.chat, headers: headers),
            StaticFile(path: "/demo.json", type: "application/json", body: description(of: gateway.nodeName)),
        ]
        gateway.trustedUserPrefix = Array("demo-guest-".utf8)
        let namespace = configuration.namespace(for: ChatDemo.prefix)
        var rooms = GatewayNamespace(namespace, of: configuration, PrivatePrefixes(configuration))
        // Quotas are counted by prefix, so a copy of the namespace would escape them.
        guard rooms.prefix != ChatDemo.prefix || namespace.allowsClientEdits, configuration.mode != .redis,
            gateway.clusterQuota == nil
        else { return }
        rooms.prefix = ChatDemo.prefix
        rooms.presence.answers = true
        rooms.presence.dataBytes = max(rooms.presence.dataBytes, 512)
        gateway.namespaces.removeAll { $0.prefix == ChatDemo.prefix }
        gateway.namespaces.append(rooms)
    }

    /// Tells the page which nodes it can fail over to, and which process to suggest killing.
    private func description(of name: String) -> [UInt8] {
        let nodes = configuration.nodes.map {
            #"{"name":\#(json: $0.id),"host":\#(json: $0.host),"port":\#($0.gatewayPort)}"#
        }
        return Array(#"{"name":\#(json: name),"pid":\#(getpid()),"nodes":[\#(nodes.joined(separator: ","))]}"#.utf8)
    }
}
