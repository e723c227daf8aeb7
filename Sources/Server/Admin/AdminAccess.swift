import Access
import FoundationEssentials
import HTTP
import Primitives
import SystemOpenSSL

/// Who may use the admin port. Requests have a password as `Authorization: Bearer …`, or as `Basic …` with any user, or
/// the token of an operator as `Bearer …`. Operators may also present a certificate when they connect.
package struct AdminAccess: Sendable {
    /// Named operators, whose roles determine what they may do. A token names its roles. Those of a
    /// certificate are the organizations in its subject.
    package struct Operators: Sendable {
        private let verifier: (any TokenVerifier)?
        private let revocations: @Sendable () -> Revocations?
        /// The roles that grant each permission.
        private let roles: [(permission: Permission, names: [String])]

        /// - Parameters:
        ///   - verifier: Nil: there are no tokens.
        ///   - ownRoles: Empty: the `operateRoles`.
        ///   - revocations: Nil while a joining node does not know them.
        package init(
            _ verifier: (any TokenVerifier)?,
            readRoles: [String],
            operateRoles: [String],
            ownRoles: [String] = [],
            revocations: @escaping @Sendable () -> Revocations? = { Revocations() }
        ) {
            self.verifier = verifier
            self.revocations = revocations
            roles = [(.own, ownRoles.isEmpty ? operateRoles : ownRoles), (.operate, operateRoles), (.read, readRoles)]
        }

        fileprivate func sender(token: [UInt8], at time: Timestamp) -> Sender? {
            guard let claims = try? verifier?.verify(token[...], at: time), claims.subscription == nil,
                revocations()?.cover(claims.user, since: claims.issued) != true
            else { return nil }
            return sender(claims.user, claims.roles)
        }

        fileprivate func sender(_ holder: CertificateHolder, at time: Timestamp) -> Sender? {
            let (user, age) = (Array(holder.name.utf8), Timestamp(max(0, holder.age)) * 1000)
            guard revocations()?.cover(user, since: time - min(age, time)) != true else { return nil }
            return sender(user, holder.organizations)
        }

        /// Whoever may have been revoked can only read the node's status, or found the cluster that it waits for.
        fileprivate func limit(_ sender: Sender?, _ head: HTTPRequestHead) -> Sender? {
            guard let sender, revocations()?.isComplete != true, !head.isPath("/bootstrap") else { return sender }
            return Sender(permission: .read, user: sender.user)
        }

        private func sender(_ user: [UInt8], _ own: [String]) -> Sender? {
            guard let permission = roles.first(where: { $0.names.contains(where: own.contains) })?.permission else {
                return nil
            }
            let name = String(decoding: user, as: UTF8.self)
            return Sender(permission: permission, user: name, grantees: own.map { "role:" + $0 })
        }
    }

    /// Who has sent a request.
    struct Sender {
        var permission: Permission
        /// Empty if unknown. Only a token or a certificate proves it, because operators share the password.
        var user = ""
        /// The entries of `admin.read_messages` and `admin.publish_messages` that stand for this sender.
        var grantees: [String] = []
    }

    /// What a request needs, or what its sender may do.
    enum Permission: Int, Comparable, Sendable {
        /// Metrics and health. Monitors and balancers ask for them without a password.
        case monitor
        case read
        /// Requests that change something.
        case operate
        /// Irreversible requests, and those that rotate gossip keys.
        case own

        static func < (one: Permission, other: Permission) -> Bool { one.rawValue < other.rawValue }
    }

    private let password: [UInt8]
    private let readPassword: [UInt8]
    private let operators: Operators?
    private let grants: [(right: RoomCall.Right, grantees: [String])]

    /// An empty string means no password. Without passwords and operators, everybody has every permission.
    package init(
        password: String = "",
        readPassword: String = "",
        operators: Operators? = nil,
        messageReaders: [String] = [],
        messagePublishers: [String] = []
    ) {
        grants = [(.read, messageReaders), (.publish, messagePublishers)]
        self.password = Array(password.utf8)
        self.readPassword = Array(readPassword.utf8)
        self.operators = operators
    }

    /// Whether everybody has every permission.
    var isOpen: Bool { password.isEmpty && readPassword.isEmpty && operators == nil }

    /// What the request for `path` needs. `path` has no `/nodes/<name>` in front.
    static func requiredPermission(isPost: Bool, path: String) -> Permission {
        // A backup contains all messages and password hashes.
        if path.hasPrefix(AdminDispatcher.backup) { return .own }
        // Erasure cannot be undone, and its search tells where a user has published.
        if path.hasPrefix(AdminDispatcher.erasure), path != AdminDispatcher.erasure + "status" { return .own }
        // Nodes send these to each other. They can put anybody into any room.
        if path.hasPrefix(AdminDispatcher.sessions) { return .own }
        // A trace adds load, and its digests could confirm a guessed payload.
        if path == "/trace" || path == "/settings" { return .operate }
        if path == AdminDispatcher.explain || RoomCall.rights[path] != nil { return .read }
        if isPost { return ["/bootstrap", "/forget", "/gossip/keys"].contains(path) ? .own : .operate }
        return path == "/metrics" || path.hasPrefix("/health/") ? .monitor : .read
    }

    func rights(of sender: Sender) -> [RoomCall.Right] {
        grants.filter { grant in grant.grantees.contains { sender.grantees.contains($0) } }.map { $0.right }
    }

    /// A certificate and a password or token may grant different permissions. The higher one applies.
    func sender(_ head: HTTPRequestHead, _ certificate: CertificateHolder?, at time: Timestamp) -> Sender {
        let basic = AdminAccess.basic(head)
        let user = basic.map { String(decoding: $0.user, as: UTF8.self) } ?? ""
        if isOpen { return Sender(permission: .own, user: user, grantees: ["no_password"]) }
        let bearer = head.credentials("bearer").map { Array($0) }
        let holder =
            certificate.flatMap { operators?.limit(operators?.sender($0, at: time), head) }
            ?? Sender(permission: .monitor)
        guard let given = bearer ?? basic?.password, !given.isEmpty else { return holder }
        if Digest.constantTimeEqual(given, password) {
            let name = holder.user.isEmpty ? user : holder.user
            return Sender(permission: .own, user: name, grantees: holder.grantees + ["password"])
        }
        if Digest.constantTimeEqual(given, readPassword) {
            var sender = holder.permission < .read ? Sender(permission: .read, user: user) : holder
            sender.grantees.append("read_password")
            return sender
        }
        guard let bearer, let named = operators?.limit(operators?.sender(token: bearer, at: time), head) else {
            return holder
        }
        return named.permission < holder.permission ? holder : named
    }

    private static func basic(_ head: HTTPRequestHead) -> (user: [UInt8], password: [UInt8])? {
        guard let encoded = head.credentials("basic"), let pair = Data(base64Encoded: Data(encoded)),
            let colon = pair.firstIndex(of: UInt8(ascii: ":"))
        else { return nil }
        return (Array(pair[..<colon]), Array(pair[(colon + 1)...]))
    }
}
