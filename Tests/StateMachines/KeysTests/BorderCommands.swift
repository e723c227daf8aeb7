import Primitives

/// Random commands that make values grow and shrink across the thresholds between their small and large forms. Each
/// type has its own keys, because a value that meets commands of other types never gets large.
struct BorderCommands {
    private var random: Xoshiro256
    private var step = 0
    /// The number of keys of each type. With many of them, values are neighbours in the chunks of a database.
    private let keyCount: Int

    init(seed: UInt64, keyCount: Int) {
        random = Xoshiro256(seed: seed)
        self.keyCount = keyCount
    }

    /// `$h`, `$l`, `$s`, `$i`, `$z`, `$x` and `$t` are keys of hashes, lists, sets of words, sets of integers, sorted
    /// sets, streams and strings, and `$k` is any of them. `$w` is a word, `$v` a value, `$N` an integer of any width,
    /// `$n` a small one, `$d` a score and `$e` the ID of an entry. What follows `…` is repeated.
    private static let growing = split(
        """
        HSET $h … $w $v|HSET $h $w $v|HINCRBY $h $w $n|HSETNX $h $w $v|RPUSH $l … $v|LPUSH $l … $w|LPUSH $l $v
        LINSERT $l BEFORE $w $v|LINSERT $l AFTER $w $w|SADD $s … $w|SADD $s $w|SADD $i … $N|SADD $i … $n
        ZADD $z … $d $w|ZADD $z GT CH $d $w|ZINCRBY $z $n $w|XADD $x * a $v b $n|XADD $x * a $w b $v|XADD $x * … $w $v
        SET $t $v|SET $t $N PX 9000|APPEND $t $v|INCR $t|PEXPIRE $k 20000|PERSIST $k
        """
    )
    private static let shrinking = split(
        """
        HDEL $h … $w|LPOP $l|RPOP $l|LPOP $l 30|RPOP $l 30|LREM $l $n $w|LREM $l 0 $v|LTRIM $l 3 -9|SREM $s … $w
        SPOP $s|SPOP $s 9|SREM $i … $N|SPOP $i 20|ZREM $z … $w|ZPOPMIN $z 7|ZPOPMAX $z|ZREMRANGEBYSCORE $z $d $d
        ZREMRANGEBYRANK $z $n $n|XDEL $x … $e|XTRIM $x MAXLEN 9|XTRIM $x MINID ~ $e|XADD $x MAXLEN 30 * a $v b $n|DEL $k
        """
    )
    private static let others = split(
        """
        HGET $h $w|HMGET $h $w $w|HGETALL $h|HVALS $h|HSTRLEN $h $w|HEXISTS $h $w|HRANDFIELD $h $n WITHVALUES
        HSCAN $h 0|HPEXPIRE $h 900 FIELDS 2 $w $w|HPERSIST $h FIELDS 1 $w|LRANGE $l 0 -1|LRANGE $l $n $N|LINDEX $l $n
        LSET $l $n $v|LPOS $l $w RANK -1 COUNT 3|LPOS $l $w MAXLEN 90|LMOVE $l $l RIGHT LEFT|LMOVE $l $l LEFT RIGHT
        SMEMBERS $s|SMEMBERS $i|SISMEMBER $s $w|SMISMEMBER $i $n $N $w|SRANDMEMBER $s $n|SRANDMEMBER $i $n|SSCAN $s 0
        SMOVE $s $s $w|SMOVE $i $s $n|SUNION $i $s|SINTERSTORE $s $s $s|SUNIONSTORE $s $i $s|SDIFFSTORE $i $i $i
        ZSCORE $z $w|ZRANK $z $w|ZREVRANK $z $w|ZRANGE $z 0 -1 WITHSCORES|ZREVRANGE $z $n $n|ZCOUNT $z $d $d
        ZRANGE $z $d $d BYSCORE REV LIMIT 1 5|ZRANDMEMBER $z $n WITHSCORES|ZSCAN $z 0|ZUNIONSTORE $z 2 $z $s
        ZINTER 2 $z $z WITHSCORES|ZDIFFSTORE $z 2 $z $z|ZRANGESTORE $z $z 1 -2|XRANGE $x - +|XRANGE $x $e + COUNT 3
        XREVRANGE $x $e - COUNT 3|XINFO STREAM $x|XGROUP CREATE $x g 0|XREADGROUP GROUP g c COUNT 3 STREAMS $x >
        XREADGROUP GROUP g c COUNT 3 STREAMS $x 0|XAUTOCLAIM $x g d 0 $e COUNT 3|GET $t|PTTL $k|TYPE $k|DUMP $k
        OBJECT ENCODING $k|MEMORY USAGE $k|SORT $k ALPHA LIMIT 0 9|SORT $s ALPHA STORE $l|COPY $h $h REPLACE
        COPY $z $z REPLACE|RENAME $l $l|RENAME $s $s|SCAN 0 TYPE set|RANDOMKEY
        """
    )

    private static func split(_ text: String) -> [[Substring]] {
        text.split { $0 == "|" || $0 == "\n" }.map { $0.split(separator: " ") }
    }

    /// The time at which the last command runs.
    var now: Int64 { 1_700_000_000_000 + Int64(step / 3 * 10) }

    mutating func next() -> [[UInt8]] {
        step += 1
        let grows = random.chance(step / 1000 % 2 == 0 ? 9 : 2, in: 10)
        let templates = random.chance(2, in: 5) ? Self.others : grows ? Self.growing : Self.shrinking
        let parts = templates[below(templates.count)].split(separator: "…")
        var words = parts[0].map { fill($0) }
        for repeated in parts.dropFirst() {
            for _ in 0...below(random.chance(1, in: 4) ? 70 : 6) { words += repeated.map { fill($0) } }
        }
        return words.map { Array($0.utf8) }
    }

    mutating func key() -> String { fill("$k") }

    private mutating func below(_ bound: Int) -> Int { Int(random.below(UInt64(bound))) }

    /// Mostly nothing, and once in `rarity` times a text with a length close to one of the limits.
    private mutating func padding(_ rarity: UInt64) -> String {
        guard random.chance(1, in: rarity) else { return "" }
        return String(repeating: "p", count: [58, 58, 122, 250, 2040][below(5)] + below(8))
    }

    private mutating func fill(_ word: Substring) -> String {
        switch word {
        case "$k": return fill(["$h", "$l", "$s", "$i", "$z", "$x", "$t"][below(7)])
        case "$h", "$l", "$s", "$i", "$z", "$x", "$t":
            let number = below(keyCount)
            return "\(word.dropFirst())\(number)"
                + String(repeating: "k", count: number % 3 == 2 ? 125 + number % 4 : 0)
        case "$w":
            return random.chance(1, in: 200) ? "" : "w\(below(random.chance(1, in: 2) ? 20 : 300))" + padding(900)
        case "$v": return ["", "7", "Lisboa", "user\(below(1000))@example.org"][below(4)] + padding(300)
        case "$n": return String(below(40) - 12)
        case "$N":
            let edge = [127, 32767, Int(Int32.max), Int.max - 2][below(4)]
            return String(random.chance(1, in: 40) ? (edge + below(3)) * (below(2) * 2 - 1) : below(900))
        case "$d": return ["\(below(9))", "\(below(900) - 99)", "0.\(below(999))", "-0", "inf", "-inf"][below(6)]
        case "$e": return "\(now - Int64(below(200) * 10))-\(below(2))"
        default: return String(word)
        }
    }
}
