import ClusterConfiguration
import NodeAccess
import SystemOpenSSL

/// Tries the node's certificates in handshakes with itself, which verify their chains, dates, usages and names.
enum CertificateChecks {
    private static let renewal = "Renew the certificate, for example with `vencejo init --certificates-only`"

    static func mesh(_ mesh: ClusterConfiguration.Mesh) -> Finding {
        guard mesh.isEncrypted else {
            return Check("certificate", "mesh")(.unchecked, "mesh.tls_certificate is not set")
        }
        return mutual("mesh", try? mesh.makeTLS())
    }

    static func region(_ region: ClusterConfiguration.Region) -> Finding { mutual("region", try? region.makeTLS()) }

    private static func mutual(_ section: String, _ context: TLSContext?) -> Finding {
        let check = Check("certificate", section)
        guard let context else { return check(.unchecked, "its files cannot be used") }
        do {
            let server = try TLSSession(accepting: context)
            try handshake(TLSSession(connecting: context), server, until: server)
            return expiry(context.expiry, check, "signed by \(section).tls_ca")
        } catch {
            let fix = "Install a current certificate from \(section).tls_ca that allows serverAuth and clientAuth"
            return check(.failed, error.reason, fix: fix)
        }
    }

    static func server(_ configuration: ClusterConfiguration, host: String) -> Finding {
        let check = Check("certificate", "server")
        guard !configuration.tls.certificates.isEmpty else { return check(.unchecked, "tls.certificates is not set") }
        guard let context = try? configuration.tls.makeContext() else {
            return check(.unchecked, "its files cannot be used")
        }
        guard context.expiry.secondsLeft > 0 else { return check(.failed, "certificate has expired", fix: renewal) }
        do {
            let client = try TLSSession(connecting: TLSContext(), to: host)
            try handshake(client, TLSSession(accepting: context), until: client)
            return expiry(context.expiry, check, "valid for \(host)")
        } catch {
            // Clients may know the node by another name, but commands use this one.
            return check(
                configuration.admin.needsTLS ? .failed : .warning,
                "not valid for \(host): \(error.reason)",
                fix: "Install a certificate for \(host) with its intermediates. For a private CA, set SSL_CERT_FILE"
            )
        }
    }

    private static func expiry(_ expiry: CertificateExpiry, _ check: Check, _ detail: String) -> Finding {
        check(expiry.isNear ? .warning : .ok, "\(detail); days left: \(expiry.secondsLeft / 86_400)", fix: renewal)
    }

    private static func handshake(
        _ client: TLSSession,
        _ server: TLSSession,
        until verifier: TLSSession
    ) throws(OpenSSLError) {
        try client.start()
        var sender = client
        var receiver = server
        var plain = [UInt8]()
        while !verifier.isConnected {
            let flight = sender.takeOutput()
            precondition(!flight.isEmpty, "a handshake either advances or fails")
            try flight.withUnsafeBufferPointer { bytes throws(OpenSSLError) in
                try receiver.receive(UnsafeRawBufferPointer(bytes), into: &plain)
            }
            swap(&sender, &receiver)
        }
    }
}
