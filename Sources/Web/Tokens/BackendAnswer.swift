import Access
import ClientProtocol
import JSON
import Primitives

/// Parses the responses of a backend's hooks, in the format of Centrifugo's proxies.
/// Source: https://centrifugal.dev/docs/server/proxy
package enum BackendAnswer {
    /// Nil if the response has no result, error or disconnect.
    private static func result(in body: [UInt8], at hook: Hook) throws(ConnectRefusal) -> JSONMembers? {
        guard let members = try? JSONMembers(body, ignoresCase: true) else {
            throw unusable(hook, "has sent no JSON object")
        }
        if let refusal = members.object("disconnect") { throw disconnect(refusal) }
        if let refusal = members.object("error") { throw error(refusal) }
        if let result = members.object("result") {
            if hook != .rpc { try checkAgrees(result, at: hook) }
            return result
        }
        // PHP encodes an empty object like this. From the connect hook, it is too little to admit anybody.
        if members.isEmptyArray("result"), !members.has("error"), !members.has("disconnect") {
            return hook == .connect ? nil : try? JSONMembers(Array("{}".utf8))
        }
        if let name = ["disconnect", "error", "result"].first(where: members.has) {
            throw unusable(hook, "has sent something other than an object as \(name)")
        }
        // As in Centrifugo, `{}` agrees. An answer in some other format may be meant to refuse.
        if hook == .subscribe || hook == .publish, members.names.contains(where: members.has) {
            throw unusable(hook, "has sent neither result, nor error, nor disconnect")
        }
        return nil
    }

    /// Any result agrees, so it must not have a refusal in the wrong place.
    private static func checkAgrees(_ result: JSONMembers, at hook: Hook) throws(ConnectRefusal) {
        if let name = ["disconnect", "error"].first(where: result.has) {
            throw unusable(hook, "has sent \(name) inside result: to refuse, send it instead of result")
        }
        if hook == .subscribe || hook == .publish, result.has("allow"), result.strings("allow") == nil {
            throw unusable(hook, "has sent an allow that is not a list: to refuse, send error instead of result")
        }
    }

    /// Parses the response of any hook but `connect`. Throws if the request is refused.
    package static func read(_ body: [UInt8], at hook: Hook) throws(ConnectRefusal) -> HookResult {
        guard let result = try result(in: body, at: hook) else {
            var empty = HookResult()
            empty.isExpired = hook == .refresh || hook == .subRefresh
            return empty
        }
        do throws(TokenRefusal) {
            return try HookResult(result, at: hook)
        } catch {
            throw unusable(hook, "has sent a result that is not usable: \(error.text)")
        }
    }

    /// Parses the response to a connect request. Throws if the client is refused.
    package static func read(_ body: [UInt8]) throws(ConnectRefusal) -> TokenClaims {
        guard let result = try result(in: body, at: .connect) else {
            throw unusable(.connect, "has sent neither result, nor error, nor disconnect")
        }
        do throws(TokenRefusal) {
            var claims = try TokenClaims(result, rolesIn: "roles", isFromHook: true)
            try claims.readData(result)
            claims.isGuest = claims.user.isEmpty
            return claims
        } catch {
            throw unusable(.connect, "has sent a result that is not usable: \(error.text)")
        }
    }

    /// A temporary error for a backend that misbehaves, so that SDKs retry later.
    ///
    /// - Parameters:
    ///   - what: what the backend has done.
    ///   - more: details for the log, which the client must not see.
    package static func unusable(_ hook: Hook, _ what: String, _ more: String = "") -> ConnectRefusal {
        let error = ClientError(code: 100, message: "the backend \(what)", isTemporary: true)
        return ConnectRefusal(
            .error(error),
            because: "\(hook.rawValue): the backend \(what)" + (more.isEmpty ? "" : ": \(more)"),
            isOutage: true
        )
    }

    private static func error(_ members: JSONMembers) -> ConnectRefusal {
        let code = members.seconds("code").flatMap { UInt32(exactly: $0) } ?? 0
        let text = text(members.string("message") ?? ClientError.internalError.message, limit: 1000)
        let error = ClientError(
            code: code > 0 ? code : ClientError.internalError.code,
            message: text,
            isTemporary: members.isTrue("temporary")
        )
        return ConnectRefusal(.error(error), because: "the backend has answered with error \(error.code), \(text)")
    }

    /// Only the close codes reserved for applications and libraries are allowed.
    private static func disconnect(_ members: JSONMembers) -> ConnectRefusal {
        let standard = Disconnect.permissionDenied
        let code = members.seconds("code").flatMap { UInt16(exactly: $0) }.flatMap { 3000...4999 ~= $0 ? $0 : nil }
        let text = text(members.string("reason") ?? standard.reason, limit: 120)
        let disconnect = Disconnect(code: code ?? standard.code, reason: text)
        return ConnectRefusal(
            .disconnect(disconnect),
            because: "the backend has answered with disconnect \(disconnect.code), \(text)"
        )
    }

    /// Truncates a string at a character boundary.
    private static func text(_ text: String, limit: Int) -> String {
        var short = text[...]
        while short.utf8.count > limit { short.removeLast() }
        return String(short)
    }
}
