import CommandKit
import Glibc
import LogStorage
import RESP
import RedisImport

/// The work of `vencejo export`: downloads an RDB file from a node. The file gets its name only once it is verified.
package enum ExportJob {
    /// Returns whether the file was written.
    package static func run(from endpoints: [RedisEndpoint], to path: String, forValkey: Bool) -> Bool {
        do {
            let client = try ImportTarget.connect(endpoints)
            try configure(client, "rdb-only", "1")
            if forValkey { try configure(client, "rdb-format", "valkey") }
            let keys = try replace(path) { try download(from: client, to: $0) }
            Output.line("\(keys) keys were exported to \(path)")
            return true
        } catch {
            let failure = (error as? SourceError).map { ImportFailure($0) } ?? (error as? ImportFailure)
            Output.error("vencejo: the export failed: \(failure?.reason ?? String(describing: error))")
            return false
        }
    }

    private static func configure(_ client: BlockingRedisClient, _ option: String, _ value: String) throws {
        guard let error = try client.ask("REPLCONF", option, value).errorText else { return }
        let advice = error.hasPrefix("ERR Unrecognized") ? ". Upgrade the cluster first" : ""
        throw ImportFailure.source("\(client.endpoint.name) refuses: \(error)\(advice)")
    }

    /// Returns the number of keys.
    private static func download(from client: BlockingRedisClient, to file: DiskFile) throws -> Int {
        let disk = PosixDisk()
        var reader = ExportReader()
        var size = 0
        try client.stream("SYNC") { bytes in
            var rest = try reader.take(Array(bytes))
            while !rest.isEmpty {
                let count = try rest.withUnsafeBytes { try disk.write(file, $0, at: size) }
                size += count
                rest = rest.dropFirst(count)
            }
            return !reader.isComplete
        }
        if let name = reader.ambiguousStream {
            Output.error(
                "vencejo: do not load this file into Redis 8.8.0 or Valkey 9.1.0, which would crash on the stream "
                    + "\(String(decoding: name, as: UTF8.self).debugDescription). For them, use export --follow"
            )
        }
        return reader.keys
    }

    /// Has `fill` write a temporary file that only its owner can read, which then replaces `path`.
    private static func replace(_ path: String, _ fill: (DiskFile) throws -> Int) throws -> Int {
        var existing = stat()
        if lstat(path, &existing) == 0, existing.st_mode & S_IFMT != S_IFREG {
            throw ImportFailure.target("\(path) is not a regular file")
        }
        var template = Array("\(path).partial-XXXXXX".utf8CString)
        let descriptor = mkstemp(&template)
        guard descriptor >= 0 else {
            throw ImportFailure.target("cannot write \(path): \(String(cString: strerror(errno)))")
        }
        let name = template.dropLast().withUnsafeBytes { String(decoding: $0, as: UTF8.self) }
        let (disk, file) = (PosixDisk(), DiskFile(descriptor: descriptor, path: name))
        defer { disk.close(file) }
        do {
            let result = try fill(file)
            try disk.synchronize(file)
            try disk.rename(name, to: path)
            try disk.synchronizeDirectory(path.lastIndex(of: "/").map { String(path[...$0]) } ?? ".")
            return result
        } catch {
            try? disk.remove(name)
            throw error
        }
    }
}
