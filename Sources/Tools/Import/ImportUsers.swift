import RESP

/// Imports the ACL users of a Redis server.
enum ImportUsers {
    struct Outcome {
        var count = 0
        /// Why users could not be imported.
        var refusals: [String] = []
    }

    /// Users of the same name are replaced. The default user is skipped, because the cluster's operator decides what
    /// unauthenticated clients may do.
    static func copy(from source: RedisEndpoint, to target: RedisEndpoint) throws(ImportSocketError) -> Outcome {
        let list = try BlockingRedisClient(source).ask("ACL", "LIST")
        if let error = list.errorText { return Outcome(refusals: ["\(source.name): \(error)"]) }
        let nodes = try BlockingRedisClient(target)
        var outcome = Outcome()
        for line in list.elements ?? [] {
            // For example `user ann on #5e88… ~shop:* +@read`.
            let words = (line.bytes ?? []).split(separator: UInt8(ascii: " ")).map { Array($0) }
            guard words.count > 2, words[1] != Array("default".utf8) else { continue }
            let command = ["ACL", "SETUSER"].map { Array($0.utf8) } + [words[1], Array("reset".utf8)] + words[2...]
            if let error = try nodes.ask([command])[0].errorText {
                outcome.refusals.append("user \(String(decoding: words[1], as: UTF8.self)): \(error)")
            } else {
                outcome.count += 1
            }
        }
        return outcome
    }
}
