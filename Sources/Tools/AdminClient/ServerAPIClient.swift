import ClientProtocol
import HTTP
import NIOPosix
import Primitives
import VencejoClient

/// Calls the HTTP API with a key, on the first node that can be reached.
package struct ServerAPIClient: RoomCalls {
    private let nodes: [HTTPURL]
    private let key: String

    /// - Parameter urls: the nodes' WebSocket URLs. The API is on the same port.
    package init(_ urls: [String], key: String) throws(ClientFailure) {
        nodes = try urls.map { text throws(ClientFailure) in
            guard let url = HTTPURL(gateway: text) else { throw .invalidURL(text) }
            return url
        }
        self.key = key
    }

    package func call(_ method: String, _ fields: [UInt8], isRepeatable: Bool) async throws -> ServerMessage.Reply {
        var reasons: [String] = []
        for node in nodes {
            let (address, response): (String, HTTPExchange.Response)
            address = hostAndPort(node.host, node.port)
            do {
                response = try await HTTPExchange.send(
                    "POST",
                    host: node.host,
                    port: node.port,
                    path: "/api/\(method)",
                    headers: [("X-API-Key", key), ("Content-Type", "application/json")],
                    body: fields,
                    timeout: .seconds(15),
                    identity: node.isSecure ? TLSIdentity() : nil
                )
            } catch {
                reasons.append("\(address): \(AdminClient.explain(error))")
                if isRepeatable || error is NIOConnectionError { continue }
                throw ClientFailure.unreachable(reasons.joined(separator: "; ") + "; the request may have taken effect")
            }
            guard case .reply(_, let result)? = try? ServerMessage.decode(response.body).first else {
                throw ClientFailure.protocolViolation("\(address) answers \(response.status)")
            }
            return try result.mapError {
                ClientFailure.server(code: $0.code, message: $0.message, isTemporary: $0.isTemporary)
            }.get()
        }
        throw ClientFailure.unreachable(reasons.joined(separator: "; "))
    }

    /// Each call has its own connection.
    package func close() {}
}
