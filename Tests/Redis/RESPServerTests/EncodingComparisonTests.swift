import LocalRESP
import Primitives
import TestKit
import Testing

@Suite("Small and large values, like redis-server", .ownThread, .enabled(if: RedisProcess.isInstalled))
struct EncodingComparisonTests {
    /// `$w` is a word, `$N` an integer, `$n` a small one, `$d` a score and `$e` the ID of an entry. What follows `…` is
    /// repeated.
    private static let growing = """
        HSET h … $w $w|HINCRBY h $w $n|RPUSH l … $w|LPUSH l … $w|LINSERT l AFTER $w $w|SADD s … $w|SADD i … $N
        ZADD z … $d $w|ZINCRBY z $n $w|ZADD z LT CH $d $w|XADD x $e a $w b $n|XADD x $e … $w $w
        ZADD z … $d $w $d $w $d $w|HSET h … $w $w $w $w $w $w
        """
    private static let shrinking = """
        HDEL h … $w|LPOP l 20|RPOP l|LREM l $n $w|LTRIM l 2 -30|SREM s … $w|SREM i … $N|ZREM z … $w|ZPOPMAX z 9
        ZREMRANGEBYSCORE z $d $d|XTRIM x MAXLEN 5|XDEL x … $e|DEL h s i z
        """
    private static let others = """
        HMGET h … $w|HGETALL h|HLEN h|LRANGE l 0 -1|LINDEX l $n|LSET l $n $w|LPOS l $w RANK -1 COUNT 0|RPOPLPUSH l l
        SMEMBERS s|SMEMBERS i|SMISMEMBER s … $w|SMOVE i s $N|SINTER s i|SUNIONSTORE s s i|ZRANGE z 0 -1 WITHSCORES
        ZREVRANK z $w|ZMSCORE z … $w|ZCOUNT z $d $d|ZRANGE z $d $d BYSCORE REV LIMIT 1 9|XRANGE x - +
        XREVRANGE x $e - COUNT 4|OBJECT ENCODING h|OBJECT ENCODING z
        """

    @Test(
        "values that grow and shrink over the limits of their encodings give the same replies",
        arguments: 1...Effort.of(UInt64(1), thorough: 8),
        [RedisProcess.executable].compactMap { $0 } + Effort.of([], thorough: RedisProcess.currentServers)
    )
    func borders(seed: UInt64, reference: String) async throws {
        let server = try await LocalRESPServer.start()
        let process = try RedisProcess(port: freePort(), executable: reference)
        defer { process.stop() }
        try process.start()
        let (redis, vencejo) = (try RESPClient(process.port), try RESPClient(server))
        #expect(redis("CONFIG SET hash-max-listpack-entries 128") == "OK")
        #expect(vencejo("SADD s a") == redis("SADD s a") && vencejo("OBJECT ENCODING s") == "listpack")

        var random = Xoshiro256(seed: seed)
        func below(_ bound: Int) -> Int { Int(random.below(UInt64(bound))) }
        var encodings: Set<String> = []
        for step in 0..<3000 {
            func fill(_ word: Substring) -> String {
                switch word {
                case "$w": "w\(below(300))" + (below(1500) == 0 ? String(repeating: "p", count: 58 + below(6)) : "")
                case "$N": String(below(1000) * (below(50) == 0 ? -1 << (8 * below(7)) : 1))
                case "$n": String(below(30) - 10)
                case "$d": "\(below(40))" + (below(4) == 0 ? ".5" : "")
                case "$e": "\(max(1, step - below(3) * below(40)))-\(below(2))"
                default: String(word)
                }
            }
            let kind =
                below(5) < 2 ? Self.others : below(10) < (step / 500 % 2 == 0 ? 9 : 3) ? Self.growing : Self.shrinking
            let templates = kind.split { $0 == "|" || $0 == "\n" }
            let parts = templates[below(templates.count)].split(separator: " ").split(separator: "…")
            var words = parts[0].map(fill)
            for repeated in parts.dropFirst() {
                for _ in 0...below(below(4) == 0 ? 80 : 5) { words += repeated.map(fill) }
            }
            let line = words.joined(separator: " ")
            var replies = [redis(line), vencejo(line)]
            if ["HGETALL", "SMEMBERS", "SINTER"].contains(words[0]) {
                replies = replies.map {
                    $0.dropFirst().dropLast().split(separator: " ").sorted().joined(separator: " ")
                }
            }
            if words[0] == "OBJECT" { encodings.insert(replies[1]) }
            // Since 7.2, Redis chooses the large encoding as soon as a command has many arguments, even repeated ones.
            let mayDiffer = words[0] == "OBJECT" && reference != RedisProcess.executable && replies[1] == "listpack"
            guard replies[0] != replies[1], !mayDiffer else { continue }
            Issue.record("step \(step), \(line.prefix(200)): \(replies[0].prefix(200)) | \(replies[1].prefix(200))")
            break
        }
        #expect(encodings.isSuperset(of: ["listpack", "hashtable", "skiplist"]))
        await server.stop()
    }
}
