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

    /// Each thread passes a message on to the next one, and waits for the answer. The last one writes and answers.
    private static func chain(of length: Int, seconds: Double, writing file: BareFile?) throws -> Timings {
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
                    if let next { try ask(next, &message) } else { try file?.write(record: count) }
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

    private static func ask(_ socket: Int32, _ message: inout [UInt8]) throws {
        let sent = send(socket, message, bytes, Int32(MSG_NOSIGNAL))
        guard sent == bytes, recv(socket, &message, bytes, Int32(MSG_WAITALL)) == bytes
        else { throw BenchError("a round trip on loopback has failed") }
    }
}
