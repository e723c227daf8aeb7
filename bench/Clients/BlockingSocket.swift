import Glibc

/// A blocking TCP connection, which is closed when it is released.
final class BlockingSocket {
    let descriptor: Int32
    /// What `receive` has read. The caller removes what it has used.
    var input: [UInt8] = []

    /// Takes ownership of a connected socket.
    init(descriptor: Int32) { self.descriptor = descriptor }

    init(host: String = loopbackHost, port: UInt16, timeoutMilliseconds: Int) throws {
        descriptor = try connectBlocking(host: host, port: port, timeoutMilliseconds: timeoutMilliseconds)
    }

    deinit { close(descriptor) }

    /// Returns false after an error or a timeout.
    func send(_ bytes: [UInt8]) -> Bool {
        Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) == bytes.count
    }

    /// Waits for bytes, and appends them to `input`. Returns the result of recv(2).
    func receive() -> Int {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 65536) { buffer in
            let count = recv(descriptor, buffer.baseAddress, buffer.count, 0)
            if count > 0 { input += buffer[..<count] }
            return count
        }
    }
}
