import ClusterConfiguration
import CommandKit
import Glibc
import LogStorage
import Primitives
import SystemOpenSSL

/// The output of `vencejo init`: a directory for each machine, and one for the CAs.
package struct ClusterFiles {
    static let authorities = "ca"
    package static let certificateDays = Certificate.days

    private let plan: ClusterPlan
    private let directory: String
    private var files: [(folder: String, name: String, text: String)] = []

    /// Writes the files of a new cluster, and returns its configuration. Nothing is written if that is invalid.
    package static func create(_ plan: ClusterPlan, in directory: String) throws -> ClusterConfiguration {
        guard ((try? PosixDisk().list(directory)) ?? []).isEmpty else {
            throw ProvisioningError(
                "\(directory) is not empty, and may hold a cluster's secrets. Choose another directory with --to, or "
                    + "renew certificates with --certificates-only"
            )
        }
        let secrets = try makeSecrets()
        let configuration = try ClusterConfiguration.load(
            text: plan.configuration,
            path: "cluster.toml",
            environment: secrets
        )
        // The mesh has its own CA, because nodes accept every certificate from it. Distinct names let clients trust
        // the CAs of several clusters.
        let suffix = try randomHex(bytes: 4)
        let mesh = try Certificate(name: "Vencejo mesh CA \(suffix)", for: .authority)
        let server = try Certificate(name: "Vencejo server CA \(suffix)", for: .authority)
        var output = ClusterFiles(plan, directory)
        try output.add(mesh, as: "mesh-ca", to: authorities)
        try output.add(server, as: "server-ca", to: authorities)
        try output.addCertificates(meshCA: mesh, serverCA: server)
        for machine in plan.machines {
            let commands = [
                "VENCEJO_CONFIG": plan.path("cluster.toml"), "VENCEJO_NODE": machine.node,
                "SSL_CERT_FILE": plan.path("server-ca.crt"),
            ]
            output.files += [
                (machine.node, "cluster.toml", plan.configuration),
                (machine.node, "secrets.env", environmentFile(secrets)),
                (machine.node, "commands.env", environmentFile(commands)),
            ]
        }
        try output.write()
        return configuration
    }

    /// Issues new certificates from the CAs in `directory`, and leaves all other files alone.
    package static func issueCertificates(_ plan: ClusterPlan, in directory: String) throws {
        var output = ClusterFiles(plan, directory)
        try output.addCertificates(
            meshCA: Certificate(reading: "\(directory)/\(authorities)/mesh-ca"),
            serverCA: Certificate(reading: "\(directory)/\(authorities)/server-ca")
        )
        try output.write()
    }

    private init(_ plan: ClusterPlan, _ directory: String) { (self.plan, self.directory) = (plan, directory) }

    private mutating func addCertificates(meshCA: Certificate, serverCA: Certificate) throws {
        for machine in plan.machines {
            let node = machine.node
            let names = try ([machine.host] + plan.serverNames).map(Machine.alternativeName)
            try add(Certificate(name: node, for: .mesh, issuer: meshCA), as: "mesh", to: node)
            try add(Certificate(name: node, for: .server(names), issuer: serverCA), as: "server", to: node)
            files.append((node, "mesh-ca.crt", try meshCA.certificatePEM()))
            files.append((node, "server-ca.crt", try serverCA.certificatePEM()))
        }
    }

    private mutating func add(_ certificate: Certificate, as name: String, to folder: String) throws {
        files.append((folder, "\(name).crt", try certificate.certificatePEM()))
        files.append((folder, "\(name).key", try certificate.keyPEM()))
    }

    private func write() throws {
        for (folder, name, text) in files {
            try DirectoryTree.make("\(directory)/\(folder)")
            let path = "\(directory)/\(folder)/\(name)"
            // Only the owner can read what mkstemp(3) creates.
            var temporary = Array("\(path).XXXXXX".utf8CString)
            let file = mkstemp(&temporary)
            defer { close(file) }
            guard file >= 0, Glibc.write(file, text, text.utf8.count) == text.utf8.count, fsync(file) == 0,
                rename(temporary, path) == 0
            else {
                defer { unlink(temporary) }
                throw ProvisioningError("cannot write \(path): \(String(cString: strerror(errno)))")
            }
        }
    }

    private static func makeSecrets() throws -> [String: String] {
        let backupKey = Base64.standard.encode(try SecureRandom.bytes(count: 32))
        var secrets = ["VENCEJO_BACKUP_KEY": String(decoding: backupKey, as: UTF8.self)]
        for name in [
            "CLUSTER_SECRET", "RESP_PASSWORD", "ADMIN_PASSWORD", "ADMIN_READ_PASSWORD", "AUTH_API_KEY",
            "AUTH_HOOK_KEY", "AUTH_TOKEN_SECRET",
        ] {
            secrets["VENCEJO_\(name)"] = try randomHex(bytes: 32)
        }
        return secrets
    }

    private static func randomHex(bytes count: Int) throws -> String {
        String(decoding: Digest.hexDigits(of: try SecureRandom.bytes(count: count)), as: UTF8.self)
    }

    /// In the syntax that systemd and the shell have in common.
    private static func environmentFile(_ variables: [String: String]) -> String {
        variables.map { "\($0)=\($1)\n" }.sorted().joined()
    }
}
