import Glibc
import NIOCore

extension SocketAddress {
    /// Returns all addresses of a host in the resolver's order, or none if the host is unknown. It blocks, so it must
    /// not be called on an event loop.
    package static func resolve(_ host: String, port: Int) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var first: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, String(port), &hints, &first) == 0 else { return [] }
        defer { freeaddrinfo(first) }
        var addresses: [SocketAddress] = []
        var next = first
        while let entry = next {
            next = entry.pointee.ai_next
            guard let raw = entry.pointee.ai_addr, let address = SocketAddress(raw), !addresses.contains(address) else {
                continue
            }
            addresses.append(address)
        }
        return addresses
    }

    /// Returns nil unless it is an IP address.
    init?(_ raw: UnsafePointer<sockaddr>) {
        switch Int32(raw.pointee.sa_family) {
        case AF_INET: self = raw.withMemoryRebound(to: sockaddr_in.self, capacity: 1) { SocketAddress($0.pointee) }
        case AF_INET6: self = raw.withMemoryRebound(to: sockaddr_in6.self, capacity: 1) { SocketAddress($0.pointee) }
        default: return nil
        }
    }

    /// The address of a connected socket's peer.
    init?(peerOf descriptor: Int32) { self.init(getpeername, descriptor) }

    /// The address that a socket is bound to.
    init?(localOf descriptor: Int32) { self.init(getsockname, descriptor) }

    private init?(
        _ get: (Int32, UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32,
        _ descriptor: Int32
    ) {
        var storage = sockaddr_storage()
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let found = withUnsafeMutablePointer(to: &storage) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { raw -> SocketAddress? in
                get(descriptor, raw, &length) == 0 ? SocketAddress(raw) : nil
            }
        }
        guard let found else { return nil }
        self = found
    }
}
