import Admin
import Broker
import Foundation
import LogFormat
import LogStorage
import Node
import NodeData
import Primitives
import TestKit
import Testing
import VencejoClient

@testable import vencejo

/// What operators do to the disks and machines of a cluster.
extension ProcessCluster {
    enum Restoring: CaseIterable {
        /// The directory is removed, and a copy takes its place.
        case replaced
        /// As `rsync -a --delete` does it: `LOCK` stays, and the other files are new.
        case synced
        /// `cp -a image/. data/`: files are overwritten, and newer ones stay.
        case overwritten
        /// A volume snapshot, which leaves no trace in the directory.
        case blocks
    }

    func image(_ index: Int) -> String { "\(directory)/image\(index)" }

    /// The node is paused meanwhile, as for a snapshot.
    func takeImage(_ index: Int) async throws {
        try? FileManager.default.removeItem(atPath: image(index))
        pause(index)
        defer { resume(index) }
        try await copy(nodes[index].data, to: image(index))
    }

    func restore(_ index: Int, _ way: Restoring) async throws {
        let files = FileManager.default
        let data = nodes[index].data
        if way != .overwritten {
            for name in try files.contentsOfDirectory(atPath: data) where name != "LOCK" || way == .replaced {
                try files.removeItem(atPath: "\(data)/\(name)")
            }
        }
        try await copy(image(index) + "/.", to: data)
        // A missing seal raises no suspicion, just like a seal that a snapshot restored intact.
        if way == .blocks { try files.removeItem(atPath: data + "/SEAL") }
    }

    func copy(_ source: String, to target: String) async throws {
        let (exit, lines) = try await Executable.run("/bin/cp", ["-a", source, target])
        guard exit == .code(0) else { throw ClusterFailure("cp: \(lines)") }
    }

    /// Declares that the node's directory was moved.
    func adopt(_ index: Int, _ flags: String...) async throws -> (exit: ChildProcess.Exit, lines: [String]) {
        let command = ["adopt", "--node", nodes[index].id, "--original-is-off", "--config", configurationPath]
        return try await Executable.run(command + flags, environment: options.environment)
    }

    /// Publishes to a stored room, whose position shows what has become of the disks.
    @discardableResult
    func publishOnce(by index: Int = 0) async throws -> RoomPosition {
        let client = try await client(index, alone: true) { $0.requestMilliseconds = 30_000 }
        let position = try await client.publish("lobby", Array("1".utf8)).position
        await client.close()
        return try #require(position)
    }

    /// Makes the node believe on its next start that its machine has rebooted.
    func reboot(_ index: Int) throws {
        let file = URL(fileURLWithPath: nodes[index].data + "/meta/directory")
        guard let stored = try? Data(contentsOf: file) else { return }
        var record = try stored.withUnsafeBytes { try MetaFormat.decode(name: "directory", $0) }
        // The boot id ends before the last two bytes.
        record[record.count - 3] = UInt8(ascii: "x")
        try Data(MetaFormat.encode(name: "directory", bytes: record)).write(to: file)
    }

    /// Waits until the running nodes have saved that the others are further than their images.
    func awaitMarks() async throws {
        let running = nodes.indices.filter { child($0).map { $0.exit == nil } ?? false }
        for index in running where FileManager.default.fileExists(atPath: image(index)) {
            let (node, record) = try await lastRecord(inImage: index)
            let isSaved = try await eventually(within: 60) {
                running.allSatisfy { $0 == index || (savedMark(of: node, at: $0)?.record ?? 0) > record }
            }
            if !isSaved { throw ClusterFailure("the progress of \(nodes[index].id) was not saved") }
        }
    }

    private func lastRecord(inImage index: Int) async throws -> (node: NodeID, record: UInt64) {
        // Opening a log may repair it.
        let path = image(index) + "-opened"
        try await copy(image(index), to: path)
        defer { try? FileManager.default.removeItem(atPath: path) }
        let store = try LogStore.open(disk: PosixDisk(), directory: path, seed: 1, beginsWriting: false).store
        defer { try? store.close() }
        return (try NodeIdentity.load(from: store).node, store.durableLSN)
    }

    private func savedMark(of node: NodeID, at index: Int) -> DiskWatermark? {
        let stored = FileManager.default.contents(atPath: nodes[index].data + "/marks") ?? Data()
        let bytes = try? stored.withUnsafeBytes { try MetaFormat.decode(name: "marks", $0) }
        return PeerWatermarks(decoding: bytes ?? [])[node]
    }

    /// Starts all nodes, and waits until they have agreed on the newest feature level and saved that.
    func startAtNewestLevel() async throws {
        try await startAndAwaitReady()
        for index in nodes.indices {
            #expect(try await eventually(within: 30) { try await self.status(index).isAtNewestLevel })
        }
    }

    /// Whether a node has recorded an event that contains these words.
    func hasEvent(_ text: String, at indices: [Int] = [0, 1, 2]) async throws -> Bool {
        for index in indices where try await status(index).events.contains(where: { $0.text.contains(text) }) {
            return true
        }
        return false
    }

    /// Starts a node that is expected to refuse to start, and returns its reason.
    func refusal(_ index: Int, environment: [String: String] = [:], arguments: [String]? = nil) async throws -> String {
        let child = try start(index, environment: environment, arguments: arguments)
        guard try await eventually(within: 20, { child.exit != nil }) else {
            throw ClusterFailure("\(nodes[index].id) has started")
        }
        #expect(await self.kill(index) == .code(1))
        return log(index).last { $0.contains("does not start") } ?? ""
    }
}

extension StatusReport {
    /// The cluster uses everything that this version supports.
    var isAtNewestLevel: Bool { featureLevel == Int(FeatureLevel.newest) }
}
