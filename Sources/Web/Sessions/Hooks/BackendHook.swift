import Access
import ClientProtocol
import Rooms
import Tracing

/// The backend behind one hook. Confined to the edge's thread.
package protocol BackendHook: AnyObject {
    /// `done` is called once, asynchronously.
    func call(_ request: HookRequest, _ done: @escaping (Result<HookResult, ConnectRefusal>) -> Void)
}

/// A hook and the URL that serves it. Namespaces with equal endpoints share their connections to the backend.
package struct HookEndpoint: Hashable, Sendable {
    package let hook: Hook
    package let url: String

    /// Nil if the URL is empty.
    package init?(_ hook: Hook, _ url: String) {
        guard !url.isEmpty else { return nil }
        self.hook = hook
        self.url = url
    }
}

/// The hooks of a namespace.
package struct RoomHooks: Equatable, Sendable {
    package var subscribe: HookEndpoint?
    package var subRefresh: HookEndpoint?
    package var publish: HookEndpoint?

    package init() {}

    var all: [HookEndpoint] { [subscribe, subRefresh, publish].compactMap { $0 } }
}

/// The client on whose behalf a hook is called.
package struct HookCaller {
    package let identity: Identity
    /// The id of its connection.
    package let client: [UInt8]
    package let transport: String
    package let format: ClientFormat
    package let headers: ForwardedHeaders.List

    /// Empty unless the client is authenticated, or a backend has signed its name.
    package var user: [UInt8] { identity.hasProvenName ? identity.user : [] }
}

/// What a backend is asked about. Members that do not apply to the hook are empty.
package struct HookRequest {
    package let caller: HookCaller
    package var room: RoomName?
    package var method: ArraySlice<UInt8> = []
    package var data: ArraySlice<UInt8> = []
    /// The row that a publish to a keyed room sets or removes.
    package var key: [UInt8] = []
    package var isRemoval = false
    /// The earlier message that a publish changes.
    package var target: ChangeTarget?
    package var trace = TraceTags()
}
