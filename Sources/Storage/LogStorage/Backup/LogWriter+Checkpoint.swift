import BackupFormat
import Primitives

extension LogWriter {
    /// See `LogStore.checkpoint`. It includes everything appended before the call, because the maintenance thread first
    /// flushes that into segments, as it eventually would anyway. Other requests are served between the flush steps.
    package func checkpoint(to folder: String, completion: @escaping Completion<Checkpoint>) {
        request(
            { (result: Result<Void, StorageError>) in
                switch result {
                case .success: self.finishCheckpoint(folder, completion)
                case .failure(let error): completion(.failure(error))
                }
            },
            { _ throws(StorageError) in
                try self.onWriter { (store) throws(StorageError) in try store.beginFile() }
            }
        )
    }

    /// See `LogStore.bytes`. Does not wait for the disk.
    package func bytes(of group: GroupID, in entries: Range<LogIndex>) -> Int { store.bytes(of: group, in: entries) }

    private func finishCheckpoint(_ folder: String, _ completion: @escaping Completion<Checkpoint>) {
        request(
            { (result: Result<Checkpoint?, StorageError>) in
                switch result {
                case .success(let checkpoint?): completion(.success(checkpoint))
                case .success(nil): self.finishCheckpoint(folder, completion)
                case .failure(let error): completion(.failure(error))
                }
            },
            { (store) throws(StorageError) in
                guard store.hasSealedEntries else { return try store.checkpoint(to: folder) }
                let flushed = try store.flushStep()
                if !flushed.isEmpty { self.onFlush(flushed) }
                return nil
            }
        )
    }
}
