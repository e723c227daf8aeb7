import ClusterConfiguration
import NodeKit
import SystemOpenSSL

// Reads the certificates with which nodes, and regions, prove to each other who they are.

extension ClusterConfiguration.Mesh {
    var files: [String] { [tlsAuthorities, tlsCertificate, tlsKey] }

    /// Reads the certificate files. Returns nil if links do not use TLS.
    package func makeTLS() throws(NodeError) -> TLSContext? {
        guard isEncrypted else { return nil }
        return try .mutual(section: "mesh", authorities: tlsAuthorities, certificate: tlsCertificate, key: tlsKey)
    }
}

extension ClusterConfiguration.Region {
    package var files: [String] { [tlsAuthorities, tlsCertificate, tlsKey] }

    /// Reads the certificate files.
    package func makeTLS() throws(NodeError) -> TLSContext {
        try .mutual(section: "region", authorities: tlsAuthorities, certificate: tlsCertificate, key: tlsKey)
    }
}

extension TLSContext {
    /// Reads the files that a section names. An error says which of its settings is wrong.
    fileprivate static func mutual(section: String, authorities: String, certificate: String, key: String)
        throws(NodeError)
        -> TLSContext
    {
        do throws(OpenSSLError) {
            return try TLSContext(mutual: authorities, certificate: certificate, key: key)
        } catch {
            let (setting, path) =
                switch error.file {
                case .authorities: ("tls_ca", authorities)
                case .key: ("tls_key", key)
                case .certificate, nil: ("tls_certificate", certificate)
                }
            throw .linkTLS(key: "\(section).\(setting)", path: path, reason: error.description)
        }
    }
}
