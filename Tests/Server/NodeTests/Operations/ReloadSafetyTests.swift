import ClusterConfiguration
import Glibc
import Logging
import TestKit
import Testing

@testable import NodeSettings

/// What a dry run calls a loss, and which files the watcher leaves to the operator.
@Suite struct ReloadSafetyTests {
    private static let secret = "0123456789abcdef0123456789abcdef"
    private static let app = "[[pusher_app]]\nid = 'a'\nkey = 'a'\nsecret = '\(secret)'\n"
    private static let webhook = "[[webhook]]\nname = 'w'\nurl = 'http://127.0.0.1:1'\nsecret = '\(secret)'\n"

    private static func load(_ text: String) throws -> ClusterConfiguration {
        let head = "node = [{ id = 'n1', data_dir = 'unused' }]\n[auth]\ntoken_secret = '\(secret)'\n"
        return try ClusterConfiguration.load(text: head + text, path: "c.toml", environment: [:])
    }

    private func rooms(_ prefix: String, _ lines: String...) -> String {
        (["[[namespace]]", "prefix = '\(prefix)'"] + lines + [""]).joined(separator: "\n")
    }

    private func keys(_ prefix: String, _ lines: String...) -> String {
        (["[[key_category]]", "prefix = '\(prefix)'"] + lines + [""]).joined(separator: "\n")
    }

    private func losses(_ former: String, _ new: String) throws -> String {
        let lines = ReloadLosses(from: try Self.load(former), to: try Self.load(new)).lines
        return lines.joined(separator: "; ").filter { $0 != "\"" }
    }

    /// Why the watcher has not applied the new text, or nil if it has.
    private func objection(_ former: String, _ new: String) throws -> String? {
        let (live, file) = (LiveSettings(try Self.load(former)), try Self.load(new))
        let logger = Logger(label: "n1") { _ in SwiftLogNoOpLogHandler() }
        let reload = ConfigurationReload(of: "n1", live, logger) { file }
        reload.runUnattended { true }
        let reason: String? = live.failures.first?.reason.filter { $0 != "\"" }
        #expect((live.current == file) == (reason == nil), "\(new)")
        reload.run()
        #expect(live.current == file && live.failures.isEmpty, "the operator's reload applies it")
        return reason
    }

    @Test func `every loss is named, and waits for the operator`() throws {
        let table = "keyed = true"
        let cases: [(String, String, String)] = [
            (rooms("a", "editable = true"), rooms("a"), "rooms a: no longer editable, which drops folded messages"),
            (rooms("a"), rooms("a", "class = 'best_effort'"), "rooms a: no longer stored"),
            (rooms("a"), "", "rooms a: publishes of Redis clients are no longer stored"),
            ("", rooms("a", "retention = { count = 5 }"), "rooms a: retention.count from 100000 to 5"),
            ("", "[log]\nretention_time = '1h'", "rooms : retention.time from 1d to 1h"),
            (rooms("a"), rooms("a", "retention = { bytes = '1MiB' }"), "rooms a: retention.bytes from 64MiB to 1MiB"),
            (rooms("a"), rooms("a", "message_ttl = '5s'"), "rooms a: message_ttl from unlimited to 5s"),
            (rooms("a", table), rooms("a", table, "key_ttl = '5s'"), "rooms a: key_ttl from unlimited to 5s"),
            (keys("k", "ttl = '1h'") + keys("k:x"), keys("k", "ttl = '1h'"), "keys k:x: ttl from unlimited to 1h"),
            (keys("k", "max_ttl = '2h'"), keys("k", "max_ttl = '1h'"), "keys k: max_ttl from 2h to 1h"),
            (keys("k"), keys("k", "invalidated_by = ['r']"), "keys k: invalidated by r"),
            (
                keys("k", "depends_on = ['u']", "patterns = ['k:*']"), keys("k", "depends_on = ['u']"),
                "keys k: invalidated by u"
            ),
            (Self.webhook + "room = 'r'", "", "webhook w: its unsent events are no longer sent"),
            (
                Self.webhook + "room = 'r'", Self.webhook + "room = 's'",
                "webhook w: its unsent events are no longer sent"
            ),
        ]
        for (former, new, expected) in cases {
            #expect(try losses(former, new) == expected)
            #expect(try objection(former, new)?.contains(expected) == true, "\(expected)")
        }
    }

    @Test func `changes that lose nothing are not named, and are applied`() throws {
        let hooked = Self.app + "webhook_url = 'http://127.0.0.1:1'"
        let cases: [(String, String)] = [
            ("", Self.app), ("", hooked), (Self.app, hooked), (Self.app, ""),
            (rooms("a"), rooms("a", "editable = true")),
            (rooms("a"), rooms("a", "retention = { count = 0, time = '7d' }")),
            (rooms("a", "class = 'best_effort'"), rooms("a", "retention = { count = 1 }")),
            (keys("k", "ttl = '1h'", "invalidated_by = ['r']"), keys("k", "ttl = '2h'")),
            (Self.webhook + "room = 'r:1'", Self.webhook + "room_prefix = 'r:'"),
            ("", rooms("a", "subscribe_roles = ['*']")), (rooms("a", "subscribe_roles = ['x']"), rooms("a")),
            (rooms("a", "subscribe_roles = ['x']"), rooms("a", "subscribe_roles = ['x', 'y']")),
            (rooms("", "publish_roles = ['*']"), rooms("", "publish_roles = ['*']") + rooms("a", "presence = true")),
        ]
        for (former, new) in cases {
            #expect(try losses(former, new) == "")
            #expect(try objection(former, new) == nil)
        }
    }

    @Test func `the watcher applies no file that ends before a restriction`() throws {
        let (open, staff) = (rooms("", "subscribe_roles = ['*']"), "subscribe_roles = ['staff']\n")
        let allow = "default_access = 'allow'\n"
        // The part that was written, the rest, and what the warning names.
        let cases: [(String, String, String)] = [
            (open, rooms("hr:", staff), "rooms hr:"), (open, rooms("hr:"), "rooms hr:"),
            (allow + rooms("hr:"), staff, "rooms hr:"),
            (allow + rooms("hr:"), "publish_roles = ['staff']", "rooms hr:"),
            (rooms("a", "anonymous_subscribe = true"), staff, "rooms a"),
            ("connect_headers = []\n" + rooms("a", staff), "subscribe_url = 'http://127.0.0.1:1'", "rooms a"),
            (rooms("a", "publish_roles = ['*']", "keyed = true"), "client_key = 'user_id'", "rooms a"),
            (open, Self.app + "room_prefix = 'shop:'", "pusher_app a"),
            (Self.app, "client_events = false", "client_events"),
            ("", "origins = ['https://a.example']", "auth.origins"), ("", "token_audience = 'a'", "token_audience"),
            ("", "default_access = 'deny'", "default_access"),
            ("[[api_key]]\nname = 'k'\nkey = 'k\(Self.secret)'\n", "prefixes = ['a']", "api_key k"),
        ]
        for (written, rest, name) in cases {
            #expect(try objection(written + rest, written)?.contains(name) == true, "\(rest)")
        }
        let parent = allow + rooms("hr:", staff)
        #expect(try objection(parent, parent + rooms("hr:pay:"))?.contains("rooms hr:pay:") == true, "a new table")
    }

    @Test func `a writer is noticed until it closes the file, or the file is replaced`() throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        let path = try folder.write("", to: "c.toml")
        let watch = WriterWatch(path)
        let writers = [open(path, O_WRONLY | O_CLOEXEC), open(path, O_WRONLY | O_CLOEXEC)]
        defer { close(writers[1]) }
        #expect(!watch.hasWriter())
        #expect(write(writers[0], "a", 1) == 1 && watch.hasWriter() && watch.hasWriter())
        close(writers[0])
        // A process that another test is starting may hold the descriptor for a moment.
        for _ in 0..<1000 where watch.hasWriter() { usleep(10_000) }
        #expect(!watch.hasWriter())
        #expect(write(writers[1], "b", 1) == 1 && watch.hasWriter())
        #expect(rename(try folder.write("", to: "new.toml"), path) == 0 && !watch.hasWriter())
    }

    @Test func `a file is read once it has stopped changing, and not applied if it changes meanwhile`() throws {
        var file = SettlingFile()
        let polls: [Int] = [1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 3]
        let settled: [Int] = polls.indices.filter { file.settles(at: [polls[$0]]) }
        #expect(settled == [10])
        let (live, new) = (LiveSettings(try Self.load("")), try Self.load(rooms("a")))
        ConfigurationReload(of: "n1", live, Logger(label: "n1")) { new }.runUnattended { false }
        #expect(live.current != new && live.failures.isEmpty)
    }
}
