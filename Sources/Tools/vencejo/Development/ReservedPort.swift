import Glibc
import NIOCore

/// Reserves TCP ports for the node of this process, which must know them all before it listens on the first.
enum ReservedPort {
    /// Returns `port`, or the system's choice for 0. A socket stays bound to it without listening. The node can then
    /// bind it too, but the system gives it to nobody who asks for any free port.
    static func reserve(_ port: Int, on host: String) throws -> Int {
        let address = try SocketAddress(ipAddress: host, port: port)
        let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        let descriptor = socket(Int32(address.protocol.rawValue), kind, 0)
        guard descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        var yes: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<Int32>.size))
        // Both kinds of address begin with the family and the port.
        var bound: (family: UInt16, port: UInt16) = (0, 0)
        var size = socklen_t(MemoryLayout.size(ofValue: bound))
        let isBound = withUnsafeMutableBytes(of: &bound) { bytes in
            address.withSockAddr { bind(descriptor, $0, socklen_t($1)) } == 0
                && getsockname(descriptor, bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), &size) == 0
        }
        guard isBound else {
            let code = errno
            close(descriptor)
            throw IOError(errnoCode: code, reason: "bind")
        }
        return Int(UInt16(bigEndian: bound.port))
    }
}
