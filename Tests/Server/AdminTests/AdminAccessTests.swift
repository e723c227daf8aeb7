import Access
import Foundation
import HTTP
import Logging
import Primitives
import Rooms
import TestKit
import Testing

@testable import Admin
@testable import SystemOpenSSL

/// Who the sender of a request is, and what the audit logs say about it.
@Suite struct AdminAccessTests {
    /// A token has a user, roles and the time at which it was issued, separated by spaces.
    private struct Verifier: TokenVerifier {
        func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims {
            let words = String(decoding: token, as: UTF8.self).components(separatedBy: " ")
            var claims = TokenClaims()
            claims.user = Array(words[0].utf8)
            claims.roles = words
            claims.issued = Timestamp(words.last ?? "")
            return claims
        }
    }

    private struct Line: Decodable {
        var what: String
        var refused: String?
        var via: String?
        var count: Int?
    }

    private func lines(_ path: String) throws -> [Line] {
        let text = try String(contentsOfFile: path, encoding: .utf8)
        return try text.split(separator: "\n").map { try JSONDecoder().decode(Line.self, from: Data($0.utf8)) }
    }

    /// A login with a colon has a user and a password. Any other is a bearer token.
    private func head(_ line: String, _ login: String) throws -> HTTPRequestHead {
        let value = login.contains(":") ? "Basic \(Data(login.utf8).base64EncodedString())" : "Bearer \(login)"
        let text = "\(line) HTTP/1.0\r\nAuthorization: \(value)\r\n\r\n"
        var parser = HTTPRequestParser(requiresHost: false)
        let parsed = try Array(text.utf8).withUnsafeBytes { try parser.parse($0) }
        return try #require(parsed)
    }

    @Test func `the highest role counts, a revocation covers what is not newer, and a proven name wins`() throws {
        let revocations = Revocations([Array("ann".utf8): 5000])
        let operators = AdminAccess.Operators(Verifier(), readRoles: ["viewer"], operateRoles: ["sre"]) { revocations }
        let access = AdminAccess(password: "all", readPassword: "look", operators: operators)
        func viewer(_ name: String, age: Int64) -> CertificateHolder {
            CertificateHolder(name: name, organizations: ["viewer"], age: age)
        }
        let cases: [(String, CertificateHolder?, String)] = [
            ("bob viewer sre", nil, "own bob"), ("bob viewer", nil, "read bob"), ("x:bob sre", nil, "monitor "),
            ("ann sre 5000", nil, "monitor "), ("ann sre 5001", nil, "own ann"), ("eve:look", nil, "read eve"),
            ("al", nil, "monitor "), ("all2", nil, "monitor "), ("loo", nil, "monitor "),
            ("", viewer("ann", age: 5), "monitor "), ("", viewer("ann", age: 4), "read ann"),
            ("eve:all", viewer("bob", age: 0), "own bob"), ("eve:look", viewer("bob", age: 0), "read bob"),
        ]
        for (login, certificate, expected) in cases {
            let sender = access.sender(try head("GET /status", login), certificate, at: 10_000)
            let found = "\(sender.permission) \(sender.user)"
            #expect(found == expected, "\(login)")
        }
    }

    @Test func `commands and refusals are audited within bounds, and only owners may send long bodies`() async throws {
        let directory = try TemporaryDirectory()
        let paths = ["audit", "denials"].map { "\(directory.path)/\($0)" }
        let logs = try paths.map { try AuditLog(path: $0, node: "n1", sizeMax: 1 << 20, filesMax: 1) { _ in } }
        var routes = AdminRoutes(node: "n1") { "waiting" }
        routes.consoleFile = { path in
            guard path == "/" else { return nil }
            return (type: "text/html", body: [])
        }
        let operators = AdminAccess.Operators(Verifier(), readRoles: ["viewer"], operateRoles: ["sre"], ownRoles: ["o"])
        let (access, logger) = (AdminAccess(operators: operators), Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
        var handler = AdminHandler(dispatcher: AdminDispatcher(routes), access: access, audit: logs[0], logger: logger)
        handler.denials = logs[1]
        let long = String(repeating: "x", count: 600)
        let cases: [(String, String, String)] = [
            ("GET /", "", "200 4096"), ("POST /", "", "401 4096"), ("POST /backup/rooms", "bob sre", "403 4096"),
            ("POST /\(long)", "", "401 4096"), ("POST /explain", "bob viewer", "503 16384"),
            ("GET /status", "bob viewer", "503 4096"), ("PUT /drain", "bob sre", "405 4096"),
            ("GET /whoami", "bob viewer", "200 4096"), ("POST /nodes/n1/forget?node=n2", "bob sre", "403 4096"),
        ]
        for (line, login, expected) in cases {
            let request = try head(line, login)
            let reply = await handler.answer(request, [], from: AdminPeer(address: "c"), request: "")
            let found = "\(reply.status) \(handler.bodyLimit(request, nil))"
            #expect(found == expected, "\(line)")
        }
        for log in logs { log.flush() }
        let (commands, denials) = try withExtendedLifetime(directory) { (try lines(paths[0]), try lines(paths[1])) }
        let lengths: [Int] = commands.map(\.what.count) + denials.map(\.what.count)
        #expect(lengths == [1, 13, 200, 24, 4, 26, 512, 29])
        #expect(denials.compactMap(\.refused) == ["credentials", "permission", "credentials", "permission"])
    }

    @Test func `an audit log is private, names API keys, counts repeats, and goes on from a rotated file`() throws {
        let directory = try TemporaryDirectory()
        let (path, shop) = (directory.path + "/audit", Identity(key: BackendKey(name: "shop", secret: [1])))
        for isRotated in [true, false] {
            let log = try AuditLog(path: path, node: "n1", sizeMax: 1 << 20, filesMax: 1, countsRepeats: true) { _ in }
            for _ in 0..<2 { log.note(shop, .publish, RoomName("r"), operation: "", refusal: .publishRole) }
            log.flush()
            if isRotated { try FileManager.default.moveItem(atPath: path, toPath: path + ".1") }
        }
        let (found, checked) = (try lines(path), try AuditLog.check([path + ".1", path]))
        let count: Int = found.reduce(0) { $0 + ($1.count ?? 1) }
        #expect(count == 2 && !checked.lacksEarlierLines)
        #expect([found.first?.via, found.first?.refused] == ["api:shop", "publishRole"])
        var status = stat()
        withExtendedLifetime(directory) { _ = stat(path, &status) }
        let permissions = Int(status.st_mode) & 0o777
        #expect(permissions == 0o600)
    }

    @Test func `only the end of a large rotated audit file is kept in memory`() throws {
        let directory = try TemporaryDirectory()
        try directory.write(String(repeating: "{\"earlier\":true}\n", count: 600_000) + "{}\n", to: "audit-20270101")
        let archive = AuditArchive(path: directory.path + "/audit", sizeMax: 100, filesMax: 1, retention: 0)
        let end = try #require(withExtendedLifetime(directory) { archive.newestEnd })
        #expect(end.count <= 4 << 20)
        #expect(end.suffix(4).elementsEqual("\n{}\n".utf8))
    }

    @Test func `an audit file is rotated with its period, and kept for the whole retention`() throws {
        let directory = try TemporaryDirectory()
        let paths = try ["audit", "audit.1"].map { try directory.write("{}\n", to: $0) }
        let written = Date(timeIntervalSince1970: 1050)
        for path in paths { try FileManager.default.setAttributes([.modificationDate: written], ofItemAtPath: path) }
        let archive = AuditArchive(path: paths[0], sizeMax: 100, filesMax: 1, retention: 1000)
        let areDue: [Bool] = [1099, 1100].map { archive.isRotationDue(at: $0) }
        let areKept: [Bool] = [2050, 2051].map { (now: Int) in
            archive.prune(at: now) == 0 && FileManager.default.fileExists(atPath: directory.path + "/audit.1")
        }
        #expect(areDue == [false, true])
        #expect(areKept == [true, false])
    }

    @Test func `audit files are rotated at least daily, and those beyond their space are removed and counted`() throws {
        let directory = try TemporaryDirectory()
        for number in 1...4 { try directory.write("{}\n", to: "audit.\(number)") }
        let archive = AuditArchive(path: directory.path + "/audit", sizeMax: 3, filesMax: 2, retention: 9_000_000)
        withExtendedLifetime(directory) { #expect(archive.prune(at: 0) == 2) }
        #expect(archive.period == 86_400)
    }
}
