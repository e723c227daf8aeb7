import Glibc
import WebSocket

/// The load generator's event loop, with one thread, one epoll instance and one read buffer. It writes at most once per
/// connection and turn.
///
/// The load generator shares the machine with the servers under test. It therefore parses no more than necessary, and
/// allocates nothing per message.
final class LoadLoop {
    private let epoll: Epoll
    private let buffer: UnsafeMutableRawBufferPointer
    private(set) var connections: [Connection?] = []
    private var free: [Int] = []
    private var dirty: [Connection] = []
    /// The command that is being built.
    var scratch: [UInt8] = []

    /// Called for each WebSocket message or RESP value on a ready connection.
    var onMessage: (Connection, UnsafeRawBufferPointer) -> Void = { _, _ in }
    /// Called when a connection has become usable.
    var onReady: (Connection) -> Void = { _ in }
    /// Called with the reply to the connect command, before `onReady`.
    var onConnectReply: ((Connection, UnsafeRawBufferPointer) -> Void)?
    /// Called when the server has closed a connection or violated the protocol.
    var onClose: (Connection) -> Void = { _ in }
    /// Replaces the immediate `pong` to a ping of Centrifugo's protocol.
    var onPing: ((Connection) -> Void)?
    /// The number of bytes that subscribers have received since the start. Subscribers are the connections whose tag is
    /// not negative.
    private(set) var bytesReceived: UInt64 = 0
    private lazy var inflater = MessageInflater()
    /// The number of connections that are not ready yet.
    private(set) var opening = 0

    private let tls: TLSClient?

    init(usesTLS: Bool = false) throws {
        tls = usesTLS ? try TLSClient() : nil
        epoll = try Epoll()
        buffer = .allocate(byteCount: 1 << 20, alignment: 4096)
    }

    deinit {
        for connection in connections { if let connection { Glibc.close(connection.descriptor) } }
        epoll.close()
        buffer.deallocate()
    }

    // MARK: Connections

    /// Opens a WebSocket, and sends the connect command if there is an encoding. `onReady` is called when it is usable.
    /// `user` is named as by a proxy, and `token` is one of the server's own tokens.
    func openWebSocket(
        host: String = loopbackHost,
        port: UInt16,
        tag: Int,
        source: UInt8 = 1,
        path: String = "/connection/websocket",
        user: String? = nil,
        token: String? = nil,
        encoding: Encoding? = .json
    ) throws -> Connection {
        let socket = try connectNonBlocking(host: host, port: port, source: source)
        let connection = try add(socket, tag: tag, framing: .httpHead, encoding: encoding)
        opening += 1
        connection.output.append(
            contentsOf: """
                GET \(path) HTTP/1.1\r\nHost: \(host):\(port)\r\nUpgrade: websocket\r\n\
                Connection: Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
                Sec-WebSocket-Version: 13\r\n\(encoding?.headers ?? "")\
                \(user.map { "\(ClusterFile.userHeader): \($0)\r\n" } ?? "")\
                \(token.map { "Authorization: Bearer \($0)\r\n" } ?? "")\r\n
                """.utf8
        )
        markDirty(connection)
        return connection
    }

    /// Follows a room at `/sse`. `onReady` is called when it is joined.
    func openEventStream(port: UInt16, tag: Int, room: String, user: String? = nil) throws -> Connection {
        let connection = try add(try connectNonBlocking(port: port), tag: tag, framing: .httpHead)
        opening += 1
        let header = user.map { "\(ClusterFile.userHeader): \($0)\r\n" } ?? ""
        connection.output += "GET /sse?room=\(room) HTTP/1.1\r\nHost: \(loopbackHost):\(port)\r\n\(header)\r\n".utf8
        markDirty(connection)
        return connection
    }

    /// Opens a Redis connection, which is usable immediately.
    func openRedis(port: UInt16, tag: Int) throws -> Connection {
        let connection = try add(try connectNonBlocking(port: port), tag: tag, framing: .resp)
        connection.state = .ready
        return connection
    }

    /// Opens a connection for the HTTP API, which is usable immediately.
    func openHTTP(port: UInt16, tag: Int) throws -> Connection {
        let connection: Connection = try add(try connectNonBlocking(port: port), tag: tag, framing: .httpResponse)
        connection.state = .ready
        return connection
    }

    /// Opens a NATS connection, which is usable immediately.
    func openNATS(port: UInt16, tag: Int) throws -> Connection {
        let connection = try add(try connectNonBlocking(port: port), tag: tag, framing: .nats)
        connection.state = .ready
        connection.output.append(contentsOf: "CONNECT {\"verbose\":false,\"pedantic\":false}\r\n".utf8)
        markDirty(connection)
        return connection
    }

    private func add(
        _ descriptor: Int32,
        tag: Int,
        framing: Framing,
        encoding: Encoding? = nil
    ) throws -> Connection {
        let token = free.popLast() ?? connections.count
        let connection = Connection(
            descriptor: descriptor,
            token: token,
            tag: tag,
            framing: framing,
            encoding: encoding
        )
        if token == connections.count { connections.append(connection) } else { connections[token] = connection }
        connection.tls = try tls?.session(on: descriptor)
        guard epoll.add(descriptor, token: token, .read) else { throw BenchError("epoll_ctl: \(lastError())") }
        return connection
    }

    /// Closes a connection without calling `onClose`.
    func close(_ connection: Connection) {
        guard connection.state != .closed else { return }
        if connection.state == .opening { opening -= 1 }
        connection.state = .closed
        Glibc.close(connection.descriptor)
        connections[connection.token] = nil
        free.append(connection.token)
    }

    func closeAll() { for connection in connections { if let connection { close(connection) } } }

    // MARK: Sending

    /// Schedules the connection's `output` to be written at the end of this turn.
    @inline(__always)
    func markDirty(_ connection: Connection) {
        guard !connection.isDirty else { return }
        connection.isDirty = true
        dirty.append(connection)
    }

    /// Sends a WebSocket text message.
    func send(_ text: String, on connection: Connection) {
        ClientFrame.append(text, to: &connection.output)
        markDirty(connection)
    }

    func pong(_ connection: Connection) {
        connection.encoding?.appendPong(to: &connection.output)
        markDirty(connection)
    }

    /// Writes the output of this turn.
    func flush() {
        for connection in dirty {
            connection.isDirty = false
            if connection.state != .closed, !connection.waitsForWrite { write(connection) }
        }
        dirty.removeAll(keepingCapacity: true)
    }

    private func write(_ connection: Connection) {
        while connection.sent < connection.output.count {
            let count = connection.output.withUnsafeBytes {
                let (start, length) = ($0.baseAddress! + connection.sent, $0.count - connection.sent)
                return connection.tls?.send(start, length)
                    ?? Glibc.send(connection.descriptor, start, length, Int32(MSG_NOSIGNAL))
            }
            if count > 0 {
                connection.sent += count
            } else if errno == EAGAIN {
                waitForWrite(connection, connection.tls?.awaitsInput != true)
                return
            } else if errno != EINTR {
                // The next read finds the end of the stream and closes the connection.
                connection.output.removeAll(keepingCapacity: true)
                connection.sent = 0
                return
            }
        }
        connection.output.removeAll(keepingCapacity: true)
        connection.sent = 0
        if connection.waitsForWrite { waitForWrite(connection, false) }
    }

    private func waitForWrite(_ connection: Connection, _ waits: Bool) {
        connection.waitsForWrite = waits
        _ = epoll.modify(connection.descriptor, token: connection.token, waits ? [.read, .write] : .read)
    }

    // MARK: Running

    /// Writes pending output, waits at most `milliseconds` for events, and handles them.
    func turn(milliseconds: Int32) {
        flush()
        let count = epoll.wait(milliseconds: milliseconds)
        guard count > 0 else { return }
        for index in 0..<count {
            let event = epoll.event(index)
            // If a token was reused during this turn, an event may reach the new connection. This is harmless, because
            // the read finds nothing.
            guard let connection = connections[event.token] else { continue }
            if event.interest.contains(.write) { write(connection) }
            if event.interest.contains(.read) { read(connection) }
        }
        flush()
    }

    /// A turn that waits until `deadline` at most. Whole milliseconds would send a paced load in bursts.
    func turn(before deadline: UInt64) {
        flush()
        if epoll.hasEvents(withinNanoseconds: max(0, Int(deadline) - Int(Clock.now()))) { turn(milliseconds: 0) }
    }

    /// Runs turns until `condition` is true. Returns false if `seconds` pass first.
    func turn(seconds: Double, until condition: () -> Bool) -> Bool {
        let deadline = Clock.now() + UInt64(seconds * 1e9)
        while !condition() {
            guard Clock.now() < deadline else { return false }
            turn(milliseconds: 20)
        }
        return true
    }

    private func read(_ connection: Connection) {
        let carried = connection.carry.count
        if carried > 0 {
            guard carried < buffer.count / 2 else {
                fail(connection)
                return
            }
            connection.carry.withUnsafeBytes {
                buffer.baseAddress!.copyMemory(from: $0.baseAddress!, byteCount: carried)
            }
        }
        // The first write waits for the TLS handshake, which this read may complete.
        if connection.tls != nil, !connection.output.isEmpty { markDirty(connection) }
        let (space, capacity) = (buffer.baseAddress! + carried, buffer.count - carried)
        let count = connection.tls?.receive(space, capacity) ?? recv(connection.descriptor, space, capacity, 0)
        guard count > 0 else {
            if count < 0, errno == EAGAIN || errno == EINTR { return }
            fail(connection)
            return
        }
        if connection.tag >= 0 { bytesReceived += UInt64(count) }
        let bytes = UnsafeRawBufferPointer(rebasing: buffer[..<(carried + count)])
        var at = 0
        do throws(BenchError) {
            while at < bytes.count {
                let rest = UnsafeRawBufferPointer(rebasing: bytes[at...])
                guard let cut = try Cut.first(connection.framing, in: rest) else { break }
                at += cut.length
                let payload = UnsafeRawBufferPointer(rebasing: rest[cut.payload])
                if cut.isDeflated {
                    try inflate(payload).withUnsafeBytes { handle(connection, cut, $0) }
                } else {
                    handle(connection, cut, payload)
                }
                if connection.state == .closed { return }
            }
        } catch {
            fail(connection)
            return
        }
        if carried > 0 { connection.carry.removeAll(keepingCapacity: true) }
        if at < bytes.count { connection.carry.append(contentsOf: bytes[at...]) }
    }

    private func inflate(_ payload: UnsafeRawBufferPointer) throws(BenchError) -> [UInt8] {
        do throws(WebSocketError) { return try inflater.inflate(payload, limit: 1 << 24) } catch {
            throw BenchError("\(error)")
        }
    }

    /// Closes a connection, and calls `onClose`.
    func fail(_ connection: Connection) {
        close(connection)
        onClose(connection)
    }

    @inline(__always)
    private func handle(_ connection: Connection, _ cut: Cut, _ payload: UnsafeRawBufferPointer) {
        // The server's ping is an empty command, which the client answers with another one.
        if connection.state == .ready, cut.opcode < 3, payload.count > 2 || connection.encoding == nil {
            onMessage(connection, payload)
        } else {
            handleControl(connection, cut, payload)
        }
    }

    private func handleControl(_ connection: Connection, _ cut: Cut, _ payload: UnsafeRawBufferPointer) {
        if connection.framing == .events {
            if payload.starts(with: "event: joined".utf8) { becomeReady(connection) }
        } else if connection.framing == .httpHead, Scan.contains("text/event-stream", in: payload) {
            connection.framing = .events
        } else if connection.framing == .httpHead {
            guard payload.starts(with: "HTTP/1.1 101".utf8) else {
                fail(connection)
                return
            }
            connection.framing = .webSocket
            guard let encoding = connection.encoding else { return becomeReady(connection) }
            connection.lastCommand = 1
            encoding.appendConnect(to: &connection.output)
            markDirty(connection)
        } else if connection.framing == .nats {
            guard cut.opcode == 9 else { return }
            connection.output.append(contentsOf: "PONG\r\n".utf8)
            markDirty(connection)
        } else if cut.opcode == 9 {
            ClientFrame.append(payload, opcode: 10, to: &connection.output)
            markDirty(connection)
        } else if cut.opcode == 8 {
            fail(connection)
        } else if cut.opcode < 3, payload.count <= 2 {
            if let onPing { onPing(connection) } else { pong(connection) }
        } else if connection.state == .opening, cut.opcode < 3 {
            guard connection.encoding?.isConnectReply(payload) == true else {
                fail(connection)
                return
            }
            onConnectReply?(connection, payload)
            becomeReady(connection)
        }
    }

    private func becomeReady(_ connection: Connection) {
        opening -= 1
        connection.state = .ready
        onReady(connection)
    }
}
