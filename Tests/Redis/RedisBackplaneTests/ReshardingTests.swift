import Hubs
import Primitives
import RESP
import Rooms
import Testing

@testable import RedisBackplane

/// Whether an absent consumer gets a gap after its room has changed masters.
@Suite struct ReshardingTests {
    private let cluster = ModelCluster(seed: 1)
    private let room = RoomName("r")
    private let key = "chat_system:stream:{room:r}"
    private var node: RoutedNode { cluster.nodes[0] }

    /// The consumer acknowledges one message. After the restart, no node is using the room.
    init() throws {
        cluster.masters[3] = ModelRedis("c")
        node.router.receive(publish("r", 1))
        let position = Position(epoch: try #require(node.fetch("r")).head.epoch, offset: 1)
        node.router.receive(
            .acknowledge(partition, CursorUpdate(room: room, consumer: [99], position: position), isUrgent: true)
        )
        cluster.run(100)
        cluster.restartNodes()
    }

    private func hasGap() throws -> Bool {
        let reply = try #require(node.fetch("r", consumer: "c"))
        #expect(reply.cursor == 1)
        return reply.isCursorOfFormerEpoch
    }

    private func migrate(to port: Int) {
        cluster.importer = port
        cluster.migrate("*")
    }

    private func move(to port: Int, wait: Int = 3000) {
        migrate(to: port)
        cluster.assign(to: port)
        cluster.run(wait)
    }

    /// Uses the room on the master, which then loses all that was written.
    private func loseWrites(on port: Int) throws {
        let snapshot = try #require(cluster.masters[port]).keys
        _ = node.fetch("r")
        // Without the node list, only a redirect tells a node of a migration.
        _ = cluster.nodes[cluster.deniesNodeList ? 1 : 0].fetch("r")
        #expect(cluster.masters[port]?("XINFO GROUPS \(key)").elements?.count == 5)
        let restarted = ModelRedis("restarted")
        (restarted.keys, restarted.loadedKeys) = (snapshot, 1)
        cluster.masters[port] = restarted
        for server in cluster.nodes.flatMap(\.servers) where server.address.port == port { cluster.disconnect(server) }
    }

    @Test(
        "there is no gap if the room has only moved, and the new master was never a replica",
        arguments: [
            ["move"], ["move", "move"], ["move and kill"], ["promote"], ["move to replica"], ["move", "promote"],
            ["promote", "move"],
        ]
    )
    func moves(steps: [String]) throws {
        var epoch = try #require(node.fetch("r")).head.epoch
        for (index, step) in steps.enumerated() {
            let port = index + 2
            cluster.masters[port] = ModelRedis("h\(port)")
            if step == "promote" { cluster.masters[port] = cluster.masters[cluster.owner]?.replica("p\(port)") }
            if step == "move to replica" { cluster.masters[port] = ModelRedis("other").replica("p\(port)") }
            if step == "promote" || step == "move to replica" { cluster.masters[port]?.promote("h\(port)") }
            if step != "promote" { migrate(to: port) }
            if step == "move and kill" { cluster.killOwner() }
            cluster.assign(to: port)
            // A request makes the node follow a redirect.
            _ = node.fetch("r")
            cluster.run(3000)
            #expect(try hasGap() == steps[...index].contains { $0 != "move" && $0 != "move and kill" })
            let next = try #require(node.fetch("r")).head.epoch
            #expect(exchange(&epoch, with: next) < next)
        }
    }

    @Test(
        "there is no gap after moves in which nobody used the room, even for later nodes",
        arguments: [[2], [2, 1], [2, 3], [2, 1, 3]]
    )
    func unusedMoves(ports: [Int]) throws {
        for port in ports { move(to: port) }
        cluster.restartNodes()
        #expect(try !hasGap())
    }

    @Test(
        "there is a gap if the room returns after another master has lost all its writes",
        arguments: ["watching", "paused", "restarted while away", "restarted after the return", "moved on"]
    )
    func returnAfterLoss(nodes: String) throws {
        move(to: 2, wait: 0)
        try loseWrites(on: 2)
        if nodes == "restarted while away" { cluster.restartNodes() }
        cluster.isPaused = nodes == "paused" || nodes == "restarted after the return"
        cluster.run(3000)
        move(to: 1)
        cluster.isPaused = false
        if nodes == "restarted after the return" { cluster.restartNodes() }
        cluster.run(3000)
        if nodes == "moved on" { move(to: 3) }
        #expect(try hasGap())
    }

    @Test("there is a gap if the node was paused while the room was away", arguments: [1, 3])
    func pausedThroughout(destination: Int) throws {
        cluster.isPaused = true
        move(to: 2)
        move(to: destination)
        cluster.isPaused = false
        cluster.run(3000)
        #expect(try hasGap())
    }

    @Test("there is a gap if the slot returns before any slot map has shown it leave", arguments: [false, true])
    func quickReturn(isNodeListDenied: Bool) throws {
        cluster.deniesNodeList = isNodeListDenied
        migrate(to: 2)
        cluster.run(1100)
        try loseWrites(on: 2)
        cluster.assign(to: 2)
        move(to: 1)
        #expect(try hasGap())
    }

    @Test("there is a gap if the new master restarts from a snapshot during the migration", arguments: [false, true])
    func restartDuringMigration(restartsNodes: Bool) throws {
        migrate(to: 2)
        try loseWrites(on: 2)
        if restartsNodes { cluster.restartNodes() }
        cluster.assign(to: 2)
        cluster.run(3000)
        #expect(try hasGap())
    }

    @Test(
        "a room that stays on a master that gains slots keeps its epoch, also for later nodes",
        arguments: [false, true]
    )
    func otherImports(hasStamp: Bool) throws {
        if !hasStamp {
            _ = cluster.masters[1]?("XGROUP SETID \(key) history:a 1000-0")
            cluster.restartNodes()
        }
        cluster.raiseConfigEpoch(of: 1)
        cluster.run(3000)
        cluster.restartNodes()
        #expect(try !hasGap() && node.fetch("r")?.head.epoch == 1000)
    }

    @Test("there is no gap for later nodes if a running master takes a new replication id")
    func newReplicationID() throws {
        cluster.masters[1]?.id = "with a replica"
        cluster.run(3000)
        cluster.restartNodes()
        #expect(try !hasGap() && node.fetch("r")?.head.epoch == 1000)
    }

    @Test(
        "a stream that has migrated under an earlier version is not trusted when it returns",
        arguments: [false, true]
    )
    func returnOfUnstampedStream(isScanned: Bool) throws {
        _ = cluster.masters[1]?("XGROUP SETID \(key) history:a 1000-0")
        cluster.isPaused = true
        move(to: 2)
        cluster.isPaused = !isScanned
        if isScanned { cluster.restartNodes() }
        cluster.run(1000)
        cluster.isPaused = true
        move(to: 1)
        cluster.isPaused = false
        if isScanned { cluster.restartNodes() } else { cluster.run(100) }
        #expect(try hasGap())
    }

    @Test("a stream without a stamp is not trusted if another stream shows that nobody watched an import")
    func unstampedNeighbor() throws {
        _ = node.fetch("other")
        _ = cluster.masters[1]?("XGROUP SETID \(key) history:a 1000-0")
        cluster.raiseConfigEpoch(of: 1)
        cluster.restartNodes()
        cluster.run(1000)
        #expect(try hasGap())
    }

    @Test(
        "a server that syncs every write gives a gap only if it may have restarted with older files",
        arguments: [("restart", false), ("restore", true), ("pause", true), ("earlier pause", false)]
    )
    func restoredFiles(event: String, isGapDue: Bool) throws {
        let master = try #require(cluster.masters[1])
        master.isLogged = true
        let backup = master.keys
        cluster.restartNodes()
        cluster.run(2000)
        cluster.isPaused = event.hasSuffix("pause")
        cluster.run(2000)
        cluster.isPaused = false
        if event == "earlier pause" { cluster.run(100) }
        if event == "restore" { master.keys = backup }
        (master.id, master.run) = ("restarted", "the next run")
        for server in cluster.nodes.flatMap(\.servers) { cluster.disconnect(server) }
        cluster.run(3000)
        #expect(try hasGap() == isGapDue)
    }

    @Test("a stream of an earlier version gets its stamp when a node starts")
    func upgrade() throws {
        _ = cluster.masters[1]?("XGROUP SETID \(key) history:a 1000-0")
        cluster.restartNodes()
        cluster.run(1000)
        cluster.raiseConfigEpoch(of: 1)
        cluster.restartNodes()
        #expect(try hasGap())
    }

    @Test("there is a gap if a stream goes back to an epoch before the one that the node has seen")
    func cancelledMigration() throws {
        let snapshot = try #require(cluster.masters[1]).keys
        migrate(to: 2)
        node.subscribe("r")
        cluster.run(500)
        cluster.masters[1]?.keys = snapshot
        cluster.importer = nil
        cluster.run(3000)
        #expect(try hasGap())
    }
}
