import BackupEngine
import BackupFormat
import ClusterConfiguration
import Foundation
import LogFormat
import Node
import NodeData
import PeerProtocol
import Placement
import Primitives
import Rooms
import SystemOpenSSL
import TestKit

@testable import Backup
@testable import Broker
@testable import LogStorage

/// A backup of a cluster with one partition, made without a node. Its logs end with the entry numbered `id`.
package struct BackupSample: Sendable {
    package var header: BackupHeader
    package var groups: [(content: GroupContent, segment: [UInt8])] = []
    /// Bytes that count towards each file's digest, but are not written.
    package var unwritten: [UInt8] = []

    /// - Parameter raw: the partition's entry, instead of one with `commands`.
    package init(
        _ id: UInt64,
        since: UInt64? = nil,
        at time: Timestamp = 1500,
        commands: [[UInt8]] = [],
        raw: [UInt8]? = nil
    ) {
        let founding = ControlCommand.initialize(
            nodes: [ClusterNode(id: NodeID(1), name: "old")],
            partitions: 1,
            keyPartitions: 0,
            replicationFactor: 1,
            placement: PlacementTable(version: 1, replicas: [[NodeID(1)]])
        )
        var batch = RoomEntryWriter(timestamp: time)
        batch.adopt(format: PartitionFormat.newest)
        for (number, command) in zip(UInt64(0)..., commands) {
            batch.publish(relay: RelayID(rawValue: 1), sequence: number, acknowledgedBelow: 0, command: command[...])
        }
        let first = (since ?? 0) + 1
        for (group, data) in [(GroupID.control, founding.encoded()), (GroupID(rawValue: 1), raw ?? batch.bytes)] {
            var builder = SegmentBuilder(group: group, incarnation: 0, sequence: 1, first: first, previousTerm: 0)
            for index in first...id { builder.append(Entry(term: 1, index: index, data: data)) }
            let bytes = builder.finish().bytes
            let name = DataDirectory.segmentName(1, first, id)
            let file = LogFile(kind: .segment, name: name, bytes: bytes.count, first: first, last: id)
            var content = GroupContent(cut: GroupCut(group: group, index: id, term: 1), incarnation: 0, files: [file])
            content.after = since.map { GroupCut(group: group, index: $0, term: 1) }
            groups.append((content, bytes))
        }
        let cut = ClusterCut(
            cluster: "shop",
            time: time,
            featureLevel: FeatureLevel.newest,
            partitions: 1,
            keyPartitions: 0,
            groups: groups.map(\.content.cut),
            leaders: ["old", "old"]
        )
        header = BackupHeader(id: id, since: since, program: "9.9.9", cut: cut)
        header.clusterID = "own"
    }

    package func changed(_ change: (inout BackupSample) -> Void) -> BackupSample {
        var copy = self
        change(&copy)
        return copy
    }

    /// Writes the file, and returns its path.
    package func write(in directory: TemporaryDirectory) throws -> String {
        var writer = BackupWriter()
        var stream = writer.header(header)
        for (content, segment) in groups {
            stream += writer.group(content)
            stream += writer.file(content.files[0])
            stream += writer.data(segment)
            let hash = try SHA256()
            try hash.add(segment + unwritten)
            writer.endFile(content.files[0], digest: try hash.finish())
        }
        let path = "\(directory.path)/shop-\(header.id).backup"
        try Data(stream + writer.end()).write(to: URL(filePath: path))
        return path
    }

    /// Restores a chain into a new data directory below `directory`.
    package static func restore(_ chain: [BackupSample], in directory: TemporaryDirectory, until: Timestamp? = nil)
        throws
        -> (restore: NodeRestore, report: NodeRestore.Report)
    {
        var configuration = ClusterConfiguration()
        var node = ClusterConfiguration.Node()
        configuration.cluster.partitions = 1
        configuration.keys.partitions = 0
        configuration.log.walFileSize = 4096
        node.id = "new"
        node.dataDirectory = directory.path + "/data"
        try PosixDisk().makeDirectory(node.dataDirectory)
        let restore = try NodeRestore(configuration: configuration, until: until) {
            try FounderDirectory(configuration, node: node)
        }
        for backup in chain { restore.end(try BackupKeys().read(backup.write(in: directory), "", restore.take)) }
        return (restore, try restore.finish())
    }

    /// The description of the error that `body` throws, or "none".
    package static func failure(_ body: () throws -> Any) -> String {
        do { _ = try body() } catch { return "\(error)" }
        return "none"
    }
}
