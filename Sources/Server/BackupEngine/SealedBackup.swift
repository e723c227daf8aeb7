import Primitives
import SystemOpenSSL

/// The encryption of a backup, around the whole stream:
///
///     magic "VNCJSEAL" | version u8 = 1 | salt (16 bytes)
///     chunk: length u32, of which the highest bit marks the last chunk | nonce, ciphertext, tag
///
/// Each backup has its own key, derived from the operator's key and the salt (HKDF). A chunk's number and last-chunk
/// flag are authenticated with it, so chunks cannot be dropped or reordered, nor the stream truncated.
enum SealedBackup {
    static let magic = Array("VNCJSEAL".utf8)
    static let version: UInt8 = 1
    static let saltBytes = 16
    static let headSize = magic.count + 1 + saltBytes
    static let chunk = 1 << 20
    static let lastFlag: UInt32 = 1 << 31

    static func associated(_ number: UInt64, isLast: Bool) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(number)
        writer.write(UInt8(isLast ? 1 : 0))
        return writer.bytes
    }
}

/// The operator's key for encrypted backups: 32 random bytes.
package struct BackupKey: Sendable {
    private let bytes: [UInt8]

    /// Reads Base64, as `openssl rand -base64 32` writes it. Returns nil for anything else.
    package init?(_ text: [UInt8]) {
        let text = text.filter { ![0x20, 0x0A, 0x0D, 0x09].contains($0) }
        guard let bytes = Base64.standard.decode(text), bytes.count == AES256GCM.keyBytes else {
            return nil
        }
        self.bytes = bytes
    }

    fileprivate func derived(_ salt: [UInt8]) throws -> [UInt8] {
        try HKDF.sha256(
            secret: bytes,
            salt: salt,
            info: Array("vencejo backup".utf8),
            count: AES256GCM.keyBytes
        )
    }
}

/// Encrypts a backup as it is written.
package struct BackupSealer {
    private let key: [UInt8]
    private var plain: [UInt8] = []
    private var number: UInt64 = 0
    private var sealed: [UInt8]

    package init(_ key: BackupKey) throws {
        let salt = try SecureRandom.bytes(count: SealedBackup.saltBytes)
        self.key = try key.derived(salt)
        sealed = SealedBackup.magic + [SealedBackup.version] + salt
    }

    /// Returns what can be written so far.
    package mutating func add(_ bytes: [UInt8]) throws -> [UInt8] {
        plain += bytes
        // The last chunk is only known at the end.
        while plain.count > SealedBackup.chunk {
            try seal(Array(plain[..<SealedBackup.chunk]), isLast: false)
            plain.removeFirst(SealedBackup.chunk)
        }
        defer { sealed = [] }
        return sealed
    }

    package mutating func end() throws -> [UInt8] {
        try seal(plain, isLast: true)
        return sealed
    }

    private mutating func seal(_ chunk: [UInt8], isLast: Bool) throws {
        let body = try AES256GCM.seal(
            chunk,
            key: key,
            associatedData: SealedBackup.associated(number, isLast: isLast)
        )
        number += 1
        var writer = ByteWriter(sealed)
        writer.write(UInt32(body.count) | (isLast ? SealedBackup.lastFlag : 0))
        writer.writeRaw(body)
        sealed = writer.bytes
    }
}

/// Decrypts a backup as it is read. An unencrypted backup passes through unchanged.
package struct BackupOpener {
    package enum Failure: Error, CustomStringConvertible {
        case needsKey
        case notEncrypted
        case laterVersion
        case notAuthentic(offset: Int)
        case truncated(offset: Int)
        case trailing(offset: Int)

        package var description: String {
            switch self {
            case .needsKey: "it is encrypted: provide its key with --key-file or VENCEJO_BACKUP_KEY"
            case .notEncrypted:
                "it is not encrypted, so anybody could have written it. If you trust it, restore it with "
                    + "--allow-unencrypted, and without --require-encryption"
            case .laterVersion: "a later version encrypted it: use a newer version"
            case .notAuthentic(let offset): "damaged at byte \(offset), or encrypted with another key"
            case .truncated(let offset): "truncated at byte \(offset)"
            case .trailing(let offset): "unexpected data after its end, at byte \(offset)"
            }
        }
    }

    private enum State {
        case head
        case plain
        case sealed([UInt8])
        case ended
    }

    private let key: BackupKey?
    private let requiresEncryption: Bool
    private var state = State.head
    private var buffer: [UInt8] = []
    private var offset = 0
    private var number: UInt64 = 0

    package init(_ key: BackupKey?, requiresEncryption: Bool = false) {
        self.key = key
        self.requiresEncryption = requiresEncryption
    }

    /// Whether a backup that begins with these bytes is encrypted.
    package static func isEncrypted(_ start: [UInt8]) -> Bool { start.starts(with: SealedBackup.magic) }

    /// The backup has turned out not to be encrypted.
    package var isPlain: Bool { if case .plain = state { true } else { false } }

    package mutating func add(_ bytes: [UInt8]) throws -> [UInt8] {
        if isPlain { return bytes }
        buffer += bytes
        if case .head = state {
            let magic = SealedBackup.magic
            guard buffer.count >= magic.count else { return [] }
            guard buffer.starts(with: magic) else {
                if requiresEncryption { throw Failure.notEncrypted }
                state = .plain
                defer { buffer = [] }
                return buffer
            }
            guard buffer.count >= SealedBackup.headSize else { return [] }
            guard buffer[magic.count] == SealedBackup.version else { throw Failure.laterVersion }
            guard let key else { throw Failure.needsKey }
            state = .sealed(try key.derived(Array(buffer[(magic.count + 1)..<SealedBackup.headSize])))
            skip(SealedBackup.headSize)
        }
        var plain: [UInt8] = []
        while case .sealed(let key) = state, buffer.count >= 4 {
            let head = (0..<4).reduce(UInt32(0)) { $0 | UInt32(buffer[$1]) << UInt32(8 * $1) }
            let length = Int(head & ~SealedBackup.lastFlag)
            guard length <= SealedBackup.chunk + AES256GCM.overhead else {
                throw Failure.notAuthentic(offset: offset)
            }
            guard buffer.count >= 4 + length else { break }
            let isLast = head & SealedBackup.lastFlag != 0
            do throws(AES256GCMError) {
                plain += try Array(buffer[4..<(4 + length)]).withOpened(key, number, isLast: isLast)
            } catch {
                throw Failure.notAuthentic(offset: offset)
            }
            number += 1
            skip(4 + length)
            if isLast { state = .ended }
        }
        if case .ended = state, !buffer.isEmpty { throw Failure.trailing(offset: offset) }
        return plain
    }

    /// Call this at the end of the backup.
    package func end() throws {
        switch state {
        case .plain, .ended: break
        case .head where buffer.isEmpty || !SealedBackup.magic.starts(with: buffer.prefix(8)): break
        case .head, .sealed: throw Failure.truncated(offset: offset + buffer.count)
        }
    }

    private mutating func skip(_ count: Int) {
        buffer.removeFirst(count)
        offset += count
    }
}

extension [UInt8] {
    fileprivate func withOpened(_ key: [UInt8], _ number: UInt64, isLast: Bool) throws(AES256GCMError)
        -> [UInt8]
    {
        let outcome = withUnsafeBytes { raw -> Result<[UInt8], AES256GCMError> in
            do throws(AES256GCMError) {
                let data = SealedBackup.associated(number, isLast: isLast)
                return .success(try AES256GCM.open(raw, key: key, associatedData: data))
            } catch {
                return .failure(error)
            }
        }
        return try outcome.get()
    }
}
