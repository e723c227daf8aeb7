import AdminClient
import BackupEngine
import Broker
import EventLoops
import Foundation
import Primitives
import RESP
import Rooms
import ServerKit
import Testing
import VencejoClient

@testable import Restore
@testable import vencejo

extension RealProcesses {
    /// Drills and `restore --rooms` with every kind of state.
    @Suite(.timeLimit(.minutes(5))) struct RestoreKindsTests {
        private static let sections = """
            [lifecycle]
            room = "$lifecycle"
            [[namespace]]
            prefix = "board"
            keyed = true
            [[namespace]]
            prefix = "slow"
            publish_rate = 20
            publish_burst = 2
            anonymous_subscribe = true
            anonymous_publish = true
            [[namespace]]
            prefix = "brief"
            retention = { time = "1s" }
            anonymous_subscribe = true
            [[namespace]]
            prefix = "few"
            retention = { count = 3, bytes = 1048576 }
            """

        @discardableResult
        private func call(_ cluster: ProcessCluster, _ method: String, _ room: String, _ more: String = "") async throws
            -> String
        {
            let text = try await cluster.post(
                0,
                "/api/" + method,
                #"{"channel":"\#(room)"\#(more)}"#,
                headers: [("X-API-Key", "backend")]
            ).text
            #expect(text.contains("result"), "\(method): \(text)")
            return text
        }

        private func report(_ cluster: ProcessCluster, _ folder: String, _ more: String...) async throws -> [String:
            Int]
        {
            let text = try await cluster.succeed(
                ["restore", "--json", "--work", cluster.directory] + BackupFiles.list(folder) + more
            )
            let line = try #require(text.split(separator: "\n").first { $0.hasPrefix("{") })
            return try #require(try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
                .compactMapValues { $0 as? Int }
        }

        @Test("a drill passes with a lifecycle room and with expired data, and counts every kind of state")
        func drill() async throws {
            try await ProcessCluster.runForBackups(Self.sections) { cluster, folder in
                let client = try await cluster.client(0)
                var events = client.subscribe("orders", SubscriptionOptions(acknowledgement: .init(cursor: "worker")))
                    .makeAsyncIterator()
                _ = await events.next()
                try await call(cluster, "publish", "orders", #","data":1,"idempotency_key":"k""#)
                if case .message(let message)? = await events.next() {
                    try await client.acknowledge("orders", RoomPosition(epoch: message.epoch, offset: 1))
                }
                try await call(cluster, "map_publish", "board", #","key":"k","data":1"#)
                _ = try await cluster.admin(0).post("/revoke?user=bob")
                let redis = try await RedisSocket.connect(cluster.nodes[0].resp)
                let replies = try await redis.pipeline([
                    ["SET", "stays", "1"], ["SET", "goes", "1", "PX", "900"], ["HSET", "hash", "a", "1", "b", "2"],
                    ["HPEXPIRE", "hash", "900", "FIELDS", "1", "a"],
                    ["FUNCTION", "LOAD", "#!lua name=a\nredis.register_function('f', function() return 1 end)"],
                    ["ACL", "SETUSER", "default", "resetpass", ">word"],
                ])
                #expect(replies.allSatisfy { $0.errorText == nil })
                redis.close()
                for delay in [0, 900, 600_000] {
                    try await call(cluster, "publish", "brief", #","data":1,"delay_ms":\#(delay)"#)
                }
                try await cluster.succeed(["backup", "--to", folder])
                await client.close()
                try await Task.sleep(for: .seconds(1))
                let counts = try await report(cluster, folder, "--drill")
                for kind in StateKind.allCases { #expect(counts[kind.rawValue] ?? 0 > 0, "\(kind)") }
            }
        }

        @Test("a drill names the kind of state that differs")
        func differences() throws {
            func inventory(due: Timestamp?) throws -> StateInventory {
                var (state, effects) = (PartitionState(partition: PartitionID(rawValue: 0)), [PartitionState.Effect]())
                var batch = RoomEntryWriter(timestamp: 77)
                if let due {
                    let operation = RoomOperation.schedule(
                        RoomName("a"),
                        ScheduledMessage(id: [1], due: due, body: [1]),
                        delay: 0
                    )
                    batch.publish(
                        relay: RelayID(rawValue: 1),
                        sequence: 0,
                        acknowledgedBelow: 0,
                        command: operation.encoded()[...]
                    )
                }
                try state.apply(index: 1, data: batch.bytes, into: &effects)
                var inventory = StateInventory(horizon: 0)
                inventory.add(.rooms(state))
                return inventory
            }
            let backup = try inventory(due: 500)
            #expect(try inventory(due: 500).differences(from: backup).isEmpty)
            #expect(try inventory(due: nil).differences(from: backup) == ["0 scheduled messages, the backup has 1"])
            #expect(
                try inventory(due: 501).differences(from: backup) == [
                    "the scheduled messages differ from those of the backup"
                ]
            )
        }

        @Test("rooms of any name get their messages, schedules and keys back byte for byte, and only once")
        func unchanged() async throws {
            try await ProcessCluster.runForBackups(Self.sections) { cluster, folder in
                let rooms = AdminRooms([cluster.admin(0)])
                let sender = MessageBody.Sender(user: [0x61], client: [0x62], info: [0x31])
                let tagged = MessageBody(payload: [0x31], tags: Array(#"{"t":"1"}"#.utf8)[...], sender: sender)
                let binary = MessageBody(payload: ArraySlice(repeating: 0xff, count: 30_000), isJSON: false)
                var row = tagged
                row.key = [0x6b]
                let contents: [RoomName: [MessageBody]] = [
                    RoomName("slow"): Array(repeating: tagged, count: 250), RoomName("#ann"): [binary, tagged],
                    RoomName([0xff, 0x20, 0]): [tagged], RoomName("a\nb"): [binary], RoomName("board"): [row],
                ]
                for (room, messages) in contents {
                    let commands = messages.map {
                        Rooms.PublishCommand(
                            room: room,
                            body: $0.encoded()[...],
                            terms: $0.key.map { _ in TableTerms() }
                        )
                    }
                    _ = try await rooms.call(.publish(commands))
                }
                let unstored = Rooms.PublishCommand(room: RoomName("best:a"), body: tagged.encoded()[...])
                await #expect(throws: RoomRefusal.self) { try await rooms.call(.publish([unstored])) }
                let few = try await rooms.call(.history(RoomName("few"), after: 0, limit: 1))
                #expect([few.retentionCount, few.retentionBytes] == [3, 1_048_576])
                try await call(cluster, "publish", "later", #","data":1,"delay_ms":600000,"idempotency_key":"k""#)
                let schedule = try await call(cluster, "scheduled", "later")
                try await cluster.succeed(["backup", "--to", folder])
                await cluster.kill(0)
                try FileManager.default.removeItem(atPath: cluster.nodes[0].data)
                _ = try await cluster.startForBackups()

                func restored() async throws -> [Int?] {
                    let counts = try await report(cluster, folder, "--rooms", "*")
                    for (room, messages) in contents {
                        let page = try await rooms.call(.history(room, after: 0, limit: .max))
                        let isEqual = try page.publications.map { try MessageBody(decoding: $0.body) } == messages
                        #expect(isEqual, "\(room)")
                    }
                    #expect(try await call(cluster, "scheduled", "later") == schedule)
                    return ["messages_back", "scheduled_back", "table_keys_back"].map { counts[$0] }
                }
                #expect(try await restored() == [254, 1, 1])
                #expect(try await restored() == [0, 0, 0])
                try await call(cluster, "history_remove", "slow")
                try await call(cluster, "unschedule", "later", #","schedule_id":"k""#)
                #expect(try await restored() == [250, 1, 0])
            }
        }

        @Test("without an admin port, which knows what has been erased, no room is restored")
        func withoutAdminPort() async throws {
            try await ProcessCluster.runForBackups(Self.sections) { cluster, folder in
                try await call(cluster, "publish", "slow", #","data":"erase me""#)
                try await cluster.succeed(["backup", "--to", folder])
                try await call(cluster, "message_erase", "slow", #","offset":1"#)
                let restore = ["restore", "--rooms", "slow", "--work", cluster.directory] + BackupFiles.list(folder)
                let refused = try await cluster.command(restore, try cluster.withoutAdminPorts())
                #expect(refused.exit == .code(1) && refused.text.contains("not done"), "\(refused)")
                #expect(try await !call(cluster, "history", "slow", #","limit":-1"#).contains("erase me"))
                await cluster.kill(0)
                try await cluster.fail(restore, saying: "not done: ")
            }
        }

        @Test("messages come back from a backup that is older than their retention")
        func old() async throws {
            try await ProcessCluster.runForBackups(Self.sections) { cluster, folder in
                try await call(cluster, "publish", "slow", #","data":1"#)
                try await cluster.succeed(["backup", "--to", folder])
                let client = try await cluster.client(0)
                var events = client.subscribe("brief").makeAsyncIterator()
                _ = await events.next()
                try await call(cluster, "publish", "brief", #","data":1"#)
                var accepted: UInt64 = 0
                if case .message(let message)? = await events.next() { accepted = message.time }
                await client.close()
                try #require(accepted > 0)
                // The message may have expired by the next whole second.
                let now = accepted + 100
                let moment = "\(UTCText.of(now).dropLast()).\(String(1000 + now % 1000).dropFirst())Z"
                try await Task.sleep(for: .milliseconds(1200))
                try await cluster.succeed(["backup", "--to", folder, "--since", "last"])
                #expect(try await report(cluster, folder, "--rooms", "brief", "--until", moment)["messages_back"] == 1)
            }
        }
    }
}
