import Broker
import Cluster
import ClusterConfiguration
import NIOCore
import NodeAccess
import NodeKit
import NodeSettings
import Primitives
import SystemOpenSSL

extension Mesh {
    /// Takes new secrets and certificates as soon as the configuration or one of their files changes. New links use
    /// them.
    func follow(_ setup: NodeSetup, loop: any EventLoop) {
        setup.live.add(["cluster.secret", "cluster.secondary_secret"]) { new in
            let (secret, secondary) = (
                Array(new.cluster.secret.text.utf8), Array(new.cluster.secondarySecret.text.utf8)
            )
            return { loop.execute { self.use(secret: secret, secondary: secondary) } }
        }
        let certificates = setup.meshCertificates
        certificates?.onChange { tls in loop.execute { self.use(tls) } }
        setup.live.add(["mesh.tls_ca", "mesh.tls_certificate", "mesh.tls_key"]) { new in
            guard new.mesh.isEncrypted == (certificates != nil) else { throw NodeError.meshTLSMode }
            let tls = try new.mesh.makeTLS()
            return { if let tls { certificates?.use(tls) } }
        }
    }
}

extension MeshIdentity {
    init(_ setup: NodeSetup, node: NodeID, incarnation: UInt64, features: UInt64) {
        let cluster = setup.configuration.cluster
        self.init(
            clusterName: cluster.name,
            name: setup.own.id,
            node: node,
            incarnation: incarnation,
            secret: Array(cluster.secret.text.utf8),
            secondarySecret: Array(cluster.secondarySecret.text.utf8),
            features: features,
            featureLevel: setup.configuration.allowedLevel
        )
    }
}

extension Introduction {
    init(_ hello: Hello) { self.init(bits: hello.features, toldLevel: hello.featureLevel) }
}

extension MeshSettings {
    /// Converts the `[mesh]` section. Throws if a certificate file is missing or does not match the others.
    init(_ mesh: ClusterConfiguration.Mesh, keepalive: Interval, farewell: Interval) throws(NodeError) {
        self.init()
        maxQueue = mesh.queue
        maxBulkQueue = mesh.bulkQueue
        bulkAhead = mesh.bulkAhead
        // Thirty keepalives.
        maxSilence = max(.seconds(3), keepalive * 30)
        self.farewell = farewell
        tls = try mesh.makeTLS()
    }
}
