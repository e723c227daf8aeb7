import BackupFormat
import Broker
import Keys
import LogFormat
import Primitives
import Rooms

/// The states of the three state machines, as they are inside a snapshot file.
extension Harness {
    static let roomSnapshot = Harness("room-snapshot") {
        try levels.map { try SampleRooms.partition(level: $0).encodeSnapshot(withIndex: $0 >= 5) }
    } run: { input in
        try reload(input) { try PartitionState(partition: SampleRooms.id, snapshot: $0).encodeSnapshot() }
    }

    static let keySnapshot = Harness("key-snapshot") {
        try levels.map { try SampleKeys.partition(level: $0).encodeSnapshot() }
    } run: { input in
        try reload(input) { try KeyPartition(partition: PartitionID(0), snapshot: $0).encodeSnapshot() }
    }

    private static let levels = FeatureLevel.initial...FeatureLevel.newest

    /// - Parameter convert: loads a snapshot and saves the state.
    private static func reload(_ input: [UInt8], convert: ([UInt8]) throws -> [UInt8]) throws {
        let saved = try convert(input)
        precondition((try? convert(saved)) == saved, "a state that was loaded survives a round trip")
    }

    static let controlSnapshot = Harness("control-snapshot") {
        try Fixtures.backups().flatMap(Fixtures.logFiles).flatMap { file -> [[UInt8]] in
            guard let header = try? file.withUnsafeBytes(SegmentHeader.decode), header.group == .control,
                header.first == 1
            else { return [] }
            let entries = try entries(ofSegment: file)
            let foundStandby = Entry(term: 1, index: 0, data: [15])
            return try [entries, [foundStandby] + entries].map { try restoreControl([], entries: $0) }
        }
    } run: { input in
        let saved = try restoreControl(input)
        precondition((try? restoreControl(saved)) != nil, "a state that was loaded can be loaded again")
    }

    /// Loads the control group as `vencejo restore` does, and returns the new cluster's snapshot.
    private static func restoreControl(_ snapshot: [UInt8], entries: [Entry] = []) throws -> [UInt8] {
        let cut = ClusterCut(
            cluster: "",
            time: 0,
            featureLevel: 1,
            partitions: 1,
            keyPartitions: 1,
            groups: [],
            leaders: []
        )
        let node = ClusterNode(id: NodeID(1), name: "n1")
        let cluster = try RestoredCluster(cut, snapshot: snapshot, entries: entries, node: node, time: 0)
        return cluster.controlSnapshot(after: 0).state
    }
}
