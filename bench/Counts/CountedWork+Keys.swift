import Primitives

/// What applications do with Redis keys all day.
extension CountedWork {
    private static let limiter = """
        local n = redis.call('HINCRBY', KEYS[1], 'n', 1)
        if n == 1 then redis.call('PEXPIRE', KEYS[1], 600000) end
        return {n <= tonumber(ARGV[1]) and 1 or 0, 'done'}
        """

    private static func key(_ number: Int) -> String { "s:\(number % 500)" }

    private static func set(_ number: Int) -> [UInt8] {
        CountClient.command(["SET", key(number), String(repeating: "v", count: 300), "EX", "6000"])
    }

    /// Returns clients of a node that has all keys.
    private static func filled(_ scene: CountScene) throws -> [CountClient] {
        let clients = try scene.redisClients()
        _ = try scene.together(clients, each: 10, until: "+OK", set)(0)
        return clients
    }

    static let keys: [CountedWork] = [
        CountedWork("set") { scene in scene.together(try scene.redisClients(), until: "+OK", set) },
        CountedWork("get") { scene in
            scene.together(try filled(scene), until: "$") { CountClient.command(["GET", key($0)]) }
        },
        CountedWork("mget-100") { scene in
            scene.together(try filled(scene), until: "*100") { first in
                CountClient.command(["MGET"] + (0..<100).map { key(first + 7 * $0) })
            }
        },
        CountedWork("transaction") { scene in
            scene.together(try scene.redisClients(), until: "*2") {
                let key = "n:\($0 % 500)"
                return [["MULTI"], ["INCR", key], ["EXPIRE", key, "6000"], ["EXEC"]].flatMap(CountClient.command)
            }
        },
        CountedWork("script") { scene in
            let clients = try scene.redisClients()
            try clients[0].send(CountClient.command(["SCRIPT", "LOAD", limiter]))
            try clients[0].expect("$40")
            let name = String(decoding: SHA1(Array(limiter.utf8)).hexadecimal, as: UTF8.self)
            return scene.together(clients, until: "done") {
                CountClient.command(["EVALSHA", name, "1", "l:\($0 % 500)", "100"])
            }
        },
    ]
}
