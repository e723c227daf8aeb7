import Access
import ClientProtocol
import EventLoops
import HTTP
import HTTPClient
import Primitives
import Sessions
import Tokens

/// Authenticates the clients of one shard by calling a backend, as Centrifugo's connect proxy does. Confined to the
/// shard's loop. Source: https://centrifugal.dev/docs/server/proxy#connect-proxy
package final class BackendAuthorizer: ClientAuthorizer {
    private let timeout: Interval
    private let client: HTTPClient
    private let headers: ForwardedHeaders
    private let fixedHeaders: HTTPHeaders
    private let isBinary: Bool

    package init(
        _ url: HTTPURL,
        _ headers: ForwardedHeaders,
        fixedHeaders: HTTPHeaders = [],
        isBinary: Bool = false,
        timeout: Interval = .seconds(3),
        options: HTTPClient.Options = HTTPClient.Options(),
        on shard: Shard
    ) throws(HTTPClient.Failure) {
        client = try HTTPClient(url, options, on: shard)
        self.timeout = timeout
        self.headers = headers
        self.fixedHeaders = fixedHeaders
        self.isBinary = isBinary
    }

    package func identify(
        _ client: UnknownClient,
        _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void
    ) {
        // If the user logs out while the request is in flight, the backend may still accept the login. So the result is
        // dated from the start of the request.
        let asked = WallClock.now()
        let forwarded = headers.select(from: client.command) + headers.select(from: client.head)
        self.client.send(
            "POST",
            headers: forwarded + fixedHeaders + [(name: "Content-Type", value: "application/json")],
            body: request(client),
            timeout: timeout
        ) { done(BackendAuthorizer.read($0, since: asked)) }
    }

    /// Returns the body of the request.
    private func request(_ client: UnknownClient) -> [UInt8] {
        let command = client.command
        var request = BackendRequest(
            client: client.id,
            transport: client.transport,
            client.format,
            data: command.data,
            isBinary: isBinary
        )
        request.add("name", command.name)
        request.add("version", command.version)
        request.add("channels", command.subscriptions.map(\.channel))
        return request.body()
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
