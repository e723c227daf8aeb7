import Access
import ClientProtocol
import JSON

/// Reads the results of Centrifugo's proxies. Source: `internal/proxyproto/proxy.proto` of Centrifugo 6.
extension HookResult {
    private static let keyMax = 255
    private static let tagsMax = 16 << 10

    init(_ members: JSONMembers, at hook: Hook) throws(TokenRefusal) {
        self.init()
        if hook.hasEffects {
            let bytes = try TokenClaims.bytes(members, "data")
            if !bytes.isEmpty { data = bytes }
            if hook == .publish { try readPublication(members) }
            return
        }
        details = try TokenClaims.details(members) ?? RoomDetails()
        meta = members.valueText("meta") ?? []
        guard max(details.data.count, meta.count) <= TokenClaims.dataMax else {
            throw TokenRefusal(.malformed, "data or meta has more than \(TokenClaims.dataMax >> 10) KiB")
        }
        isExpired = members.valueText("expired").map { $0 != Array("false".utf8) && $0 != Array("0".utf8) } ?? false
        if let time = try TokenClaims.time(members, "expire_at"), time > 0 { end = time }
        unsupported = TokenClaims.unsupportedRestrictions(in: members)
        if hook == .refresh { try readGrants(members) }
    }

    /// Whatever cannot be read grants nothing.
    private mutating func readGrants(_ members: JSONMembers) throws(TokenRefusal) {
        var claims = TokenClaims()
        claims.readRoles(members, in: "roles")
        try claims.readPermissions(members)
        if members.has("roles") { roles = claims.roles }
        if members.has("caps") { permissions = claims.permissions }
    }

    private mutating func readPublication(_ members: JSONMembers) throws(TokenRefusal) {
        idempotencyKey = members.text("idempotency_key") ?? []
        key = members.text("key") ?? []
        versionEpoch = members.text("version_epoch") ?? []
        guard max(idempotencyKey.count, key.count, versionEpoch.count) <= HookResult.keyMax else {
            throw TokenRefusal(
                .malformed,
                "key, idempotency_key or version_epoch has more than \(HookResult.keyMax) bytes"
            )
        }
        skipsHistory = members.isTrue("skip_history")
        // Protobuf's JSON puts a large number into a string.
        if let digits = members.text("version") ?? members.valueText("version") {
            guard let number = UInt64(String(decoding: digits, as: UTF8.self)) else {
                throw TokenRefusal(.malformed, "version must be a whole number")
            }
            version = number
        }
        if members.text("key_mode")?.isEmpty == false { unsupported.append("key_mode") }
        tags = try HookResult.tags("tags", in: members)
        newTags = try HookResult.tags("new_tags", in: members)
    }

    private static func tags(_ name: String, in members: JSONMembers) throws(TokenRefusal) -> [UInt8]? {
        guard let text = members.valueText(name), !members.isEmptyArray(name) else { return nil }
        guard let strings = PublishRequest.tags(in: text[...]), text.count <= HookResult.tagsMax else {
            throw TokenRefusal(
                .malformed,
                "\(name) must be an object of strings, up to \(HookResult.tagsMax >> 10) KiB"
            )
        }
        return Array(strings)
    }
}
