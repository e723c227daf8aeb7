import Glibc

/// A blocking TCP connection, which is closed when it is released.
final class BlockingSocket {
    let descriptor: Int32
    /// What `receive` has read. The caller removes what it has used.
    var input: [UInt8] = []
    private var session: TLSClient.Session?

    /// Takes ownership of a connected socket.
    init(descriptor: Int32) { self.descriptor = descriptor }

    init(host: String = loopbackHost, port: UInt16, timeoutMilliseconds: Int) throws {
        descriptor = try connectBlocking(host: host, port: port, timeoutMilliseconds: timeoutMilliseconds)
    }

    /// Listens on loopback.
    convenience init(listeningOn port: UInt16) throws {
        self.init(descriptor: socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0))
        let outcome = withUnsafeBytes(of: loopback(port: port)) {
            bind(descriptor, $0.assumingMemoryBound(to: sockaddr.self).baseAddress, socklen_t($0.count))
        }
        guard outcome == 0, listen(descriptor, SOMAXCONN) == 0 else {
            throw BenchError("cannot listen on loopback: \(lastError())")
        }
    }

    deinit { close(descriptor) }

    /// Waits for the next connection to a listening socket.
    func accept() throws -> BlockingSocket {
        let accepted = Glibc.accept(descriptor, nil, nil)
        guard accepted >= 0 else { throw BenchError("cannot accept on loopback: \(lastError())") }
        return BlockingSocket(descriptor: accepted)
    }

    /// From then on, `send` takes at most one record's bytes at a time.
    func startTLS(as client: TLSClient) throws {
        session = try client.session(on: descriptor)
        try session?.connect()
    }

    /// Returns false after an error or a timeout.
    func send(_ bytes: [UInt8]) -> Bool {
        let sent = session?.send(bytes, bytes.count) ?? Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL))
        return sent == bytes.count
    }

    /// Waits for bytes, and appends them to `input`. Returns the result of recv(2).
    func receive() -> Int {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 65536) { buffer in
            guard let start = buffer.baseAddress else { return -1 }
            // With space for a second record, the session would wait for one.
            let count =
                session?.receive(start, TLSClient.Session.longestRecord) ?? recv(descriptor, start, buffer.count, 0)
            if count > 0 { input += buffer[..<count] }
            return count
        }
    }
}
