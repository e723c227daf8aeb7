import ClusterConfiguration
import CommandKit
import Foundation
import Primitives
import TestKit
import Testing

@testable import AdminClient
@testable import Doctor
@testable import VencejoClient
@testable import vencejo

@Suite struct ToolPartsTests {
    @Test("sizes and times of day are rounded and padded")
    func texts() {
        let sizes: [Int] = [1023, 1024, 1126, 1 << 20, 3 << 29, 1 << 50]
        let wanted = ["1023 B", "1.0 KiB", "1.1 KiB", "1.0 MiB", "1.5 GiB", "1024.0 TiB"]
        #expect(sizes.map(SizeText.short) == wanted)
        let times: [UInt64] = [86_399_999, 122_949_007]
        #expect(times.map(TimeText.utc) == ["23:59:59.999", "10:09:09.007"])
    }

    @Test("a failure says whether the request may have taken effect")
    func failures() {
        let uncertain: [ClientFailure] = [.connectionLost, .timeout, .disconnected(code: 1, reason: "a")]
        let certain: [ClientFailure] = [.refused(code: 1, reason: "a"), .tooManyRequests, .unreachable("a")]
        let found = (uncertain + certain).filter { FailureText.describe($0).hasSuffix("may have taken effect") }
        #expect(found == uncertain)
        let errors = [true, false].map {
            FailureText.describe(ClientFailure.server(code: 7, message: "a", isTemporary: $0))
        }
        #expect(errors == ["error 7: a (temporary: try again)", "error 7: a"])
    }

    @Test("a message is printed with its position and id only if it has them")
    func messages() {
        let stored = ReceivedMessage(room: "r", offset: 1, epoch: 10, data: [55], id: [105], time: 2, tags: [])
        let live = ReceivedMessage(room: "r", offset: 0, epoch: 0, data: [55], id: [], time: 2, tags: [])
        let lines: [String] = [stored, live].flatMap { [MessageLine.text($0), MessageLine.json($0)] }
        let full = #"{"room":"r","offset":1,"epoch":"\#(EpochText.of(10))","id":"i","time":2,"data":7}"#
        #expect(lines == ["1\t7", full, "7", #"{"room":"r","time":2,"data":7}"#])
    }

    @Test("a change is printed as what it is, and a row with its key")
    func changes() {
        let cases: [(change: ReceivedMessage.Change, text: String, fields: String)] = [
            (.edit(message: 1), "edits message 1: 7", #""change":{"kind":"edit","message":1}"#),
            (.append(message: 1), "appends to message 1: 7", #""change":{"kind":"append","message":1}"#),
            (.remove(message: 1), "removes message 1", #""change":{"kind":"remove","message":1}"#),
            (.remove(message: 2), "erased", #""change":{"kind":"remove","message":2}"#),
            (.setRow(key: "a\"\n"), #"sets row "a\"\n": 7"#, #""key":"a\"\n""#),
            (.removeRow(key: "k"), #"removes row "k""#, #""key":"k","removed":true"#),
        ]
        for (change, text, fields) in cases {
            var message = ReceivedMessage(room: "r", offset: 2, epoch: 1, data: [55], id: [], time: 3, tags: [])
            (message.change, message.tags) = (change, Array(#"{"a":"b"}"#.utf8))
            #expect(MessageLine.text(message) == "2\t" + text)
            #expect(MessageLine.json(message).hasSuffix(fields + #","tags":{"a":"b"},"time":3,"data":7}"#))
        }
    }

    @Test("commands use TLS for other machines if it is required, and the strongest password that they have")
    func addresses() {
        var configuration = ClusterConfiguration()
        for host in ["127.0.0.1", "2001:db8::1"] {
            var node = ClusterConfiguration.Node()
            node.host = host
            configuration.nodes.append(node)
        }
        let plain = configuration.gatewayURLs
        configuration.tls.isRequired = true
        let bases = ["ws://127.0.0.1", "ws://[2001:db8::1]", "ws://127.0.0.1", "wss://[2001:db8::1]"]
        let urls: [String] = bases.map { $0 + ":8000/connection/websocket" }
        let found: [String] = plain + configuration.gatewayURLs
        #expect(found == urls)

        configuration.admin.host = "::"
        configuration.admin.needsTLS = true
        configuration.admin.readPassword = Secret("read")
        var clients: [AdminClient?] = [AdminClient(configuration, configuration.nodes[0])]
        configuration.admin.password = Secret("write")
        clients.append(AdminClient(configuration, configuration.nodes[1]))
        clients += [AdminClient(address: "[::1]:65535"), AdminClient(address: "a:0")]
        let wanted: [AdminClient?] = [
            AdminClient(host: "127.0.0.1", port: 9000, password: Secret("read")),
            AdminClient(host: "2001:db8::1", port: 9000, password: Secret("write"), identity: TLSIdentity()),
            AdminClient(host: "::1", port: 65535), nil,
        ]
        #expect(clients == wanted)
        configuration.admin.clientCertificate = "operator.crt"
        #expect(TLSIdentity(configuration.admin, "127.0.0.1") != nil)
    }

    @Test("an answer is complete at its length, or without one when the connection ends")
    func answers() {
        func body(_ rest: String, atEnd: Bool) -> String? {
            ResponseCollector.parse(Array(("HTTP/1.1 200 OK\r\n" + rest).utf8), atEnd: atEnd)?.text
        }
        let found: [String?] = [
            body("Content-Length: 2\r\n\r\na", atEnd: true), body("Content-Length: 2\r\n\r\nabc", atEnd: false),
            body("\r\nabc", atEnd: false), body("\r\nabc", atEnd: true),
        ]
        let wanted: [String?] = [nil, "ab", nil, "abc"]
        #expect(found == wanted)
    }

    @Test("only data directories are deleted, and nothing that their links lead to")
    func deletion() throws {
        let directory = try TemporaryDirectory()
        defer { withExtendedLifetime(directory) {} }
        let root = directory.path
        for name in ["data/wal/1", "data/meta", "logs/wal", "notes/meta"] { try directory.write("", to: name) }
        try FileManager.default.createSymbolicLink(atPath: root + "/data/link", withDestinationPath: root + "/logs")
        try DirectoryTree.make(root + "/empty")
        let mode = try FileManager.default.attributesOfItem(atPath: root + "/empty")[.posixPermissions] as? NSNumber
        let accessOfOthers: Int = (mode?.intValue ?? 7) & 7
        #expect(accessOfOthers == 0)
        let removed = ["data", "empty", "missing", "logs", "notes"].filter { DirectoryTree.removeData("\(root)/\($0)") }
        #expect(removed == ["data", "empty", "missing"])
        #expect(!DirectoryTree.removeData(root + "/notes/meta"), "it exists, but cannot be listed")
        let left = try FileManager.default.subpathsOfDirectory(atPath: root).sorted()
        #expect(left == ["logs", "logs/wal", "notes", "notes/meta"])
    }

    @Test("the doctor's table numbers each fix once, and leaves out those of passed checks")
    func doctorReport() {
        let check = Check("a", "b")
        let findings = [
            check(.ok, "c", fix: "unneeded"), check(.failed, "d", fix: "one"), check(.warning, "e", fix: "two"),
            check(.failed, "f", fix: "one"),
        ]
        let wanted = """
            CHECK  SUBJECT  RESULT       DETAIL
            a      b        ok           c
            a      b        failed [1]   d
            a      b        warning [2]  e
            a      b        failed [1]   f

            Fixes:
            [1] one
            [2] two

            Node n1, as user u. ok: 1, warning: 1, failed: 2, unchecked: 0
            """
        #expect(DoctorReport(node: "n1", user: "u", findings: findings).lines.joined(separator: "\n") == wanted)
    }

    @Test("the doctor asks for the kernel limits that the configuration needs, and for no more")
    func kernelLimits() {
        func fixes(shortBy missing: UInt64) -> [String] {
            let values: [String: [UInt64]] = [
                "net.ipv4.tcp_rmem": [1, 2, 1_048_576 - missing], "net.ipv4.tcp_wmem": [3, 4, 1_048_576 - missing],
                "fs.file-max": [120_000 - missing], "net.netfilter.nf_conntrack_max": [120_000 - missing],
                "net.ipv4.ip_local_port_range": [1, 10_000 - missing],
            ]
            let checks = KernelChecks(configuration: ClusterConfiguration()) { values[$0] ?? [] }
            return checks.sysctls.compactMap(\.fix).map { $0.components(separatedBy: "'")[1] }
        }
        let wanted = [
            "net.ipv4.tcp_rmem=1 2 1048576", "net.ipv4.tcp_wmem=3 4 1048576", "fs.file-max=120000",
            "net.netfilter.nf_conntrack_max=120000", "net.ipv4.ip_local_port_range=32768 60999",
        ]
        #expect(fixes(shortBy: 0).isEmpty)
        #expect(fixes(shortBy: 1) == wanted)
    }
}
