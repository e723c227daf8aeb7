import Glibc

/// An unlinked file whose blocks are written beforehand, so that a sync does not have to record a new size.
final class BareFile: Sendable {
    private static let size = 1 << 20
    private let descriptor: Int32
    private let record: [UInt8]

    init(directory: String, bytes: Int) throws {
        let path = "\(directory)/floor"
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw BenchError("cannot create \(path): \(lastError())") }
        self.descriptor = descriptor
        record = [UInt8](repeating: 1, count: bytes)
        unlink(path)
        // One large write would get large pages of the cache, in which small writes are several times slower.
        let page = [UInt8](repeating: 0, count: 4096)
        for offset in stride(from: 0, to: Self.size, by: page.count) { try write(page, at: offset) }
        try sync()
    }

    deinit { close(descriptor) }

    /// Writes after the previous record, wrapping around at the end of the file.
    func write(record number: Int) throws { try write(record, at: number * record.count % Self.size) }

    private func write(_ bytes: [UInt8], at offset: Int) throws {
        guard pwrite(descriptor, bytes, bytes.count, offset) == bytes.count else {
            throw BenchError("cannot write to a file: \(lastError())")
        }
    }

    func sync() throws {
        guard fdatasync(descriptor) == 0 else { throw BenchError("cannot sync a file: \(lastError())") }
    }

    /// Times a write of about the size of a small entry, and its sync.
    static func timeSyncs(seconds: Double, directory: String) throws -> Timings {
        let file = try BareFile(directory: directory, bytes: 128)
        return try Timings(seconds: seconds) {
            try file.write(record: $0)
            try file.sync()
        }
    }
}
