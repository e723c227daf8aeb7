import Glibc
import LocalRESP
import Primitives
import TestKit
import Testing

/// A redis-server and the RESP server, which get the same random commands.
private struct Pair {
    let redis: RedisProcess
    let vencejo: LocalRESPServer
    let clients: (redis: RESPClient, vencejo: RESPClient)

    static func run(_ body: (Pair) throws -> Void) async throws {
        let vencejo = try await LocalRESPServer.start()
        let redis = try RedisProcess(port: freePort())
        defer { redis.stop() }
        try redis.start()
        let clients = (try RESPClient(redis.port), try RESPClient(vencejo))
        clients.0.showsBytes = true
        clients.1.showsBytes = true
        try body(Pair(redis: redis, vencejo: vencejo, clients: clients))
        await vencejo.stop()
    }

    /// The reply of both. Records an issue if they differ.
    @discardableResult
    func callAsFunction(_ line: String, _ comment: @autoclosure () -> String = "") -> String {
        let (one, other) = (clients.redis(line), clients.vencejo(line))
        if one != other {
            let place = zip(one, other).prefix { $0 == $1 }.count
            let parts = [one, other].map { $0.dropFirst(max(0, place - 40)).prefix(120) }
            Issue.record("\(line.prefix(300)): \(parts[0]) | \(parts[1]) \(comment())")
        }
        return other
    }
}

@Suite("The same replies as redis-server", .ownThread, .enabled(if: RedisProcess.isInstalled))
struct ComparisonTests {
    @Test("COMMAND INFO describes the commands alike")
    func descriptions() async throws {
        try await Pair.run { both in
            for name in [
                "pfadd", "pfcount", "pfdebug", "pfmerge", "pfselftest", "geoadd", "geodist", "geohash", "geopos",
                "georadius", "georadius_ro", "georadiusbymember", "georadiusbymember_ro", "geosearch", "geosearchstore",
            ] { both("COMMAND INFO \(name)") }
            both("COMMAND GETKEYSANDFLAGS georadius a 1 1 1 km storedist b")
        }
    }

    @Test("HyperLogLogs have the same bytes after the same commands")
    func hyperLogLog() async throws {
        try await Pair.run { both in
            var random = Xoshiro256(seed: 11)
            func below(_ bound: UInt64) -> Int { Int(random.below(bound)) }
            func key() -> String { "h\(below(5))" }
            func elements() -> String {
                let range: UInt64 = [10, 1000, 1_000_000][below(3)]
                return (0..<below([3, 40, 400][below(3)])).map { _ in "element:\(random.below(range))" }
                    .joined(separator: " ")
            }
            for _ in 0..<500 {
                let changed = key()
                switch below(16) {
                case 0...6: both("PFADD \(changed) " + elements())
                case 7, 8: both("PFCOUNT \(changed)")
                case 9: both("PFCOUNT \(changed) \(key()) \(key())")
                case 10: both("PFMERGE \(changed) \(key()) \(key())")
                case 11: both("PFMERGE \(changed)")
                case 12: both("PFDEBUG \(["ENCODING", "DECODE", "GETREG", "TODENSE", "NOPE"][below(5)]) \(changed)")
                case 13: both("CONFIG SET hll-sparse-max-bytes \([0, 30, 300, 3000, 20000][below(5)])")
                case 14: both("DEL \(changed)")
                default: both("STRLEN \(changed)")
                }
                both("GET \(changed)")
            }
        }
    }

    @Test("damaged HyperLogLogs give the same errors and estimates")
    func damagedHyperLogLog() async throws {
        try await Pair.run { both in
            var random = Xoshiro256(seed: 12)
            func below(_ bound: Int) -> Int { Int(random.below(UInt64(bound))) }
            for round in 0..<Effort.of(60, thorough: 500) {
                both("DEL h i")
                both("PFADD h " + (0..<below([30, 3000][round % 2])).map { "\(round):\($0)" }.joined(separator: " "))
                for _ in 0...below(3) {
                    let length = Int(both("STRLEN h").dropFirst()) ?? 0
                    let place = below(round % 3 == 0 ? 20 : length)
                    both("SETRANGE h \(place) \(UnicodeScalar(UInt8(33 + below(94))))")
                    if below(4) == 0 { both("SETBIT h \(below(length * 8)) \(below(2))") }
                }
                both("PFCOUNT h")
                both("PFCOUNT h i")
                both("PFADD h a b c")
                both("PFMERGE i h")
                both("GET h")
            }
        }
    }

    @Test("geo commands give the same replies and store the same values")
    func geo() async throws {
        try await Pair.run { both in
            var random = Xoshiro256(seed: 13)
            func below(_ bound: Int) -> Int { Int(random.below(UInt64(bound))) }
            func number(_ range: ClosedRange<Double>) -> Double {
                range.lowerBound + Double(random.next() >> 11) * 0x1p-53 * (range.upperBound - range.lowerBound)
            }
            /// All over the map, near one place, near a pole, or at an edge.
            func position() -> String {
                switch below(8) {
                case 0, 1, 2: "\(number(-180...180)) \(number(-85...85))"
                case 3, 4, 5: "\(number(13...13.5)) \(number(52.3...52.7))"
                case 6: "\(number(-180...180)) \([-1.0, 1][below(2)] * number(80...85.05112878))"
                default:
                    "\(["-180", "180", "179.9999", "0"][below(4)]) \(["0", "85.05112878", "-85.05112878"][below(3)])"
                }
            }
            func key() -> String { "g\(below(3))" }
            var scores = (all: 0, same: 0)
            func member() -> String { "m\(below(400))" }
            func unit() -> String { ["m", "KM", "ft", "mi"][below(4)] }
            func length() -> String { String(number(0...1) * [10, 1000, 100_000, 30_000_000][below(4)]) }
            func extent() -> String {
                below(2) == 0 ? "BYRADIUS \(length()) \(unit())" : "BYBOX \(length()) \(length()) \(unit())"
            }
            func place() -> String { below(2) == 0 ? "FROMLONLAT \(position())" : "FROMMEMBER \(member())" }
            func options() -> String {
                let all = ["ASC", "DESC", "WITHDIST", "WITHCOORD", "WITHHASH", "COUNT \(1 + below(20))"]
                return (0..<below(4)).map { _ in all[below(all.count)] }.joined(separator: " ")
            }
            for _ in 0..<Effort.of(4000, thorough: 15_000) {
                switch below(14) {
                case 0, 1, 2:
                    let flag = ["", "", "", "NX ", "XX ", "CH "][below(6)]
                    both(
                        "GEOADD \(key()) \(flag)"
                            + (0...below(6)).map { _ in "\(position()) \(member())" }.joined(separator: " ")
                    )
                case 3: both("GEOPOS \(key()) \(member()) \(member())")
                case 4: both("GEOHASH \(key()) \(member()) \(member())")
                case 5: both("GEODIST \(key()) \(member()) \(member()) \(unit())")
                case 6: both("GEORADIUS \(key()) \(position()) \(length()) \(unit()) \(options())")
                case 7: both("GEORADIUSBYMEMBER \(key()) \(member()) \(length()) \(unit()) \(options())")
                case 8, 9, 10: both("GEOSEARCH \(key()) \(place()) \(extent()) \(options())")
                case 11: both("GEOSEARCH \(key()) \(place()) \(extent()) COUNT \(1 + below(9)) ANY WITHDIST")
                case 12:
                    both("GEOSEARCHSTORE stored \(key()) \(place()) \(extent())")
                    both("ZRANGE stored 0 -1 WITHSCORES")
                    let command = "GEOSEARCHSTORE distances \(key()) \(place()) \(extent()) STOREDIST"
                    both(command)
                    // Redis 7.0 writes more digits, so the numbers are compared.
                    let stored = [both.clients.redis, both.clients.vencejo].map { client in
                        client("ZRANGE distances 0 -1 WITHSCORES").split { " []".contains($0) }.compactMap {
                            Double($0)
                        }
                    }
                    #expect(stored[0].count == stored[1].count)
                    for (one, other) in zip(stored[0], stored[1]) {
                        scores.all += 1
                        if one == other { scores.same += 1 }
                        #expect((one - other).magnitude <= 1e-9 * one, "\(command)")
                    }
                default: if below(20) == 0 { both("DEL \(key())") }
                }
            }
            #expect(scores.same * 100 > scores.all * 95, "\(scores) distances")
        }
    }
}
