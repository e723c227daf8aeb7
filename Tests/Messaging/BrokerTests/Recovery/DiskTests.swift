import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

/// Nodes whose disks are full.
@Suite(.ownThread(nice: 5)) struct DiskTests {
    private static let rooms = (0..<16).map { "room-\($0)" }

    private func succeeded(_ client: MiniClient, _ commands: [UInt64]) -> Bool {
        commands.allSatisfy { if case .success = client.published[$0] { true } else { false } }
    }

    @Test("a node with a full disk gets no leadership, and others serve its publishers")
    func oneDiskIsFull() throws {
        let cluster = try MiniCluster(partitions: 8)
        cluster.run(milliseconds: 5000)
        let short = try #require(cluster.owner(of: Self.rooms[0]))
        let own = Self.rooms.filter { cluster.owner(of: $0) == short }
        cluster.broker(short).onDisk(.full)
        let publisher = MiniClient(cluster, on: short)
        var commands: [UInt64] = []
        let won = cluster.broker(short).counters.ownershipsWon
        for _ in 0..<70 {
            for room in Self.rooms { commands.append(publisher.publish(room, "x")) }
            cluster.run(milliseconds: 1000)
            #expect(Self.rooms.allSatisfy { cluster.owner(of: $0) ?? short != short })
        }
        MiniClient.deliver(cluster, [publisher])
        #expect(succeeded(publisher, commands))
        #expect(cluster.broker(short).counters.ownershipsWon == won, "nothing came back meanwhile")
        // The condition flaps, and leaderships must not follow it.
        for _ in 0..<20 {
            cluster.broker(short).onDisk(.well)
            cluster.run(milliseconds: 1000)
            cluster.broker(short).onDisk(.full)
            cluster.run(milliseconds: 500)
        }
        #expect(cluster.broker(short).counters.ownershipsWon == won)
        cluster.broker(short).onDisk(.well)
        cluster.run(milliseconds: 20_000)
        #expect(own.allSatisfy { cluster.owner(of: $0) == short }, "its preferred partitions return")
    }

    @Test("when all disks are full, every node refuses publishes and still serves reads")
    func allDisksAreFull() throws {
        let cluster = try MiniCluster(partitions: 8) { $0.keyPartitions = 1 }
        cluster.run(milliseconds: 5000)
        let clients = (1...3).map { MiniClient(cluster, on: $0) }
        let before = clients[0].publish(Self.rooms[0], "kept")
        cluster.run(milliseconds: 100)
        for number in 1...3 { cluster.broker(number).onDisk(.full) }
        cluster.run(milliseconds: 1000)
        let refused = clients.map { client in Self.rooms.map { client.publish($0, "x") } }
        let writes = clients.map { $0.execute("SET k v") }
        let reads = clients.map { $0.history(Self.rooms[0], limit: 10) }
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, clients)
        #expect(succeeded(clients[0], [before]))
        for (row, client) in clients.enumerated() {
            #expect(refused[row].allSatisfy { client.published[$0] == .failure(.diskFull) }, "node \(row + 1)")
            #expect(client.reply(writes[row]) == "diskFull")
            #expect((try? client.histories[reads[row]]?.get())?.publications.count == 1)
        }
        // One node has space again, and takes over everything.
        cluster.broker(2).onDisk(.well)
        cluster.run(milliseconds: 10_000)
        let taken = clients.map { client in Self.rooms.map { client.publish($0, "y") } }
        cluster.run(milliseconds: 500)
        MiniClient.deliver(cluster, clients)
        for (row, client) in clients.enumerated() { #expect(succeeded(client, taken[row]), "node \(row + 1)") }
        #expect(Self.rooms.allSatisfy { cluster.owner(of: $0) == 2 })
    }

    @Test("keys do not grow while any replica's node is short of memory, whichever node is asked")
    func memoryIsShort() throws {
        let cluster = try MiniCluster(partitions: 8) { $0.keyPartitions = 1 }
        cluster.run(milliseconds: 5000)
        let clients = (1...3).map { MiniClient(cluster, on: $0) }
        func replies(_ line: String) -> [String] {
            let numbers = clients.map { $0.execute(line) }
            cluster.run(milliseconds: 200)
            MiniClient.deliver(cluster, clients)
            return zip(clients, numbers).map { $0.reply($1) }
        }
        let before = replies("SET k v")
        cluster.broker(3).onMemory(.high)
        cluster.run(milliseconds: 200)
        #expect(replies("SET k w").allSatisfy { $0.hasPrefix("noMemory") })
        #expect(replies("DEL k").allSatisfy { !$0.hasPrefix("noMemory") }, "what frees memory is allowed")
        cluster.broker(3).onMemory(.normal)
        cluster.run(milliseconds: 200)
        #expect(replies("SET k v") == before)
    }

    @Test("the disk's condition does not flap at the free space threshold")
    func freeSpace() {
        var space = FreeSpace(floor: 1000)
        var changes = 0
        for free in [1000, 999, 1000, 990, 1099, 1001] as [UInt64] {
            let before = space.isLow
            space.look(free: free)
            if space.isLow != before { changes += 1 }
        }
        #expect(space.isLow && changes == 1)
        space.look(free: 1100)
        #expect(!space.isLow)
        var any = FreeSpace(floor: 0)
        any.look(free: 0)
        #expect(!any.isLow)
    }
}
