import BackupFormat
import LogFormat
import Primitives

/// The part of `LogStore` that `LogWriter` uses, without its generic disk. This costs one dynamic call per batch. The
/// methods that every write needs are specialized for `PosixDisk`.
protocol LogBackend: AnyObject, Sendable {
    var settings: LogSettings { get }
    var needsFlush: Bool { get }
    var sealedFiles: Int { get }
    var hasUnnotedDurable: Bool { get }
    var holdsDropped: Bool { get }
    var statistics: LogStatistics { get }
    var progress: (written: UInt64, durable: UInt64) { get }

    func hasSpace(bytes: Int, items: Int) -> Bool
    func stage(_ batch: LogBatch) throws(StorageError)
    func append(_ entry: Entry, of group: GroupID, hardState: HardState?) throws(StorageError)
    @discardableResult func writeStaged() throws(StorageError) -> UInt64
    @discardableResult func sync() throws(StorageError) -> UInt64
    func beginSync() throws(StorageError) -> LogSync?
    func perform(_ sync: LogSync) -> DiskError?
    @discardableResult func endSync(_ sync: LogSync, _ error: DiskError?) throws(StorageError) -> UInt64
    var isNearlyFull: Bool { get }
    var isOverMemoryTarget: Bool { get }
    func beginFile() throws(StorageError)
    func noteDurable() throws(StorageError)
    func clean() throws(StorageError)
    func close() throws(StorageError)

    func flushStep() throws(StorageError) -> [FlushedGroup]
    func read(group: GroupID, from: LogIndex, upTo: LogIndex, maxBytes: Int) throws(StorageError) -> [Entry]
    func read(group: GroupID, each indexes: [LogIndex], maxBytes: Int) throws(StorageError) -> [Entry]
    func beginSnapshot(group: GroupID, descriptor: SnapshotDescriptor) throws(StorageError) -> SnapshotFile
    func endSnapshot(_ file: SnapshotFile, _ outcome: Result<Void, DiskError>) throws(StorageError)
    func newestSnapshot(group: GroupID) throws(StorageError) -> (descriptor: SnapshotDescriptor, state: [UInt8])?
    func writeMeta(_ name: String, _ content: [UInt8]) throws(StorageError)
    func writeNote(_ name: String, _ content: [UInt8], creating: Bool) throws(StorageError)
    var hasSealedEntries: Bool { get }
    func checkpoint(to folder: String) throws(StorageError) -> Checkpoint
    func bytes(of group: GroupID, in entries: Range<LogIndex>) -> Int
    func retained(group: GroupID) -> (firstIndex: LogIndex, lastIndex: LogIndex, bytes: Int)

    func appendIncoming(group: GroupID, entries: [Entry]) throws(StorageError)
    func dropIncoming(group: GroupID) throws(StorageError)
    func prepareInstall(
        _ group: GroupID,
        _ descriptor: SnapshotDescriptor,
        _ content: [UInt8],
        _ entries: [Entry],
        previousTerm: Term
    ) throws(StorageError) -> PreparedLog
    func commitInstall(_ prepared: PreparedLog) throws(StorageError)
    func abandon(_ prepared: PreparedLog, _ error: StorageError)
    func commitDiscard(_ group: GroupID) throws(StorageError) -> UInt64
    func commitFloor(_ group: GroupID, _ below: LogIndex) throws(StorageError) -> Bool
    func beginPurge(_ group: GroupID, below: LogIndex) throws(StorageError) -> Bool
    func finishPurge(_ group: GroupID, below: LogIndex) throws(StorageError) -> Bool
    func removeDropped(_ group: GroupID) throws(StorageError)
    func removeOtherIncarnations(_ group: GroupID, than incarnation: UInt64) throws(StorageError)
}

extension LogStore: LogBackend {}
