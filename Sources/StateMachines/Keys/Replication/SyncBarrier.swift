import Primitives

/// A batch that changes nothing. Each replica syncs its log before it confirms an entry with this batch, whatever the
/// sync setting for keys. WAITAOF relies on that.
package enum SyncBarrier {
    static let command = ".sync"

    package static let batch: [UInt8] = {
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: [Array(command.utf8)])]
        return batch.encoded()
    }()

    package static func isIn(entry: [UInt8]) -> Bool {
        let barrier = batch
        return barrier.withUnsafeBytes { barrier in
            var isFound = false
            entry.withUnsafeBytes { bytes in
                try? KeyEntryWriter.forEachBatch(in: bytes) { batch, _ in
                    if batch.count == barrier.count, batch.elementsEqual(barrier) { isFound = true }
                }
            }
            return isFound
        }
    }
}
