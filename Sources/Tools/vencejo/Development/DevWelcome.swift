import AdminClient
import ClusterConfiguration
import Glibc
import JSON
import Primitives

/// What `vencejo dev` prints once its node is ready: everything that an application needs to connect.
struct DevWelcome {
    private let configuration: ClusterConfiguration
    private let node: ClusterConfiguration.Node
    private let token: String

    init(_ configuration: ClusterConfiguration) throws {
        self.configuration = configuration
        node = configuration.nodes[0]
        token = try ClientClaims(ttl: 0, user: "dev", mayUseEveryRoom: true).signed(for: configuration.auth)
    }

    private var gateway: String { hostAndPort(node.host, node.gatewayPort) }
    private var websocket: String { ClusterConfiguration.gatewayURL(of: node) }
    private var plainWebsocket: String { "ws://\(gateway)/ws" }
    private var api: String { "http://\(gateway)/api" }
    private var console: String { "http://\(hostAndPort(node.host, node.adminPort))/" }

    private func redis(_ port: Int) -> String {
        let password = configuration.resp.password.text
        let login = password.isEmpty ? "" : "default:\(AdminClient.escaped(password))@"
        return "redis://\(login)\(hostAndPort(node.host, port))"
    }

    func lines(after time: Interval, keepsData: Bool) -> [String] {
        let password = configuration.admin.password.text
        let data = keepsData ? "Its data is in \(node.dataDirectory)." : "Its data is temporary."
        return [
            "Vencejo is ready after \(time.milliseconds) ms. \(data) Ctrl-C stops it.",
            "",
            "  Browsers      \(websocket)  (plain JSON: \(plainWebsocket))",
            "  Backends      \(api)",
            "  Redis         \(redis(node.respPort))",
            "  Console       \(console)" + (password.isEmpty ? "" : "  (password: \(password))"),
            "  API key       \(configuration.auth.apiKey.text)",
            "  Token secret  \(configuration.auth.tokenSecret.text)",
            "  Token         \(token)",
            "",
        ]
    }

    /// - Parameter file: the configuration for other commands.
    func json(file: String) -> String {
        let texts: KeyValuePairs = [
            "websocket": websocket, "plain_websocket": plainWebsocket, "http": "http://\(gateway)", "api": api,
            "redis": redis(node.respPort), "redis_cluster": redis(node.clusterPort),
            "redis_sentinel": redis(node.sentinelPort), "console": console,
            "console_password": configuration.admin.password.text, "api_key": configuration.auth.apiKey.text,
            "token": token, "token_secret": configuration.auth.tokenSecret.text, "config": file,
        ]
        var members = texts.map { "\(json: $0.key):\(json: $0.value)" }
        if let app = configuration.pusherApps.first {
            members.append(
                #""pusher":{"id":\#(json: app.id),"key":\#(json: app.key),"secret":\#(json: app.secret.text)}"#
            )
        }
        return "{\(members.joined(separator: ",")),\"pid\":\(getpid())}"
    }
}
