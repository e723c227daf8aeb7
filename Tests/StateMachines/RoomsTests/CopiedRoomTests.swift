import Primitives
import Rooms
import Testing

@Suite("Rooms that are copied from another cluster") struct CopiedRoomTests {
    private let seal = CopyCommand.seal(revision: 1, generation: 1, isHandOver: false).encoded
    private let beginLoad = CopyCommand.beginLoad(after: SourcePosition(generation: 1, index: 2, term: 1)).encoded

    /// Entries 3 to 5 are publishes, of which the second is rejected.
    private func primary() throws -> Partition {
        var primary = try Partition(tail: 0)
        try primary.entry { $0.adopt(format: PartitionFormat.newest) }
        for (text, key) in [("1", "k"), ("again", "k"), ("2", "")] { try primary.publish("a", [text], key: key) }
        return primary
    }

    @Test("a standby finds the primary's spilled messages in its own log")
    func spilled() throws {
        var primary = try Partition.editing()
        var standby = try Partition(tail: 0)
        try primary.adoptSpilling()
        try primary.post(Partition.message("1"))
        try primary.spill()
        for data in [seal, beginLoad, CopyCommand.chunk(primary.state.encodeSnapshot()).encoded] {
            try standby.append(data)
        }
        for entry in primary.log[2...] { try standby.append(entry.data) }
        try standby.append(CopyCommand.endLoad.encoded)
        #expect(try standby.folded() == ["1 1"])
        let floor = standby.state.logFloor
        try primary.sweep()
        try standby.append(primary.log[4].data)
        #expect(try standby.folded() == ["1 1"])
        #expect(standby.state.logFloor > floor + 1)
    }

    @Test("a standby reads the primary's history from its own log, also after a sweep and a forced promotion")
    func history() throws {
        var primary = try primary()
        var standby = try Partition(tail: 0)
        for data in [seal, beginLoad, CopyCommand.chunk(primary.state.encodeSnapshot()).encoded] {
            try standby.append(data)
        }
        for entry in primary.log[2...] { try standby.append(entry.data) }
        try standby.append(CopyCommand.endLoad.encoded)
        #expect(try standby.read("a", from: 1).map(\.1) == ["1", "2"])
        #expect(standby.state.logFloor == 5)

        try primary.publish("a", ["3"])
        try primary.sweep()
        for entry in primary.log[5...] { try standby.append(entry.data) }
        #expect(standby.state.logFloor == 10, "the sweep has moved everything")
        #expect(standby.state.continuedEpochs(of: RoomName("a")).isEmpty)

        try standby.append(CopyCommand.activate(revision: 2, generation: 2, epochSeed: 77).encoded)
        #expect(try standby.read("a", from: 1).map(\.1) == ["1", "2", "3"])
        for (room, last): (String, UInt64) in [("a", 3), ("unused", 0)] {
            let former = Position(epoch: primary.head(room).epoch, offset: last)
            #expect(standby.head(room).epoch != former.epoch)
            #expect(standby.state.continuedEpochs(of: RoomName(room)).last == former)
        }
    }

    @Test("the entries of an abandoned snapshot are not part of any history")
    func abandoned() throws {
        var partition = try Partition(tail: 0)
        try partition.publish("a", ["own"])
        let activate = CopyCommand.activate(revision: 2, generation: 1, epochSeed: 0).encoded
        for data in [seal, beginLoad, try primary().log[4].data, activate] { try partition.append(data) }
        try partition.publish("a", ["next"])
        partition.state.discardIndex()
        #expect(try partition.read("a", from: 1).map(\.1) == ["own", "next"])
    }

    @Test("the publishes of an entry are listed, whatever commands are between them")
    func loggedPublishes() throws {
        let room = RoomName("a")
        let commands = ["1", "2"].map {
            PublishCommand(room: room, body: MessageBody(payload: Array($0.utf8)[...]).encoded()[...])
        }
        var batch = RoomEntryWriter(timestamp: 500)
        batch.change(commands[0])
        for details in [CursorDetails(), CursorDetails(backlogLimit: 9)] {
            let position = Position(epoch: 1, offset: 1)
            batch.cursors([CursorUpdate(room: room, consumer: [7], position: position, details: details)])
        }
        batch.configure(NamespaceTable([]), epochSeed: 5)
        batch.housekeeping()
        batch.expire(slots: [3, 300])
        batch.recover(epochSeed: 6)
        batch.adopt(format: PartitionFormat.newest)
        batch.end([room], told: [room, room])
        batch.publish(
            relay: RelayID(rawValue: 1),
            sequence: 1,
            acknowledgedBelow: 0,
            command: commands[1].encoded()[...]
        )
        let logged = try LoggedPublishes(entry: batch.bytes)
        #expect(logged.time == 500)
        #expect(logged.commands == commands)
    }
}
