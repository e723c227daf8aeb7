import ClientProtocol
import Primitives
import WebSocket

/// Why a client was refused or disconnected. Normal closes, such as those of a drain, do not count.
package enum ClientRefusal: Int, CaseIterable, Sendable {
    /// `auth.origins` does not list the page's origin.
    case origin
    /// Its token or API key is invalid, or a required one is missing.
    case credentials
    /// The backend behind a hook has refused it, or has not answered.
    case backend
    /// The node, the client's user, its role or its address has too many connections.
    case limit
    /// It reads too slowly, or does not answer pings.
    case slow
    /// It requests something that does not exist, or violates the protocol.
    case request
    /// Its rooms have no owners.
    case rooms

    /// Reflection is too slow for a flood of refusals.
    private static let names = allCases.map { "\($0)" }
    var name: String { ClientRefusal.names[rawValue] }

    /// Returns nil for the codes of a normal close.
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

/// A rate-limited log of why clients are refused. All shards of a node share it.
package protocol ClientRefusalLog: Sendable {
    /// - Parameter text: describes the client and the reason. Not called if the line is suppressed.
    func note(_ refusal: ClientRefusal, at now: Instant, _ text: () -> String)
    /// The client was accepted, but with fewer permissions than its token or backend intended.
    func noteAccepted(at now: Instant, _ text: () -> String)
}
