import ClusterConfiguration
import EventLoops
import Gateway
import Logging
import NodeKit
import NodeSettings
import SystemOpenSSL

/// The certificates presented to clients. Reloaded when the configuration or their files change.
package struct ClientCertificates: Sendable {
    package let tls: ClientTLS
    private let changes: FileChanges

    /// Returns nil if clients cannot use TLS.
    package init?(_ configuration: ClusterConfiguration, _ live: LiveSettings) throws(NodeError) {
        guard !configuration.tls.certificates.isEmpty else { return nil }
        changes = FileChanges(configuration.tls.files)
        let tls = ClientTLS(try configuration.tls.makeContext(), isRequired: configuration.tls.isRequired)
        self.tls = tls
        live.add(["tls.certificates", "tls.keys", "tls.client_ca", "tls.client_certificates"]) { new in
            guard !new.tls.certificates.isEmpty else {
                throw NodeError.certificates("turning off TLS for clients requires a restart")
            }
            let context = try new.tls.makeContext()
            return { tls.use(context) }
        }
    }

    /// Reloads the files whenever one changes. If they are invalid, the previous certificates stay in use.
    package func follow(_ live: LiveSettings, _ logger: Logger) async throws {
        try await changes.follow(.clientCertificates, live, logger) {
            live.current.tls.files
        } reload: {
            let context = try live.current.tls.makeContext()
            tls.use(context)
            let days = context.expiry.secondsLeft / 86_400
            logger.notice("reloaded the certificates for clients", metadata: ["days.left": "\(days)"])
        }
    }
}

extension ClusterConfiguration.TLS {
    fileprivate var files: [String] { certificates + keys + [clientAuthorities] }

    package func makeContext() throws(NodeError) -> TLSContext {
        do throws(OpenSSLError) {
            let identities = zip(certificates, keys).map { (certificate: $0, key: $1) }
            return try TLSContext(
                serving: identities,
                clientAuthorities: clientAuthorities,
                needsClientCertificate: clientCertificates == .required
            )
        } catch {
            let key =
                switch error.file {
                case .authorities: "client_ca"
                case .key: "keys"
                case .certificate, nil: "certificates"
                }
            throw .certificates("tls.\(key): \(error)")
        }
    }
}
