extension ClusterConfiguration {
    /// `[tls]`: TLS for clients, on the ports for WebSocket, HTTP and Redis clients.
    package struct TLS: Sendable, Equatable {
        package var certificates: [String] = []
        package var keys: [String] = []
        package var clientAuthorities = ""
        package var clientCertificates = ClientCertificates.required
        package var isRequired = false
        package var allowsPlaintext = false

        /// Whether clients that use TLS must present a certificate, if there are `clientAuthorities`.
        package enum ClientCertificates: String, CaseIterable, Sendable {
            case required
            /// A certificate may be omitted, but an invalid one is rejected.
            case optional
        }

        package init() {}
    }
}

extension ClusterConfiguration.TLS {
    static let settings: [Setting<Self>] = [
        .list(
            "certificates",
            \.certificates,
            """
            PEM files, each with a server certificate followed by its intermediates. Clients that send a host name \
            (SNI) get the matching certificate, and others the first. The files are reloaded when they change. Empty: \
            no TLS for clients.
            """
        ).reloading,
        .list("keys", \.keys, "PEM files with the private keys for `certificates`, in the same order.").reloading,
        .text(
            "client_ca",
            \.clientAuthorities,
            limit: 4096,
            mayBeEmpty: true,
            """
            PEM file with certificate authorities (CAs) for mTLS: TLS clients must present a certificate signed by one \
            of them. Beyond loopback, that needs `required`. Empty: no client certificates.
            """
        ).reloading,
        .choice(
            "client_certificates",
            \.clientCertificates,
            """
            With `client_ca`: `optional` also admits TLS clients without a certificate, for example while you roll \
            certificates out.
            """
        ).reloading,
        .boolean("required", \.isRequired, "Reject plaintext clients from other machines."),
        .boolean(
            "allow_plaintext",
            \.allowsPlaintext,
            """
            With `auth.default_access = "deny"` or `client_ca`: start without `tls.required` and `admin.tls`, for \
            example behind a proxy that terminates TLS.
            """
        ),
    ]
}

extension ClusterConfiguration {
    func validateTLS(_ problems: inout ProblemList) {
        if tls.certificates.count != tls.keys.count {
            problems.add("tls.keys", "one file for each of tls.certificates, in the same order")
        }
        if tls.certificates.isEmpty, tls.isRequired || !tls.clientAuthorities.isEmpty {
            problems.add("tls.certificates", "missing; TLS for clients needs a certificate and its key")
        }
    }
}
