import BackupEngine
import BackupFormat
import BackupLogs
import Broker
import ClusterConfiguration
import CommandKit
import Glibc
import Primitives
import S3

/// Reads backups according to the operator's encryption settings.
package struct BackupKeys: Sendable {
    var key: BackupKey?
    /// Backups that are not encrypted are refused.
    var isRequired = false

    /// Reads and verifies a whole backup.
    ///
    /// - Parameter what: the label of the progress line.
    @discardableResult
    package func read(_ path: String, _ what: String, _ body: (BackupPiece) throws -> Void = { _ in }) throws
        -> VerifiedBackup
    {
        let source = try BackupSource(path)
        let verifier = try BackupVerifier()
        var opener = BackupOpener(key, requiresEncryption: isRequired)
        let progress = BackupProgress(what)
        let backup: VerifiedBackup
        do {
            defer { progress.end() }
            while case let bytes = try source.next(), !bytes.isEmpty {
                try verifier.add(try opener.add(bytes), body)
                progress.show(source.position, of: source.size)
            }
            try opener.end()
            backup = try verifier.end()
        } catch let error where !BackupFailure.isOfAccess(error) {
            throw BackupFailure("\(source.name): \(error)")
        }
        if key != nil, opener.isPlain {
            Output.error(
                "vencejo: warning: \(source.name) is not encrypted, so the key does not prove who wrote it. "
                    + "Restoring it takes --allow-unencrypted"
            )
        }
        return backup
    }

    /// The backups that a restore reads: the given ones, or a chain from the given directory, which it announces.
    package func chain(in files: [String], for configuration: ClusterConfiguration, until: Timestamp?) throws
        -> [String]
    {
        guard files.count == 1, files[0] != "-", let directory = BackupDirectory(files[0], self) else { return files }
        let id = ClusterID(configuration.cluster.id)?.description ?? ""
        let chain = try directory.chainToRestore(
            name: configuration.cluster.name,
            id: id,
            site: BackupSite(configuration),
            until: until
        )
        let increments = chain.count == 1 ? "" : ", and its increments up to \(chain[chain.count - 1])"
        Output.error("Restoring \(chain[0])\(increments).")
        return chain
    }

    /// Whether a backup is known to be below the feature level of erasure. A pipe cannot be read ahead to find out.
    package func predatesErasure(_ path: String) -> Bool {
        var information = stat()
        let isFile = path != "-" && stat(path, &information) == 0 && information.st_mode & S_IFMT == S_IFREG
        guard isFile || S3Path(path) != nil, let found = try? header(of: path) else { return false }
        return found.cut.featureLevel < FeatureLevel.edits
    }

    /// Reads only the beginning of a backup.
    func header(of path: String) throws -> BackupHeader {
        let source = try BackupSource(path)
        var (opener, reader) = (BackupOpener(key, requiresEncryption: isRequired), BackupReader())
        do {
            while case let bytes = try source.next(), !bytes.isEmpty {
                reader.add(try opener.add(bytes))
                if case .header(let header)? = try reader.next() { return header }
            }
            try opener.end()
            try reader.end()
            throw BackupDamage.notABackup
        } catch let error where !BackupFailure.isOfAccess(error) {
            throw BackupFailure("\(path): \(error)")
        }
    }

    static func isEncrypted(_ path: String) throws -> Bool { BackupOpener.isEncrypted(try BackupSource(path).next()) }
}
