import Glibc
import Synchronization

/// The address on which the servers under test listen, unless they have their own network.
let loopbackHost = "127.0.0.1"

/// Returns a loopback address. `last` selects one of 127.0.0.1 to 127.0.0.254.
func loopback(port: UInt16, last: UInt8 = 1) -> sockaddr_in {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = (UInt32(127) << 24 | UInt32(last)).bigEndian
    return address
}

/// Parses an IPv4 address.
func socketAddress(host: String, port: UInt16) throws -> sockaddr_in {
    var address = loopback(port: port)
    guard inet_pton(AF_INET, host, &address.sin_addr) == 1 else { throw BenchError("\(host) is no IPv4 address") }
    return address
}

private func withSocketAddress<R>(_ address: sockaddr_in, _ body: (UnsafePointer<sockaddr>, socklen_t) -> R) -> R {
    var address = address
    return withUnsafePointer(to: &address) { pointer in
        pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
            body($0, socklen_t(MemoryLayout<sockaddr_in>.size))
        }
    }
}

private func openSocket(_ kind: __socket_type = SOCK_STREAM, flags: UInt32 = 0) throws -> Int32 {
    let descriptor = socket(AF_INET, Int32(kind.rawValue | SOCK_CLOEXEC.rawValue | flags), 0)
    guard descriptor >= 0 else { throw BenchError("no socket: \(lastError())") }
    return descriptor
}

/// Below Linux's default ephemeral range, so that no outgoing connection takes a port before its server starts or while
/// it restarts.
private let serverPorts = 10_000..<15_000
private let portCursor = Atomic(Int.random(in: 0..<serverPorts.count))

/// Returns ports that are free for TCP and UDP. They are handed out in turn, because a probe cannot see the servers in
/// other network namespaces.
func freePorts(count: Int) throws -> [UInt16] {
    var ports: [UInt16] = []
    for _ in serverPorts where ports.count < count {
        let turn = portCursor.wrappingAdd(1, ordering: .relaxed).newValue
        let port = UInt16(serverPorts.lowerBound + turn % serverPorts.count)
        let isFree = try [SOCK_STREAM, SOCK_DGRAM].allSatisfy { kind in
            let probe = try openSocket(kind)
            defer { close(probe) }
            return withSocketAddress(loopback(port: port)) { bind(probe, $0, $1) } == 0
        }
        if isFree { ports.append(port) }
    }
    guard ports.count == count else { throw BenchError("too few ports in \(serverPorts) are free") }
    return ports
}

/// Returns a connected blocking socket. Its reads and writes time out after `timeoutMilliseconds`.
func connectBlocking(host: String = loopbackHost, port: UInt16, timeoutMilliseconds: Int) throws -> Int32 {
    let address = try socketAddress(host: host, port: port)
    let descriptor = try openSocket()
    var time = timeval(tv_sec: timeoutMilliseconds / 1000, tv_usec: (timeoutMilliseconds % 1000) * 1000)
    setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &time, socklen_t(MemoryLayout<timeval>.size))
    setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &time, socklen_t(MemoryLayout<timeval>.size))
    guard withSocketAddress(address, { connect(descriptor, $0, $1) }) == 0 else {
        let error = lastError()
        close(descriptor)
        throw BenchError("\(host):\(port): \(error)")
    }
    return descriptor
}

/// Returns a non-blocking socket that is connected or connecting. `source` (1 to 254) selects its own loopback address.
func connectNonBlocking(host: String = loopbackHost, port: UInt16, source: UInt8 = 1) throws -> Int32 {
    let address = try socketAddress(host: host, port: port)
    let descriptor = try openSocket(flags: SOCK_NONBLOCK.rawValue)
    sendWithoutDelay(descriptor)
    if source != 1 {
        var on: Int32 = 1
        // The port is chosen only when the socket connects, so that each source address has its own range of ports.
        let bindAddressNoPort: Int32 = 24
        setsockopt(descriptor, Int32(IPPROTO_IP), bindAddressNoPort, &on, socklen_t(MemoryLayout<Int32>.size))
        _ = withSocketAddress(loopback(port: 0, last: source)) { bind(descriptor, $0, $1) }
    }
    let outcome = withSocketAddress(address) { connect(descriptor, $0, $1) }
    guard outcome == 0 || errno == EINPROGRESS else {
        let error = lastError()
        close(descriptor)
        throw BenchError("\(host):\(port): \(error)")
    }
    return descriptor
}

/// Returns the two ends of TCP connections on loopback. All block, and send without delay.
func connectedPairs(count: Int) throws -> [(near: Int32, far: Int32)] {
    // One listener serves all of them, because a closed connection keeps its port in use for a minute.
    let port = try freePorts(count: 1)[0]
    let listener = try openSocket()
    defer { close(listener) }
    guard withSocketAddress(loopback(port: port), { bind(listener, $0, $1) }) == 0, listen(listener, 1) == 0 else {
        throw BenchError("cannot listen on loopback: \(lastError())")
    }
    var ends: [Int32] = []
    do {
        for _ in 0..<count {
            ends.append(try connectBlocking(port: port, timeoutMilliseconds: 10_000))
            let far = accept(listener, nil, nil)
            guard far >= 0 else { throw BenchError("cannot accept on loopback: \(lastError())") }
            ends.append(far)
        }
    } catch {
        for end in ends { close(end) }
        throw error
    }
    for end in ends { sendWithoutDelay(end) }
    return (0..<count).map { (near: ends[2 * $0], far: ends[2 * $0 + 1]) }
}

/// Switches Nagle's algorithm off.
func sendWithoutDelay(_ descriptor: Int32) {
    var on: Int32 = 1
    setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &on, socklen_t(MemoryLayout<Int32>.size))
}

func lastError() -> String { String(cString: strerror(errno)) }
