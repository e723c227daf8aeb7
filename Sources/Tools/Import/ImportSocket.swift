import Glibc
import SystemOpenSSL

/// Why there is no connection, or why it has ended.
package struct ImportSocketError: Error, CustomStringConvertible {
    package let description: String

    package init(description: String) { self.description = description }
}

/// A non-blocking TCP connection for a poll(2) loop, with optional TLS.
final class ImportSocket {
    let descriptor: Int32
    private let tls: TLSSession?
    /// Encrypted, if there is TLS.
    private var unsent: [UInt8] = []
    private var sent = 0

    /// Space reserved in the read buffer for a partial TLS record that OpenSSL may be holding.
    private static let record = 20 << 10

    /// Connects to the first address of the host that answers within five seconds.
    init(_ endpoint: RedisEndpoint) throws(ImportSocketError) {
        do throws(OpenSSLError) {
            tls = try endpoint.tls.map { (files) throws(OpenSSLError) in try files.session(to: endpoint.host) }
            try tls?.start()
        } catch {
            throw ImportSocketError(description: error.description)
        }
        descriptor = try ImportSocket.dial(endpoint.host, endpoint.port)
    }

    private static func dial(_ host: String, _ port: Int) throws(ImportSocketError) -> Int32 {
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var first: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, String(port), &hints, &first) == 0 else {
            throw ImportSocketError(description: "the host \(host) is unknown")
        }
        defer { freeaddrinfo(first) }
        var reason = "no address"
        var next = first
        while let entry = next {
            next = entry.pointee.ai_next
            let descriptor = socket(
                entry.pointee.ai_family,
                Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue),
                0
            )
            guard descriptor >= 0 else { continue }
            if let failure = ImportSocket.connect(descriptor, entry.pointee) {
                reason = failure
                close(descriptor)
                continue
            }
            var one: Int32 = 1
            setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, socklen_t(MemoryLayout<Int32>.size))
            return descriptor
        }
        throw ImportSocketError(description: reason)
    }

    deinit { close(descriptor) }

    private static func connect(_ descriptor: Int32, _ address: addrinfo) -> String? {
        if Glibc.connect(descriptor, address.ai_addr, address.ai_addrlen) == 0 { return nil }
        guard errno == EINPROGRESS else { return String(cString: strerror(errno)) }
        var ready = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
        guard poll(&ready, 1, 5000) == 1 else { return "no answer in time" }
        var code: Int32 = 0
        var size = socklen_t(MemoryLayout<Int32>.size)
        getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &size)
        return code == 0 ? nil : String(cString: strerror(code)).lowercased()
    }

    /// What to ask poll(2) for.
    func request(reads: Bool) -> pollfd {
        pollfd(fd: descriptor, events: Int16(reads ? POLLIN : 0) | Int16(isSending ? POLLOUT : 0), revents: 0)
    }

    /// True if the kernel has not taken everything yet.
    var isSending: Bool { sent < unsent.count }

    /// Takes the bytes, and sends as much as the kernel accepts.
    func send(_ bytes: inout [UInt8]) throws(ImportSocketError) {
        while true {
            if !isSending {
                unsent.removeAll(keepingCapacity: true)
                sent = 0
                if let tls {
                    do throws(OpenSSLError) { try tls.send(bytes) } catch {
                        throw ImportSocketError(description: error.description)
                    }
                    bytes.removeAll(keepingCapacity: true)
                    unsent = tls.takeOutput()
                } else {
                    // Swap the arrays to avoid a copy.
                    swap(&unsent, &bytes)
                }
                guard isSending else { return }
            }
            let count = unsent.withUnsafeBytes { raw in
                Glibc.send(descriptor, raw.baseAddress! + sent, raw.count - sent, Int32(MSG_NOSIGNAL))
            }
            if count < 0, errno == EINTR { continue }
            if count < 0, errno == EAGAIN { return }
            guard count > 0 else { throw ImportSocketError(description: String(cString: strerror(errno))) }
            sent += count
        }
    }

    /// Reads what has arrived into `buffer`. Returns nil if nothing has. Throws at the end of the connection.
    func receive(_ buffer: UnsafeMutableRawBufferPointer) throws(ImportSocketError) -> UnsafeRawBufferPointer? {
        while true {
            let count = recv(descriptor, buffer.baseAddress, buffer.count - (tls == nil ? 0 : ImportSocket.record), 0)
            if count > 0 {
                let bytes = UnsafeRawBufferPointer(rebasing: buffer[..<count])
                guard let tls else { return bytes }
                if let plain = try decrypted(bytes, tls, buffer) { return plain }
                continue
            }
            if count == 0 { throw ImportSocketError(description: "the connection was closed") }
            if errno == EINTR { continue }
            if errno == EAGAIN { return nil }
            throw ImportSocketError(description: String(cString: strerror(errno)))
        }
    }

    /// Decrypts `bytes` into `buffer`. Returns nil if they held only a partial record or handshake data.
    private func decrypted(
        _ bytes: UnsafeRawBufferPointer,
        _ tls: TLSSession,
        _ buffer: UnsafeMutableRawBufferPointer
    ) throws(ImportSocketError) -> UnsafeRawBufferPointer? {
        var plain: [UInt8] = []
        do throws(OpenSSLError) { try tls.receive(bytes, into: &plain) } catch {
            throw ImportSocketError(description: error.description)
        }
        // The handshake may have produced a reply, or released data that was waiting for it.
        unsent += tls.takeOutput()
        var nothing: [UInt8] = []
        try send(&nothing)
        guard !plain.isEmpty else { return nil }
        precondition(plain.count <= buffer.count, "a TLS record exceeds the maximum length")
        buffer.copyBytes(from: plain)
        return UnsafeRawBufferPointer(rebasing: buffer[..<plain.count])
    }
}
