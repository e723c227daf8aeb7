import Glibc
import NIOCore
import Primitives

extension SocketAddress {
    /// Whether a socket on this machine can be bound to this address.
    package var canBeBound: Bool { localAddress(after: Glibc.bind) != nil }

    /// The local address from which packets to this one are sent, or nil if there is no route. Sends nothing.
    package var source: SocketAddress? { localAddress(after: Glibc.connect) }

    private func localAddress(after call: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Int32) -> SocketAddress? {
        let descriptor = socket(Int32(self.protocol.rawValue), Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return nil }
        defer { Glibc.close(descriptor) }
        return withSockAddr { call(descriptor, $0, socklen_t($1)) } == 0 ? SocketAddress(localOf: descriptor) : nil
    }

    /// The `ipAddress` of a socket's peer. Every connection needs it, and NIO would go through printf twice.
    static func host(ofPeer descriptor: Int32) -> String? {
        var address = sockaddr()
        var length = socklen_t(MemoryLayout<sockaddr>.size)
        guard getpeername(descriptor, &address, &length) == 0 else { return nil }
        guard Int32(address.sa_family) == AF_INET else { return SocketAddress(peerOf: descriptor)?.ipAddress }
        // `sin_addr` follows the family and the port.
        let bits = withUnsafeBytes(of: address) { $0.loadUnaligned(fromByteOffset: 4, as: UInt32.self) }
        return text(ofVersion4: bits.bigEndian)
    }

    static func text(ofVersion4 bits: UInt32) -> String {
        String(unsafeUninitializedCapacity: 15) { text in
            var count = 0
            func append(_ byte: UInt8) {
                text[count] = byte
                count += 1
            }
            for index in 0..<4 {
                let octet = UInt8(truncatingIfNeeded: bits >> (24 - 8 * index))
                if index > 0 { append(UInt8(ascii: ".")) }
                if octet >= 100 { append(UInt8(ascii: "0") + octet / 100) }
                if octet >= 10 { append(UInt8(ascii: "0") + octet / 10 % 10) }
                append(UInt8(ascii: "0") + octet % 10)
            }
            return count
        }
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

extension SocketAddress {
    /// Parses an IP address, which may have a zone as in `fe80::1%eth0`. Returns nil for a host name.
    package init?(literal: String, port: Int) {
        let hasZone = literal.contains(":") && literal.contains("%")
        guard
            let address = try? hasZone
                ? SocketAddress.makeAddressResolvingHost(literal, port: port)
                : SocketAddress(ipAddress: literal, port: port)
        else { return nil }
        self = address
    }
}

extension IPAddress {
    /// Returns nil for the address of a Unix socket.
    init?(_ address: SocketAddress) {
        guard let found = address.withSockAddr({ raw, _ in IPAddress(raw: raw) }) else { return nil }
        self = found
    }

    /// The address of a connected socket's peer.
    init?(peerOf descriptor: Int32) {
        var storage = sockaddr_storage()
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let found = withUnsafeMutablePointer(to: &storage) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { raw in
                getpeername(descriptor, raw, &length) == 0 ? IPAddress(raw: raw) : nil
            }
        }
        guard let found else { return nil }
        self = found
    }

    private init?(raw: UnsafeRawPointer) {
        // The address follows the family and the port, and in IPv6 also the flow label.
        switch Int32(raw.loadUnaligned(as: sa_family_t.self)) {
        case AF_INET: self.init(version4: raw.loadUnaligned(fromByteOffset: 4, as: UInt32.self).bigEndian)
        case AF_INET6:
            self.init(
                high: raw.loadUnaligned(fromByteOffset: 8, as: UInt64.self).bigEndian,
                low: raw.loadUnaligned(fromByteOffset: 16, as: UInt64.self).bigEndian
            )
        default: return nil
        }
    }
}
