/// A self-signed ECDSA P-256 certificate for loopback. Between servers, it is also their CA.
struct Certificate {
    let path: String
    let keyPath: String

    init(in workspace: Workspace) throws {
        (path, keyPath) = ("\(workspace.path)/bench.crt", "\(workspace.path)/bench.key")
        let request = """
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=bench \
            -addext subjectAltName=IP:\(loopbackHost)
            """
        try SystemTool.run(request.split(separator: " ").map(String.init) + ["-keyout", keyPath, "-out", path])
    }

    /// The table of cluster.toml that lets clients use TLS.
    var clientTable: String { "[tls]\ncertificates = [\"\(path)\"]\nkeys = [\"\(keyPath)\"]\n" }

    /// The table that makes nodes use TLS with each other.
    var meshTable: String { "[mesh]\ntls_ca = \"\(path)\"\ntls_certificate = \"\(path)\"\ntls_key = \"\(keyPath)\"\n" }
}
