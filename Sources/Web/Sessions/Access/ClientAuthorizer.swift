import Access
import ClientProtocol
import WebSocket

/// Somebody outside who says who a client is, such as a backend that knows its cookies. Confined to the edge's thread.
package protocol ClientAuthorizer: AnyObject {
    /// `done` is called once, later.
    func identify(_ client: UnknownClient, _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void)
}

/// A client that has shown no token.
package struct UnknownClient {
    /// The id of its connection.
    package let id: [UInt8]
    /// The request for the WebSocket.
    package let head: HTTPRequestHead
    package let format: ClientFormat
    /// What the client says of itself. Empty on `/ws`.
    package let command: ConnectRequest

    package init(
        id: [UInt8],
        head: HTTPRequestHead,
        format: ClientFormat = .json,
        command: ConnectRequest = ConnectRequest()
    ) {
        self.id = id
        self.head = head
        self.format = format
        self.command = command
    }
}
