import CPosixShims
import Glibc
import NIOCore
import Primitives

package struct ListenerSettings: Sendable {
    package enum Mode: Sendable {
        /// One listening socket per shard (SO_REUSEPORT). Connections stay on the shard whose socket accepted them.
        case perShard
        /// One socket on the first shard, whose connections are assigned to the shards in turn. This suits few,
        /// long-lived connections, which the kernel's hashing would distribute unevenly.
        case single
    }

    package var host: String
    /// 0 selects any free port.
    package var port: Int
    /// Listens on a Unix socket instead of `host` and `port`, in `single` mode.
    package var file: SocketFile?
    /// The most connections that can wait to be accepted.
    package var backlog = 4096
    package var mode = Mode.perShard
    /// In `single` mode, the first shard keeps a new connection if this returns true. Called on that shard's loop.
    package var prefersFirstShard: @Sendable () -> Bool = { false }
    package var stream = StreamSettings()

    package init(host: String, port: Int) {
        self.host = host
        self.port = port
    }
}

/// Accepts connections for one or more shards, and makes each a `ByteStream`.
///
/// When there are no more descriptors, accepting pauses for 100 ms at a time. Open connections are not affected.
package final class Listener: Sendable {
    /// The bound port.
    package let port: Int
    /// How often accepting paused because the process or the machine had no more descriptors or socket memory.
    package let acceptPauses: SharedCounter
    /// The number of accepted connections.
    package let accepted: SharedCounter
    private let sockets: [ListeningSocket]
    private let file: SocketFile?

    private init(
        port: Int,
        file: SocketFile?,
        sockets: [ListeningSocket],
        pauses: SharedCounter,
        accepted: SharedCounter
    ) {
        self.port = port
        self.sockets = sockets
        self.file = file
        self.acceptPauses = pauses
        self.accepted = accepted
    }

    /// Binds and listens. `accept` is called on a shard's loop for each new connection. It returns the connection's
    /// handler, or nil to close it at once. Throws an `IOError` if the address cannot be bound, and NIO's error if the
    /// host is unknown.
    package static func open(
        _ settings: ListenerSettings,
        on shards: [Shard],
        accept: @escaping @Sendable (Shard, ByteStream) -> (any ByteStreamHandler)?
    ) async throws -> Listener {
        precondition(!shards.isEmpty)
        let pauses = SharedCounter()
        let accepted = SharedCounter()
        var sockets: [ListeningSocket] = []
        precondition(settings.file == nil || settings.mode == .single, "only one socket can be bound to a path")
        var address =
            try settings.file?.claim() ?? SocketAddress.makeAddressResolvingHost(settings.host, port: settings.port)
        do {
            // With SO_REUSEPORT, a second process could use the same port unnoticed, and each would get some of the
            // connections. Binding without the option first detects this.
            if settings.mode == .perShard && settings.port != 0 {
                Glibc.close(try bind(address, settings, isShared: false))
            }
            for shard in settings.mode == .single ? shards.prefix(1) : shards[...] {
                let descriptor = try bind(address, settings, isShared: settings.mode == .perShard)
                if let bound = SocketAddress(localOf: descriptor) { address = bound }
                let takers = settings.mode == .single ? shards : [shard]
                let socket = ListeningSocket(takers, settings, pauses, accepted, accept)
                sockets.append(socket)
                try await shard.loop.submit { try socket.listen(descriptor, settings.backlog, on: shard.loop) }.get()
            }
        } catch {
            for socket in sockets { await socket.end() }
            throw error
        }
        return Listener(
            port: address.port ?? settings.port,
            file: settings.file,
            sockets: sockets,
            pauses: pauses,
            accepted: accepted
        )
    }

    /// Stops listening. Accepted connections stay open.
    package func close() async {
        file?.remove()
        for socket in sockets { await socket.end() }
    }

    private static func bind(_ address: SocketAddress, _ settings: ListenerSettings, isShared: Bool) throws -> Int32 {
        let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        let descriptor = socket(Int32(address.protocol.rawValue), kind, 0)
        guard descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        var yes: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<Int32>.size))
        if isShared { setsockopt(descriptor, SOL_SOCKET, SO_REUSEPORT, &yes, socklen_t(MemoryLayout<Int32>.size)) }
        settings.stream.apply(to: descriptor)
        // Nobody can connect before the socket listens, so the file has its permissions in time.
        guard address.withSockAddr({ Glibc.bind(descriptor, $0, socklen_t($1)) }) == 0,
            settings.file?.protect() != false
        else {
            let code = errno
            Glibc.close(descriptor)
            throw IOError(
                errnoCode: code,
                reason: "bind " + (settings.file?.path ?? "\(settings.host):\(settings.port)")
            )
        }
        return descriptor
    }
}

/// A listening socket. Confined to its loop, except for `end`.
private final class ListeningSocket: PollHandle, @unchecked Sendable {
    private let takers: [SocketGroup]
    private let prefersFirst: @Sendable () -> Bool
    private let pauses: SharedCounter
    private let accepted: SharedCounter
    private let accept: @Sendable (Shard, ByteStream) -> (any ByteStreamHandler)?
    private var loop: EpollLoop?
    private var next = 0

    init(
        _ takers: [Shard],
        _ settings: ListenerSettings,
        _ pauses: SharedCounter,
        _ accepted: SharedCounter,
        _ accept: @escaping @Sendable (Shard, ByteStream) -> (any ByteStreamHandler)?
    ) {
        self.takers = takers.map { SocketGroup(shard: $0, settings: settings.stream) }
        prefersFirst = settings.prefersFirstShard
        self.pauses = pauses
        self.accepted = accepted
        self.accept = accept
    }

    func listen(_ socket: Int32, _ backlog: Int, on loop: EpollLoop) throws {
        self.loop = loop
        var error = Glibc.listen(socket, Int32(clamping: backlog)) == 0 ? 0 : errno
        if error == 0 { error = loop.watch(self, socket, VENCEJO_EPOLL_READ) }
        guard error == 0 else {
            Glibc.close(socket)
            throw IOError(errnoCode: error, reason: "listen")
        }
    }

    func end() async {
        // The socket is on the loop of the first shard that it serves.
        try? await takers[0].shard.loop.submit { self.acceptAndClose() }.get()
    }

    /// Closing resets the connections in the kernel's queue, whose clients may have sent their requests.
    private func acceptAndClose() {
        guard descriptor >= 0 else { return }
        for _ in 0..<256 where !isQueueEmpty { ready(0) }
        loop?.close(self)
    }

    override func ready(_ events: UInt32) {
        // Further connections are accepted in the next turn.
        for attempt in 0..<16 {
            if attempt == 1, isQueueEmpty { return }
            let socket = vencejo_accept(descriptor)
            guard socket >= 0 else {
                switch errno {
                case EMFILE, ENFILE, ENOBUFS, ENOMEM: return pause()
                // The client gave up while it waited. The listener itself is fine.
                case ECONNABORTED, EINTR: continue
                default: return
                }
            }
            accepted.increment()
            if prefersFirst() { next = 0 }
            let taker = takers[next]
            next = (next + 1) % takers.count
            if taker.shard.loop === loop {
                begin(socket, on: taker)
            } else {
                taker.shard.loop.execute { self.begin(socket, on: taker) }
            }
        }
    }

    /// Most connections arrive alone. To find that no other one waits, accept(2) creates and destroys a socket, which
    /// takes three times as long as this.
    private var isQueueEmpty: Bool {
        var watched = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        return Glibc.poll(&watched, 1, 0) == 0
    }

    private func begin(_ socket: Int32, on taker: SocketGroup) {
        taker.shard.wake()
        ByteStream(taker).begin(socket) { accept(taker.shard, $0) }
    }

    /// Pauses accepting. The waiting connection stays in the kernel's queue, so epoll would report it again and again.
    private func pause() {
        guard let loop else { return }
        pauses.increment()
        loop.change(self, 0)
        loop.scheduleTask(in: .milliseconds(100)) {
            if self.descriptor >= 0 { loop.change(self, VENCEJO_EPOLL_READ) }
        }
    }
}
