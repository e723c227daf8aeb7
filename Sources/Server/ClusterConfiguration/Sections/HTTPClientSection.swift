import HTTP
import Primitives

extension ClusterConfiguration {
    /// `[http_client]`: the requests that nodes send to hooks, webhooks and identity providers.
    package struct OutgoingHTTP: Sendable, Equatable {
        /// The values of `proxy` that are not URLs.
        package static let (fromEnvironment, noProxy) = ("environment", "none")

        package var authTimeout = Interval.seconds(3)
        package var rpcTimeout = Interval.seconds(4)
        package var keysTimeout = Interval.seconds(5)
        package var connectTimeout = Interval.seconds(5)
        package var idleTimeout = Interval.seconds(30)
        package var authConnections = 64
        package var rpcConnections = 128
        package var maxResponseSize = 1 << 20
        package var proxy = OutgoingHTTP.fromEnvironment
        package var proxyExceptions: [String] = []
        package var caFile = ""
        /// `HTTPS_PROXY` and the like, which may contain passwords.
        package private(set) var proxyVariables: [String: Secret] = [:]

        package init() {}

        mutating func readProxyVariables(_ environment: [String: String]) {
            proxyVariables = environment.filter { $0.key.lowercased().hasSuffix("_proxy") }.mapValues(Secret.init)
        }

        func validate(_ problems: inout ProblemList) {
            guard proxy != OutgoingHTTP.fromEnvironment, proxy != OutgoingHTTP.noProxy, HTTPURL(proxy) == nil else {
                return
            }
            problems.add("http_client.proxy", #"must be "environment", "none" or a URL such as "http://proxy:3128""#)
        }
    }
}

extension ClusterConfiguration.OutgoingHTTP {
    private static let timeouts = Interval.milliseconds(100)...Interval.seconds(300)

    static let settings: [Setting<Self>] = [
        .duration(
            "auth_timeout",
            \.authTimeout,
            timeouts,
            "Time that a connect, subscribe or refresh hook has to respond. See also `limits.handshake_timeout`."
        ),
        .duration(
            "rpc_timeout",
            \.rpcTimeout,
            timeouts,
            "Time that an RPC or publish hook has to respond. SDKs give up after 5 seconds by default."
        ),
        .duration(
            "keys_timeout",
            \.keysTimeout,
            timeouts,
            "Time to fetch `auth.token_keys` from a URL. A starting node waits up to this long."
        ),
        .duration(
            "connect_timeout",
            \.connectTimeout,
            timeouts,
            "Time to open a connection, including TLS but not the DNS lookup. The request's own timeout also applies."
        ),
        .duration(
            "idle_timeout",
            \.idleTimeout,
            Interval.seconds(1)...Interval.seconds(60),
            zero: "no reuse",
            "How long an idle connection may be reused. Keep it below the idle timeout of any firewall on the way."
        ),
        .integer(
            "auth_connections",
            \.authConnections,
            1...1024,
            "Concurrent requests from each shard to each connect, subscribe or refresh hook. Further requests wait."
        ),
        .integer(
            "rpc_connections",
            \.rpcConnections,
            1...1024,
            "Concurrent calls from each shard to each RPC or publish hook. One user or guest gets at most half."
        ),
        .size(
            "max_response_size",
            \.maxResponseSize,
            (1 << 10)...(64 << 20),
            "Maximum body of a response. A larger one is an error, except for webhooks, where only the status counts."
        ),
        .text(
            "proxy",
            \.proxy,
            limit: 4096,
            """
            URL of a forward proxy, `"none"`, or `"environment"` to follow `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` \
            and `NO_PROXY`. Requests to loopback never use a proxy.
            """
        ),
        .list(
            "no_proxy",
            \.proxyExceptions,
            "Domains (with their subdomains), addresses and networks that are called without the proxy."
        ),
        .text(
            "ca_file",
            \.caFile,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with certificate authorities to trust in addition to the system's."
        ),
    ]
}
