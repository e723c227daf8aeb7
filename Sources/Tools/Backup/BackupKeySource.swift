import BackupEngine
import ClusterConfiguration
import CommandKit

/// Where the encryption key comes from. It is loaded for every backup, so it can be rotated while `--every` runs.
package struct BackupKeySource {
    package static let variable = "VENCEJO_BACKUP_KEY"

    /// Whether backups that are not encrypted are refused as soon as there is a key.
    package var keyRequiresEncryption = false

    private let keyFile: String?
    private let requireEncryption: Bool

    package init(keyFile: String?, requireEncryption: Bool) {
        self.keyFile = keyFile
        self.requireEncryption = requireEncryption
    }

    package func load() throws -> BackupKeys {
        let key = try key()
        guard key != nil || !requireEncryption else {
            throw BackupFailure("--require-encryption needs --key-file or $\(BackupKeySource.variable)")
        }
        return BackupKeys(key: key, isRequired: requireEncryption || key != nil && keyRequiresEncryption)
    }

    private func key() throws -> BackupKey? {
        let text: [UInt8]
        if let keyFile {
            do {
                // `PosixDisk` opens files for writing too, but key files are often read-only.
                let bytes = try BackupSource(keyFile).next()
                text = (try? Array(ClusterConfiguration.decodeText(bytes, from: keyFile).utf8)) ?? bytes
            } catch {
                throw BackupFailure("the key cannot be read: \(error)")
            }
        } else if let value = ProcessEnvironment.all[BackupKeySource.variable] {
            text = Array(value.utf8)
        } else {
            return nil
        }
        guard let key = BackupKey(text) else {
            throw BackupFailure(
                "\(keyFile ?? "$" + BackupKeySource.variable) is not a valid key: run openssl rand -base64 32"
            )
        }
        return key
    }
}
