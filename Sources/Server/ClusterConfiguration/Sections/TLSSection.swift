extension ClusterConfiguration {
    /// `[tls]`: TLS for clients, on the ports for WebSocket, HTTP and Redis clients.
    package struct TLS: Sendable, Equatable {
        /// Paths of PEM files. Empty: clients cannot use TLS.
        package var certificates: [String] = []
        /// The keys of the certificates, in the same order.
        package var keys: [String] = []
        /// Clients must show a certificate that these authorities have signed. Empty: they need none.
        package var clientAuthorities = ""
        package var clientCertificates = ClientCertificates.required
        /// Clients of other machines may not do without TLS.
        package var isRequired = false
        /// A proxy or the network encrypts instead, so `auth.default_access = "deny"` does not insist on TLS.
        package var allowsPlaintext = false

        /// Whether clients that use TLS have to show a certificate, if there are `clientAuthorities`.
        package enum ClientCertificates: String, CaseIterable, Sendable {
            case required
            /// A client may show none, but no wrong one.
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
            "Files (PEM) with the certificates that clients see, each followed by those between it and its authority. "
                + "Clients that name a host get the one for it. Read again when they change. Empty: no TLS for clients."
        ),
        .list("keys", \.keys, "Files (PEM) with the keys of the certificates, in the same order."),
        .text(
            "client_ca",
            \.clientAuthorities,
            limit: 4096,
            mayBeEmpty: true,
            "File (PEM) with authorities: clients that use TLS must show a certificate of theirs. Empty: they need "
                + "none."
        ),
        .choice(
            "client_certificates",
            \.clientCertificates,
            "With client_ca: whether clients that use TLS need a certificate. optional: they may also show none."
        ),
        .boolean(
            "required",
            \.isRequired,
            "Refuse clients of other machines that do not use TLS. Otherwise the same ports serve both."
        ),
        .boolean(
            "allow_plaintext",
            \.allowsPlaintext,
            "With auth.default_access = \"deny\": start without tls.required and admin.tls, e.g. behind a proxy that "
                + "terminates TLS."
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
