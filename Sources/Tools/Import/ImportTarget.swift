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

    func reconnect() throws(ImportFailure) { client = try ImportTarget.connect(endpoints) }

    func ask(_ words: String...) throws(ImportFailure) -> RESPValue {
        try ask([words.map { Array($0.utf8) }])[0]
    }

    private func ask(_ commands: [[[UInt8]]]) throws(ImportFailure) -> [RESPValue] {
        let replies: [RESPValue]
        do throws(ImportSocketError) {
            replies = try client.ask(commands)
        } catch {
            throw .targetLost(error.description)
        }
        if let error = replies.lazy.compactMap(\.errorText).first(where: { !$0.hasPrefix("WRONGTYPE") }) {
            if error.hasPrefix("LOADING") || error.hasPrefix("CLUSTERDOWN") { throw .targetLost(error) }
            throw .target("\(endpoint.name) has answered: \(error)")
        }
        return replies
    }

    // MARK: Keys

    /// The number of keys, without the import's own.
    func countKeys() throws(ImportFailure) -> Int {
        let own = try storedProgress() == nil ? 0 : 1
        let databases = ExpiryRelease.databases(try ask("INFO", "keyspace").text ?? "")
        return databases.reduce(-own) { $0 + $1.keys }
    }

    func storedProgress() throws(ImportFailure) -> ImportProgress? {
        try ask([["SELECT", "0"].map { Array($0.utf8) }, [Array("GET".utf8), ImportProgress.key]])[1].text
            .flatMap { ImportProgress($0) }
    }

    func write(_ progress: ImportProgress) throws(ImportFailure) {
        _ = try ask([["SELECT", "0"].map { Array($0.utf8) }, progress.command])
    }

    func removeProgress() throws(ImportFailure) {
        _ = try ask([["SELECT", "0"].map { Array($0.utf8) }, [Array("DEL".utf8), ImportProgress.key]])
    }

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
