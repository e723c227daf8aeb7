import Glibc

/// The system calls that a write needs, made by threads that do nothing else.
enum BarePath: CaseIterable {
    case roundTrip
    case twoRoundTrips
    case threeRoundTrips
    case atOwner
    case atOtherNode
    case write
    case sync

    /// About the size of a SET with a value of 32 bytes, and of its entry in the log.
    private static let bytes = 128

    var label: String {
        switch self {
        case .roundTrip: "a TCP round trip between two threads"
        case .twoRoundTrips: "a chain of two: client, owner, follower"
        case .threeRoundTrips: "a chain of three: client, its node, owner, follower"
        case .atOwner: "the chain of two, and the follower writes to a file"
        case .atOtherNode: "the chain of three, and the follower writes to a file"
        case .write: "a write to a file"
        case .sync: "a write and fdatasync"
        }
    }

    func measure(seconds: Double, directory: String) throws -> Timings {
        let file = try BareFile(directory: directory, bytes: Self.bytes)
        switch self {
        case .roundTrip: return try Self.chain(of: 1, seconds: seconds, writing: nil)
        case .twoRoundTrips: return try Self.chain(of: 2, seconds: seconds, writing: nil)
        case .threeRoundTrips: return try Self.chain(of: 3, seconds: seconds, writing: nil)
        // The owner can write its own replica while it waits, so only the follower's write is on the path.
        case .atOwner: return try Self.chain(of: 2, seconds: seconds, writing: file)
        case .atOtherNode: return try Self.chain(of: 3, seconds: seconds, writing: file)
        case .write, .sync:
            return try Timings(seconds: seconds) {
                try file.write(record: $0)
                if self == .sync { try file.sync() }
            }
        }
    }

    /// The least that a stored publish needs: the client is at the owner, which syncs at the same time as one follower.
    static func syncedQuorum(seconds: Double, directory: String) throws -> Timings {
        let logs = try (0..<2).map { _ in try BareFile(directory: directory, bytes: bytes) }
        return try chain(of: logs.count, seconds: seconds) { thread, record in
            try logs[thread].write(record: record)
            try logs[thread].sync()
        }
    }

    private static func chain(of length: Int, seconds: Double, writing file: BareFile?) throws -> Timings {
        try chain(of: length, seconds: seconds) { thread, record in
            if thread == length - 1 { try file?.write(record: record) }
        }
    }

    /// Each thread passes a message on to the next one, does its work, and waits for the answer. The last one answers.
    private static func chain(
        of length: Int,
        seconds: Double,
        work: @escaping @Sendable (_ thread: Int, _ record: Int) throws -> Void
    ) throws -> Timings {
        let links = try connectedPairs(count: length)
        defer { for link in links { _ = (close(link.near), close(link.far)) } }
        let threads = links.indices.map { index in
            let (previous, next) = (links[index].far, index + 1 < length ? links[index + 1].near : nil)
            return BackgroundTask {
                // However this thread exits, its neighbours must not wait for it.
                defer { for socket in [previous, next ?? previous] { shutdown(socket, Int32(SHUT_RDWR)) } }
                var message = [UInt8](repeating: 0, count: bytes)
                var count = 0
                while recv(previous, &message, bytes, Int32(MSG_WAITALL)) == bytes {
                    count += 1
                    if let next { try ask(next, &message) { try work(index, count) } } else { try work(index, count) }
                    _ = send(previous, message, bytes, Int32(MSG_NOSIGNAL))
                }
            }
        }
        var message = [UInt8](repeating: 0, count: bytes)
        let timings = Result { try Timings(seconds: seconds) { _ in try ask(links[0].near, &message) } }
        shutdown(links[0].near, Int32(SHUT_RDWR))
        // All threads exit before their sockets are closed. The last one's error is the cause of the others.
        for outcome in threads.reversed().map({ thread in Result { try thread.wait() } }) { try outcome.get() }
        return try timings.get()
    }

    private static func ask(_ socket: Int32, _ message: inout [UInt8], meanwhile: () throws -> Void = {}) throws {
        let sent = send(socket, message, bytes, Int32(MSG_NOSIGNAL))
        try meanwhile()
        guard sent == bytes, recv(socket, &message, bytes, Int32(MSG_WAITALL)) == bytes
        else { throw BenchError("a round trip on loopback has failed") }
    }
}

/// An unlinked file whose blocks are written beforehand, so that a sync does not have to record a new size.
private final class BareFile: Sendable {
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
}
