import FoundationEssentials
import HTTP
import JSON
import Logging
import Primitives
import SystemOpenSSL

/// Who is at the other end of a connection to the admin port.
struct AdminPeer: Sendable {
    var address: String
    /// Nil: the client presented no certificate.
    var certificate: CertificateHolder?
}

/// Answers the HTTP requests that arrive at this node's admin port, if their senders may make them, and logs commands.
struct AdminHandler: Sendable {
    let dispatcher: AdminDispatcher
    let access: AdminAccess
    /// Nil: commands are only in the node's log.
    let audit: AuditLog?
    var auditsReads = false
    var denials: AuditLog?
    let logger: Logger

    /// `request` is the id of the request.
    func answer(
        _ head: HTTPRequestHead,
        _ body: [UInt8],
        from client: AdminPeer,
        request: String
    ) async -> AdminReply {
        // Without the body, which may have a key.
        let target = AdminHandler.target(head)
        // The console's files need no permission: they contain no data, and one of them asks for the password.
        if head.method == .get || head.method == .head, let file = dispatcher.consoleFile(target) { return file }
        let time = Timestamp(Date().timeIntervalSince1970 * 1000)
        let sender = access.sender(head, client.certificate, at: time)
        let reply = await answer(head, body, sender, at: client.address)
        let route = AdminHandler.path(of: target)
        let right = RoomCall.rights[route]
        let isCommand = head.method == .post && route != AdminDispatcher.explain && right != .read
        if reply.status == 401 || reply.status == 403 {
            let (refusal, user) = reply.status == 401 ? ("credentials", "") : ("permission", ", user \(sender.user)")
            // Without the query, which may have a token.
            let path = AdminDispatcher.parts(of: target).path
            denials?.note(refusal: refusal, "\(client.address)\(user): \(path)", via: "admin")
        }
        let isAuditedRead = auditsReads && AdminHandler.requiredPermission(target, isPost: false) > .monitor
        let continuesWatch = route == RoomCall.poll && reply.status == 200
        guard isCommand || isAuditedRead || right != nil && !continuesWatch else { return reply }
        if isCommand {
            logger.notice(
                "command of an operator",
                metadata: [
                    "command": "\(target)", "client": "\(client.address)", "request": "\(request)",
                    "status": "\(reply.status)",
                ]
            )
        }
        let isUnauthenticated = reply.status == 401
        let what = isUnauthenticated ? String(target.prefix(200)) : target
        var entry = AuditLog.Entry(isCommand ? .command : .query, what: what, client: client.address)
        // After a failed login, the user name may be a password typed into the wrong field.
        if !isUnauthenticated { entry.user = sender.user }
        entry.request = request
        entry.status = reply.status
        audit?.write(entry)
        return reply
    }

    /// Only an operator who publishes or restores rooms may send a long body.
    func bodyLimit(_ head: HTTPRequestHead, _ certificate: CertificateHolder?) -> Int {
        let target = AdminHandler.target(head)
        let path = AdminDispatcher.parts(of: target).path
        // A token may be as long as the head of a request.
        if path == AdminDispatcher.explain { return 16 << 10 }
        let publishes = RoomCall.rights[path] == .publish
        guard publishes || target == AdminDispatcher.rooms else { return AdminRequest.portBodyLimit }
        let sender = access.sender(head, certificate, at: Timestamp(Date().timeIntervalSince1970 * 1000))
        if publishes { return access.rights(of: sender).contains(.publish) ? 1 << 20 : AdminRequest.portBodyLimit }
        // It has to hold the largest entry of a log.
        return sender.permission == .own ? 17 << 20 : AdminRequest.portBodyLimit
    }

    private static func target(_ head: HTTPRequestHead) -> String {
        var target = String(decoding: head.rawPath, as: UTF8.self)
        if let query = head.rawQuery { target += "?" + String(decoding: query, as: UTF8.self) }
        return target
    }

    private static func requiredPermission(_ target: String, isPost: Bool) -> AdminAccess.Permission {
        AdminAccess.requiredPermission(isPost: isPost, path: path(of: target))
    }

    /// The path at the node that answers.
    private static func path(of target: String) -> String {
        AdminDispatcher.parts(of: AdminDispatcher.forwarded(target)?.target ?? target).path
    }

    private func answer(_ head: HTTPRequestHead, _ body: [UInt8], _ sender: AdminAccess.Sender, at address: String)
        async -> AdminReply
    {
        let target = AdminHandler.target(head)
        let isPost = head.method == .post
        guard isPost || head.method == .get || head.method == .head else {
            return dispatcher.notAllowed(AdminDispatcher.parts(of: target).path)
        }
        if isPost, let reason = BrowserPolicy.refusal(ofPost: head, portIsOpen: access.isOpen) {
            return dispatcher.refusal(403, reason)
        }
        let permission = sender.permission
        guard permission >= AdminHandler.requiredPermission(target, isPost: isPost) else {
            switch permission {
            case .monitor:
                return dispatcher.refusal(401, "this needs admin.password, or the token or certificate of an operator")
            case .read:
                return dispatcher.refusal(
                    403,
                    "you may only read; commands need admin.password, or a role that permits them"
                )
            case .operate, .own:
                return dispatcher.refusal(403, "this needs admin.password, or one of admin.own_roles")
            }
        }
        if !isPost, AdminDispatcher.parts(of: target).path == "/whoami" {
            let rights: [String] = access.rights(of: sender).map(\.rawValue)
            let json = #"{"permission":"\#(permission)","user":\#(json: sender.user),"rights":\#(json: rights)}"#
            return dispatcher.reply(200, json)
        }
        if let right = RoomCall.rights[AdminHandler.path(of: target)] {
            // Reads too, so that `BrowserPolicy` keeps foreign pages from them.
            guard isPost else { return dispatcher.notAllowed(AdminHandler.path(of: target)) }
            guard access.rights(of: sender).contains(right) else {
                return dispatcher.refusal(403, "this needs a grant in admin.\(right.rawValue) of this node")
            }
            return await dispatcher.answerRoomCall(target, body: body, user: sender.user, address: address)
        }
        let type = head.fields.text("content-type") ?? ""
        let request = AdminRequest(isPost: isPost, target: target, contentType: type, body: body)
        var reply = await dispatcher.answer(request)
        // Only this node knows who has asked, so it also redacts what other nodes answer.
        if permission == .monitor, AdminHandler.path(of: target) == "/health/cluster" {
            reply.body = PublicStatus.redact(reply.body)
        }
        return reply
    }
}
