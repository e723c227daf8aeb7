import COpenSSL

/// The configuration shared by TLS connections of one kind: trusted CAs and their own certificate. TLS 1.2 or newer;
/// certificates are always verified.
///
/// It is immutable after `init`, and OpenSSL handles reference counting and locking.
package final class TLSContext: @unchecked Sendable {
    fileprivate let pointer: OpaquePointer
    /// Servers with several certificates have a context for each, in a null-terminated list. The first one is
    /// `pointer`.
    private var others: UnsafeMutablePointer<OpaquePointer?>?
    /// The CAs that it trusts have also signed its own certificate.
    private var isMutual = false

    /// For clients. The files are PEM. An empty `authorities` selects the system's CAs. If `certificate` and `key` are
    /// empty, no client certificate is presented.
    package init(authorities: String = "", certificate: String = "", key: String = "") throws(OpenSSLError) {
        guard let context = SSL_CTX_new(TLS_client_method()) else { throw OpenSSLError("SSL_CTX_new") }
        pointer = context
        guard vencejo_tls_require_1_2(context) == 1 else { throw OpenSSLError("SSL_CTX_set_min_proto_version") }
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nil)
        if authorities.isEmpty {
            guard SSL_CTX_set_default_verify_paths(context) == 1 else {
                throw OpenSSLError("SSL_CTX_set_default_verify_paths")
            }
        } else {
            try TLSContext.trust(authorities, in: context)
        }
        if !certificate.isEmpty { try TLSContext.show(certificate, key, in: context) }
    }

    /// For mTLS, where both ends present a certificate from the same CAs. Requires TLS 1.3, whose channel binding is
    /// unique to the connection (RFC 9266 3). The files are PEM.
    package init(mutual authorities: String, certificate: String, key: String) throws(OpenSSLError) {
        guard let context = SSL_CTX_new(TLS_method()) else { throw OpenSSLError("SSL_CTX_new") }
        pointer = context
        isMutual = true
        guard vencejo_tls_require_1_3(context) == 1 else { throw OpenSSLError("SSL_CTX_set_min_proto_version") }
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
        // No session resumption: every connection authenticates from scratch.
        SSL_CTX_set_num_tickets(context, 0)
        vencejo_tls_never_resume(context)
        try TLSContext.trust(authorities, in: context)
        try TLSContext.show(certificate, key, in: context)
    }

    /// For servers. The certificate is selected by SNI, and defaults to the first one.
    ///
    /// - Parameters:
    ///   - identities: at least one pair of PEM files. A certificate file also contains the intermediates up to its
    ///     CA.
    ///   - clientAuthorities: a PEM file of CAs. Clients must present a certificate signed by one. If empty, they
    ///     need none.
    ///   - needsClientCertificate: if false, a client certificate is optional.
    package init(
        serving identities: [(certificate: String, key: String)],
        clientAuthorities: String = "",
        needsClientCertificate: Bool = true
    ) throws(OpenSSLError) {
        precondition(!identities.isEmpty)
        var contexts: [OpaquePointer] = []
        for _ in identities {
            guard let context = SSL_CTX_new(TLS_server_method()) else { throw OpenSSLError("SSL_CTX_new") }
            contexts.append(context)
        }
        pointer = contexts[0]
        let list = UnsafeMutablePointer<OpaquePointer?>.allocate(capacity: contexts.count + 1)
        for (place, context) in contexts.enumerated() { list[place] = context }
        list[contexts.count] = nil
        others = list
        vencejo_tls_choose_by_name(pointer, list)
        for (context, identity) in zip(contexts, identities) {
            guard vencejo_tls_require_1_2(context) == 1 else { throw OpenSSLError("SSL_CTX_set_min_proto_version") }
            vencejo_tls_save_memory(context)
            // One ticket is enough for a reconnect, which gets a new one. OpenSSL's second adds 7 % to a handshake.
            SSL_CTX_set_num_tickets(context, 1)
            // Restricts session resumption to this application.
            SSL_CTX_set_session_id_context(context, Array("vencejo".utf8), 7)
            try TLSContext.show(identity.certificate, identity.key, in: context)
            guard !clientAuthorities.isEmpty else { continue }
            let need = needsClientCertificate ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0
            SSL_CTX_set_verify(context, SSL_VERIFY_PEER | need, nil)
            try TLSContext.trust(clientAuthorities, in: context)
            SSL_CTX_set_client_CA_list(
                context,
                PEMFile.withReadablePath(clientAuthorities) { SSL_load_client_CA_file($0) }
            )
        }
    }

    /// When the first of its own certificates expires. Between nodes, the CAs in the chain count, too.
    package var expiry: CertificateExpiry {
        var first = expiry(of: pointer)
        var place = others
        while let context = place?.pointee {
            let next = expiry(of: context)
            if next.secondsLeft < first.secondsLeft { first = next }
            place = place.map { $0 + 1 }
        }
        return first
    }

    private func expiry(of context: OpaquePointer) -> CertificateExpiry {
        var lifetime: Int64 = 0
        let left = vencejo_tls_seconds_left(context, isMutual ? 1 : 0, &lifetime)
        return CertificateExpiry(secondsLeft: left, lifetime: lifetime)
    }

    private static func trust(_ authorities: String, in context: OpaquePointer) throws(OpenSSLError) {
        guard PEMFile.withReadablePath(authorities, { SSL_CTX_load_verify_locations(context, $0, nil) }) == 1 else {
            throw OpenSSLError(.authorities, authorities)
        }
    }

    private static func show(
        _ certificate: String,
        _ key: String,
        in context: OpaquePointer
    ) throws(OpenSSLError) {
        // Never prompt for the passphrase of an encrypted key.
        SSL_CTX_set_default_passwd_cb(context) { _, _, _, _ in 0 }
        guard PEMFile.withReadablePath(certificate, { SSL_CTX_use_certificate_chain_file(context, $0) }) == 1 else {
            throw OpenSSLError(.certificate, certificate)
        }
        let place = PEMFile.withReadablePath(certificate) { chain in
            PEMFile.withReadablePath(key) { vencejo_tls_place_of_key(chain, $0) }
        }
        // OpenSSL would accept a key of one type with a certificate of another, and then use neither.
        guard place == 1,
            PEMFile.withReadablePath(key, { SSL_CTX_use_PrivateKey_file(context, $0, X509_FILETYPE_PEM) }) == 1,
            SSL_CTX_check_private_key(context) == 1
        else {
            if place > 1 {
                let reason = "the certificate of the key \(key) must be the first one, but is number \(place)"
                throw OpenSSLError(.certificate, certificate, reason: reason)
            }
            if place == 0 { throw OpenSSLError(.key, key, reason: "it is not the key of \(certificate)") }
            throw OpenSSLError(.key, key)
        }
    }

    deinit {
        guard let others else { return SSL_CTX_free(pointer) }
        var place = others
        while let context = place.pointee {
            SSL_CTX_free(context)
            place += 1
        }
        others.deallocate()
    }
}

/// When a certificate expires.
package struct CertificateExpiry: Equatable, Sendable {
    /// Negative if it has expired.
    package var secondsLeft: Int64
    /// The validity period in seconds.
    package var lifetime: Int64

    package init(secondsLeft: Int64, lifetime: Int64) {
        self.secondsLeft = secondsLeft
        self.lifetime = lifetime
    }

    /// Whether renewal is overdue. Certificates that last for a day are replaced in their last hours, and those that
    /// last for years in their last month.
    package var isNear: Bool { secondsLeft < min(30 * 86_400, lifetime / 4) }
}

/// The subject of a certificate: its common name and organizations.
package struct CertificateHolder: Equatable, Sendable {
    static let organizationsMax = 64

    package var name: String
    package var organizations: [String]
    /// Seconds since the certificate was issued.
    package var age: Int64
}

/// One end of a TLS connection, without a socket: the caller moves the encrypted bytes. Confined to its owner.
package final class TLSSession {
    private let session: OpaquePointer
    /// A handshake still needs the context's list of certificates.
    private let context: TLSContext
    /// The handshake is done, as far as this end knows: a TLS 1.3 client only learns later that it was rejected.
    package private(set) var isConnected = false
    /// Plaintext queued before the handshake was done.
    private var waiting: [UInt8] = []
    /// During `receive`: the bytes that OpenSSL has not read yet.
    private var unread = UnsafeRawBufferPointer(start: nil, count: 0)
    /// What OpenSSL has written since the last `takeOutput`.
    private var encrypted: [UInt8] = []
    /// The most plaintext bytes in a TLS record.
    private static let recordSize = 16 << 10

    /// A BIO that reads `unread` and appends to `encrypted`. OpenSSL's memory BIOs would copy every byte into buffers
    /// of their own, which never shrink. Immutable once it is made.
    nonisolated(unsafe) private static let transport: OpaquePointer? = {
        guard let method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "vencejo") else { return nil }
        BIO_meth_set_read(method) { bio, bytes, capacity in
            let count = TLSSession.owner(of: bio).read(
                UnsafeMutableRawBufferPointer(start: bytes, count: Int(capacity))
            )
            let wantsInput = BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY
            if count > 0 { BIO_clear_flags(bio, wantsInput) } else { BIO_set_flags(bio, wantsInput) }
            return count > 0 ? Int32(count) : -1
        }
        BIO_meth_set_write(method) { bio, bytes, count in
            TLSSession.owner(of: bio).encrypted.append(
                contentsOf: UnsafeRawBufferPointer(start: bytes, count: Int(count))
            )
            return count
        }
        BIO_meth_set_ctrl(method) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
        return method
    }()

    private static func owner(of bio: OpaquePointer?) -> TLSSession {
        Unmanaged<TLSSession>.fromOpaque(BIO_get_data(bio)).takeUnretainedValue()
    }

    private func read(_ buffer: UnsafeMutableRawBufferPointer) -> Int {
        let count = min(buffer.count, unread.count)
        buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: unread[..<count]))
        unread = UnsafeRawBufferPointer(rebasing: unread[count...])
        return count
    }

    /// A client that accepts any trusted certificate, whatever its host name.
    package convenience init(connecting context: TLSContext) throws(OpenSSLError) {
        try self.init(context)
        SSL_set_connect_state(session)
    }

    /// A client of `host`, the name or address that the server's certificate must be for.
    ///
    /// - Parameter alias: a host name that the certificate may be for instead. SNI sends it if `host` is an address.
    package convenience init(
        connecting context: TLSContext,
        to host: String,
        alias: String? = nil
    ) throws(OpenSSLError) {
        try self.init(connecting: context)
        if X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session), host) != 1 {
            ERR_clear_error()
            guard SSL_set1_host(session, host) == 1, vencejo_tls_set_server_name(session, host) == 1 else {
                throw OpenSSLError("SSL_set1_host")
            }
            if let alias, SSL_add1_host(session, alias) != 1 { throw OpenSSLError("SSL_add1_host") }
        } else if let alias {
            guard vencejo_tls_set_server_name(session, alias) == 1 else {
                throw OpenSSLError("SSL_set_tlsext_host_name")
            }
            vencejo_tls_accept_server_name(session)
        }
    }

    /// A server.
    package convenience init(accepting context: TLSContext) throws(OpenSSLError) {
        try self.init(context)
        SSL_set_accept_state(session)
    }

    private init(_ context: TLSContext) throws(OpenSSLError) {
        guard let session = SSL_new(context.pointer) else { throw OpenSSLError("SSL_new") }
        guard let method = TLSSession.transport, let bio = BIO_new(method) else {
            SSL_free(session)
            throw OpenSSLError("BIO_new")
        }
        self.session = session
        self.context = context
        BIO_set_data(bio, Unmanaged.passUnretained(self).toOpaque())
        BIO_set_init(bio, 1)
        // The session owns it from here on.
        SSL_set_bio(session, bio, bio)
    }

    deinit { SSL_free(session) }

    /// The negotiated version, e.g. `TLSv1.3`.
    package var version: String { String(cString: SSL_get_version(session)) }

    /// The peer's identity from its certificate. Nil if it presented none.
    package var peer: CertificateHolder? {
        guard isConnected, let name = peerName(NID_commonName, 0) else { return nil }
        var organizations: [String] = []
        while organizations.count < CertificateHolder.organizationsMax,
            let organization = peerName(NID_organizationName, organizations.count)
        {
            organizations.append(organization)
        }
        return CertificateHolder(name: name, organizations: organizations, age: vencejo_tls_peer_age(session))
    }

    private func peerName(_ part: Int32, _ place: Int) -> String? {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 256) { text in
            let length = vencejo_tls_peer_name(session, part, Int32(place), text.baseAddress, Int32(text.count))
            return length < 0 ? nil : String(decoding: text[..<Int(length)], as: UTF8.self)
        }
    }

    /// Bytes that only the two ends of this connection know (RFC 9266's tls-exporter); a proof over them cannot be
    /// replayed on another connection.
    package func binding() throws(OpenSSLError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: 32)
        let label = "EXPORTER-Channel-Binding"
        let result = SSL_export_keying_material(session, &bytes, bytes.count, label, label.utf8.count, nil, 0, 0)
        guard result == 1 else { throw OpenSSLError("SSL_export_keying_material") }
        return bytes
    }

    /// Starts the handshake. `takeOutput` returns its first message.
    package func start() throws(OpenSSLError) { try shakeHands() }

    /// Decrypts bytes from the network, and appends the result to `plain`.
    package func receive(_ bytes: UnsafeRawBufferPointer, into plain: inout [UInt8]) throws(OpenSSLError) {
        guard !bytes.isEmpty, !hasPeerEnded else { return }
        unread = bytes
        defer { unread = UnsafeRawBufferPointer(start: nil, count: 0) }
        if !isConnected { try shakeHands() }
        if isConnected { try decrypt(into: &plain) }
        // OpenSSL keeps the start of an unfinished record itself.
        guard unread.isEmpty || hasPeerEnded else { throw OpenSSLError("SSL_read", reason: "input was left unread") }
    }

    private func decrypt(into plain: inout [UInt8]) throws(OpenSSLError) {
        let size = TLSSession.recordSize
        let last = withUnsafeTemporaryAllocation(byteCount: size, alignment: 16) { chunk in
            while true {
                ERR_clear_error()
                let count = SSL_read(session, chunk.baseAddress, Int32(size))
                guard count > 0 else { return count }
                plain.append(contentsOf: UnsafeRawBufferPointer(rebasing: chunk[..<Int(count)]))
            }
        }
        try check(last, "SSL_read")
    }

    /// The peer has sent close_notify. Later input is ignored.
    package var hasPeerEnded: Bool { SSL_get_shutdown(session) & SSL_RECEIVED_SHUTDOWN != 0 }

    /// Queues close_notify, which `takeOutput` returns.
    package func end() {
        guard isConnected else { return }
        SSL_shutdown(session)
        ERR_clear_error()
    }

    /// Encrypts the bytes. `takeOutput` returns the result.
    package func send(_ plain: [UInt8]) throws(OpenSSLError) {
        guard isConnected else {
            waiting += plain
            return
        }
        guard !plain.isEmpty else { return }
        // A record adds about 30 bytes.
        if encrypted.isEmpty { encrypted.reserveCapacity(plain.count + 32 * (plain.count / TLSSession.recordSize + 1)) }
        // The BIO takes everything, so no write is partial.
        var written = 0
        guard SSL_write_ex(session, plain, plain.count, &written) == 1 else { throw OpenSSLError("SSL_write") }
    }

    /// Removes and returns the bytes to write to the network.
    package func takeOutput() -> [UInt8] {
        defer { encrypted = [] }
        return encrypted
    }

    private func shakeHands() throws(OpenSSLError) {
        ERR_clear_error()
        let result = SSL_do_handshake(session)
        guard result == 1 else { return try check(result, "handshake") }
        isConnected = true
        let early = waiting
        waiting = []
        try send(early)
    }

    /// Throws unless the result only means that there is nothing more to do for now.
    private func check(_ result: Int32, _ function: String) throws(OpenSSLError) {
        switch SSL_get_error(session, result) {
        case SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE, SSL_ERROR_ZERO_RETURN: return
        default:
            let verdict = SSL_get_verify_result(session)
            guard verdict != X509_V_OK, let text = X509_verify_cert_error_string(verdict) else {
                throw OpenSSLError(function)
            }
            ERR_clear_error()
            throw OpenSSLError("certificate of the peer", reason: String(cString: text))
        }
    }
}
