import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

/// Obsolete data leaves the log, and data that is merely waiting is not rewritten repeatedly.
@Suite(.ownThread(nice: 5)) struct WasteTests {
    private let year: UInt64 = 365 * 24 * 3600 * 1000

    enum Waste: CaseIterable { case moved, cancelled, suppressed, duplicate }

    @Test("commands that leave no message do not pile up behind a retained one", arguments: Waste.allCases)
    func bounded(_ waste: Waste) throws {
        let scene = try WorkScene(partitions: 1) { ($0.cleanup, $0.sweepBytes) = (.milliseconds(200), 100_000) }
        scene.client.publish("room", "kept", key: "once")
        scene.set("key", in: "table")
        for _ in 0..<200 {
            switch waste {
            case .moved, .cancelled: scene.schedule("x", in: "room", after: year, padding: 10_000)
            case .suppressed: scene.set("key", in: "table", bytes: 10_000, TableTerms([.absent(Array("key".utf8))]))
            case .duplicate: scene.client.publish("room", String(repeating: "x", count: 10_000), key: "once")
            }
            if waste == .cancelled { scene.client.perform(.cancel(RoomName("room"), id: Array("x".utf8))) }
            scene.cluster.run(milliseconds: 10)
        }
        scene.cluster.run(milliseconds: 1000)
        #expect(try scene.logBytes < 110_000 && scene.texts(in: "room") == ["kept"])
        let entries = scene.broker.counters.entriesProposed
        scene.cluster.run(milliseconds: 1000)
        #expect(scene.broker.counters.entriesProposed == entries, "a clean log is left alone")
    }

    @Test("on a full disk, removed messages leave the log without waiting for the next cleanup")
    func fullDisk() throws {
        let scene = try WorkScene(partitions: 1) { $0.cleanup = .seconds(3600) }
        for _ in 0..<150 {
            scene.client.publish("room", String(repeating: "x", count: 50_000))
            scene.cluster.run(milliseconds: 10)
        }
        #expect(scene.logBytes > 7_000_000)
        scene.broker.onDisk(.full)
        scene.client.perform(.clear(RoomName("room")))
        scene.cluster.run(milliseconds: 1000)
        #expect(scene.logBytes < 100_000)
    }

    @Test("on a full disk, a log is swept although half of it is still needed")
    func fullDiskWithOtherRooms() throws {
        let scene = try WorkScene(partitions: 1) { ($0.cleanup, $0.sweepBytes) = (.seconds(5), 100_000) }
        for _ in 0..<100 {
            for room in ["kept", "room"] { scene.client.publish(room, String(repeating: "x", count: 60_000)) }
            scene.cluster.run(milliseconds: 10)
        }
        scene.broker.onDisk(.full)
        scene.client.perform(.clear(RoomName("room")))
        scene.cluster.run(milliseconds: 20_000)
        #expect(scene.logBytes < 11_000_000)
    }

    @Test("a large schedule is not saved for the sake of light traffic, but when that frees as much as it writes")
    func restingSchedule() throws {
        let scene = try WorkScene(partitions: 1) { ($0.cleanup, $0.snapshotEntries) = (.milliseconds(300), 50) }
        for number in 0..<100 { scene.schedule("\(number)", in: "room", after: year, padding: 50_000) }
        func saves(publishes: Int, bytes: Int) -> Int {
            let before = scene.cluster.saves.count
            for _ in 0..<publishes {
                scene.client.publish("few:room", String(repeating: "x", count: bytes))
                scene.cluster.run(milliseconds: 10)
            }
            return scene.cluster.saves.count - before
        }
        _ = saves(publishes: 100, bytes: 1)
        #expect(saves(publishes: 400, bytes: 1) == 0)
        #expect(saves(publishes: 300, bytes: 1) == 1, "expired messages still leave the disk")
        #expect(saves(publishes: 100, bytes: 50_000) > 0)
    }

    @Test("scheduled messages blocked by the room limit wait without writes, are reported, and follow in order")
    func fullPartition() throws {
        let scene = try WorkScene(partitions: 1) {
            $0.hub.namespaces = NamespaceTable([], limits: RoomLimits(roomsPerPartition: 2))
            $0.registrationTime = .milliseconds(100)
        }
        for room in ["old", "other"] { scene.client.publish(room, "first") }
        for number in 0..<100 { scene.schedule("\(number / 2)", in: "new\(number % 2)", after: 50) }
        scene.schedule("second", in: "old", after: 60)
        scene.cluster.run(milliseconds: 200)
        #expect(try scene.texts(in: "old") == ["first", "second"])
        let bytes = scene.logBytes
        scene.cluster.run(milliseconds: 3000)
        #expect(scene.logBytes == bytes && scene.broker.status().blockedMessages == 100)
        #expect(scene.cluster.events.count { if case .scheduleBlocked = $0.1 { true } else { false } } == 1)

        let all = (0..<50).map { "\($0)" }
        scene.client.perform(.cancel(RoomName("new1"), id: Array("49".utf8)))
        scene.client.perform(.clear(RoomName("old")))
        scene.cluster.run(milliseconds: 200)
        #expect(try scene.texts(in: "new0") == all && scene.broker.status().blockedMessages == 49)

        // A publish takes the last free slot before the owner's next tick.
        scene.client.perform(.clear(RoomName("other")))
        scene.cluster.settle()
        scene.client.publish("new1", "direct")
        scene.cluster.settle()
        scene.cluster.run(milliseconds: 200)
        #expect(try scene.texts(in: "new1") == ["direct"] + all.dropLast())
    }
}
