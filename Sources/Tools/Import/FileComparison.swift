import Glibc
import RESP
import RedisImport

/// Compares an exported file with the cluster. The cluster may be written to meanwhile, so this listens for the names
/// of the keys that change, from before the export until the comparison ends.
final class FileComparison {
    private static let changesMax = 1_000_000

    private let client: BlockingRedisClient
    private var changed: Set<[UInt8]> = []
    /// Why it is not known which keys have changed.
    private var problem: Unanswered?
    private var lastListened = 0.0

    init(_ endpoint: RedisEndpoint) throws(ImportSocketError) {
        client = try BlockingRedisClient(endpoint)
        let commands = [["HELLO", "3"], ["CLIENT", "TRACKING", "ON", "BCAST"]].map { $0.map { Array($0.utf8) } }
        let refusal = try client.ask(commands).lazy.compactMap(\.errorText).first
        problem = refusal.map { Unanswered("the cluster does not report changed keys: \($0)") }
    }

    /// Must be called often during the export, or the node drops this connection for not reading.
    func listen() { if ImportClock.now - lastListened >= 0.1 { takeChanges() } }

    private func takeChanges() {
        guard problem == nil else { return }
        lastListened = ImportClock.now
        do { _ = try client.ask("PING") } catch { problem = Unanswered("\(client.endpoint.name): \(error)") }
        guard let keys = client.takeChangedKeys(), changed.count < FileComparison.changesMax else {
            problem = Unanswered("too many keys changed during the export, or their owner did")
            return
        }
        changed.formUnion(keys)
    }

    func compare(_ file: FileKeys) throws -> ComparisonResult {
        let cluster = ServerKeys("the cluster", servers: [ask])
        return try Comparison.run(source: cluster, target: file) {
            // A change is reported a moment after it has happened.
            usleep(50_000)
            self.takeChanges()
            if let problem = self.problem { throw problem }
            return self.changed
        } step: {
            self.listen()
        }
    }

    private func ask(_ commands: [[[UInt8]]]) throws -> [RESPValue] {
        do { return try client.ask(commands) } catch { throw Unanswered("\(client.endpoint.name): \(error)") }
    }
}
