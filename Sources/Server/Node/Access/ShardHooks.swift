import Access
import ClusterConfiguration
import EventLoops
import Gateway
import HTTP
import HTTPClient
import NodeKit
import NodeSettings
import Sessions

/// The HTTP clients through which one shard's `ClientEdge` calls the application's hooks. In this type, *backend* means
/// such a client. Made on any thread, and then used on the shard's loop only.
struct ShardHooks: @unchecked Sendable {
    /// The settings that shape every hook's requests. If a reload changes them, all backends are created anew.
    private struct RequestSettings: Equatable {
        let fixedHeaders: [FixedHeader]
        let options: [ClusterConfiguration.HookOptions]
        let forwardedHeaders: [[String]]
        let isBinary: Bool
    }

    /// A route for clients' RPCs. A method's routing key is the part before its first colon. The route with the empty
    /// key, `gateway.rpc_url`, takes the methods that no other route does.
    private struct Procedure: Hashable {
        let routingKey: String
        let url: String
    }

    private let shard: GatewayShard
    private let requestSettings: RequestSettings
    /// The backend of the connect hook. Nil if `auth.connect_url` is empty.
    private var authorizer: (url: String, backend: BackendAuthorizer)?
    private var hooks: [HookEndpoint: HTTPHook] = [:]
    private var procedures: [Procedure: HTTPHook] = [:]

    /// - Parameter former: the backends before a reload. Unchanged ones keep their connections.
    init(
        _ configuration: ClusterConfiguration,
        _ endpoints: Set<HookEndpoint>,
        _ keys: NodeAPIKeys,
        _ isolation: Isolation,
        for shard: GatewayShard,
        after former: ShardHooks? = nil
    ) throws(HTTPClient.Failure) {
        let auth = configuration.auth
        let http = configuration.httpClient
        self.shard = shard
        requestSettings = RequestSettings(
            fixedHeaders: auth.hookHeaders,
            options: configuration.hooks,
            forwardedHeaders: [auth.connectHeaders, auth.emulatedHeaders],
            isBinary: auth.binaryEncoding
        )
        let kept = former?.requestSettings == requestSettings ? former : nil
        func fixedHeaders(for url: String) -> HTTPHeaders {
            configuration.hookHeaders(for: url).map { ($0.name, $0.value.text) }
        }
        func options(connections: Int) -> HTTPClient.Options {
            var options = configuration.httpClientOptions(connections: connections)
            options.refusal = { isolation.refusal }
            return options
        }
        // Publish hooks and RPCs (`hasEffects`) use the `rpc` timeout and connection limit. The others use `auth`'s.
        func backend(_ hook: Hook, _ text: String, setting: String? = nil) throws(HTTPClient.Failure) -> HTTPHook {
            guard let url = HTTPURL(text) else { throw HTTPClient.Failure("\(hook.rawValue) is not a URL") }
            return try HTTPHook(
                hook,
                url,
                setting: setting,
                apiKey: keys.hookKey,
                fixedHeaders: fixedHeaders(for: text),
                isBinary: auth.binaryEncoding,
                timeout: hook.hasEffects ? http.rpcTimeout : http.authTimeout,
                options: options(connections: hook.hasEffects ? http.rpcConnections : http.authConnections),
                on: shard.loop
            )
        }
        if kept?.authorizer?.url == auth.connectURL {
            authorizer = kept?.authorizer
        } else if let url = HTTPURL(auth.connectURL) {
            let backend = try BackendAuthorizer(
                url,
                ForwardedHeaders(passed: auth.connectHeaders, emulated: auth.emulatedHeaders),
                fixedHeaders: fixedHeaders(for: auth.connectURL),
                isBinary: auth.binaryEncoding,
                timeout: http.authTimeout,
                options: options(connections: http.authConnections),
                on: shard.loop
            )
            authorizer = (auth.connectURL, backend)
        }
        for endpoint in endpoints {
            hooks[endpoint] =
                if let known = kept?.hooks[endpoint] { known } else { try backend(endpoint.hook, endpoint.url) }
        }
        for (key, url) in configuration.gateway.routes + [("", configuration.gateway.rpcURL)] where !url.isEmpty {
            let (procedure, setting) = (
                Procedure(routingKey: key, url: url), key.isEmpty ? nil : "gateway.rpc_routes (\(key))"
            )
            procedures[procedure] =
                if let known = kept?.procedures[procedure] { known } else { try backend(.rpc, url, setting: setting) }
        }
    }

    /// Replaces the edge's backends with these. Must run on the shard's loop.
    func install() {
        let edge = shard.edge
        edge.authorizer = authorizer?.backend
        edge.backends.removeAll()
        for (endpoint, backend) in hooks { edge.backends.use(backend, for: endpoint) }
        for (procedure, backend) in procedures { edge.backends.use(backend, forRoutingKey: procedure.routingKey) }
    }
}
