import COpenSSL

/// An X.509 certificate with its private P-256 key.
final class Certificate {
    enum Purpose {
        case authority
        /// Both ends of a link between nodes.
        case mesh
        /// A server with these subject alternative names, such as `DNS:example.org`.
        case server([String])
    }

    /// Apple's platforms reject server certificates that last longer than 825 days.
    static let days = 730
    private static let authorityDays = 3650

    private let x509: OpaquePointer?
    private let key: OpaquePointer?

    /// Generates a key and certifies it. Without an issuer, the certificate is self-signed.
    init(name: String, for purpose: Purpose, issuer: Certificate? = nil) throws {
        x509 = X509_new()
        key = Certificate.generateKey()
        try require(x509 != nil && key != nil)
        let issuer = issuer ?? self
        let days = issuer === self ? Certificate.authorityDays : Certificate.days
        let subject = X509_get_subject_name(x509)
        try require(X509_set_version(x509, Int(X509_VERSION_3)) == 1 && X509_set_pubkey(x509, key) == 1)
        try require(ASN1_INTEGER_set_uint64(X509_get_serialNumber(x509), .random(in: 1 ... .max)) == 1)
        try require(X509_NAME_add_entry_by_txt(subject, "CN", V_ASN1_UTF8STRING, name, -1, -1, 0) == 1)
        try require(X509_set_issuer_name(x509, X509_get_subject_name(issuer.x509)) == 1)
        // Backdated for machines whose clocks are behind.
        try require(X509_gmtime_adj(X509_getm_notBefore(x509), -3600) != nil)
        try require(X509_gmtime_adj(X509_getm_notAfter(x509), days * 86_400) != nil)

        var context = X509V3_CTX()
        X509V3_set_ctx(&context, issuer.x509, x509, nil, nil, 0)
        for (name, value) in [("subjectKeyIdentifier", "hash")] + Certificate.extensions(for: purpose) {
            let field = X509V3_EXT_nconf(nil, &context, name, value)
            defer { X509_EXTENSION_free(field) }
            try require(field != nil && X509_add_ext(x509, field, -1) == 1)
        }
        try require(X509_sign(x509, issuer.key, EVP_sha256()) > 0)
    }

    /// Reads `path.crt` and `path.key`.
    init(reading path: String) throws {
        let files = [".crt", ".key"].map { BIO_new_file(path + $0, "r") }
        defer { for file in files { BIO_free(file) } }
        x509 = files[0].flatMap { PEM_read_bio_X509($0, nil, nil, nil) }
        key = files[1].flatMap { PEM_read_bio_PrivateKey($0, nil, nil, nil) }
        guard x509 != nil, key != nil, X509_check_private_key(x509, key) == 1 else {
            throw ProvisioningError(
                "cannot read a CA from \(path).crt and \(path).key: --to must name a directory from `vencejo init`"
            )
        }
    }

    deinit {
        X509_free(x509)
        EVP_PKEY_free(key)
    }

    func certificatePEM() throws -> String { try text { PEM_write_bio_X509($0, x509) } }

    func keyPEM() throws -> String { try text { PEM_write_bio_PrivateKey($0, key, nil, nil, 0, nil, nil) } }

    private func text(_ write: (OpaquePointer?) -> Int32) throws -> String {
        let buffer = BIO_new(BIO_s_mem())
        defer { BIO_free(buffer) }
        try require(buffer != nil && write(buffer) == 1)
        let count = BIO_ctrl_pending(buffer)
        var bytes = [UInt8](repeating: 0, count: count)
        try require(BIO_read(buffer, &bytes, Int32(count)) == count)
        return String(decoding: bytes, as: UTF8.self)
    }

    private func require(_ hasSucceeded: Bool) throws {
        if hasSucceeded { return }
        let reason = ERR_reason_error_string(ERR_get_error()).map { String(cString: $0) } ?? "no reason given"
        throw ProvisioningError("OpenSSL cannot create a certificate: \(reason)")
    }

    private static func generateKey() -> OpaquePointer? {
        let context = EVP_PKEY_CTX_new_from_name(nil, "EC", nil)
        defer { EVP_PKEY_CTX_free(context) }
        var key: OpaquePointer?
        guard EVP_PKEY_keygen_init(context) == 1, EVP_PKEY_CTX_set_group_name(context, "P-256") == 1,
            EVP_PKEY_generate(context, &key) == 1
        else { return nil }
        return key
    }

    private static func extensions(for purpose: Purpose) -> [(String, String)] {
        let leaf = [
            ("basicConstraints", "critical,CA:FALSE"), ("keyUsage", "critical,digitalSignature"),
            ("authorityKeyIdentifier", "keyid"),
        ]
        switch purpose {
        case .authority:
            return [("basicConstraints", "critical,CA:TRUE,pathlen:0"), ("keyUsage", "critical,keyCertSign,cRLSign")]
        case .mesh: return leaf + [("extendedKeyUsage", "serverAuth,clientAuth")]
        case .server(let names):
            return leaf + [("extendedKeyUsage", "serverAuth"), ("subjectAltName", names.joined(separator: ","))]
        }
    }
}
