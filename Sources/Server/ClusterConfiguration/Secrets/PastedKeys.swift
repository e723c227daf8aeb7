extension ClusterConfiguration {
    /// Whether a value is a private key or a JWK, which somebody has given instead of the path of its file.
    static func isPastedKey(_ text: String) -> Bool {
        text.contains("PRIVATE KEY-----") || text.contains("\"kty\"") || text.contains("\"k\":")
    }

    /// Refuses such values before a node tries to open them, since that error would show the key as the file's name.
    func validateKeyPaths(_ problems: inout ProblemList) {
        var paths = [
            ("auth.token_keys", [auth.tokenKeys]), ("tls.keys", tls.keys), ("region.tls_key", [region.tlsKey]),
            ("admin.client_key", [admin.clientKey]),
        ]
        if mode == .cluster { paths.append(("mesh.tls_key", [mesh.tlsKey])) }
        if mode == .redis { paths.append(("redis.tls_key_file", [redis.tlsKey])) }
        for (key, values) in paths where values.contains(where: Self.isPastedKey) {
            problems.add(key, "must be the path of a file, not the key itself")
        }
    }
}
