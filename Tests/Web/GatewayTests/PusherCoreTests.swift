import ClientProtocol
import Gateway
import HTTP
import Rooms
import Testing

@testable import Sessions

@Suite struct PusherCoreTests {
    @Test("a user stays in a presence channel until its last connection leaves, also while it moves to another node")
    func roster() {
        func tab(_ number: UInt8) -> PresenceMember { PresenceMember(client: [number], user: [7], since: 0) }
        var roster = PusherRoster()
        let steps: [[PresenceEvent]] = [
            [.joined(tab(1)), .joined(tab(2))], [.left(tab(1))], [.left(tab(2)), .joined(tab(3))], [.left(tab(3))],
        ]
        let changes = steps.map { roster.apply($0) }
        let expected: [[PusherRoster.Change]] = [[.added(PusherUser(id: [7]))], [], [], [.removed([7])]]
        #expect(changes == expected)
    }

    @Test(
        "a signature is valid for ten minutes either way, and only for its method, path and parameters",
        arguments: [
            ("GET /apps/1/a%40b?", 400, true), ("GET /apps/1/a@b?", 1600, true), ("GET /apps/1/a@b?", 1601, false),
            ("GET /apps/1/a@b?", 399, false), ("POST /apps/1/a@b?", 1000, false), ("GET /apps/1/a?", 1000, false),
            ("GET /apps/1/a@b?info=c&", 1000, false),
        ]
    )
    func signatures(_ start: String, _ seconds: Int, _ isValid: Bool) throws {
        let secrets = PusherSecrets("secret")
        let app = PusherApp(PusherApp.Settings(id: "1", key: "k", roomPrefix: ""), signer: secrets)
        let signature = try secrets.signature(
            of: Array("GET\n/apps/1/a@b\nauth_key=k&auth_timestamp=1000&info=a,b".utf8)
        )
        let query = "info=a%2Cb&auth_signature=\(signature)&auth_timestamp=1000&auth_key=k"
        var parser = HTTPRequestParser(byteLimit: 1024)
        let parsed = try Array("\(start)\(query) HTTP/1.1\r\nHost: h\r\n\r\n".utf8).withUnsafeBytes {
            try parser.parse($0)
        }
        let head = try #require(parsed)
        let request = try? PusherSignedRequest(head, to: app, at: UInt64(seconds) * 1000)
        #expect((request != nil) == isValid)
    }
}
