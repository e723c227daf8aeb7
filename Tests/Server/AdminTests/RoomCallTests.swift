import Access
import Foundation
import HTTP
import Logging
import Primitives
import TestKit
import Testing

@testable import Admin

/// Who may look into rooms and publish to them on the admin port.
@Suite struct RoomCallTests {
    /// A token has a user and roles, separated by spaces.
    private struct Verifier: TokenVerifier {
        func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims {
            let words = String(decoding: token, as: UTF8.self).components(separatedBy: " ")
            var claims = TokenClaims()
            claims.user = Array(words[0].utf8)
            claims.roles = words
            claims.issued = 1
            return claims
        }
    }

    private struct Line: Decodable {
        var event: String
        var what: String
        var user: String
        var status: Int
    }

    private let dispatcher: AdminDispatcher

    init() {
        var routes = AdminRoutes(
            node: "n1",
            metrics: { "" },
            live: { .healthy },
            ready: { _ in .healthy },
            cluster: { (true, "{}") },
            redis: { "{}" },
            status: { "{}" },
            drain: { _ in .done("{}") },
            undrain: { .done("{}") }
        )
        routes.roomCall = { _ in AdminReply(node: "n1", status: 200, contentType: "application/json", body: []) }
        routes.consumers = { _ in .done("{}") }
        dispatcher = AdminDispatcher(routes)
    }

    private func protected(readers: [String] = [], publishers: [String] = []) -> AdminAccess {
        let revocations = Revocations([Array("eve".utf8): 5000])
        return AdminAccess(
            password: "all",
            readPassword: "look",
            operators: AdminAccess.Operators(Verifier(), readRoles: ["viewer"], operateRoles: ["sre"]) { revocations },
            messageReaders: readers,
            messagePublishers: publishers
        )
    }

    private func ask(
        _ line: String,
        _ access: AdminAccess,
        login: String = "nobody",
        headers: String = "",
        body: String = "1",
        audit: AuditLog? = nil
    ) async throws -> AdminReply {
        let text = "\(line) HTTP/1.0\r\nAuthorization: Bearer \(login)\r\n\(headers)\r\n"
        var parser = HTTPRequestParser(requiresHost: false)
        let parsed = try Array(text.utf8).withUnsafeBytes { try parser.parse($0) }
        let head = try #require(parsed)
        let logger = Logger(label: "") { _ in SwiftLogNoOpLogHandler() }
        let handler = AdminHandler(dispatcher: dispatcher, access: access, audit: audit, logger: logger)
        return await handler.answer(head, Array(body.utf8), from: AdminPeer(address: "c"), request: "")
    }

    /// Of reading messages, reading consumers and publishing.
    private func statuses(_ access: AdminAccess, login: String = "nobody", headers: String = "", at node: String = "")
        async throws -> String
    {
        var found: [String] = []
        for route in ["history", "consumers", "publish"] {
            let reply = try await ask("POST \(node)/room/\(route)?room=r", access, login: login, headers: headers)
            found.append(String(reply.status))
        }
        return found.joined(separator: " ")
    }

    @Test func `no password, role or open port has the rights until they are granted`() async throws {
        for login in ["all", "look", "bob sre", "bob viewer"] {
            let found = try await statuses(protected(), login: login)
            #expect(found == "403 403 403", "\(login)")
        }
        let open = try await statuses(AdminAccess(messageReaders: ["password", "role:anonymous"]))
        #expect(open == "403 403 403")
    }

    @Test func `each right reaches only its grantees, and no revoked user`() async throws {
        let access = protected(
            readers: ["read_password", "role:help", "no_password"],
            publishers: ["password", "role:sre"]
        )
        let cases: [(String, String)] = [
            ("look", "200 200 403"), ("all", "403 403 200"), ("bob viewer help", "200 200 403"),
            ("bob sre", "403 403 200"), ("bob sre help", "200 200 200"), ("eve sre help", "401 401 401"),
            ("bob help", "401 401 401"), ("bob viewer password read_password", "403 403 403"), ("x", "401 401 401"),
        ]
        for (login, expected) in cases {
            let found = try await statuses(access, login: login)
            #expect(found == expected, "\(login)")
        }
        let reply = try await ask("GET /whoami", access, login: "look")
        let text = String(decoding: reply.body, as: UTF8.self)
        #expect(text == #"{"permission":"read","user":"","rights":["read_messages"]}"#)
    }

    @Test func `foreign pages and other nodes get nothing, whatever is granted`() async throws {
        let access = AdminAccess(messageReaders: ["no_password"], messagePublishers: ["no_password"])
        let cases: [(String, String)] = [
            ("Host: localhost\r\nOrigin: http://localhost\r\n", "200 200 200"),
            ("Host: localhost\r\nOrigin: http://other.example\r\n", "403 403 403"),
            ("Host: rebound.example\r\nOrigin: http://rebound.example\r\n", "403 403 403"),
        ]
        for (headers, expected) in cases {
            let found = try await statuses(access, headers: headers)
            #expect(found == expected, "\(headers)")
        }
        let forwarded = try await statuses(access, at: "/nodes/n1")
        #expect(forwarded == "400 400 400")
        let read = try await ask("GET /room/history?room=r", access)
        let disguised = try await ask("POST /nodes/n1/consumers", access)
        let relayed = await dispatcher.answerHere(AdminRequest(isPost: true, target: "/room/history?room=r"))
        let found: [UInt16] = [read.status, disguised.status, relayed.status]
        #expect(found == [405, 404, 403])
    }

    @Test func `a message is exactly one JSON value, and every call is audited without it`() async throws {
        let directory = try TemporaryDirectory()
        let path = directory.path + "/audit"
        let log = try AuditLog(path: path, node: "n1", sizeMax: 1 << 20, filesMax: 1) { _ in }
        let access = protected(readers: ["role:sre"], publishers: ["role:sre"])
        let calls: [(String, String)] = [
            ("history?room=r", ""), ("history?room=r&before=x", ""), ("consumers", ""), ("publish?room=r", "[1]"),
            ("publish?room=r", #"1,"channel":"other""#),
        ]
        for (target, body) in calls {
            _ = try await ask("POST /room/" + target, access, login: "bob sre", body: body, audit: log)
        }
        log.flush()
        let text = try withExtendedLifetime(directory) { try String(contentsOfFile: path, encoding: .utf8) }
        let lines: [Line] = try text.split(separator: "\n").map {
            try JSONDecoder().decode(Line.self, from: Data($0.utf8))
        }
        let found: [String] = lines.map { "\($0.event) \($0.user) \($0.status) \($0.what)" }
        let expected: [String] = [
            "query bob 200 /room/history?room=r", "query bob 400 /room/history?room=r&before=x",
            "query bob 400 /room/consumers", "command bob 200 /room/publish?room=r",
            "command bob 400 /room/publish?room=r",
        ]
        #expect(found == expected)
    }

    @Test func `watching needs the right to read, and only its start and its refusals are audited`() async throws {
        let directory = try TemporaryDirectory()
        let path = directory.path + "/audit"
        let log = try AuditLog(path: path, node: "n1", sizeMax: 1 << 20, filesMax: 1) { _ in }
        let access = protected(readers: ["role:sre"], publishers: ["role:viewer"])
        for login in ["bob sre", "al viewer"] {
            for target in ["watch?room=r", "poll?room=r&watch=1f", "poll?room=r"] {
                _ = try await ask("POST /room/" + target, access, login: login, audit: log)
            }
        }
        log.flush()
        let text = try withExtendedLifetime(directory) { try String(contentsOfFile: path, encoding: .utf8) }
        let lines: [Line] = try text.split(separator: "\n").map {
            try JSONDecoder().decode(Line.self, from: Data($0.utf8))
        }
        let found: [String] = lines.map { "\($0.user) \($0.status) \($0.what)" }
        let expected: [String] = [
            "bob 200 /room/watch?room=r", "bob 400 /room/poll?room=r", "al 403 /room/watch?room=r",
            "al 403 /room/poll?room=r&watch=1f", "al 403 /room/poll?room=r",
        ]
        #expect(found == expected)
    }

    @Test func `tags are exactly one JSON value, so that they cannot add fields to a publish`() async throws {
        let access = protected(publishers: ["password"])
        for (tags, status) in [("%7B%7D", 200), ("%7B%7D,%22channel%22:%22other%22", 400)] as [(String, UInt16)] {
            let reply = try await ask("POST /room/publish?room=r&tags=\(tags)", access, login: "all")
            #expect(reply.status == status, "\(tags)")
        }
    }

    @Test func `a room's name has 1 to 255 bytes, and only a publisher may send a mebibyte`() async throws {
        let access = protected(publishers: ["read_password"])
        for (length, status) in [(0, 400), (255, 200), (256, 400)] as [(Int, UInt16)] {
            let room = String(repeating: "r", count: length)
            let reply = try await ask("POST /room/publish?room=\(room)", access, login: "look")
            #expect(reply.status == status, "\(length)")
        }
        let logger = Logger(label: "") { _ in SwiftLogNoOpLogHandler() }
        let handler = AdminHandler(dispatcher: dispatcher, access: access, audit: nil, logger: logger)
        for (login, limit) in [("look", 1_048_576), ("all", 4096)] {
            let text = "POST /room/publish?room=r HTTP/1.0\r\nAuthorization: Bearer \(login)\r\n\r\n"
            var parser = HTTPRequestParser(requiresHost: false)
            let parsed = try Array(text.utf8).withUnsafeBytes { try parser.parse($0) }
            let head = try #require(parsed)
            #expect(handler.bodyLimit(head, nil) == limit)
        }
    }
}
