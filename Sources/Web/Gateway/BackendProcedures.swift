import ClientProtocol
import EventLoops
import HTTPClient
import Primitives
import Sessions
import SystemOpenSSL
import Tokens
import WebSocket

/// Passes the `rpc` commands of one shard's clients to a backend, as Centrifugo's RPC proxy does. Confined to the
/// shard's loop.
/// Source: https://centrifugal.dev/docs/server/proxy#client-rpc-proxy
package final class BackendProcedures: RemoteProcedures {
    /// SDKs give up after 5 s.
    private static let timeout = Interval.seconds(4)

    private let client: HTTPClient
    private let headers: [(name: String, value: String)]

    /// - Parameter apiKey: proves to the backend that the user's name comes from a node. May be empty.
    package init(_ url: HTTPURL, apiKey: String, on shard: Shard) throws(OpenSSLError) {
        client = try HTTPClient(url, on: shard, repeats: false)
        headers = [("Content-Type", "application/json")] + (apiKey.isEmpty ? [] : [("X-API-Key", apiKey)])
    }

    package func call(_ call: RemoteCall, _ done: @escaping (Result<[UInt8], ConnectRefusal>) -> Void) {
        var request = BackendRequest(client: call.client, call.format, data: call.data)
        request.add("user", call.user[...], evenIfEmpty: true)
        request.add("method", call.method)
        client.send("POST", headers: headers, body: request.body, timeout: BackendProcedures.timeout) { result in
            do throws(ConnectRefusal) {
                done(.success(try BackendAnswer.readCall(try BackendAnswer.body(of: result, at: .rpc))))
            } catch {
                done(.failure(error))
            }
        }
    }
}
