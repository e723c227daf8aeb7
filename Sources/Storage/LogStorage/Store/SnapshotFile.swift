import Glibc
import LogFormat
import Primitives

/// The file of a group's snapshot that is being written.
package struct SnapshotFile: Sendable {
    /// Hands the bytes of a state machine over, piece by piece.
    package typealias Encode = (_ take: ([UInt8]) -> Void) -> Void

    private let disk: any Disk
    let folder: String
    let group: GroupID
    let incarnation: UInt64
    let descriptor: SnapshotDescriptor

    init(
        _ disk: any Disk,
        folder: String,
        group: GroupID,
        incarnation: UInt64,
        descriptor: SnapshotDescriptor
    ) {
        self.disk = disk
        self.folder = folder
        self.group = group
        self.incarnation = incarnation
        self.descriptor = descriptor
    }

    /// Writes the snapshot, durable on return. After an error, nothing has changed. Takes a few megabytes of memory,
    /// whatever the length of the state.
    func write(_ encode: Encode) -> Result<Void, DiskError> {
        let path = "\(folder)/\(DataDirectory.snapshotName(descriptor.index, descriptor.term))"
        let temporary = path + ".tmp"
        return Result { () throws(DiskError) in
            do throws(DiskError) {
                let file = try disk.open(temporary, creating: true)
                defer { disk.close(file) }
                try disk.truncate(file, to: 0)
                try write(encode, to: file)
                try disk.synchronize(file)
                try disk.rename(temporary, to: path)
            } catch {
                try? disk.remove(temporary)
                throw error
            }
            try disk.synchronizeDirectory(folder)
        }
    }

    private func write(_ encode: Encode, to file: DiskFile) throws(DiskError) {
        var encoder = SnapshotFormat.Encoder(group: group, incarnation: incarnation, descriptor: descriptor)
        var end = encoder.startSize
        var failure: DiskError?

        func append(_ bytes: [UInt8]) {
            guard failure == nil else { return }
            do throws(DiskError) {
                guard encoder.plainCount <= LogLimits.snapshotState else { throw DiskError(.write, file.path, EFBIG) }
                try disk.writePaced(file, bytes, at: end)
                end += bytes.count
            } catch {
                failure = error
            }
        }

        encode { piece in
            var rest = piece[...]
            while !rest.isEmpty {
                if let chunk = encoder.take(from: &rest) { append(chunk) }
            }
        }
        let (last, start) = encoder.finish()
        append(last)
        if let failure { throw failure }
        try disk.writeAll(file, start, at: 0)
    }
}
