import EventLoops
import Glibc
import NIOCore
import Primitives

/// A blocking socket whose operations time out.
final class ProbeSocket: Sendable {
    enum Transport {
        case tcp, udp
    }

    private let descriptor: Int32

    private init(_ descriptor: Int32, timeoutSeconds: Int = 3) throws(ProbeError) {
        guard descriptor >= 0 else { throw ProbeError() }
        self.descriptor = descriptor
        var timeout = timeval(tv_sec: timeoutSeconds, tv_usec: 0)
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
            setsockopt(descriptor, SOL_SOCKET, option, &timeout, socklen_t(MemoryLayout<timeval>.size))
        }
    }

    private convenience init(
        _ transport: Transport,
        _ host: String,
        _ port: Int,
        _ attach: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Int32
    ) throws(ProbeError) {
        guard let address = SocketAddress(literal: host, port: port) else { throw ProbeError(code: EADDRNOTAVAIL) }
        let type = (transport == .tcp ? SOCK_STREAM : SOCK_DGRAM).rawValue | SOCK_CLOEXEC.rawValue
        try self.init(socket(address.protocol.rawValue, Int32(type), 0), timeoutSeconds: transport == .tcp ? 3 : 1)
        var yes: Int32 = 1
        if transport == .tcp { setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, 4) }
        guard address.withSockAddr({ attach(descriptor, $0, socklen_t($1)) }) == 0 else { throw ProbeError() }
    }

    convenience init(_ transport: Transport, boundTo host: String, _ port: Int) throws(ProbeError) {
        try self.init(transport, host, port, Glibc.bind)
    }

    convenience init(_ transport: Transport, connectedTo host: String, _ port: Int) throws(ProbeError) {
        try self.init(transport, host, port, Glibc.connect)
    }

    deinit { close(descriptor) }

    func listen() throws(ProbeError) { if Glibc.listen(descriptor, 128) != 0 { throw ProbeError() } }

    func accept() throws(ProbeError) -> ProbeSocket { try ProbeSocket(Glibc.accept(descriptor, nil, nil)) }

    /// The kernel's measurement, which does not depend on how busy either process is.
    func roundTrip() throws(ProbeError) -> Interval {
        var (info, length) = (tcp_info(), socklen_t(MemoryLayout<tcp_info>.size))
        guard getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_INFO, &info, &length) == 0 else { throw ProbeError() }
        return .microseconds(UInt64(info.tcpi_rtt))
    }

    func send(_ bytes: [UInt8]) throws(ProbeError) {
        let count = Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL))
        guard count == bytes.count else { throw ProbeError(code: count < 0 ? errno : ETIMEDOUT) }
    }

    func receive() throws(ProbeError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: 2048)
        let count = recv(descriptor, &bytes, bytes.count, 0)
        guard count > 0 else { throw ProbeError(code: count < 0 ? errno : ECONNRESET) }
        return Array(bytes[..<count])
    }

    /// Waits for one datagram, and sends it back if it `isValid`.
    func echo(if isValid: ([UInt8]) -> Bool) {
        var (bytes, storage) = ([UInt8](repeating: 0, count: 2048), sockaddr_storage())
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        withUnsafeMutablePointer(to: &storage) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { sender in
                let count = recvfrom(descriptor, &bytes, bytes.count, 0, sender, &length)
                if count > 0, isValid(Array(bytes[..<count])) { sendto(descriptor, bytes, count, 0, sender, length) }
            }
        }
    }
}
