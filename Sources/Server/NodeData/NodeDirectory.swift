import Broker
import EventLoops
import Locks
import LogStorage
import Logging
import NodeKit
import Primitives
import Synchronization

/// Keeps the record of the node's data directory up to date. May be used from any thread.
package final class NodeDirectory: Sendable {
    /// Absolute, because it appears in messages and a service's working directory is not obvious.
    package let path: String
    private let state: RankedLock<DirectoryRecord>
    private let settled = RankedLock(.registry, Set<Int>())
    private let writer: LogWriter
    private let logger: Logger
    /// The directory is a clone whose stored record still says how the original stopped.
    private let isUndecided: Atomic<Bool>

    init(_ verdict: DirectoryVerdict, path: String, _ writer: LogWriter, _ logger: Logger) {
        isUndecided = Atomic(verdict.isUndecided)
        self.path = WorkingDirectory.absolute(path)
        state = RankedLock(.registry, verdict.record)
        self.writer = writer
        self.logger = logger
    }

    package var record: DirectoryRecord { state.withLock { $0 } }

    /// An operator has declared the clone a move, and nothing is known against that.
    package var isMoved: Bool { record.isMoved(declared: DeclaredMove(path).isPresent) }

    /// Nil unless the file system hides whether the directory is a clone.
    package var warning: String? {
        guard record.lock.time == 0 else { return nil }
        return "the file system of \(path) reports no birth times, so the node cannot tell a clone from the original: "
            + "after restoring the directory, create the file \(DirectoryFacts.restoredFile) in it"
    }

    /// The node takes part. If the directory is a clone, it is the original from now on.
    func adopt() async throws {
        let probe = DirectoryProbe(path)
        probe.clearEvidence()
        let lock = try probe.lock()
        let (before, after) = state.withLock { record in
            let before = record
            record.adopt(lock: lock)
            return (before, record)
        }
        guard isUndecided.exchange(false, ordering: .relaxed) || before != after else { return }
        try await withCheckedThrowingContinuation { continuation in
            writer.writeMeta(DirectoryRecord.file, after.encoded) { continuation.resume(with: $0) }
        }
    }

    /// Records which cluster the directory belongs to. Returns whether that changed.
    ///
    /// - Parameter founded: the founding time, or 0 if the cluster is not new.
    package func learn(_ cluster: ClusterID, founded: Timestamp) -> Bool {
        guard record.cluster != cluster else { return false }
        change {
            $0.cluster = cluster
            $0.founded = founded
        }
        return true
    }

    /// Records which version of the control state the saved member list reflects.
    package func noteMembers(version: UInt64) { change { $0.membersVersion = version } }

    /// All logs of a shard have caught up with their leaders. Returns whether it was the last shard.
    package func caughtUp(_ shard: Int, of shards: Int) -> Bool {
        settled.withLock { settled in
            settled.insert(shard)
            return settled.count == shards
        }
    }

    /// All logs have caught up with their leaders.
    package func endDoubt() { change { $0.endDoubt() } }

    /// Records a disk rollback, so that neither this run nor the next assumes that its logs are complete.
    package func distrust(then done: @escaping LogWriter.Completion<Void>) {
        let record = state.withLock { record in
            record.distrust()
            return record
        }
        writer.writeMeta(DirectoryRecord.file, record.encoded, completion: done)
    }

    private func change(_ body: (inout DirectoryRecord) -> Void) {
        let (before, after) = state.withLock { record in
            let before = record
            body(&record)
            return (before, record)
        }
        guard before != after else { return }
        writer.writeMeta(DirectoryRecord.file, after.encoded) { [logger] result in
            guard case .failure(let error) = result else { return }
            logger.error("the record of the data directory was not saved", metadata: ["reason": "\(error)"])
        }
    }

    /// Records a clean shutdown. The log is synced afterwards.
    func leaveClean() async {
        if isUndecided.load(ordering: .relaxed) { return }
        let record = state.withLock { record in
            record.noteCleanShutdown()
            return record
        }
        await withCheckedContinuation { continuation in
            writer.writeMeta(DirectoryRecord.file, record.encoded) { _ in continuation.resume() }
        }
    }
}

extension DirectoryRecord {
    static func load<D: Disk>(from store: LogStore<D>) throws -> DirectoryRecord? {
        try store.readMeta(file).map(decode)
    }

    static func decode(_ bytes: [UInt8]) throws -> DirectoryRecord {
        guard let record = try? DirectoryRecord(decoding: bytes) else { throw NodeError.damagedMeta(file) }
        return record
    }
}
