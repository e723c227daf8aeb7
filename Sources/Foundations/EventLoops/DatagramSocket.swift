import CPosixShims
import Glibc
import NIOCore

/// A UDP socket on a shard's loop. Datagrams that the kernel does not take are dropped and counted, as the network
/// could drop them too: a queue would only delay them. Temporary errors, such as a missing route (ENETUNREACH) or a
/// firewall rule (EPERM), do not close the socket.
///
/// Confined to its shard's loop, except for `open`.
package final class DatagramSocket: PollHandle, @unchecked Sendable {
    /// The socket only sends to IPv6 addresses, so IPv4 addresses must be mapped.
    package let isIPv6: Bool
    /// Datagrams that the kernel did not take.
    package private(set) var unsent: UInt64 = 0
    package var isOpen: Bool { descriptor >= 0 }

    private let shard: Shard
    private let maxBytes: Int
    private let receive: (UnsafeRawBufferPointer, SocketAddress) -> Void
    private let closed: (String) -> Void

    private init(
        _ shard: Shard,
        isIPv6: Bool,
        maxBytes: Int,
        receive: @escaping (UnsafeRawBufferPointer, SocketAddress) -> Void,
        closed: @escaping (String) -> Void
    ) {
        self.shard = shard
        self.isIPv6 = isIPv6
        self.maxBytes = min(maxBytes, shard.readBuffer.count)
        self.receive = receive
        self.closed = closed
        super.init(isUrgent: true)
    }

    /// Binds a socket. `receive` is called for each datagram with its sender; a datagram longer than `maxBytes` is cut
    /// off. Nothing is called after `closed`. Fails with an `IOError` if the address cannot be bound.
    package static func open(
        address: SocketAddress,
        on shard: Shard,
        maxBytes: Int,
        receive: @escaping @Sendable (UnsafeRawBufferPointer, SocketAddress) -> Void,
        closed: @escaping @Sendable (String) -> Void
    ) -> EventLoopFuture<DatagramSocket> {
        let isIPv6 = address.protocol == .inet6
        let made = DatagramSocket(shard, isIPv6: isIPv6, maxBytes: maxBytes, receive: receive, closed: closed)
        return shard.loop.submit {
            try made.bind(address)
            return made
        }
    }

    private func bind(_ address: SocketAddress) throws {
        let kind = Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        let socket = Glibc.socket(Int32(address.protocol.rawValue), kind, 0)
        guard socket >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        var error = address.withSockAddr { Glibc.bind(socket, $0, socklen_t($1)) == 0 ? 0 : errno }
        if error == 0 { error = shard.loop.watch(self, socket, VENCEJO_EPOLL_READ) }
        guard error == 0 else {
            Glibc.close(socket)
            throw IOError(errnoCode: error, reason: "bind \(address)")
        }
    }

    /// Sends one datagram at once.
    package func send(_ bytes: [UInt8], to address: SocketAddress) {
        guard descriptor >= 0 else {
            unsent += 1
            return
        }
        let sent = address.withSockAddr { pointer, length in
            bytes.withUnsafeBytes {
                sendto(descriptor, $0.baseAddress, $0.count, Int32(MSG_DONTWAIT), pointer, socklen_t(length))
            }
        }
        if sent < 0 { unsent += 1 }
    }

    package func close() { close("closed by this side") }

    private func close(_ reason: String) {
        guard descriptor >= 0 else { return }
        shard.loop.close(self)
        closed(reason)
    }

    override func ready(_ events: UInt32) {
        // Further datagrams are read in the next turn.
        for _ in 0..<64 {
            guard descriptor >= 0 else { return }
            var sender = sockaddr_storage()
            var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
            var address: SocketAddress?
            let count = withUnsafeMutablePointer(to: &sender) {
                $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { raw in
                    let count = recvfrom(descriptor, shard.readBuffer.baseAddress, maxBytes, 0, raw, &length)
                    if count >= 0 { address = SocketAddress(raw) }
                    return count
                }
            }
            guard count >= 0 else {
                switch errno {
                case EAGAIN: return
                // These errors are about datagrams that were sent earlier.
                case EINTR, ECONNREFUSED, EHOSTUNREACH, ENETUNREACH, EPERM: continue
                default: return close(String(cString: strerror(errno)))
                }
            }
            if let address { receive(UnsafeRawBufferPointer(rebasing: shard.readBuffer[..<count]), address) }
        }
    }

    override func loopEnds() { close("the loop has ended") }
}
