import BackupFormat
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms
import Testing

@testable import Broker

@Suite struct RestoredClusterTests {
    @Test("the time of a snapshot is read from rooms and keys that have changed roles")
    func snapshotTimes() throws {
        let seal = CopyCommand.seal(revision: 1, generation: 1, isHandOver: true).encoded
        var (rooms, keys) = (PartitionState(partition: PartitionID(0)), KeyPartition(partition: PartitionID(1)))
        var effects: (rooms: [PartitionState.Effect], keys: [KeyPartition.Effect]) = ([], [])
        try rooms.apply(index: 1, data: RoomEntryWriter(timestamp: 77).bytes, into: &effects.rooms)
        try keys.apply(index: 1, data: KeyEntryWriter(timestamp: 77, randomSeed: 1).bytes, into: &effects.keys)
        try rooms.apply(index: 2, data: seal, into: &effects.rooms)
        try keys.apply(index: 2, data: seal, into: &effects.keys)
        for (snapshot, hasRooms) in [(rooms.encodeSnapshot(), true), (keys.encodeSnapshot(), false)] {
            var timeline = PartitionTimeline(hasRooms: hasRooms)
            timeline.add(snapshot: snapshot)
            timeline.endSnapshot()
            #expect(timeline.floor == 77)
        }
    }

    private static let old = (1...3).map { ClusterNode(id: NodeID(UInt64($0)), name: "n\($0)") }
    private static let cut = ClusterCut(
        cluster: "shop",
        time: 0,
        featureLevel: 3,
        partitions: 1,
        keyPartitions: 1,
        groups: (0...2).map { GroupCut(group: GroupID(rawValue: $0), index: 9, term: LogIndex($0)) },
        leaders: ["n1", "n1", "n1"]
    )

    private static func restored() throws -> (old: ControlState, new: RestoredCluster) {
        let table = PlacementTable(version: 1, replicas: Array(repeating: old.map(\.id), count: 2))
        let row = ClusterRecords.Change.Row(name: Array("redis-user/ann".utf8), value: [1])
        let commands: [ControlCommand] = [
            .initialize(nodes: old, partitions: 1, keyPartitions: 1, replicationFactor: 3, placement: table),
            .setFeatureLevel(3), .write(ClusterRecords.Change(revision: 0, rows: [row])), .mark(7),
        ]
        var state = ControlState()
        for command in commands { _ = state.apply(command) }
        let entries = commands.enumerated().map { number, command in
            Entry(term: 1, index: LogIndex(number + 1), data: command.encoded())
        }
        let node = ClusterNode(id: NodeID(77), name: "n1")
        let cluster = try RestoredCluster(
            cut,
            snapshot: [],
            entries: entries,
            node: node,
            time: 5
        )
        return (state, cluster)
    }

    @Test("a restored cluster has a new identity and one member, and never admits the old members")
    func control() throws {
        let (old, cluster) = try Self.restored()
        let new = cluster.control
        #expect(new.members.map(\.id) == [NodeID(77)] && Self.old.allSatisfy { new.isFormer($0.id) })
        #expect(new.cluster != nil && new.cluster != old.cluster)
        #expect(new.placement?.replicas == [[NodeID(77)], [NodeID(77)]] && new.placement?.version == 2)
        #expect(new.featureLevel == 3 && new.partitions == 1 && new.replicationFactor == 3)
        #expect(new.records.rows() == old.records.rows() && new.records.revision > old.records.revision)
        let snapshot = cluster.controlSnapshot(after: 9)
        #expect(try ControlState(snapshot: snapshot.state) == new)
        #expect(snapshot.descriptor.index == 10 && snapshot.descriptor.membership.voters == [NodeID(77)])
    }

    @Test("a copy is isolated in its first snapshot, at a level that earlier releases cannot join")
    func isolation() throws {
        var cluster = try Self.restored().new
        #expect(!cluster.control.records.isIsolated)
        let isAccepted = cluster.isolate()
        let state = try ControlState(snapshot: cluster.controlSnapshot(after: 9).state)
        #expect(isAccepted && state.records.isIsolated && state.featureLevel == 7)
        let activation = ClusterRecords.Change(revision: state.records.revision, rows: [.isolation(false)])
        #expect(state.records.changed(by: activation)?.isIsolated == false)
    }

    @Test("rooms continue with new epochs and keys unchanged, both in an unused term")
    func partitions() throws {
        let cluster = try Self.restored().new
        var random = Xoshiro256(seed: 1)
        let rooms = cluster.beginning(of: PartitionID(0), after: 9, random: &random)
        let keys = cluster.beginning(of: PartitionID(1), after: 9, random: &random)
        #expect(rooms.entries.map(\.index) == [10, 11] && keys.entries.map(\.index) == [10])
        #expect(rooms.hardState?.commit == 11 && keys.hardState?.commit == 10)
        for item in [rooms, keys] {
            #expect(item.entries.allSatisfy { $0.term > 1000 } && item.hardState?.term == item.entries[0].term)
            let change = try MembershipChange(decoding: item.entries[0].data)
            #expect(change.applied(to: Membership(voters: [NodeID(1)]))?.voters == [NodeID(77)])
        }
        #expect(try PartitionTimeline.time(of: rooms.entries[1]) == 5)
    }
}
