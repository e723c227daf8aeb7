import Glibc

/// Explains why OpenSSL cannot use a certificate or key file. Only PEM is accepted, and OpenSSL's own errors do not say
/// which other format it found.
enum PEMFile {
    enum Content {
        case certificate, key
    }

    private static let most = 1 << 20

    /// A sentence that describes the problem, or nil if the file has the right format.
    static func problem(_ path: String, needs content: Content) -> String? {
        guard let file = fopen(path, "re") else { return String(cString: strerror(errno)) }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: most)
        let count = fread(&bytes, 1, most, file)
        // `fopen` succeeds for a directory, but reading it fails.
        if ferror(file) != 0 { return String(cString: strerror(errno)) }
        return problem(bytes[..<count], needs: content)
    }

    private static func problem(_ bytes: ArraySlice<UInt8>, needs content: Content) -> String? {
        guard let first = bytes.first else { return "it is empty" }
        if bytes.starts(with: [0xff, 0xfe]) || bytes.starts(with: [0xfe, 0xff]) || bytes.prefix(2).contains(0) {
            return "it is saved as UTF-16: save it as UTF-8"
        }
        if first == 0x30, bytes.count > 4 { return binaryProblem(bytes, needs: content) }
        let text = String(decoding: bytes, as: UTF8.self)
        let labels = text.split(whereSeparator: \.isNewline).filter { $0.hasPrefix("-----BEGIN ") }
            .map { $0.dropFirst(11).prefix { $0 != "-" } }
        if text.contains("-----BEGIN "), text.contains(#"\n"#) {
            return #"it has \n as text instead of line breaks"#
        }
        guard !labels.isEmpty else {
            return text.contains("-----BEGIN ")
                ? "its lines are indented: remove the indentation"
                : "it is not a PEM file: it has no -----BEGIN …----- line"
        }
        func has(_ ending: String) -> Bool { labels.contains { $0.hasSuffix(ending) } }
        switch content {
        case .certificate:
            if has("CERTIFICATE") { return nil }
            if has("CERTIFICATE REQUEST") {
                return "it is a certificate signing request, not a certificate signed by a CA"
            }
            if has("PKCS7") { return "it is PKCS #7: openssl pkcs7 -print_certs writes its certificates as PEM" }
            return has("PRIVATE KEY") ? "it has a key and no certificate" : "it has no certificate"
        case .key:
            if has("ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
                return "the key has a password, which is not supported: openssl pkey -in OLD -out NEW removes it"
            }
            if has("OPENSSH PRIVATE KEY") { return "it has a key for SSH" }
            if has("PRIVATE KEY") { return nil }
            if has("PUBLIC KEY") { return "it has the public key, and not the private one" }
            return has("CERTIFICATE") ? "it has a certificate and no key" : "it has no key"
        }
    }

    /// A file in DER, the binary form. PKCS #12 is a sequence that begins with the number 3.
    private static func binaryProblem(_ bytes: ArraySlice<UInt8>, needs content: Content) -> String {
        let size = bytes[bytes.startIndex + 1]
        let body = bytes.dropFirst(size < 0x80 ? 2 : 2 + Int(size & 0x7f))
        if body.starts(with: [2, 1, 3]) {
            let option = content == .key ? "-nocerts" : "-nokeys"
            return "it is PKCS #12: openssl pkcs12 -in OLD -out NEW -nodes \(option) writes it as PEM"
        }
        let command = content == .key ? "pkey" : "x509"
        return "it is DER: openssl \(command) -inform DER -in OLD -out NEW writes it as PEM"
    }
}
