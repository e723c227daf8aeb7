import COpenSSL
import Glibc

/// Opens TLS sessions that cost every server the same: TLS 1.3, X25519, one cipher, and always a full handshake. It
/// does not check certificates.
final class TLSClient {
    private let context: OpaquePointer

    init() throws {
        guard let made = SSL_CTX_new(TLS_client_method()) else { throw BenchError("OpenSSL has no TLS client") }
        context = made
        // A connection's output grows and moves while a write is pending.
        let modes = SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS
        SSL_CTX_ctrl(context, SSL_CTRL_MODE, Int(modes), nil)
        // A machine's openssl.cnf may prefer a group that takes ten times as long as the one that browsers use.
        let hasGroup = "X25519".withCString {
            SSL_CTX_ctrl(made, SSL_CTRL_SET_GROUPS_LIST, 0, UnsafeMutableRawPointer(mutating: $0)) == 1
        }
        guard hasGroup, SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, Int(TLS1_3_VERSION), nil) == 1,
            SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256") == 1
        else { throw BenchError("OpenSSL lacks TLS 1.3 with X25519 and AES-128-GCM") }
        // OpenSSL writes without MSG_NOSIGNAL.
        signal(SIGPIPE, SIG_IGN)
    }

    deinit { SSL_CTX_free(context) }

    func session(on socket: Int32) throws -> Session {
        guard let handle = SSL_new(context) else { throw BenchError("OpenSSL cannot create a session") }
        let session = Session(handle)
        guard SSL_set_fd(handle, socket) == 1 else { throw BenchError("OpenSSL cannot use a socket") }
        SSL_set_connect_state(handle)
        return session
    }

    /// Stands in for `send` and `recv` on a non-blocking socket, including `errno`. Both advance the handshake.
    final class Session {
        static let longestRecord = 16_384
        private let handle: OpaquePointer

        fileprivate init(_ handle: OpaquePointer) { self.handle = handle }

        deinit { SSL_free(handle) }

        /// After `EAGAIN`: true if only input from the server will help.
        var awaitsInput: Bool { SSL_want(handle) == SSL_READING }

        /// On a blocking socket: completes the handshake.
        func connect() throws {
            guard outcome(SSL_do_handshake(handle)) == 1 else { throw BenchError("a TLS handshake has failed") }
        }

        func send(_ bytes: UnsafeRawPointer, _ count: Int) -> Int {
            outcome(SSL_write(handle, bytes, Int32(clamping: count)))
        }

        /// Reads only whole records, because epoll would not report what is left of one.
        func receive(_ bytes: UnsafeMutableRawPointer, _ capacity: Int) -> Int {
            var total = 0
            while capacity - total >= Self.longestRecord {
                let count = outcome(SSL_read(handle, bytes + total, Int32(Self.longestRecord)))
                guard count > 0 else { return total > 0 ? total : count }
                total += count
            }
            return total
        }

        private func outcome(_ result: Int32) -> Int {
            if result > 0 { return Int(result) }
            let reason = SSL_get_error(handle, result)
            let isBlocked = reason == SSL_ERROR_WANT_READ || reason == SSL_ERROR_WANT_WRITE
            if !isBlocked { ERR_clear_error() }
            errno = isBlocked ? EAGAIN : ECONNRESET
            return -1
        }
    }
}
