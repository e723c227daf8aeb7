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
    /// Nil: the connection has no TLS.
    var tls: TLSFiles?

    package init(_ url: RedisURL) {
        host = url.host
        port = url.port
        user = url.user
        password = url.password
        guard url.isTLS else { return }
        // The parameter names are those of redis-py.
        func file(_ name: String) -> String { url.parameters.first { $0.name == name }?.value ?? "" }
        tls = TLSFiles(
            authorities: file("ssl_ca_certs"),
            certificate: file("ssl_certfile"),
            key: file("ssl_keyfile")
        )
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
