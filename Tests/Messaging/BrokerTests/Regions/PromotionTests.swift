import Hubs
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct PromotionTests {
    @Test("switching over and back loses nothing, keeps the epoch, and copies no snapshot")
    func planned() throws {
        let pair = try RegionPair { $1.tailBytesPerPartition = 0 }
        let loads = [pair.east, pair.west].map(\.roomsCopy?.resetAt)
        var positions: [Position] = []
        for next in [pair.west, pair.east] {
            #expect(next.request(1, .region(.promote)) == .accepted)
            for _ in 0..<50 {
                for cluster in [pair.east, pair.west] {
                    if let position = try? cluster.publishNow("x") { positions.append(position) }
                }
                pair.run(50)
            }
            #expect(pair.roles == (next === pair.west ? [.standby, .primary] : [.primary, .standby]))
        }
        pair.run(500)
        #expect(positions.count > 50 && Set(positions.map(\.epoch)).count == 1)
        #expect(Set(positions.map(\.offset)).count == positions.count)
        for cluster in [pair.east, pair.west] { #expect(UInt64(cluster.texts().count) == positions.last?.offset) }
        #expect([pair.east, pair.west].map(\.roomsCopy?.resetAt) == loads && pair.tails.isEmpty)
    }

    @Test("a switch-over that cannot complete is cancelled, and the primary resumes in the same epoch")
    func cancelled() throws {
        let pair = try RegionPair { $1.region.switchOverTimeout = .seconds(1) }
        let first = try #require(try pair.east.publishNow("a"))
        pair.isLost = { $1.partition == PartitionID(0) }
        #expect(pair.west.request(1, .region(.promote)) == .accepted)
        pair.run(800)
        #expect(throws: RequestError.standby(primary: "west")) { try pair.east.publishNow("b") }
        pair.run(1000)
        #expect(pair.roles == [.primary, .standby])
        #expect(try pair.east.publishNow("c") == Position(epoch: first.epoch, offset: 2))
    }

    @Test("a primary that has begun new epochs after a restore keeps them, and its standby, through a cancellation")
    func cancelledAfterRestore() throws {
        let pair = try RegionPair(eastNodes: 3, westNodes: 1) { $1.region.switchOverTimeout = .seconds(1) }
        let former = try #require(try pair.east.publishNow("a"))
        pair.run(1000)
        let disks = (1...3).map { pair.east.disk($0) }
        for number in 1...3 { pair.east.kill(number) }
        for number in 1...3 {
            try pair.east.revive(number, disks[number - 1]) {
                $0.doubt = .all
                $0.agreedFeatureLevel = $0.featureLevel
            }
        }
        pair.run(10_000)
        let renewed = try #require(try pair.east.publishNow("b"))
        try #require(renewed.epoch != former.epoch)
        pair.run(1000)
        pair.isLost = { $1.partition == PartitionID(0) }
        #expect(pair.west.request(1, .region(.promote)) == .accepted)
        pair.run(2000)
        pair.heal()
        pair.run(3000)
        #expect(try pair.east.publishNow("c")?.epoch == renewed.epoch)
        #expect(pair.west.broker(1).regionStatus().problem == nil)
    }

    @Test("a standby that would retain less than its primary can only be promoted by force")
    func otherNamespaces() throws {
        let pair = try RegionPair(westNodes: 1) { isEast, settings in
            if !isEast { settings.hub.namespaces = NamespaceTable([NamespacePolicy(retentionCount: 1)]) }
        }
        let reason = """
            the primary has other namespaces or room limits, so data could be lost: align them, and the Pusher apps, \
            which imply namespaces
            """
        #expect(!pair.west.broker(1).regionStatus().hasSameNamespaces)
        #expect(pair.west.request(1, .region(.promote)) == .refused(reason))
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
    }

    @Test("a cluster refuses what does not fit its role, and a fenced one keeps its data until it is told to follow")
    func refusals() throws {
        func refusal(_ request: RegionRequest, at cluster: MiniCluster) -> String {
            if case .refused(let reason)? = cluster.request(1, .region(request)) { reason } else { "" }
        }
        let pair = try RegionPair(westNodes: 1)
        #expect(refusal(.follow, at: pair.east).contains("only a former primary"))
        #expect(refusal(.forcePromote, at: pair.east).contains("already the primary"))
        #expect(refusal(.detach, at: pair.west).contains("only a primary"))
        pair.cut()
        try pair.east.publishNow("not copied")
        pair.run(4000)
        #expect(refusal(.promote, at: pair.west).contains("does not answer"))
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.heal()
        pair.run(5000)
        #expect(refusal(.promote, at: pair.east).contains("let it follow first"))
        #expect(pair.east.broker(1).partitionState(PartitionID(0))?.head(of: RoomName("room")).next == 2)
    }

    @Test("a standby that is detached right after it has stopped stays detached")
    func detached() throws {
        let pair = try RegionPair(westNodes: 1)
        pair.cut()
        pair.run(100)
        #expect(pair.east.request(1, .region(.detach)) == .accepted)
        pair.run(500)
        #expect(pair.east.broker(1).control.region?.peer == nil)
    }

    @Test("a primary that is forced back during a hand-over wins against its successor")
    func forcedBack() throws {
        let pair = try RegionPair()
        pair.isLost = { $1.generation == 2 }
        #expect(pair.west.request(1, .region(.promote)) == .accepted)
        pair.run(2000)
        #expect(pair.roles == [.handingOver, .primary])
        #expect(pair.east.request(1, .region(.forcePromote)) == .accepted)
        pair.run(1000)
        #expect(pair.roles == [.primary, .fenced])
    }

    @Test("a forced promotion tells only the clients that saw more; the old primary saves its tail, and then follows")
    func forced() throws {
        let pair = try RegionPair()
        let copied = try pair.east.publishNow("copied")
        let empty = try #require(try pair.east.subscribeNow(to: "empty", from: nil).subscribed["empty"]?.get())
        pair.run(500)
        pair.cut()
        let lost = try pair.east.publishNow("lost")
        let listener = pair.west.subscribeNow(from: copied)
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(300)
        MiniClient.deliver(pair.west, [listener])
        #expect(listener.resubscribed == ["room"])
        let new = try pair.west.publishNow("new")
        #expect(new?.offset == lost?.offset && new?.epoch != lost?.epoch)
        let cases = [
            ("room", copied, true), ("room", lost, false), ("empty", Position(epoch: empty.epoch, offset: 0), true),
        ]
        for (room, position, isRecovered) in cases {
            #expect(
                try pair.west.subscribeNow(to: room, from: position).subscribed[room]?.get().recovered == isRecovered
            )
        }

        pair.savesTails = false
        pair.heal()
        pair.run(1000)
        #expect(pair.roles == [.fenced, .primary])
        #expect(throws: RequestError.standby(primary: "west")) { try pair.east.publishNow("late") }
        #expect(pair.east.request(1, .region(.follow)) == .accepted)
        pair.run(2000)
        #expect(pair.east.texts() == ["copied", "lost"])
        pair.savesTails = true
        pair.run(10_000)
        let tail = String(decoding: pair.tails.flatMap(\.entries).flatMap(\.data), as: UTF8.self)
        #expect(tail.contains("lost") && !tail.contains("copied"))
        #expect(pair.east.texts() == ["copied", "new"])
    }

    @Test("a tail is saved once, even if its region is forced back and fenced again", arguments: [false, true])
    func olderTail(isSavedAtOnce: Bool) throws {
        let pair = try RegionPair()
        try pair.east.publishNow("copied")
        pair.run(500)
        pair.cut()
        try pair.east.publishNow("lost")
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(300)
        pair.savesTails = isSavedAtOnce
        pair.heal()
        pair.run(2000)
        try #require(pair.roles == [.fenced, .primary])

        #expect(pair.east.request(1, .region(.forcePromote)) == .accepted)
        pair.run(2000)
        try #require(pair.roles == [.primary, .fenced])
        try pair.east.publishNow("later")
        let state = try #require(pair.east.broker(1).partitionState(PartitionID(0)))
        let decoded = try PartitionState(partition: PartitionID(0), snapshot: state.encodeSnapshot())
        #expect(decoded.copy == state.copy)

        pair.savesTails = true
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(2000)
        try #require(pair.roles == [.fenced, .primary])
        let saved = pair.tails.flatMap(\.entries).map { String(decoding: $0.data, as: UTF8.self) }
        let counts = ["copied", "lost", "later"].map { text in saved.count { $0.contains(text) } }
        #expect(counts == [0, 1, 1])
    }

    @Test("a promotion in the middle of a snapshot continues from the former copy")
    func duringSnapshot() throws {
        let pair = try RegionPair {
            $1.snapshotEntries = 20
            $1.tailBytesPerPartition = 0
            $1.region.retainedBytes = 0
            $1.region.streamTimeout = .seconds(1)
            $1.region.batchBytes = 300
        }
        try pair.east.publishNow("old", to: "few:a")
        pair.run(500)
        pair.cut()
        for _ in 0..<300 {
            try pair.east.publishNow("lost", to: "few:a")
            pair.run(10)
        }
        pair.isLost = { _, message in
            if case .batch(let batch) = message.body {
                batch.entries.contains(CopyCommand.endLoad.encoded)
            } else {
                false
            }
        }
        pair.run(2000)
        #expect(pair.west.roomsCopy?.loadStart != nil)
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(300)
        try pair.west.publishNow("new", to: "few:a")
        #expect(pair.west.texts(in: "few:a") == ["old", "new"])
    }

    @Test("schedules wait for the promotion, and commands that blocked in the old region pop nothing after it")
    func ownWork() throws {
        let pair = try RegionPair(eastNodes: 2, westNodes: 1)
        let client = MiniClient(pair.east, on: 2)
        let message = ScheduledMessage(id: [1], due: 0, body: MessageBody(payload: [120]).encoded())
        client.perform(.schedule(RoomName("room"), message, delay: 800))
        client.execute("BLPOP jobs 0", waits: true)
        pair.run(500)
        pair.cut()
        pair.run(1000)
        #expect(pair.east.texts() == ["x"] && pair.west.texts().isEmpty)
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(300)
        #expect(pair.west.texts() == ["x"])
        pair.west.executeNow("RPUSH jobs a")
        #expect(pair.west.executeNow("LLEN jobs") == ":1\r\n")
    }
}
