import Glibc
import RESP
import RedisImport

/// A Redis connection that blocks until its replies arrive.
package final class BlockingRedisClient {
    package let endpoint: RedisEndpoint
    private let socket: ImportSocket
    private var session = QuestionSession()

    package init(_ endpoint: RedisEndpoint) throws(ImportSocketError) {
        self.endpoint = endpoint
        socket = try ImportSocket(endpoint)
        let selection = endpoint.database == 0 ? nil : ["SELECT", String(endpoint.database)].map { Array($0.utf8) }
        if let error = try ask([endpoint.login, selection].compactMap { $0 }).lazy.compactMap(\.errorText).first {
            throw ImportSocketError(description: error)
        }
    }

    package func ask(_ words: String...) throws(ImportSocketError) -> RESPValue {
        try ask([words.map { Array($0.utf8) }])[0]
    }

    /// Pipelines the commands, and returns their replies.
    package func ask(_ commands: [[[UInt8]]], seconds: Int32 = 30) throws(ImportSocketError) -> [RESPValue] {
        session.send(commands)
        var replies: [RESPValue] = []
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 64 << 10, alignment: 16)
        defer { buffer.deallocate() }
        while replies.count < commands.count {
            let bytes = try receive(buffer, seconds: seconds)
            do {
                replies += try session.receive(bytes)
            } catch {
                throw ImportSocketError(description: "\(endpoint.name) is not a Redis server")
            }
        }
        return replies
    }

    /// Returns the keys that `CLIENT TRACKING` has reported since the last call, or nil if any key may have changed. It
    /// does not read the socket: it sees only the reports that have arrived while `ask` was waiting for a reply.
    func takeChangedKeys() -> [[UInt8]]? {
        var keys: [[UInt8]] = []
        for push in session.takePushes() where push.first?.text == "invalidate" {
            guard let names = push.last?.elements else { return nil }
            keys += names.compactMap(\.bytes)
        }
        return keys
    }

    /// Sends the connection's last command, whose reply is not RESP. `take` gets its bytes until it returns false.
    func stream(_ command: String, _ take: (UnsafeRawBufferPointer) throws -> Bool) throws {
        session.send([[Array(command.utf8)]])
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)
        defer { buffer.deallocate() }
        while try take(receive(buffer, seconds: 120)) {}
    }

    /// Sends what is queued, and waits for the next bytes.
    private func receive(_ buffer: UnsafeMutableRawBufferPointer, seconds: Int32) throws(ImportSocketError)
        -> UnsafeRawBufferPointer
    {
        while true {
            try socket.send(&session.output)
            var ready = pollfd(fd: socket.descriptor, events: Int16(POLLIN), revents: 0)
            if socket.isSending { ready.events |= Int16(POLLOUT) }
            let count = poll(&ready, 1, seconds * 1000)
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { throw ImportSocketError(description: "\(endpoint.name) does not answer") }
            if let bytes = try socket.receive(buffer) { return bytes }
        }
    }
}
