import CPosixShims
import Dispatch
import Glibc
import NIOCore
import Primitives

/// Opens TCP connections from a shard.
package enum Dialer {
    /// Connects to a host. Either `makeHandler` is called once, on the loop, when the connection is established, or
    /// `failed` is called once with the reason. The returned handler owns the stream; if it is nil, the stream is
    /// closed. Names are resolved off the loop. The host's addresses are tried one after the other, and `timeout`
    /// applies to all of them together.
    package static func connect(
        from shard: Shard,
        host: String,
        port: Int,
        settings: StreamSettings = StreamSettings(),
        timeout: TimeAmount = .seconds(3),
        makeHandler: @escaping (ByteStream) -> (any ByteStreamHandler)?,
        failed: @escaping (String) -> Void
    ) {
        shard.loop.assertInEventLoop()
        let attempt = Attempt(shard, settings, .now() + timeout, makeHandler, failed)
        // A local connection may succeed or fail at once, but the callbacks must not run within this call.
        if let address = try? SocketAddress(ipAddress: host, port: port) {
            return shard.loop.execute { attempt.begin([address]) }
        }
        DispatchQueue.global().async {
            let addresses = SocketAddress.resolve(host, port: port)
            shard.loop.execute {
                attempt.reason = "\(host): unknown host"
                attempt.begin(addresses)
            }
        }
    }
}

/// A connection attempt. Confined to its shard's loop.
private final class Attempt: PollHandle, @unchecked Sendable {
    private let shard: Shard
    private let settings: StreamSettings
    private let deadline: NIODeadline
    private let makeHandler: (ByteStream) -> (any ByteStreamHandler)?
    private let failed: (String) -> Void
    private var addresses: ArraySlice<SocketAddress> = []
    private var timer: Scheduled<Void>?
    /// Why the last address failed.
    var reason = "no address"

    init(
        _ shard: Shard,
        _ settings: StreamSettings,
        _ deadline: NIODeadline,
        _ makeHandler: @escaping (ByteStream) -> (any ByteStreamHandler)?,
        _ failed: @escaping (String) -> Void
    ) {
        self.shard = shard
        self.settings = settings
        self.deadline = deadline
        self.makeHandler = makeHandler
        self.failed = failed
    }

    func begin(_ addresses: [SocketAddress]) {
        self.addresses = addresses[...]
        tryNext()
    }

    private func tryNext() {
        while let address = addresses.popFirst() {
            let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
            let socket = Glibc.socket(Int32(address.protocol.rawValue), kind, 0)
            guard socket >= 0 else {
                reason = text(errno)
                continue
            }
            settings.apply(to: socket)
            var error = address.withSockAddr { Glibc.connect(socket, $0, socklen_t($1)) == 0 ? 0 : errno }
            if error == 0 { return succeed(socket) }
            if error == EINPROGRESS { error = shard.loop.watch(self, socket, VENCEJO_EPOLL_WRITE) }
            guard error == 0 else {
                reason = text(error)
                Glibc.close(socket)
                continue
            }
            let left = deadline - .now()
            timer = shard.loop.scheduleTask(in: .nanoseconds(max(0, left.nanoseconds) / Int64(addresses.count + 1))) {
                self.end(with: "no answer in time")
            }
            return
        }
        failed(reason)
    }

    override func ready(_ events: UInt32) {
        var error: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &error, &length)
        guard error == 0 else { return end(with: text(error)) }
        timer?.cancel()
        succeed(shard.loop.release(self))
    }

    private func succeed(_ socket: Int32) {
        ByteStream(shard: shard, settings: settings).begin(socket, makeHandler)
    }

    private func end(with reason: String) {
        guard descriptor >= 0 else { return }
        self.reason = reason
        timer?.cancel()
        shard.loop.close(self)
        tryNext()
    }

    private func text(_ error: Int32) -> String { String(cString: strerror(error)) }

    override func loopEnds() {
        addresses = []
        end(with: "the loop has ended")
    }
}
