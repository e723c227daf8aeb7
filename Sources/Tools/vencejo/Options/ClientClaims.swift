import ClusterConfiguration
import EventLoops
import JSON
import Tokens

/// The claims of a token that a command signs itself.
struct ClientClaims {
    /// What a token can allow in a room, as the claim `caps` names it.
    enum Capability: String {
        case read = "sub"
        case publish = "pub"
    }

    /// Seconds until the token expires; 0: never.
    var ttl: Int
    /// Nil for a guest.
    var user: String?
    var roles: [String] = []
    /// The rooms that the client joins when it connects.
    var rooms: [String] = []
    /// The room of a subscription token.
    var subscription: String?
    var grant: (capability: Capability, room: String)?
    var mayUseEveryRoom = false

    /// Returns a token that nodes with these settings accept. `auth.token_secret` must not be empty.
    func signed(for auth: ClusterConfiguration.Auth) throws -> String {
        let now = WallClock.now() / 1000
        var members = ["\"iat\":\(now)"]
        if ttl > 0 { members.append("\"exp\":\(now + UInt64(ttl))") }
        if let user { members.append("\"sub\":\(json: user)") }
        if !auth.tokenAudience.isEmpty { members.append("\"aud\":\(json: auth.tokenAudience)") }
        if !auth.tokenIssuer.isEmpty { members.append("\"iss\":\(json: auth.tokenIssuer)") }
        if !rooms.isEmpty { members.append("\"channels\":\(json: rooms)") }
        if let subscription { members.append("\"channel\":\(json: subscription)") }
        if !roles.isEmpty { members.append("\(json: auth.tokenRoles):\(json: roles)") }
        if mayUseEveryRoom {
            members.append(#""caps":[{"channels":["*"],"match":"wildcard","allow":["sub","pub","prs"]}]"#)
        } else if let (capability, room) = grant {
            members.append(#""caps":[{"channels":[\#(json: room)],"allow":["\#(capability.rawValue)"]}]"#)
        }
        return try TokenKeys.sign(Array("{\(members.joined(separator: ","))}".utf8), secret: auth.tokenSecret.text)
    }
}
