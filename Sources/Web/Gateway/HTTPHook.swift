import Access
import ClientProtocol
import EventLoops
import HTTP
import HTTPClient
import Primitives
import Rooms
import Sessions
import Tokens
import Tracing

/// Calls a backend about the connected clients of one shard, as Centrifugo's proxies do. Confined to the shard's loop.
/// Source: https://centrifugal.dev/docs/server/proxy
package final class HTTPHook: BackendHook {
    private let hook: Hook
    /// The setting that has the URL.
    private let setting: String
    private let timeout: Interval
    private let isBinary: Bool
    private let fixedHeaders: HTTPHeaders
    private let client: HTTPClient
    private let apiKey: @Sendable () -> String

    /// - Parameters:
    ///   - apiKey: proves to the backend that the user's name comes from a node. May be empty.
    ///   - isBinary: payloads are sent in base64 even if they are JSON.
    package init(
        _ hook: Hook,
        _ url: HTTPURL,
        setting: String? = nil,
        apiKey: @autoclosure @escaping @Sendable () -> String,
        fixedHeaders: HTTPHeaders = [],
        isBinary: Bool = false,
        timeout: Interval = .seconds(4),
        options: HTTPClient.Options = HTTPClient.Options(),
        on shard: Shard
    ) throws(HTTPClient.Failure) {
        client = try HTTPClient(url, options, for: hook.hasEffects ? .calls : .queries, on: shard)
        self.hook = hook
        self.setting = setting ?? hook.rawValue
        self.timeout = timeout
        self.isBinary = isBinary
        self.fixedHeaders = fixedHeaders
        self.apiKey = apiKey
    }

    package func call(_ request: HookRequest, _ done: @escaping (Result<HookResult, ConnectRefusal>) -> Void) {
        let (caller, key) = (request.caller, apiKey())
        var headers = request.trace.headers + caller.headers
        headers.append(("Content-Type", "application/json"))
        if !key.isEmpty, !fixedHeaders.contains(where: { $0.name.lowercased() == "x-api-key" }) {
            headers.append(("X-API-Key", key))
        }
        headers += fixedHeaders
        // A user gains nothing by opening more connections.
        let share: [UInt8] = caller.user.isEmpty ? [0] + caller.client : [1] + caller.user
        client.send("POST", headers: headers, body: body(of: request), timeout: timeout, caller: share) {
            [hook, setting] in
            do throws(ConnectRefusal) {
                done(.success(try BackendAnswer.read(try BackendAnswer.body(of: $0, at: hook), at: hook)))
            } catch {
                let cause = error.cause.replacing(hook.rawValue, with: setting, maxReplacements: 1)
                done(.failure(ConnectRefusal(error.answer, because: cause, isOutage: error.isOutage)))
            }
        }
    }

    private func body(of request: HookRequest) -> [UInt8] {
        let caller = request.caller
        var members = BackendRequest(
            client: caller.client,
            transport: caller.transport,
            caller.format,
            data: request.data,
            isBinary: isBinary
        )
        members.add("user", caller.user[...], evenIfEmpty: true)
        members.add("method", request.method)
        if let room = request.room { members.add("channel", room.bytes) }
        members.add("key", request.key[...])
        if request.isRemoval { members.add("removed", json: ArraySlice("true".utf8)) }
        if let target = request.target {
            let change = #"{"kind":"\#(target.kind.rawValue)","message":\#(target.offset)}"#
            members.add("change", json: ArraySlice(change.utf8))
        }
        for (name, value) in request.trace.members { members.add(name, ArraySlice(value.utf8)) }
        members.add("meta", json: caller.identity.meta[...])
        return members.body()
    }
}
