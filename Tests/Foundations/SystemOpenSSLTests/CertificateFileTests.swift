import Foundation
import SystemOpenSSL
import TestKit
import Testing

@Suite(.enabled(if: Certificates.canBeMade, "needs openssl")) struct CertificateFileTests {
    /// The error that a server gets when it starts with these files.
    private func refusal(_ certificate: String, _ key: String) -> OpenSSLError? {
        do throws(OpenSSLError) {
            _ = try TLSContext(serving: [(certificate, key)])
            return nil
        } catch {
            return error
        }
    }

    @Test("a certificate or a key in another form is refused with one sentence that says which it is")
    func forms() throws {
        let files = try Certificates()
        let (certificate, key) = (files.path("server.crt"), files.path("server.key"))
        #expect(refusal(certificate, key) == nil)
        try files.openssl(["x509", "-in", "server.crt", "-outform", "DER", "-out", "crt.der"])
        try files.openssl(["pkey", "-in", "server.key", "-outform", "DER", "-out", "key.der"])
        let both = ["-in", "server.crt", "-inkey", "server.key"]
        try files.openssl(["pkcs12", "-export"] + both + ["-passout", "pass:", "-out", "both.p12"])
        try files.openssl(["pkey", "-in", "server.key", "-aes256", "-passout", "pass:word", "-out", "locked.key"])
        try files.openssl(["pkey", "-in", "server.key", "-pubout", "-out", "public.key"])
        try files.openssl(["req", "-new", "-key", "server.key", "-subj", "/CN=a", "-out", "request.crt"])
        func write(_ name: String, _ text: String, _ encoding: String.Encoding = .utf8) throws {
            try #require(text.data(using: encoding)).write(to: URL(filePath: files.path(name)))
        }
        let text = try String(contentsOfFile: certificate, encoding: .utf8)
        try write("utf16.crt", text, .utf16)
        try write("utf16.key", String(contentsOfFile: key, encoding: .utf8), .utf16BigEndian)
        let wide = files.path("utf16.crt")
        _ = try TLSContext(serving: [(wide, files.path("utf16.key"))], clientAuthorities: wide)
        try write("mark.crt", "\u{feff}" + text)
        #expect(refusal(files.path("mark.crt"), key) == nil, "OpenSSL passes over a byte order mark")
        try write("escaped.crt", text.replacing("\n", with: #"\n"#))
        try write("indented.crt", text.split(separator: "\n").map { "  \($0)\n" }.joined())
        try write("empty.crt", "")
        try write("order.crt", try String(contentsOfFile: files.path("ca.crt"), encoding: .utf8) + text)
        for (name, sentence) in [
            ("crt.der", "it is DER"), ("both.p12", "it is PKCS #12"), ("server.key", "it has a key and no certificate"),
            ("request.crt", "it is a certificate signing request"), ("utf16.key", "it has a key and no"),
            ("escaped.crt", #"it has \n as text"#),
            ("indented.crt", "its lines are indented"), ("empty.crt", "it is empty"),
            ("none.crt", "No such file or directory"), ("", "Is a directory"),
            ("order.crt", "the certificate of the key \(key) must be the first one, but is number 2"),
        ] {
            let error = refusal(files.path(name), key)
            #expect(
                error?.file == .certificate && error?.reason.hasPrefix(sentence) == true,
                "\(name): \(error as Any)"
            )
            #expect(error?.description.hasPrefix(files.path(name) + ": ") == true)
        }
        for (name, sentence) in [
            ("key.der", "it is DER"), ("both.p12", "it is PKCS #12"), ("server.crt", "it has a certificate and no key"),
            ("locked.key", "the key has a password"), ("public.key", "it has the public key"),
            ("client.key", "it is not the key of \(certificate)"), ("none.key", "No such file or directory"),
        ] {
            let error = refusal(certificate, files.path(name))
            #expect(error?.file == .key && error?.reason.hasPrefix(sentence) == true, "\(name): \(error as Any)")
        }
        #expect(throws: OpenSSLError.self) { try TLSContext(authorities: files.path("crt.der")) }
    }

    @Test("between nodes, the CA's expiry counts too, and a renewed CA replaces the old one")
    func expiry() throws {
        let files = try Certificates()
        func left(_ authorities: String) throws -> Int64 {
            let context = try TLSContext(
                mutual: files.path(authorities),
                certificate: files.path("long.crt"),
                key: files.path("long.key")
            )
            return context.expiry.secondsLeft / 3600
        }
        let key = ["-key", "ca.key", "-subj", "/CN=authority"]
        try files.openssl(["req", "-x509"] + key + ["-days", "90", "-out", "renewed.crt"])
        let issued = ["-CA", "ca.crt", "-CAkey", "ca.key", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]
        let names = ["-nodes", "-days", "50", "-subj", "/CN=n", "-keyout", "long.key", "-out", "long.crt"]
        try files.openssl(["req", "-x509"] + issued + names)
        #expect(try [47, 48].contains(left("ca.crt")), "the authority ends before the certificate")
        #expect(try [1199, 1200].contains(left("renewed.crt")))
        let both = try ["ca.crt", "renewed.crt"].map { try String(contentsOfFile: files.path($0), encoding: .utf8) }
        try both.joined().write(toFile: files.path("both.crt"), atomically: true, encoding: .utf8)
        #expect(try [1199, 1200].contains(left("both.crt")))
    }

    @Test("a certificate is due for renewal in its last quarter, and one that lasts for years in its last month")
    func near() {
        let day: Int64 = 86_400
        for (left, lifetime, isNear) in [
            (29 * day, 3650 * day, true), (31 * day, 3650 * day, false), (21 * day, 90 * day, true),
            (23 * day, 90 * day, false), (day / 5, day, true), (day / 3, day, false), (-1, day, true),
        ] {
            #expect(CertificateExpiry(secondsLeft: left, lifetime: lifetime).isNear == isNear)
        }
    }
}
