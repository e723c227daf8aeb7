import AdminClient
import ClusterConfiguration
import RESP
import SystemOpenSSL

/// A Redis server or a node, and how to log in.
package struct RedisEndpoint: Sendable {
    /// Paths of PEM files. Without a CA file, the system's CAs are used.
    struct TLSFiles: Sendable, Equatable {
        var authorities = ""
        var certificate = ""
        var key = ""
        /// A host name that the server's certificate may be for, instead of its address.
        var alias: String?

        func session(to host: String) throws(OpenSSLError) -> TLSSession {
            let context = try TLSContext(authorities: authorities, certificate: certificate, key: key)
            return try TLSSession(connecting: context, to: host, alias: alias)
        }
    }

    package var host: String
    var port: Int
    var user = ""
    var password = ""
    /// The database that a `BlockingRedisClient` selects.
    let database: Int
    /// Nil: the connection has no TLS.
    var tls: TLSFiles?

    package init(_ url: RedisURL) {
        host = url.host
        port = url.port
        user = url.user
        password = url.password
        database = url.database
        guard url.isTLS else { return }
        // The parameter names are those of redis-py.
        func file(_ name: String) -> String { url.parameters.first { $0.name == name }?.value ?? "" }
        tls = TLSFiles(
            authorities: file("ssl_ca_certs"),
            certificate: file("ssl_certfile"),
            key: file("ssl_keyfile")
        )
    }

    /// A server of which all databases are read or replaced. A URL that names one of them, even database 0, is refused:
    /// its author expects the others to be left alone.
    package init(wholeServer text: String) throws(RedisURL.Malformed) {
        let url = try RedisURL(text)
        // Lettuce calls the parameter `database`.
        if let number = url.namedDatabase.map(String.init)
            ?? url.parameters.first(where: { $0.name == "database" })?.value
        {
            throw RedisURL.Malformed(
                reason: "names database \(number), but import and export work on all databases of a server. "
                    + "If that is what you want, leave the number out"
            )
        }
        self.init(url)
    }

    /// One of the servers of Redis mode, which all have the login of `url`.
    package init(_ url: RedisURL, host: String, port: Int, of redis: ClusterConfiguration.Redis) {
        self.init(url)
        self.host = host
        self.port = port
        guard url.isTLS else { return }
        tls = TLSFiles(authorities: redis.tlsAuthorities, certificate: redis.tlsCertificate, key: redis.tlsKey)
        tls?.alias = redis.tlsAlias
    }

    package var name: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// The command that logs in, or nil if there is no password.
    var login: [[UInt8]]? {
        password.isEmpty
            ? nil : (["AUTH"] + (user.isEmpty ? [] : [user]) + [password]).map { Array($0.utf8) }
    }
}

extension RedisEndpoint {
    /// The ports for Redis clients, in the order of the nodes.
    package static func all(of configuration: ClusterConfiguration) -> [RedisEndpoint] {
        configuration.nodes.filter { $0.respPort != 0 }.map { node in
            var url = RedisURL()
            url.host = node.host
            url.port = node.respPort
            url.password = configuration.resp.password.text
            url.isTLS = configuration.needsTLS(node)
            return RedisEndpoint(url)
        }
    }
}
