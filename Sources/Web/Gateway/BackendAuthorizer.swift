import Access
import ClientProtocol
import EventLoops
import HTTPClient
import Primitives
import Sessions
import Tokens
import WebSocket

/// Authenticates the clients of one shard by calling a backend, as Centrifugo's connect proxy does. Confined to the
/// shard's loop. Source: https://centrifugal.dev/docs/server/proxy#connect-proxy
package final class BackendAuthorizer: ClientAuthorizer {
    /// The lower-case names of the headers that are forwarded to the backend.
    package struct Fields: Sendable {
        /// From the upgrade request.
        private let passed: [String]
        /// From the `headers` of the connect command, which browsers can set. Real headers take precedence.
        private let emulated: Set<String>

        package init(passed: [String], emulated: [String] = []) {
            self.passed = passed.map { $0.lowercased() }
            self.emulated = Set(emulated.map { $0.lowercased() })
        }

        fileprivate func chosen(of client: UnknownClient) -> [(name: String, value: String)] {
            var chosen: [(name: String, value: String)] = []
            for field in client.command.headers {
                let name = String(decoding: field.name, as: UTF8.self).lowercased()
                // Prevents header injection.
                let isLine = field.value.allSatisfy { $0 >= 0x20 && $0 != 0x7F || $0 == UInt8(ascii: "\t") }
                if emulated.contains(name), isLine {
                    chosen.append((name, String(decoding: field.value, as: UTF8.self)))
                }
            }
            let fields = client.head.fields
            for name in passed where fields.count(of: name) > 0 {
                // A proxy may have added its own header after the client's.
                let values = fields.list(name).map { String(decoding: $0, as: UTF8.self) }
                let isList = fields.count(of: name) > 1
                chosen.append((name, isList ? values.joined(separator: ", ") : fields.text(name) ?? ""))
            }
            return chosen
        }
    }

    private let timeout: Interval
    private let client: HTTPClient
    private let fields: Fields

    package init(
        _ url: HTTPURL,
        _ fields: Fields,
        timeout: Interval = .seconds(3),
        options: HTTPClient.Options = HTTPClient.Options(),
        on shard: Shard
    ) throws(HTTPClient.Failure) {
        client = try HTTPClient(url, options, on: shard)
        self.timeout = timeout
        self.fields = fields
    }

    package func identify(
        _ client: UnknownClient,
        _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void
    ) {
        // If the user logs out while the request is in flight, the backend may still accept the login. So the result is
        // dated from the start of the request.
        let asked = WallClock.now()
        self.client.send(
            "POST",
            headers: fields.chosen(of: client) + [(name: "Content-Type", value: "application/json")],
            body: BackendAuthorizer.request(client),
            timeout: timeout
        ) { done(BackendAuthorizer.read($0, since: asked)) }
    }

    /// Returns the body of the request.
    private static func request(_ client: UnknownClient) -> [UInt8] {
        let command = client.command
        var request = BackendRequest(client: client.id, client.format, data: command.data)
        request.add("name", command.name)
        request.add("version", command.version)
        request.add("channels", command.subscriptions.map(\.channel))
        return request.body
    }

    private static func read(
        _ result: Result<HTTPClient.Response, HTTPClient.Failure>,
        since asked: Timestamp
    ) -> Result<TokenClaims, ConnectRefusal> {
        do throws(ConnectRefusal) {
            var claims = try BackendAnswer.read(try BackendAnswer.body(of: result, at: .connect))
            claims.issued = asked
            return .success(claims)
        } catch {
            return .failure(error)
        }
    }
}
