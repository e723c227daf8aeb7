import BackupEngine
import CommandKit
import Glibc
import Locks
import S3

/// Why a backup cannot be written or read.
package struct BackupFailure: Error, CustomStringConvertible {
    package let description: String
    /// The system has refused an operation, which says nothing about the contents of a file.
    let isOfSystem: Bool

    package init(_ description: String) {
        self.description = description
        isOfSystem = false
    }

    package init(_ path: String, _ code: Int32) {
        description = "\(path): \(String(cString: strerror(code)))"
        isOfSystem = true
    }

    /// True if the error came from the store or the system, and not from the bytes of a backup.
    static func isOfAccess(_ error: any Error) -> Bool { error is S3Failure || (error as? Self)?.isOfSystem == true }
}

/// The destination of a backup. A file gets its final name only when it is complete.
final class BackupTarget {
    private enum Kind {
        case file(PartialFile)
        case upload(S3Upload)
        case command(BackupReceiver)
        case output
    }

    /// For messages.
    let name: String
    private let kind: Kind
    /// -1 for an upload.
    private let descriptor: Int32
    private var isOpen = true
    private var sealer: BackupSealer?
    /// Deletes the partial file or upload, or stops the command that is receiving the backup.
    private static let undo = Lock<(@Sendable () -> Void)?>(nil)

    /// A file or an object in S3, which must not exist.
    init(path: String, expectedSize: Int = 0) throws {
        if let object = S3Path(path) {
            let upload = try S3Upload(object, expectedSize: expectedSize)
            kind = .upload(upload)
            name = path
            descriptor = -1
            BackupTarget.undo.withLock { [abandon = upload.abandon] in $0 = abandon }
            return
        }
        let file = try PartialFile(path)
        kind = .file(file)
        name = path
        descriptor = file.descriptor
        BackupTarget.undo.withLock { $0 = { file.remove() } }
    }

    /// Discards an unfinished backup, so that it cannot be mistaken for a complete one. A second caller waits for the
    /// first, and so does not exit the process too early.
    static func abandon() { undo.withLock { if let undo = $0.take() { undo() } } }

    /// The standard input of a shell command, which receives `name` in its environment.
    init(command: String, name: String) throws {
        // If the command exits early, the write must fail instead of killing this process.
        signal(SIGPIPE, SIG_IGN)
        let receiver = try BackupReceiver(command, name: name)
        kind = .command(receiver)
        self.name = "\(name), to the command"
        descriptor = receiver.descriptor
        BackupTarget.undo.withLock { $0 = { receiver.stop() } }
    }

    init() {
        signal(SIGPIPE, SIG_IGN)
        kind = .output
        name = "standard output"
        descriptor = STDOUT_FILENO
    }

    /// Encrypts all further writes. Nil disables encryption.
    func seal(with key: BackupKey?) throws { sealer = try key.map { try BackupSealer($0) } }

    func write(_ bytes: [UInt8]) throws { try put(try sealer?.add(bytes) ?? bytes) }

    private func put(_ bytes: [UInt8]) throws {
        if case .upload(let upload) = kind { return try upload.write(bytes) }
        try bytes.withUnsafeBytes { raw in
            var done = 0
            while done < raw.count {
                let count = Glibc.write(descriptor, raw.baseAddress! + done, raw.count - done)
                if count < 0, errno == EINTR { continue }
                guard count > 0 else { throw failure(errno) }
                done += count
            }
        }
    }

    private func failure(_ code: Int32) -> BackupFailure {
        guard case .command(let receiver) = kind, code == EPIPE else { return BackupFailure(name, code) }
        isOpen = false
        BackupTarget.undo.withLock { $0 = nil }
        return receiver.refusal()
    }

    /// Makes the backup durable, and gives it its name. Throws if the command has failed.
    func finish() throws {
        if let rest = try sealer?.end() { try put(rest) }
        switch kind {
        case .output:
            // Standard output may be a file. Pipes, sockets and devices cannot be synced.
            guard fsync(descriptor) == 0 || errno == EINVAL || errno == EROFS else { throw BackupFailure(name, errno) }
        case .command(let receiver):
            // The command has received the whole backup, so let it finish even if this process is interrupted.
            isOpen = false
            BackupTarget.undo.withLock { $0 = nil }
            try receiver.finish()
        case .upload(let upload):
            try upload.finish()
            isOpen = false
            BackupTarget.undo.withLock { $0 = nil }
        case .file(let file):
            try file.finish()
            isOpen = false
            BackupTarget.undo.withLock { $0 = nil }
            close(descriptor)
        }
    }

    deinit {
        guard isOpen else { return }
        if case .output = kind { return }
        BackupTarget.abandon()
        if descriptor >= 0 { close(descriptor) }
    }
}

/// A backup that is read from a file, from S3, or from standard input if its name is `-`.
final class BackupSource {
    let name: String
    private let object: S3Path?
    /// What has arrived from S3, and was not yet returned.
    private var fetched: ArraySlice<UInt8> = []
    /// -1 for an object.
    private let descriptor: Int32
    private var chunk = [UInt8](repeating: 0, count: 1 << 20)
    /// The size of the file. Nil if it is not known.
    let size: Int?
    private(set) var position = 0

    init(_ path: String) throws {
        name = path == "-" ? "standard input" : path
        object = S3Path(path)
        if let object {
            // Often, only the header is needed. This is enough to decrypt it.
            let first = try object.read((1 << 20) + 4096, at: 0)
            descriptor = -1
            fetched = first.bytes[...]
            size = first.size
            return
        }
        descriptor = path == "-" ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw BackupFailure(path, errno) }
        var information = stat()
        let isFile = fstat(descriptor, &information) == 0 && information.st_mode & S_IFMT == S_IFREG
        size = isFile ? Int(information.st_size) : nil
    }

    deinit { if object == nil, descriptor != STDIN_FILENO { close(descriptor) } }

    /// Returns an empty array at end-of-file.
    func next() throws -> [UInt8] {
        if let object {
            if fetched.isEmpty, position < size ?? 0 {
                fetched = try object.read(S3Path.partSize, at: position).bytes[...]
            }
            let bytes = Array(fetched.prefix(chunk.count))
            fetched = bytes.count < fetched.count ? fetched.dropFirst(bytes.count) : []
            position += bytes.count
            return bytes
        }
        while true {
            let count = read(descriptor, &chunk, chunk.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw BackupFailure(name, errno) }
            position += count
            return count == chunk.count ? chunk : Array(chunk[..<count])
        }
    }
}

/// Shows the progress of a backup on standard error, if that is a terminal.
final class BackupProgress {
    private let isShown = isatty(STDERR_FILENO) == 1
    private let what: String
    private var shownAt = time_t(0)

    init(_ what: String) { self.what = what }

    func show(_ done: Int, of total: Int?) {
        let now = time(nil)
        guard isShown, now != shownAt else { return }
        shownAt = now
        let part =
            total.map { " of \(SizeText.short($0)), \($0 == 0 ? 100 : min(100, done * 100 / $0)) %" }
            ?? ""
        Output.write("\r\(what): \(SizeText.short(done))\(part)\u{1b}[K", to: STDERR_FILENO)
    }

    func end() { if shownAt != 0 { Output.write("\r\u{1b}[K", to: STDERR_FILENO) } }
}
