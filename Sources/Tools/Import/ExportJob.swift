import CommandKit
import Glibc
import JSON
import LogStorage
import RESP
import RedisImport

/// The work of `vencejo export`: downloads an RDB file from a node. The file gets its name only once it is verified,
/// and compared with the cluster.
package enum ExportJob {
    /// Returns whether the file was written.
    package static func run(from endpoints: [RedisEndpoint], to path: String, forValkey: Bool, isJSON: Bool) -> Bool {
        var (keys, comparison, failure): (Int, ComparisonResult?, String?) = (0, nil, nil)
        do {
            try ImportTarget(endpoints).requireRealExpiries()
            let client = try ImportTarget.connect(endpoints)
            try configure(client, "rdb-only", "1")
            if forValkey { try configure(client, "rdb-format", "valkey") }
            try replace(path) { file in
                let check = try FileComparison(client.endpoint)
                let reader = try download(from: client, to: file, meanwhile: check.listen)
                (keys, comparison) = (reader.keys, try check.compare(reader.contents))
                if let reason = comparison?.failure { throw ImportFailure.target(reason) }
            }
        } catch {
            let known = (error as? SourceError).map { ImportFailure($0) } ?? (error as? ImportFailure)
            failure = known?.reason ?? String(describing: error)
        }
        if isJSON {
            let error = failure.map { #","error":\#(json: $0)"# } ?? ""
            Output.line(#"{"keys":\#(keys),"complete":\#(failure == nil)\#(comparison?.jsonMember ?? "")\#(error)}"#)
        } else {
            for line in comparison?.lines ?? [] { Output.line(line) }
            if failure == nil { Output.line("\(keys) keys were exported to \(path)") }
        }
        if let failure { Output.error("vencejo: the export failed: \(failure)") }
        return failure == nil
    }

    private static func configure(_ client: BlockingRedisClient, _ option: String, _ value: String) throws {
        guard let error = try client.ask("REPLCONF", option, value).errorText else { return }
        let advice = error.hasPrefix("ERR Unrecognized") ? ". Upgrade the cluster first" : ""
        throw ImportFailure.source("\(client.endpoint.name) refuses: \(error)\(advice)")
    }

    private static func download(from client: BlockingRedisClient, to file: DiskFile, meanwhile: () -> Void) throws
        -> ExportReader
    {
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
            meanwhile()
            return !reader.isComplete
        }
        if let name = reader.ambiguousStream {
            Output.error(
                "vencejo: do not load this file into Redis 8.8.0 or Valkey 9.1.0, which would crash on the stream "
                    + "\(String(decoding: name, as: UTF8.self).debugDescription). For them, use export --follow"
            )
        }
        return reader
    }

    /// Has `fill` write a temporary file that only its owner can read, which then replaces `path`.
    private static func replace(_ path: String, _ fill: (DiskFile) throws -> Void) throws {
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
            try fill(file)
            try disk.synchronize(file)
            try disk.rename(name, to: path)
            try disk.synchronizeDirectory(path.lastIndex(of: "/").map { String(path[...$0]) } ?? ".")
        } catch {
            try? disk.remove(name)
            throw error
        }
    }
}
