import Backup
import CommandKit
import Import
import Primitives
import RESP

/// Copies keys from a restored node into the running cluster.
struct KeyRestore: Sendable {
    private static let databases = 16
    /// Keys per read. The batch is small, because their sizes are not known in advance.
    private static let batchSize = 32
    /// The limits of one write. It is large, because each write waits for a quorum's disks regardless of its size.
    private static let writtenKeys = 1000
    private static let writtenBytes = 1 << 20

    let source: RedisEndpoint
    /// The first one that answers is used.
    let targets: [RedisEndpoint]
    let pattern: String
    /// Whether existing keys are overwritten.
    let replaces: Bool

    /// Runs on a thread of its own, because connections of this kind block.
    func run() async throws -> RestoreCounts {
        try await withCheckedThrowingContinuation { continuation in
            BackgroundThread.detach {
                do throws(ImportSocketError) {
                    continuation.resume(returning: try copy())
                } catch {
                    continuation.resume(throwing: BackupFailure(error.description))
                }
            }
        }
    }

    private func connect() throws(ImportSocketError) -> BlockingRedisClient {
        var failure = ImportSocketError(description: "no node has a resp_port")
        for target in targets {
            do throws(ImportSocketError) { return try BlockingRedisClient(target) } catch { failure = error }
        }
        throw failure
    }

    private func copy() throws(ImportSocketError) -> RestoreCounts {
        let (from, to) = (try BlockingRedisClient(source), try connect())
        var outcome = RestoreCounts()
        for database in 0..<KeyRestore.databases {
            for side in [from, to] {
                if let error = try side.ask("SELECT", "\(database)").errorText {
                    throw ImportSocketError(description: "\(side.endpoint.name): \(error)")
                }
            }
            var cursor = "0"
            repeat {
                let page = try from.ask("SCAN", cursor, "MATCH", pattern, "COUNT", "1000").elements ?? []
                guard page.count == 2, let next = page[0].text else {
                    throw ImportSocketError(description: "the restored node does not list its keys")
                }
                cursor = next
                var keys = (page[1].elements ?? []).compactMap(\.bytes)[...]
                while !keys.isEmpty {
                    var (commands, bytes) = ([[[UInt8]]](), 0)
                    while !keys.isEmpty, commands.count < KeyRestore.writtenKeys, bytes < KeyRestore.writtenBytes {
                        let more = try read(Array(keys.prefix(KeyRestore.batchSize)), from)
                        keys = keys.dropFirst(KeyRestore.batchSize)
                        commands += more
                        bytes += more.joined().reduce(0) { $0 + $1.count }
                    }
                    try write(commands, to, &outcome)
                }
            } while cursor != "0"
        }
        return outcome
    }

    /// Returns the RESTORE commands for these keys.
    private func read(_ keys: [[UInt8]], _ from: BlockingRedisClient) throws(ImportSocketError) -> [[[UInt8]]] {
        func words(_ strings: String...) -> [[UInt8]] { strings.map { Array($0.utf8) } }
        let values = try from.ask(keys.flatMap { [words("DUMP") + [$0], words("PEXPIRETIME") + [$0]] })
        var commands: [[[UInt8]]] = []
        for (row, key) in keys.enumerated() {
            // A key may expire in between.
            guard let value = values[row * 2].bytes, let expiry = values[row * 2 + 1].number, expiry != -2
            else { continue }
            commands.append(
                words("RESTORE") + [key] + words("\(max(0, expiry))") + [value] + words("ABSTTL")
                    + (replaces ? words("REPLACE") : [])
            )
        }
        return commands
    }

    private func write(_ commands: [[[UInt8]]], _ to: BlockingRedisClient, _ outcome: inout RestoreCounts)
        throws(ImportSocketError)
    {
        guard !commands.isEmpty else { return }
        for reply in try to.ask(commands) {
            guard let error = reply.errorText else {
                outcome.copied += 1
                continue
            }
            if error.hasPrefix("BUSYKEY") { outcome.kept += 1 } else { outcome.noteFailure(error) }
        }
    }
}
