import Glibc

/// A blocking socket on 127.0.0.1, straight from the kernel. It is closed when it is released.
package class RawSocket: @unchecked Sendable {
    /// A system call failed.
    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    package let descriptor: Int32

    /// Connects. `receiveBuffer` sets the kernel's buffer size. Timeouts are in seconds, and 0 means none.
    package init(
        port: Int,
        isDatagram: Bool = false,
        receiveBuffer: Int32 = 0,
        readTimeout: Int = 0,
        writeTimeout: Int = 0
    ) throws {
        descriptor = RawSocket.open(isDatagram: isDatagram)
        if receiveBuffer > 0 { set(SO_RCVBUF, to: receiveBuffer) }
        try call("connect", port) { Glibc.connect($0, $1, $2) }
        set(SO_RCVTIMEO, to: timeval(tv_sec: readTimeout, tv_usec: 0))
        set(SO_SNDTIMEO, to: timeval(tv_sec: writeTimeout, tv_usec: 0))
    }

    /// Occupies a port without listening, so that connections are refused. With 0, the kernel chooses the port.
    package init(boundTo port: Int, isDatagram: Bool = false) throws {
        descriptor = RawSocket.open(isDatagram: isDatagram)
        try call("bind", port) { bind($0, $1, $2) }
    }

    /// Listens. With 0, the kernel chooses the port.
    package convenience init(listeningOn port: Int) throws {
        try self.init(boundTo: port)
        try call("listen", port) { descriptor, _, _ in listen(descriptor, 128) }
    }

    private init(descriptor: Int32) { self.descriptor = descriptor }

    deinit { close(descriptor) }

    private static func open(isDatagram: Bool) -> Int32 {
        socket(AF_INET, Int32((isDatagram ? SOCK_DGRAM : SOCK_STREAM).rawValue | SOCK_CLOEXEC.rawValue), 0)
    }

    private func call(_ name: String, _ port: Int, _ body: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Int32) throws
    {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = in_port_t(port).bigEndian
        address.sin_addr.s_addr = in_addr_t(0x7f00_0001).bigEndian
        let length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isDone = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                descriptor >= 0 && body(descriptor, $0, length) == 0
            }
        }
        guard isDone else { throw Failure(description: "\(String(cString: strerror(errno))): \(name), port \(port)") }
    }

    /// The local port of any IPv4 socket of this process, or nil if `descriptor` is something else.
    package static func localPort(of descriptor: Int32) -> Int? {
        var address = sockaddr_in()
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let result = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { getsockname(descriptor, $0, &length) }
        }
        return result == 0 && address.sin_family == AF_INET ? Int(in_port_t(bigEndian: address.sin_port)) : nil
    }

    package var localPort: Int { RawSocket.localPort(of: descriptor) ?? 0 }

    /// Calls setsockopt(2).
    package func set(_ option: Int32, to value: some BitwiseCopyable, level: Int32 = SOL_SOCKET) {
        withUnsafeBytes(of: value) { _ = setsockopt(descriptor, level, option, $0.baseAddress, socklen_t($0.count)) }
    }

    /// The next connection of a listener, or nil after `shutDown`.
    package func accept() -> RawSocket? {
        let client = Glibc.accept(descriptor, nil, nil)
        return client < 0 ? nil : RawSocket(descriptor: client)
    }

    /// Returns whether all bytes were sent. No bytes make an empty datagram.
    @discardableResult
    package func send(_ bytes: [UInt8]) -> Bool {
        var rest = bytes[...]
        repeat {
            let count = rest.withUnsafeBytes { Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            if count < 0, errno != EINTR { return false }
            rest = rest.dropFirst(max(0, count))
        } while !rest.isEmpty
        return true
    }

    @discardableResult
    package func send(_ text: String) -> Bool { send(Array(text.utf8)) }

    /// Up to `limit` bytes; empty at the end of the stream; nil after an error or a timeout, which `errno` tells apart.
    package func receive(_ limit: Int = 65536) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: limit)
        while true {
            let count = recv(descriptor, &bytes, limit, 0)
            // Calls with a timeout are interrupted when a stopped process continues (signal(7)).
            if count < 0, errno == EINTR { continue }
            return count < 0 ? nil : Array(bytes[..<count])
        }
    }

    /// Exactly `count` bytes, or fewer at the end of the stream.
    package func receiveExactly(_ count: Int) -> [UInt8] {
        var all: [UInt8] = []
        while all.count < count, let more = receive(count - all.count), !more.isEmpty { all += more }
        return all
    }

    /// Everything up to the end of the stream.
    package func receiveAll() -> [UInt8] {
        var all: [UInt8] = []
        while let more = receive(), !more.isEmpty { all += more }
        return all
    }

    /// Ends the sending side.
    package func finish() { shutdown(descriptor, Int32(SHUT_WR)) }

    /// Ends both sides, which wakes a thread that waits in `receive` or `accept`.
    package func shutDown() { shutdown(descriptor, Int32(SHUT_RDWR)) }
}
