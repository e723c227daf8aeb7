import Primitives
import RESP
import TestKit
import Testing

@testable import Keys

@Suite struct GeoTests {
    private static let sicily =
        "GEOADD s 13.361389 38.115556 Palermo 15.087269 37.502669 Catania 12.758489 38.788135 west "
        + "17.24151 38.788135 east"

    private func make(version: UInt8 = 2) -> KeyspaceSession {
        var redis = KeyspaceSession(version: version)
        #expect(redis(GeoTests.sicily) == "4")
        return redis
    }

    @Test("scores, locations, distances and geohashes are those of Redis 7.0.15")
    func places() {
        var redis = make()
        #expect(redis("ZSCORE s Palermo") == "\"3479099956230698\"")
        #expect(
            redis("GEOPOS s Palermo none Catania")
                == "[[\"13.36138933897018433\", \"38.11555639549629859\"], nil, "
                + "[\"15.08726745843887329\", \"37.50266842333162032\"]]"
        )
        #expect(redis("GEODIST s Palermo Catania") == "\"166274.1516\"")
        #expect(redis("GEODIST s Palermo Catania KM") == "\"166.2742\"")
        #expect(redis("GEODIST s Palermo Catania mi") == "\"103.3182\"")
        #expect(redis("GEODIST s Palermo Palermo ft") == "\"0.0000\"")
        #expect(redis("GEODIST s Palermo none") == "nil")
        #expect(redis("GEOHASH s Palermo none Catania") == "[\"sqc8b49rny0\", nil, \"sqdtr74hyu0\"]")
        #expect(redis("GEOPOS none a b") == "[nil, nil]")
        #expect(redis.raw(KeyspaceSession.split("GEOPOS none a")) == Array("*1\r\n*-1\r\n".utf8))
        #expect(redis("GEODIST none a b") == "nil")
    }

    @Test("GEOADD adds, moves and counts as its options say")
    func adding() {
        var redis = make()
        #expect(redis("GEOADD s NX 1 1 Palermo 2 2 new") == "1")
        #expect(redis("GEODIST s Palermo Catania") == "\"166274.1516\"")
        #expect(redis("GEOADD s XX CH 1 1 Palermo 2 2 other") == "1")
        #expect(redis("EXISTS other") == "0")
        #expect(redis("GEOADD s 3 3 Palermo") == "0")
        #expect(redis("GEOADD s CH 3 3 Palermo 4 4 Palermo") == "1")
        #expect(redis("ZCARD s") == "5")
        let pair = "ERR invalid longitude,latitude pair "
        for (line, error) in [
            ("GEOADD s NX XX 1 1 a", "ERR syntax error"), ("GEOADD s 1 1 a 2", "ERR syntax error"),
            ("GEOADD s CH CH CH", "ERR syntax error"), ("GEOADD s GT 1 1", "ERR value is not a valid float"),
            ("GEOADD s 1 x a", "ERR value is not a valid float"),
            ("GEOADD s 1 1 a 200 100 b", pair + "200.000000,100.000000"),
            ("GEOADD s inf 5e22 a", pair + "inf,49999999999999995805696.000000"),
            ("GEOADD s 90 -85.0511287800001 a", pair + "90.000000,-85.051129"),
            ("GEODIST s a b yard", "ERR unsupported unit provided. please use M, KM, FT, MI"),
            ("GEODIST s a b m m", "ERR syntax error"),
        ] { #expect(redis(line) == error) }
        #expect(redis("ZCARD s") == "5")
        _ = redis("SET text x")
        for line in ["GEOADD text 1 1 a", "GEOPOS text a", "GEOHASH text a", "GEODIST text a b"] {
            #expect(redis(line).hasPrefix("WRONGTYPE "))
        }
    }

    @Test("searches find what is in the circle or box, nearest first when an order or a count is given")
    func searching() {
        var redis = make()
        let circle = "GEOSEARCH s FROMLONLAT 15 37 BYRADIUS 200 km"
        #expect(redis("\(circle) ASC") == "[\"Catania\", \"Palermo\"]")
        #expect(redis("\(circle) DESC") == "[\"Palermo\", \"Catania\"]")
        #expect(redis("\(circle) COUNT 1") == "[\"Catania\"]")
        #expect(redis("\(circle) COUNT 1 DESC") == "[\"Palermo\"]")
        #expect(redis("GEORADIUS s 15 37 200 km ASC") == "[\"Catania\", \"Palermo\"]")
        #expect(redis("GEORADIUS_RO s 15 37 200000 M ASC") == "[\"Catania\", \"Palermo\"]")
        #expect(redis("GEORADIUSBYMEMBER s Catania 200 km ASC") == "[\"Catania\", \"Palermo\"]")
        #expect(redis("GEORADIUSBYMEMBER_RO s Catania 1 m") == "[\"Catania\"]")
        #expect(
            redis("GEOSEARCH s FROMLONLAT 15 37 BYBOX 400 400 km ASC")
                == "[\"Catania\", \"Palermo\", \"east\", \"west\"]"
        )
        #expect(redis("GEOSEARCH s FROMMEMBER west BYBOX 800 1 km ASC") == "[\"west\", \"east\"]")
        #expect(redis("GEOSEARCH s FROMLONLAT 15 37 BYRADIUS 1 m") == "[]")
        #expect(redis("GEOSEARCH none FROMMEMBER a BYRADIUS 1 m") == "[]")
        #expect(redis("GEORADIUSBYMEMBER none a x yard") == "[]")
        #expect(redis("GEORADIUS s 0 0 50000 km COUNT 3 ANY") == "[\"Palermo\", \"west\", \"Catania\"]")
        let details =
            "[[\"Catania\", \"56.4413\", 3479447370796909, [\"15.08726745843887329\", \"37.50266842333162032\"]]]"
        #expect(redis("\(circle) WITHCOORD WITHHASH WITHDIST COUNT 1") == details)
        redis.version = 3
        #expect(
            redis("\(circle) WITHCOORD WITHDIST COUNT 1")
                == "[[\"Catania\", \"56.4413\", [,15.08726745843887329, ,37.50266842333162032]]]"
        )
    }

    @Test("searches store locations or distances, and remove the target when nothing is found")
    func storing() throws {
        var redis = make()
        try redis.keys.configurationSet("notify-keyspace-events", "KEA")
        let circle = "FROMLONLAT 15 37 BYRADIUS 200 km"
        #expect(redis("GEOSEARCHSTORE t s \(circle)") == "2")
        #expect(redis("ZRANGE t 0 -1") == "[\"Palermo\", \"Catania\"]")
        #expect(redis("ZSCORE t Catania") == redis("ZSCORE s Catania"))
        #expect(redis("GEOSEARCHSTORE t s \(circle) STOREDIST COUNT 1") == "1")
        #expect(redis("ZRANGE t 0 -1 WITHSCORES").hasPrefix("[\"Catania\", \"56.4412578701582"))
        #expect(redis("GEORADIUS s 15 37 200 km STORE u STOREDIST t") == "2")
        #expect(redis("EXISTS u") == "0")
        #expect(redis("ZRANGE t 0 0") == "[\"Catania\"]")
        #expect(redis("GEORADIUSBYMEMBER s Catania 1 m STORE t") == "1")
        #expect(redis("GEOSEARCHSTORE t s FROMLONLAT 0 0 BYRADIUS 1 m") == "0")
        #expect(redis("EXISTS t") == "0")
        #expect(redis("GEOSEARCHSTORE s none FROMLONLAT 0 0 BYRADIUS 1 m") == "0")
        #expect(redis("EXISTS s") == "0")
        #expect(
            redis.notifications() == [
                "geosearchstore t", "geosearchstore t", "georadiusstore t", "georadiusstore t", "del t", "del s",
            ]
        )
    }

    @Test("searches refuse what Redis refuses, with the same messages")
    func searchErrors() {
        var redis = make()
        let with = "is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
        for (line, error) in [
            ("GEOSEARCH s BYBOX 3 3 km ASC", "exactly one of FROMMEMBER or FROMLONLAT can be specified for GEOSEARCH"),
            ("GeoSearch s FROMLONLAT 1 1 ASC ASC", "exactly one of BYRADIUS and BYBOX can be specified for GeoSearch"),
            ("GEOSEARCH s FROMLONLAT 1 1 FROMMEMBER a BYBOX 3 3 km", "syntax error"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYRADIUS 3 km BYBOX 3 3 km", "syntax error"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYRADIUS 3 km STOREDIST", "syntax error"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYRADIUS 3 km COUNT", "syntax error"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYRADIUS 3 km COUNT 0", "COUNT must be > 0"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYRADIUS 3 km COUNT x", "value is not an integer or out of range"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYRADIUS 3 km ANY", "the ANY argument requires COUNT argument"),
            ("GEOSEARCH s FROMMEMBER none BYRADIUS 3 km", "could not decode requested zset member"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYRADIUS x km", "need numeric radius"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYRADIUS -1 km", "radius cannot be negative"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYBOX x 1 km", "need numeric width"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYBOX 1 x km", "need numeric height"),
            ("GEOSEARCH s FROMLONLAT 1 1 BYBOX 1 -1 km", "height or width cannot be negative"),
            ("GEORADIUS s 1 1 1 yard", "unsupported unit provided. please use M, KM, FT, MI"),
            ("GEORADIUS s 1 1 1 km STORE", "syntax error"), ("GEORADIUS_RO s 1 1 1 km STORE t", "syntax error"),
            ("GEORADIUS s 1 1 1 km STORE t WITHDIST", "STORE option in GEORADIUS \(with)"),
            ("GEOSEARCHSTORE t s FROMLONLAT 1 1 BYRADIUS 3 km WITHHASH", "GEOSEARCHSTORE \(with)"),
        ] { #expect(redis(line) == "ERR " + error, "\(line)") }
    }

    @Test("a search looks at a small part of the scores, which has all that is near")
    func cells() {
        var random = Xoshiro256(seed: 3)
        func number(_ range: ClosedRange<Double>) -> Double {
            range.lowerBound + Double(random.next() >> 11) * 0x1p-53 * (range.upperBound - range.lowerBound)
        }
        for _ in 0..<20_000 {
            let center = GeoPosition(longitude: number(-179...179), latitude: number(-70...70))
            let radius = number(1...2000)
            let area = GeoArea(center: center, shape: .circle(radius: radius), unit: 1)
            let cells = area.cells
            #expect(cells.count <= 9)
            let width = cells.reduce(0) { $0 + $1.scores.upperBound - $1.scores.lowerBound }
            #expect(width < 0x1p52 / 100_000, "more than a hundred thousandth of the map")
            let near = GeoPosition(
                longitude: center.longitude + number(-0.02...0.02),
                latitude: center.latitude + number(-0.02...0.02)
            )
            let score = GeoCell(near, step: GeoCell.smallest).score
            let exact = GeoArea.distance(center, near)
            #expect(area.distance(to: near) == (exact <= radius ? exact : nil))
            if area.distance(to: near) != nil { #expect(cells.contains { $0.scores.contains(score) }) }
        }
    }

    @Test("the nearest or farthest matches come first, in order, however many are wanted")
    func ranking() {
        var random = Xoshiro256(seed: 6)
        for round in 0..<Effort.of(600, thorough: 3000) {
            let count = Int(random.below(round % 10 == 0 ? 2000 : 60))
            let distances = (0..<count).map { _ in Double(random.below(round % 2 == 0 ? 20 : 1_000_000)) }
            let wanted = 1 + Int(random.below(UInt64(count + 5)))
            let depthMax = round % 3 == 0 ? Int(random.below(4)) : 100
            for isAscending in [true, false] {
                let order = GeoRanking.order(distances, isAscending: isAscending, wanted: wanted, depthMax: depthMax)
                #expect(Set(order).count == min(wanted, count))
                let sorted = distances.sorted { isAscending ? $0 < $1 : $0 > $1 }
                #expect(order.map { distances[$0] } == Array(sorted.prefix(wanted)))
            }
        }
    }

    @Test("of members at the same location, a count takes those that Redis 7.0.15 takes")
    func ties() {
        var redis = KeyspaceSession()
        for number in 0..<60 { _ = redis("GEOADD g \(number % 3) \(number % 2) m\(number)") }
        func names(_ numbers: [Int]) -> String { "[" + numbers.map { "\"m\($0)\"" }.joined(separator: ", ") + "]" }
        let circle = "GEOSEARCH g FROMLONLAT 0 0 BYRADIUS 1000 km COUNT 12"
        #expect(redis(circle) == names([6, 18, 24, 30, 36, 42, 48, 0, 54, 12, 9, 15]))
        #expect(redis("\(circle) DESC") == names([17, 59, 53, 5, 47, 41, 35, 29, 23, 11, 2, 8]))
        #expect(
            redis("GEOSEARCH g FROMLONLAT 0 0 BYRADIUS 1 km") == names([0, 12, 18, 24, 30, 36, 42, 48, 54, 6])
        )
    }

    @Test("any sorted set score decodes to the same location as in Redis")
    func foreignScores() {
        var redis = KeyspaceSession()
        _ = redis("ZADD s 1 one -5 neg inf inf -inf ninf 1e300 huge 1.5e19 big -9.3e18 b3 4503599627370496 edge")
        let (west, east, south, north) = (
            "\"-179.99999731779098511\"", "\"180\"", "\"-85.05112751263942528\"", "\"85.0511287799999991\""
        )
        #expect(redis("GEOPOS s one") == "[[\(west), \"-85.05112497791824921\"]]")
        #expect(redis("GEOPOS s neg inf ninf") == "[[\(east), \(north)], [\(west), \(south)], [\(east), \(south)]]")
        #expect(redis("GEOPOS s huge big b3") == "[[\(west), \(south)], [\(east), \(north)], [\(east), \(south)]]")
        #expect(redis("GEOHASH s one neg") == "[\"00bh0hbj210\", \"bp05b5048p0\"]")
    }
}
