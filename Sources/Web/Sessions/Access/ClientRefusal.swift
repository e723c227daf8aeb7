import ClientProtocol
import Primitives
import WebSocket

/// Why a client was turned away, or its connection was closed. Ordinary ends, such as those of a drain, are none of
/// these.
package enum ClientRefusal: Int, CaseIterable, Sendable {
    /// `auth.origins` does not have the web page.
    case origin
    /// Its token or key is not valid, or it has none and needs one.
    case credentials
    /// The backend behind `auth.connect_url` or `gateway.rpc_url` has refused it, or has not answered.
    case backend
    /// The node, the client's user, its role or its address has too many connections.
    case limit
    /// It reads too slowly, or does not answer pings.
    case slow
    /// It asks for something that is not there, or breaks a protocol.
    case request
    /// Its rooms have no owners.
    case rooms

    /// Returns nil for codes that end a connection in the ordinary way.
    init?(closing code: UInt16) {
        switch code {
        case Disconnect.slow.code, Disconnect.noPong.code: self = .slow
        case Disconnect.invalidToken.code: self = .credentials
        case Disconnect.tooManyRequests.code: self = .limit
        case Disconnect.serverError.code, CloseCode.tryAgainLater.rawValue: self = .rooms
        case CloseCode.protocolError.rawValue, CloseCode.unsupportedData.rawValue, CloseCode.invalidPayload.rawValue,
            CloseCode.messageTooBig.rawValue, Disconnect.badRequest.code, Disconnect.stale.code,
            Disconnect.inappropriateProtocol.code, Disconnect.notAvailable.code:
            self = .request
        default: return nil
        }
    }
}

/// Tells the operator now and then why clients are turned away. All shards of a node share it.
package protocol ClientRefusalLog: Sendable {
    /// - Parameter text: who the client is, and why. Not called if nobody is told.
    func note(_ refusal: ClientRefusal, at now: Instant, _ text: () -> String)
    /// The client is in, but with fewer rights than somebody has meant to give it.
    func noteAccepted(at now: Instant, _ text: () -> String)
}
