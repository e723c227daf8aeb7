import Broker
import Cluster
import EventLoops
import Locks
import LogStorage
import Logging
import NodeKit
import Primitives

/// Maintains the state that detects disk rollbacks here and on peers: this node's start history, its peers' watermarks,
/// and its directory's seal. May be used from any thread.
package final class NodeWatermarks: Sendable {
    private struct State {
        var history: StartHistory
        var peers: PeerWatermarks
        /// The last record that was written when the seal was made.
        var sealed: UInt64 = 0
        /// Jobs in flight on the log's maintenance thread. No more are submitted until they finish.
        var pending = 0
    }

    /// Loads the stored state at startup, and records the new start.
    struct Start {
        /// The upper half is the number of the start, and the lower half is random.
        let incarnation: UInt64
        fileprivate let history: StartHistory
        fileprivate let peers: PeerWatermarks

        /// Throws if the files about earlier starts are damaged. Changes nothing.
        static func check(_ store: LogStore<PosixDisk>) throws {
            _ = try NodeWatermarks.history(in: store)
            _ = try Incarnation.last(in: store)
        }

        /// - Parameter isDistrusted: the directory's record says that all logs may lack their last entries.
        init(in store: LogStore<PosixDisk>, _ recovery: Recovery, isDistrusted: Bool, random: UInt64) throws {
            var history = try NodeWatermarks.history(in: store)
            incarnation = try Incarnation.next(in: store, history) << 32 | random >> 32
            // Opening the log has written one record, unless the disk is full.
            let found = store.durableLSN - (recovery.report.isFull ? 0 : 1)
            history.begin(DiskWatermark(incarnation: incarnation, record: found))
            if isDistrusted { history.distrust() }
            try store.writeMeta(NodeWatermarks.startsFile, history.encoded)
            self.history = history
            let saved = store.readNote(NodeWatermarks.peersFile)
            if saved == nil { try NodeWatermarks.forgetPeers(in: store) }
            peers = PeerWatermarks(decoding: saved ?? [])
        }
    }

    private static let startsFile = "starts"
    private static let peersFile = "marks"

    package let incarnation: UInt64
    private let state: RankedLock<State>
    private let seal: DirectorySeal
    private let writer: LogWriter
    private let logger: Logger

    init(_ start: Start, directory: String, _ writer: LogWriter, _ logger: Logger) {
        incarnation = start.incarnation
        state = RankedLock(.registry, State(history: start.history, peers: start.peers))
        seal = DirectorySeal(directory)
        self.writer = writer
        self.logger = logger
    }

    private static func history(in store: LogStore<PosixDisk>) throws -> StartHistory {
        guard let bytes = try store.readMeta(startsFile) else { return StartHistory() }
        do {
            return try bytes.withUnsafeBytes { raw in
                var reader = ByteReader(raw)
                return try StartHistory(from: &reader)
            }
        } catch {
            throw NodeError.damagedMeta(startsFile)
        }
    }

    /// Clears the peers' watermarks. After `vencejo recover`, the survivors' current state is authoritative.
    static func forgetPeers(in store: LogStore<PosixDisk>) throws { try store.writeNote(peersFile, [], creating: true) }

    // MARK: This node

    var own: DiskWatermark { DiskWatermark(incarnation: incarnation, record: writer.progress.durable) }

    /// See `StartHistory.compare`.
    package func compare(_ known: DiskWatermark) -> String? { changeHistory { $0.compare(known) } }

    /// See `StartHistory.distrust`.
    func distrust() { changeHistory { $0.distrust() } }

    private func changeHistory<Outcome: Sendable>(_ body: (inout StartHistory) -> Outcome) -> Outcome {
        let (outcome, changed) = state.withLock { state -> (Outcome, [UInt8]?) in
            let before = state.history.encoded
            let outcome = body(&state.history)
            let after = state.history.encoded
            return (outcome, after == before ? nil : after)
        }
        guard let changed else { return outcome }
        writer.writeMeta(NodeWatermarks.startsFile, changed) { [logger] result in
            guard case .failure(let error) = result else { return }
            logger.error("the list of this node's starts was not saved", metadata: ["reason": "\(error)"])
        }
        return outcome
    }

    // MARK: Other nodes

    package func hear(_ mark: DiskWatermark, from node: NodeID) { state.withLock { $0.peers.hear(mark, from: node) } }

    package func mark(of node: NodeID) -> DiskWatermark? { state.withLock { $0.peers[node] } }

    // MARK: Disk

    /// Renews the seal if the log has grown, and saves the peers' watermarks if that is due. Failures are not reported:
    /// a disk that is full or broken is noticed by the log.
    ///
    /// - Parameter now: nil at shutdown.
    func save(at now: Instant?) {
        let written = writer.progress.written
        let (hasGrown, watermarks) = state.withLock { state -> (Bool, [UInt8]?) in
            guard state.pending == 0 || now == nil else { return (false, nil) }
            let hasGrown = written != state.sealed
            let watermarks = state.peers.takeUnsaved(at: now)
            state.sealed = written
            state.pending += (hasGrown ? 1 : 0) + (watermarks == nil ? 0 : 1)
            return (hasGrown, watermarks)
        }
        let done: LogWriter.Completion<Void> = { [self] _ in state.withLock { $0.pending -= 1 } }
        if hasGrown { writer.runOnMaintenanceThread({ [seal] in seal.renew() }, completion: done) }
        if let watermarks { writer.writeNote(NodeWatermarks.peersFile, watermarks, completion: done) }
    }

    /// Starts sending and saving watermarks periodically. Called on shard 0's loop, once the node has entered its
    /// cluster.
    package func begin(on shard: Shard, announce: @escaping ([UInt8]) -> Void) {
        var due = Instant.zero
        shard.atEveryTick { [self] now, _ in
            guard now >= due else { return }
            due = now + DiskWatermark.interval
            announce(own.encoded)
            save(at: now)
        }
    }
}
