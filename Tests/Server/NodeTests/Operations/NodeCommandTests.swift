import Admin
import EventLoops
import Glibc
import PeerProtocol
import Primitives
import TestKit
import Testing
import Tokens

@testable import Node
@testable import NodeKit

/// How a node answers operators and its supervisor.
@Suite(.ownThread) struct NodeCommandTests {
    /// Expects each outcome to contain the text that is paired with its target. Quotation marks are left out.
    private func expect(_ cases: [(String, String)], _ run: (String, [String: String]) async -> CommandOutcome) async {
        for (target, expected) in cases {
            let words = target.split(separator: " ").map { $0.split(separator: "=", omittingEmptySubsequences: false) }
            let parameters = Dictionary(uniqueKeysWithValues: words.dropFirst().map { (String($0[0]), String($0[1])) })
            let outcome = "\(await run(String(words[0][0]), parameters))".filter { !"\"\\".contains($0) }
            #expect(outcome.contains(expected), "\(target)")
        }
    }

    @Test func `explain takes one client, and names the rule for it`() async throws {
        let secret = "0123456789abcdef0123456789abcdef"
        let setup = try NodeScene().setup(
            """
            namespace = [
                { prefix = 'staff:', subscribe_roles = ['a'], shared_cursor_roles = ['b'] },
                { prefix = 'hook:', publish_url = 'http://127.0.0.1:1/' },
            ]
            [auth]
            token_secret = '\(secret)'
            api_key = 'key-\(secret)'
            default_access = 'deny'
            stage = 'upgrade'
            origins = ['https://example.org']
            """
        )
        let token = try TokenKeys.sign(Array(#"{"sub":"ann","channel":"staff:1","roles":["a"]}"#.utf8), secret: secret)
        let longest = String(repeating: "x", count: 255)
        let cases = [
            ("subscribe room=a who=ann", "invalid(the parameters"), ("fly room=a", "invalid(action"),
            ("subscribe", "invalid(a room"), ("subscribe room=\u{7f}", "invalid(a room"),
            ("subscribe room=\(longest)", "done("), ("subscribe room=\(longest)x", "invalid(a room"),
            ("subscribe room=a roles=a", "invalid(roles"), ("subscribe room=a backend=yes", "invalid(backend"),
            ("subscribe room=a backend=true user=ann", "invalid(give only one"),
            ("subscribe room=a", "false,rule:auth.stage"), ("publish room=a backend=true", "true,rule:auth.api_key"),
            ("history room=#ann user=ann", "true,rule:room"),
            ("history room=a user=ann", "false,rule:auth.default_access"),
            ("publish room=hook:1 user=ann", "true,rule:namespace[prefix hook:].publish_url"),
            ("share-cursor room=staff:1 user=ann roles=b", "false,rule:namespace[prefix staff:].subscribe_roles"),
            ("share-cursor room=staff:1 user=ann roles=a,b", "true,rule:namespace[prefix staff:].shared_cursor_roles"),
            ("token room=staff:1", "true,rule:token"), ("token room=staff:2", "allowed:false"),
            ("token room=staff:1 user=ann", "invalid(give only one"),
        ]
        await expect(cases) { action, parameters in
            let all = parameters.merging(["action": action == "token" ? "subscribe" : action]) { $1 }
            return await AccessQuery.answer(all, token: action == "token" ? Array("\(token)\r\n".utf8) : nil, setup)
        }
    }

    @Test func `a revocation needs a user, and stays unless it is given a period of up to ten years`() async {
        let cases = [
            ("revoke user=", "invalid(whose"), ("revoke user=a", "done(6307200000000)"),
            ("revoke user=a undo=", "done(0)"), ("revoke user=a for=1s", "(1000)"), ("revoke user=a for=0s", "invalid"),
            ("revoke user=a undo=true", "done(0)"), ("revoke user=a undo=False", "done(6307200000000)"),
            ("revoke user=a undo=None", "done(6307200000000)"), ("revoke user=a undo=undefined", "done(6307200000000)"),
            ("revoke user=a undo=1", "done(0)"), ("revoke user=a undo=0", "done(6307200000000)"),
            ("revoke user=a for=forever", "done(6307200000000)"), ("revoke user=a for=", "invalid(for how long"),
            ("revoke user=a for=3660d", "done("), ("revoke user=a for=3661d", "invalid(for how long"),
        ]
        await expect(cases) { await RevocationRequest.run($1) { .done("\($0.period?.milliseconds ?? 0)") } }
    }

    @Test func `commands are validated, and a revocation removes only those that have expired`() async throws {
        let scene = try NodeScene()
        try await scene.serve(scene.setup("cluster = { mode = 'standalone', partitions = 1 }")) { report in
            let (node, records) = (report.node, report.node.records)
            let control = NodeControl(members: node.members, records: records, inboxes: node.inboxes, report: report)
            let hasRecords = try await eventually { await report.status().ready }
            try #require(hasRecords)
            let taken: [(String, Timestamp, Timestamp)] = [("ann", 500, 1 << 60), ("bob", 500, 1), ("ann", 400, 1)]
            for (user, since, until) in taken {
                let row = (user: Array(user.utf8), record: RevocationRecord(since: since, until: until))
                await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
                    records.adopt(revocations: [row]) { _ in continuation.resume() }
                }
            }
            func revoked() -> [String] {
                let revocations = records.revocations.withLock { $0 }
                return ["ann", "bob", "cleo"].filter { revocations.cover(Array($0.utf8), since: 500) }
            }
            #expect(revoked() == ["ann"], "that of bob has ended")
            let cases = [
                ("weight node=n1 weight=0", "invalid(weight"), ("weight node=n1 weight=101", "invalid(weight"),
                ("move node=n1", "invalid(which partition"), ("leave", "invalid(which node"),
                ("promote force=yes", "invalid(force"),
                ("forget node=n9", "invalid(n9 is not"), ("revoke user=cleo for=1h", "done("),
            ]
            await expect(cases) { await control.run($0, $1) }
            #expect(revoked() == ["ann", "cleo"])
            await expect([("revoke user=ann undo=", "done(")]) { await control.run($0, $1) }
            #expect(revoked() == ["cleo"])
            for weight in ["1", "100"] {
                let outcome = await control.run("weight", ["node": "n1", "weight": weight])
                #expect(outcome != .invalid("weight must be 1 to 100"))
            }
        }
    }

    @Test func `only an undo shortens a revocation`() async throws {
        let scene = try NodeScene()
        let setup = try scene.setup("cluster = { mode = 'standalone', partitions = 1 }")
        try await scene.serve(setup, awaitsCluster: true) { report in
            let (node, records) = (report.node, report.node.records)
            let control = NodeControl(members: node.members, records: records, inboxes: node.inboxes, report: report)
            let ann = Array("ann".utf8)
            func days(after commands: String...) async -> UInt64? {
                await expect(commands.map { ("revoke user=ann \($0)", "done(") }) { await control.run($0, $1) }
                let record: RevocationRecord? = records.revocations.withLock { $0.table[ann] }
                return record.map { ($0.until - $0.since + 43_200_000) / 86_400_000 }
            }
            #expect(await days(after: "for=90d", "for=1d") == 90)
            #expect(await days(after: "", "for=1d") == 73_000)
            let now = WallClock.now()
            let fromRedis = (user: ann, record: RevocationRecord(since: now + 1000, until: now + 2000))
            await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
                records.adopt(revocations: [fromRedis]) { _ in continuation.resume() }
            }
            #expect(await days() == 73_000, "nor does a takeover")
            #expect(await days(after: "undo=1", "for=1d") == 1)
        }
    }

    @Test func `a node is isolated while the cluster's records say so, also after a restart`() async throws {
        let scene = try NodeScene()
        let text = "cluster = { mode = 'standalone', partitions = 1 }"
        try await scene.serve(scene.setup(text), awaitsCluster: true) { report in
            #expect(!report.node.setup.isolation.isOn)
            _ = await report.node.records.change([.isolation(true)])
            #expect(report.node.setup.isolation.isOn)
        }
        try await scene.serve(scene.setup(text), awaitsCluster: true) { report in
            let node = report.node
            let isIsolated = try await eventually { node.setup.isolation.isOn }
            #expect(isIsolated && !node.mayDialRegion)
            let control = NodeControl(
                members: node.members,
                records: node.records,
                inboxes: node.inboxes,
                report: report
            )
            await expect([("activate", "done("), ("activate", "done(")]) { await control.run($0, $1) }
            #expect(node.setup.isolation.refusal == nil && node.mayDialRegion)
        }
    }

    @Test func `a drain is announced, can be undone until the node stops, and then is hastened`() async throws {
        let scene = try NodeScene()
        let setup = try scene.setup()
        let leads = Shared<[Bool]>([])
        let drains = Shared<[Bool]>([])
        let drain = NodeDrain(
            edges: [],
            leadership: NodeDrain.Leadership(
                left: { 0 },
                resign: { leads.change { $0.append(false) } },
                standAgain: { leads.change { $0.append(true) } },
                isAlone: { false }
            ),
            hasUnsaved: { false },
            settings: setup.configuration.drain,
            name: "n1",
            events: EventLog(setup),
            logger: setup.logger,
            announce: { isDraining in drains.change { $0.append(isDraining) } }
        )
        let cases = [
            ("drain budget=3601s", "invalid(budget"), ("drain budget=soon", "invalid(budget"), ("undrain", "serving"),
            ("drain", "budgetMilliseconds:30000,"), ("drain budget=5s", "budgetMilliseconds:30000,"),
            ("undrain", "serving"), ("drain budget=1h", "budgetMilliseconds:3600000,"),
        ]
        await expect(cases) { command, parameters in
            guard command == "drain" else { return await drain.cancel() }
            return await drain.begin(budget: parameters["budget"])
        }
        let readiness = await drain.readiness { .healthy }
        await drain.finish {}
        let report = await drain.report()
        let outcome = await drain.cancel()
        let budget: UInt64 = report?.budgetMilliseconds ?? .max
        #expect(budget < 3_600_000)
        #expect(readiness == .unhealthy("draining"))
        #expect(outcome == .refused("the node is stopping"))
        #expect(drains.value == [true, false, true])
        withExtendedLifetime(scene) { #expect(leads.value == [false, true, false]) }
    }

    @Test func `a node whose file names its cluster does not found another`() async throws {
        let text = "gossip.discovery = 'localhost'\ncluster.id = '00000000-0000-0001-0000-000000000002'"
        try await NodeScene().run(text) { node in
            let founding = FoundingRequest(node, await StopRequest(node.logger, handlesSignals: false))
            let cases = [("bootstrap nodes=0", "invalid("), ("bootstrap nodes=1", "refused(cluster.id")]
            await expect(cases) { await founding.answer($1) }
        }
    }

    @Test("systemd is told when the node is up and when it stops")
    func systemd() async {
        // In a separate process, no other test sees the variable.
        await #expect(processExitsWith: .success) {
            let name = "vencejo-\(getpid())"
            let listener = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
            // The address family, and a name in the abstract namespace.
            let address = withUnsafeBytes(of: sa_family_t(AF_UNIX)) { Array($0) } + Array("\0\(name)".utf8)
            _ = address.withUnsafeBytes {
                bind(listener, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
            }
            setenv("NOTIFY_SOCKET", "@" + name, 1)
            Systemd.reportUp()
            Systemd.reportStopping()
            for expected in ["READY=1\nSTATUS=Running", "STOPPING=1\nSTATUS=Draining"] {
                var bytes = [UInt8](repeating: 0, count: 64)
                let count = recv(listener, &bytes, 64, Int32(MSG_DONTWAIT))
                guard bytes.prefix(max(0, count)).elementsEqual(expected.utf8) else { exit(1) }
            }
        }
    }

    @Test func `a probe is given up after two seconds, and a change of the records after five`() async throws {
        let scene = try NodeScene()
        let ended = Shared<[String]>([])
        try await scene.serve(scene.setup("cluster = { mode = 'standalone', partitions = 1 }"), awaitsCluster: true) {
            report in
            let node = report.node
            // No answer can arrive within this one call.
            let call = ShardRuntime.Message.call { (runtime: ShardRuntime) in
                let before = MonotonicClock.now()
                runtime.probe.start(owners: [PartitionID(0): node.identity.node]) { problem in
                    ended.change { $0.append(problem?.isLost == true ? "lost" : "back") }
                }
                node.records.change(takeover: nil, by: runtime) { outcome in
                    if case .failed = outcome { ended.change { $0.append("failed") } }
                }
                let after = MonotonicClock.now()
                runtime.probe.tick(before + Interval.milliseconds(1999))
                node.records.tick(before + Interval.milliseconds(4999), runtime)
                ended.change { $0.append("waiting") }
                runtime.probe.tick(after + Interval.seconds(2))
                node.records.tick(after + Interval.seconds(5), runtime)
            }
            node.inboxes.post(call, to: 0)
            _ = await report.ready()
        }
        withExtendedLifetime(scene) { #expect(ended.value == ["waiting", "lost", "failed"]) }
    }
}
