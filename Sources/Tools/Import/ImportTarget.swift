import Glibc
import RESP
import RedisImport

/// The import's control connection to the cluster, for everything except the keys themselves.
final class ImportTarget {
    let endpoints: [RedisEndpoint]
    private var client: BlockingRedisClient

    /// Connects to the first node that answers.
    init(_ endpoints: [RedisEndpoint]) throws(ImportFailure) {
        self.endpoints = endpoints
        client = try ImportTarget.connect(endpoints)
    }

    static func connect(_ endpoints: [RedisEndpoint]) throws(ImportFailure) -> BlockingRedisClient {
        var reasons: [String] = []
        for endpoint in endpoints {
            do throws(ImportSocketError) {
                return try BlockingRedisClient(endpoint)
            } catch {
                reasons.append("\(endpoint.name): \(error)")
            }
        }
        throw .target("no node answers: " + reasons.joined(separator: "; "))
    }

    /// The connected node, which also receives the keys.
    var endpoint: RedisEndpoint { client.endpoint }

    /// Connects to any node and runs `work`, again and again until both succeed.
    func reconnect(within seconds: Double, _ stop: ImportStop, then work: () throws(ImportFailure) -> Void)
        throws(ImportFailure)
    {
        let end = ImportClock.now + seconds
        while true {
            var isConnected = false
            do throws(ImportFailure) {
                client = try ImportTarget.connect(endpoints)
                isConnected = true
                return try work()
            } catch {
                let isTemporary = if case .targetLost = error { true } else { !isConnected }
                guard isTemporary, ImportClock.now < end, stop.count < 2 else { throw error }
                usleep(500_000)
            }
        }
    }

    /// Makes another connection to the node, which has not logged in yet.
    func openSocket() throws(ImportFailure) -> ImportSocket {
        do { return try ImportSocket(endpoint) } catch { throw .targetLost(error.description) }
    }

    func ask(_ words: String...) throws(ImportFailure) -> RESPValue {
        try ask([words.map { Array($0.utf8) }])[0]
    }

    private func ask(_ commands: [[[UInt8]]]) throws(ImportFailure) -> [RESPValue] {
        let replies = try exchange(commands)
        if let error = replies.lazy.compactMap(\.errorText).first(where: { !$0.hasPrefix("WRONGTYPE") }) {
            throw .target("\(endpoint.name) has answered: \(error)")
        }
        return replies
    }

    private func ask(_ commands: [[[UInt8]]], in database: Int) throws(ImportFailure) -> [RESPValue] {
        Array(try ask([ImportTarget.select(database)] + commands).dropFirst())
    }

    private static func select(_ database: Int) -> [[UInt8]] { ["SELECT", String(database)].map { Array($0.utf8) } }

    /// Returns the errors too, except for those of a node that cannot serve at the moment.
    private func exchange(_ commands: [[[UInt8]]]) throws(ImportFailure) -> [RESPValue] {
        let replies: [RESPValue]
        do { replies = try client.ask(commands) } catch { throw .targetLost(error.description) }
        if let error = replies.lazy.compactMap(\.errorText).first(where: TargetFailure.isTemporary) {
            throw .targetLost(error)
        }
        return replies
    }

    // MARK: Keys

    func keyCounts() throws(ImportFailure) -> [Int: KeyCounts] {
        KeyCounts.parse(try ask("INFO", "keyspace").text ?? "")
    }

    /// The number of keys, without the import's own.
    func countKeys() throws(ImportFailure) -> Int {
        let own = try storedProgress() == nil ? 0 : 1
        return try keyCounts().values.reduce(-own) { $0 + $1.keys }
    }

    /// The cluster as a side of a comparison.
    func keys(hiding hidden: [[UInt8]]) -> ServerKeys {
        let server: ServerKeys.Server = { Array(try self.exchange([ImportTarget.select(0)] + $0).dropFirst()) }
        return ServerKeys("the cluster", servers: [server], hiding: hidden)
    }

    /// Removes those keys of one page of a scan that `isChosen` picks. Returns the next cursor, or nil at the end.
    func removeKeys(in database: Int, from cursor: String, where isChosen: ([UInt8]) -> Bool) throws(ImportFailure)
        -> String?
    {
        let page = try ask([["SCAN", cursor, "COUNT", "2000"].map { Array($0.utf8) }], in: database)[0].elements ?? []
        guard page.count == 2, let next = page[0].text else { throw .target("\(endpoint.name) does not answer SCAN") }
        let keys = (page[1].elements ?? []).compactMap(\.bytes).filter(isChosen)
        _ = try ask(keys.map { [Array("UNLINK".utf8), $0] }, in: database)
        return next == "0" ? nil : next
    }

    // MARK: Progress

    func storedProgress(_ key: [UInt8] = ImportProgress.key) throws(ImportFailure) -> ImportProgress? {
        var progress = try ask([[Array("GET".utf8), key]], in: 0)[0].text.flatMap { ImportProgress($0) }
        progress?.key = key
        return progress
    }

    /// An export would copy the expiries that an import holds back, so that the keys never expired.
    func requireRealExpiries() throws(ImportFailure) {
        guard let progress = try storedProgress(), progress.holdsExpiries else { return }
        throw .target(
            "an import from \(progress.source) has not finished, so its keys lack their expiry times: "
                + "run that import to its end first"
        )
    }

    func write(_ progress: ImportProgress) throws(ImportFailure) { _ = try ask([progress.command], in: 0) }

    func remove(_ key: [UInt8]) throws(ImportFailure) { _ = try ask([[Array("DEL".utf8), key]], in: 0) }

    // MARK: Expiries

    /// Advances the scan that restores the keys' real expiries. Returns true when it is complete.
    func advance(_ release: inout ExpiryRelease, written: Int) throws(ImportFailure) -> Bool {
        let progress = try release.advance(written: written) { (commands) throws(ImportFailure) in
            try self.ask(commands)
        }
        if case .failed = progress { throw .target("\(endpoint.name) does not answer as expected") }
        if case .done = progress { return true }
        return false
    }
}

/// Why an import fails or restarts.
enum ImportFailure: Error {
    /// Fatal: the user has to act.
    case source(String)
    case target(String)
    /// The connection to the source is gone, or the source asks to come back later.
    case sourceLost(String)
    case targetLost(String)
    /// Some commands may have taken effect and others not.
    case mustRestart(String)
}

extension ImportFailure {
    init(_ failure: TargetFailure) {
        switch failure {
        case .refused(let reason): self = .target(reason)
        case .interrupted(let reason): self = .mustRestart(reason)
        }
    }

    init(_ error: SourceError) {
        switch error {
        case .notReady(let reason): self = .sourceLost(reason)
        case .refused(let reason): self = .source("the source refuses: \(reason)")
        case .malformed(let reason): self = .source("the source cannot be understood: \(reason)")
        case .packed(let program): self = .source("the file is compressed: unpack it first, with \(program)")
        case .file(let error): self = .source(error.text)
        }
    }

    var reason: String {
        switch self {
        case .source(let text), .target(let text), .sourceLost(let text), .targetLost(let text),
            .mustRestart(let text):
            text
        }
    }
}
