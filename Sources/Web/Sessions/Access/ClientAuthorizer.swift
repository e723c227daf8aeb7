import Access
import ClientProtocol
import HTTP

/// An external service that identifies clients, such as a backend that checks their cookies. Confined to the edge's
/// thread.
package protocol ClientAuthorizer: AnyObject {
    /// `done` is called once, asynchronously.
    func identify(_ client: UnknownClient, _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void)
}

/// A client that has not presented a token.
package struct UnknownClient {
    /// The id of its connection.
    package let id: [UInt8]
    /// The upgrade request.
    package let head: HTTPRequestHead
    package let transport: String
    package let format: ClientFormat
    /// The client's connect command. Empty on `/ws`.
    package let command: ConnectRequest

    package init(
        id: [UInt8],
        head: HTTPRequestHead,
        transport: String = "websocket",
        format: ClientFormat = .json,
        command: ConnectRequest = ConnectRequest()
    ) {
        self.id = id
        self.head = head
        self.transport = transport
        self.format = format
        self.command = command
    }
}
