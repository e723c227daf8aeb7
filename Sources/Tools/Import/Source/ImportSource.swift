import CommandKit
import Glibc
import LogStorage
import RESP
import RedisImport

/// What an import reads: a server, or files that follow each other.
enum ImportSource {
    case server(RedisEndpoint)
    case files([String], name: String)

    /// Parses the URL of a server, or the path of an RDB file, an AOF file, a multi-part AOF directory, or a directory
    /// with an RDB file for each master of a Redis Cluster.
    init(_ text: String) throws(ImportFailure) {
        if text.hasPrefix("redis://") || text.hasPrefix("rediss://") {
            do { self = .server(try RedisEndpoint(wholeServer: text)) } catch {
                throw .source("the source URL \(error.reason)")
            }
            return
        }
        var information = stat()
        guard stat(text, &information) == 0 else {
            let isAddress = text.contains(":") && !text.contains("/")
            throw .source(
                isAddress
                    ? "for a server, write redis://\(text)"
                    : "cannot read \(text): \(String(cString: strerror(errno)))"
            )
        }
        var manifest = text
        if information.st_mode & S_IFMT == S_IFDIR {
            let names = (try? PosixDisk().list(text)) ?? []
            guard let name = names.first(where: { $0.hasSuffix(".manifest") }) else {
                let shards = names.filter { $0.hasSuffix(".rdb") }
                guard shards.count > 1 else {
                    throw .source(
                        "\(text) contains no AOF manifest, nor the RDB files of a Redis Cluster: "
                            + "name a file, or the directory appendonlydir"
                    )
                }
                self = .files(shards.map { "\(text)/\($0)" }, name: text)
                return
            }
            manifest = "\(text)/\(name)"
        } else if !text.hasSuffix(".manifest") {
            guard !text.hasSuffix(".incr.aof") else {
                throw .source("\(text) has only the latest changes of an AOF: name its directory instead")
            }
            let isFile = information.st_mode & S_IFMT == S_IFREG
            self = .files([isFile ? text : try ImportSource.spool(text)], name: text)
            return
        }
        guard let parts = AOFManifest.files(of: try ImportSource.text(of: manifest)), !parts.isEmpty else {
            throw .source("\(manifest) is not an AOF manifest")
        }
        let directory = manifest.lastIndex(of: "/").map { manifest[...$0] } ?? ""
        self = .files(parts.map { directory + $0 }, name: text)
    }

    /// Spools a pipe to an unlinked temporary file, because a source may be read twice.
    private static func spool(_ path: String) throws(ImportFailure) -> String {
        let folder = ProcessEnvironment.all["TMPDIR"] ?? "/tmp"
        var template = Array("\(folder)/vencejo-import-XXXXXX".utf8CString)
        let copy = mkstemp(&template)
        func failed(_ what: String) -> ImportFailure { .source("\(what): \(String(cString: strerror(errno)))") }
        guard copy >= 0 else { throw failed("cannot buffer \(path) in $TMPDIR") }
        unlink(template)
        let input = try FileInput([path])
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)
        defer { buffer.deallocate() }
        while let bytes = try input.receive(buffer) {
            var rest = bytes[...]
            while !rest.isEmpty {
                let count = write(copy, UnsafeRawBufferPointer(rebasing: rest).baseAddress, rest.count)
                guard count > 0 else { throw failed("cannot buffer \(path) in \(folder)") }
                rest = rest.dropFirst(count)
            }
        }
        return "/proc/self/fd/\(copy)"
    }

    private static func text(of path: String) throws(ImportFailure) -> String {
        let file = try FileInput([path])
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 64 << 10, alignment: 16)
        defer { buffer.deallocate() }
        guard let bytes = try file.receive(buffer) else { return "" }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The address or the path, without a password.
    var name: String {
        switch self {
        case .server(let endpoint): endpoint.name
        case .files(_, let name): name
        }
    }

    var isServer: Bool { if case .server = self { true } else { false } }

    /// True if commands may follow the snapshot.
    var hasCommands: Bool {
        switch self {
        case .server: true
        case .files(let paths, _): !paths.allSatisfy { $0.hasSuffix(".rdb") }
        }
    }

    /// Reads all files without importing anything. Throws if one is damaged or truncated.
    func check(limit: Int, _ stop: ImportStop) throws(ImportFailure) {
        guard case .files(let paths, _) = self else { return }
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)
        defer { buffer.deallocate() }
        for path in paths {
            let file = try FileInput([path])
            var reader = SourceReader(limit: limit)
            var isInTransaction = false
            while let bytes = try file.receive(buffer) {
                guard stop.count == 0 else { throw .source("the import was stopped before it began") }
                reader.feed(bytes)
                do throws(SourceError) {
                    while let event = try reader.next() {
                        guard case .command(let words) = event else { continue }
                        let name = String(decoding: words[0], as: UTF8.self).uppercased()
                        isInTransaction = name == "MULTI" || isInTransaction && name != "EXEC"
                    }
                } catch {
                    throw ImportFailure(error)
                }
            }
            guard reader.isAtBoundary, !isInTransaction else {
                throw .source(
                    "\(path) is truncated, so no keys were deleted. If it is an AOF file, redis-check-aof --fix "
                        + "removes what is incomplete at its end"
                )
            }
        }
    }

    /// Opens the source. A server is asked to resume from `position`.
    func open(
        from position: ReplicationPosition?,
        limit: Int
    ) throws(ImportFailure) -> (any ImportInput, SourceReader) {
        switch self {
        case .files(let paths, _): return (try FileInput(paths), SourceReader(limit: limit))
        case .server(let endpoint):
            do throws(ImportSocketError) {
                let socket = try ImportSocket(endpoint)
                let reader = SourceReader(
                    limit: limit,
                    user: endpoint.user,
                    password: endpoint.password,
                    from: position
                )
                return (ServerInput(socket), reader)
            } catch {
                throw .sourceLost(error.description)
            }
        }
    }
}

/// Where the bytes of a source come from.
protocol ImportInput {
    /// Nil for files.
    var socket: ImportSocket? { get }
    func send(_ bytes: inout [UInt8]) throws(ImportFailure)
    /// Returns nil if nothing has arrived, and at the end of a file.
    func receive(_ buffer: UnsafeMutableRawBufferPointer) throws(ImportFailure) -> UnsafeRawBufferPointer?
    /// True if a file has been read to its end.
    var isAtEnd: Bool { get }
    /// True if no other file follows.
    var isLast: Bool { get }
    /// Opens the next file. Returns false if there is none.
    func openNext() throws(ImportFailure) -> Bool
}

final class ServerInput: ImportInput {
    private let connection: ImportSocket

    init(_ connection: ImportSocket) { self.connection = connection }

    var socket: ImportSocket? { connection }
    var isAtEnd: Bool { false }
    var isLast: Bool { true }
    func openNext() -> Bool { false }
    func send(_ bytes: inout [UInt8]) throws(ImportFailure) {
        do { try connection.send(&bytes) } catch { throw .sourceLost(error.description) }
    }
    func receive(_ buffer: UnsafeMutableRawBufferPointer) throws(ImportFailure) -> UnsafeRawBufferPointer? {
        do { return try connection.receive(buffer) } catch { throw .sourceLost(error.description) }
    }
}

final class FileInput: ImportInput {
    private var paths: ArraySlice<String>
    private var path = ""
    private var descriptor: Int32 = -1
    private(set) var isAtEnd = false

    init(_ paths: [String]) throws(ImportFailure) {
        self.paths = paths[...]
        _ = try openNext()
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    var socket: ImportSocket? { nil }
    var isLast: Bool { paths.isEmpty }

    func openNext() throws(ImportFailure) -> Bool {
        guard let next = paths.popFirst() else { return false }
        path = next
        if descriptor >= 0 { close(descriptor) }
        descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw unreadable(errno) }
        isAtEnd = false
        return true
    }

    func send(_ bytes: inout [UInt8]) {}

    func receive(_ buffer: UnsafeMutableRawBufferPointer) throws(ImportFailure) -> UnsafeRawBufferPointer? {
        var count: Int
        repeat { count = read(descriptor, buffer.baseAddress, buffer.count) } while count < 0 && errno == EINTR
        guard count >= 0 else { throw unreadable(errno) }
        isAtEnd = count == 0
        return isAtEnd ? nil : UnsafeRawBufferPointer(rebasing: buffer[..<count])
    }

    private func unreadable(_ code: Int32) -> ImportFailure {
        .source("cannot read \(path): \(String(cString: strerror(code)))")
    }
}
