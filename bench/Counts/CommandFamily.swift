/// One row of `bench redis counts`: a few commands that belong together, and that leave their key's size unchanged.
struct CommandFamily: Sendable {
    let name: String
    /// Writes what the commands need, to keys that begin with the row's name.
    let preparation: [[String]]
    /// Gets a number that is new each time.
    let commands: @Sendable (Int) -> [[String]]

    private static let text: String = String(repeating: "v", count: 100)
    private static let page: String = String(repeating: "v", count: 20_000)

    /// - Parameters:
    ///   - fill: a command in which `@` stands for the key. It is repeated `size` times, with `#` as a number.
    ///   - lines: commands in the same form, where `#` is a number below `size`, and `%` a number that always grows.
    private init(_ name: String, size: Int = 1, first: String? = nil, fill: String? = nil, _ lines: String...) {
        @Sendable func words(_ line: String, _ number: Int) -> [String] {
            let values: [Character: String] = [
                "@": name, "#": "\(number &* 7919 % size)", "%": "\(number + 1)", "T": Self.text, "P": Self.page,
            ]
            return line.split(separator: " ").map { $0.map { values[$0] ?? String($0) }.joined() }
        }
        self.name = name
        preparation =
            (first.map { [words($0, 0)] } ?? []) + (fill.map { line in (0..<size).map { words(line, $0) } } ?? [])
        commands = { number in lines.map { words($0, number) } }
    }

    /// In a command, `T` is a text of 100 bytes and `P` one of 20 KB.
    static let all: [CommandFamily] = strings + [(20, "small"), (5000, "large")].flatMap(collections)

    private static let strings: [CommandFamily] = [
        CommandFamily("string", size: 500, fill: "set @# T", "set @# T", "get @#"),
        CommandFamily("string-large", size: 20, fill: "set @# P", "set @# P", "get @#"),
        CommandFamily("string-many", size: 500, "mset @a# T @b# T @c# T @d# T", "mget @a# @b# @c# @d#"),
        CommandFamily("string-part", fill: "set @ P", "setrange @ 5000 T", "getrange @ 9000 9100", "strlen @"),
        CommandFamily("counter", size: 500, "incrby @# 3", "incrbyfloat @f# 0.25"),
        CommandFamily("lock", size: 500, "set @# T nx px 30000", "del @#"),
        CommandFamily("key", size: 500, fill: "set @# T", "exists @#", "type @#", "expire @# 600", "ttl @#"),
        CommandFamily("key-scan", size: 500, fill: "set @# T", "scan 0 match @1* count 100"),
        CommandFamily("bitmap", size: 500, "setbit @ 1#0 1", "getbit @ #", "bitcount @", "bitfield @ incrby u8 8 1"),
        CommandFamily("hyperloglog", size: 5000, fill: "pfadd @ m#", "pfadd @ n%", "pfcount @"),
        CommandFamily("publish", "publish \(ClusterFile.room("@", bestEffort: true)) T"),
    ]

    private static func collections(of size: Int, _ label: String) -> [CommandFamily] {
        let (hash, list, set): (String, String, String) = ("hset @ f# T", "rpush @ m#", "sadd @ m#")
        let (sorted, stream, places): (String, String, String) = (
            "zadd @ #.5 m#", "xadd @ * f T", "geoadd @ 2.# 41.1# m#"
        )
        return [
            CommandFamily("hash-\(label)", size: size, fill: hash, hash, "hget @ f#", "hincrby @ n 1"),
            CommandFamily("hash-add-\(label)", size: size, fill: hash, "hset @ a T b T", "hmget @ a b", "hdel @ a b"),
            CommandFamily("hash-all-\(label)", size: size, fill: hash, "hgetall @"),
            CommandFamily("list-\(label)", size: size, fill: list, "lpush @ T", "rpop @", "llen @"),
            CommandFamily(
                "list-move-\(label)",
                size: size,
                fill: list,
                "lmove @ @ right left",
                "lpush @ x",
                "lrem @ 1 x"
            ),
            CommandFamily("list-range-\(label)", size: size, fill: list, "lpush @ T", "ltrim @ 0 -2", "lrange @ 0 99"),
            CommandFamily("set-\(label)", size: size, fill: set, "sadd @ x", "sismember @ m#", "srem @ x"),
            CommandFamily("set-all-\(label)", size: size, fill: set, "smembers @"),
            CommandFamily("set-inter-\(label)", size: size, first: "sadd @2 m1 m2 m3 x", fill: set, "sinter @ @2"),
            CommandFamily("sorted-\(label)", size: size, fill: sorted, "zincrby @ 7 m#", "zscore @ m#", "zrank @ m#"),
            CommandFamily("sorted-pop-\(label)", size: size, fill: sorted, "zadd @ 9000% x%", "zpopmin @"),
            CommandFamily("sorted-range-\(label)", size: size, fill: sorted, "zrange @ 0 99 rev withscores"),
            CommandFamily(
                "sorted-window-\(label)",
                size: size,
                fill: sorted,
                "zadd @ -% x",
                "zcount @ 0 +inf",
                "zrangebyscore @ # +inf limit 0 5",
                "zremrangebyscore @ -inf -1"
            ),
            CommandFamily("stream-\(label)", size: size, fill: stream, "xadd @ maxlen ~ \(size) * f T", "xlen @"),
            CommandFamily("stream-range-\(label)", size: size, fill: stream, "xrevrange @ + - count 100"),
            CommandFamily(
                "stream-group-\(label)",
                first: "xgroup create @ g $ mkstream",
                "xadd @ maxlen ~ \(size) %-1 f T",
                "xreadgroup group g c count 1 streams @ >",
                "xack @ g %-1"
            ),
            CommandFamily(
                "geo-\(label)",
                size: size,
                fill: places,
                places,
                "geosearch @ fromlonlat 2.15 41.12 byradius 1 km asc count 10"
            ),
        ]
    }
}
