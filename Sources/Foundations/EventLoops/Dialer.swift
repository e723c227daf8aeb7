import CPosixShims
import Glibc
import NIOCore
import Primitives

/// Opens TCP connections from a shard.
package enum Dialer {
    /// Connects to a host. Either `makeHandler` is called once, on the loop, when the connection is established, or
    /// `failed` is called once with the addresses that were tried and their errors. The returned handler owns the
    /// stream; if it is nil, the stream is closed.
    ///
    /// - Parameters:
    ///   - timeout: starts after the DNS lookup, and is shared by the host's addresses, which are tried in turn.
    ///   - rotation: how many addresses to move to the end, so that a retry can get past a server that is the wrong
    ///     one.
    package static func connect(
        from shard: Shard,
        host: String,
        port: Int,
        settings: StreamSettings = StreamSettings(),
        timeout: TimeAmount = .seconds(3),
        rotation: Int = 0,
        makeHandler: @escaping (ByteStream) -> (any ByteStreamHandler)?,
        failed: @escaping (String) -> Void
    ) {
        shard.loop.assertInEventLoop()
        let attempt = Attempt(shard, settings, host, port, makeHandler, failed)
        // A local connection may succeed or fail at once, but the callbacks must not run within this call.
        guard IPAddress(host) == nil else { return shard.loop.execute { attempt.begin([host], timeout: timeout) } }
        shard.names.lookUp(host) { found in
            guard !found.addresses.isEmpty else { return failed("\(hostAndPort(host, port)): \(found.failure)") }
            let first = rotation % found.addresses.count
            attempt.begin(found.addresses[first...] + found.addresses[..<first], timeout: timeout)
        }
    }
}

/// A connection attempt. Confined to its shard's loop.
private final class Attempt: PollHandle, @unchecked Sendable {
    private let shard: Shard
    private let settings: StreamSettings
    private let host: String
    private let port: Int
    private let makeHandler: (ByteStream) -> (any ByteStreamHandler)?
    private let failed: (String) -> Void
    private var deadline = NIODeadline.distantPast
    /// The address that is being tried, and those after it.
    private var current = ""
    private var addresses: ArraySlice<String> = []
    private var timer: Scheduled<Void>?
    private var failures: [String] = []

    init(
        _ shard: Shard,
        _ settings: StreamSettings,
        _ host: String,
        _ port: Int,
        _ makeHandler: @escaping (ByteStream) -> (any ByteStreamHandler)?,
        _ failed: @escaping (String) -> Void
    ) {
        self.shard = shard
        self.settings = settings
        self.host = host
        self.port = port
        self.makeHandler = makeHandler
        self.failed = failed
    }

    func begin(_ addresses: ArraySlice<String>, timeout: TimeAmount) {
        self.addresses = addresses
        deadline = .now() + timeout
        tryNext()
    }

    private func tryNext() {
        while let next = addresses.popFirst() {
            current = next
            guard let address = SocketAddress(literal: next, port: port) else {
                note("invalid address")
                continue
            }
            let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
            let socket = Glibc.socket(Int32(address.protocol.rawValue), kind, 0)
            guard socket >= 0 else {
                note(text(errno))
                continue
            }
            settings.apply(to: socket)
            var error = address.withSockAddr { Glibc.connect(socket, $0, socklen_t($1)) == 0 ? 0 : errno }
            if error == 0 { return succeed(socket) }
            if error == EINPROGRESS { error = shard.loop.watch(self, socket, VENCEJO_EPOLL_WRITE) }
            guard error == 0 else {
                note(text(error))
                Glibc.close(socket)
                continue
            }
            let left = deadline - .now()
            timer = shard.loop.scheduleTask(in: .nanoseconds(max(0, left.nanoseconds) / Int64(addresses.count + 1))) {
                self.end(with: "no answer in time")
            }
            return
        }
        failed("\(hostAndPort(host, port)): \(failures.sorted().joined(separator: ", "))")
    }

    private func note(_ reason: String) { failures.append(current == host ? reason : "\(reason) at \(current)") }

    override func ready(_ events: UInt32) {
        var error: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &error, &length)
        guard error == 0 else { return end(with: text(error)) }
        timer?.cancel()
        succeed(shard.loop.release(self))
    }

    private func succeed(_ socket: Int32) {
        ByteStream(SocketGroup(shard: shard, settings: settings)).begin(socket, makeHandler)
    }

    private func end(with reason: String) {
        guard descriptor >= 0 else { return }
        note(reason)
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
