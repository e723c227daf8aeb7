import Primitives
import Testing

@Suite struct BoundTests {
    @Test("private networks end exactly where they should")
    func privateAddresses() {
        let inside = "10.255.0.1 100.127.0.1 127.9.0.1 172.31.0.1 192.168.255.1 ::1 fdff::1 febf::1"
        let outside = "11.0.0.1 100.63.0.1 126.0.0.1 172.15.0.1 192.169.0.1 ::2 fe00::1 fec0::1"
        let addresses = "\(inside) \(outside)".split(separator: " ")
        #expect(addresses.filter { IPAddress($0)?.isPrivate == true } == inside.split(separator: " "))
        #expect(addresses.filter { IPAddress($0)?.isLoopback == true } == ["127.9.0.1", "::1"])
        let networks = ["10.0.0.0/8", "10.0.0.0/7", "11.0.0.0/8"]
        #expect(networks.filter { IPNetwork($0)?.isPrivate == true } == ["10.0.0.0/8"])
    }

    @Test("sizes, cursors and long decimals are read as Redis reads them")
    func numbers() {
        func words(_ text: String) -> [[UInt8]] { text.utf8.split(separator: 32).map(Array.init) }
        let sizes: [Int64?] = [2000, 2048, 2_000_000, 2_097_152, 2_000_000_000, 2_147_483_648, nil, nil]
        #expect(words("2k 2KB 2m 2mb 2g 2gb 2t 9999999999gb").map(Decimal.memory) == sizes)
        #expect(words("+7 -1 18446744073709551616 7x -").map(Decimal.unsigned) == [7, .max, nil, nil, nil])
        let ascending = words("-inf -9e4932 -1 0 0.5 9e4932 inf").compactMap { LongDecimal($0) }
        #expect(ascending.map { number in ascending.count { $0 < number } } == Array(0...6))
        let rounded = words("25e-18 251e-19 9e-19").compactMap { LongDecimal($0)?.text }
        #expect(rounded == words("0.00000000000000002 0.00000000000000003 0"))
    }

    @Test("a histogram's bounds are inclusive, and a merge adds counts and sums")
    func histogram() {
        var histogram = Histogram(milliseconds: [250, 500])
        histogram.add(.milliseconds(250), count: 2)
        histogram.add(.seconds(1))
        let merged = histogram.merged(with: histogram)
        #expect(merged.counts == [4, 0, 2] && merged.sum == 3 && merged.bounds == [0.25, 0.5])
    }

    @Test("placeholders stand for what both patterns allow, and a long value for everything that begins like it")
    func patterns() {
        let long = String(repeating: "x", count: 1024)
        for (pattern, other, expected) in [
            ("page:{id}:top", "page:7:top", ["k:7"]), ("page:{id}:top", "page:7:*", ["k:7", "k:7:*"]),
            ("page:{id}:top", "page:*:end", []), ("page:{id}:top", "pa*", ["k:*"]), ("page", "pa*", ["k:*"]),
            ("page", "pa*x", []), ("\\*{{id}}", "\\*{7\\}", ["k:7"]), ("{id}", long + "y", ["k:\(long)*"]),
        ] {
            let filled = NamePattern(pattern).bindings(for: NamePattern(other)).map(NamePattern("k:{id}").filled)
            #expect(filled == expected.map { NamePattern($0) }, "\(pattern) and \(other)")
        }
        #expect(["a?", "a[b]", "a\\?*"].map { NamePattern(glob: Array($0.utf8))?.head } == [nil, nil, [97, 63]])
    }

    @Test("a relay's outcomes survive a snapshot and a jump of the clock")
    func relayStreams() throws {
        var (streams, writer) = (RelayStreams<KeyOutcome>(), ByteWriter())
        let relay = RelayID(rawValue: 1)
        streams.resumeLooks(now: 1000)
        streams.record(relay, 1, .waits([7]), acknowledgedBelow: 0, now: 1000)
        streams.encode(into: &writer)
        streams = try writer.bytes.decoded { reader throws(DecodeError) in try RelayStreams(from: &reader) }
        let isKept = [0, 300_000, 300_001].map { (later: Timestamp) in
            streams.expire(now: 99_000_000 + later)
            return if case .repeated(.waits([7])) = streams.verdict(relay, 1) { true } else { false }
        }
        #expect(isKept == [true, true, false])
    }

    @Test("released feature levels never change")
    func featureLevels() {
        typealias Level = FeatureLevel
        let second = [
            Level.formerMembers, Level.largeCommands, Level.scripting, Level.geo, Level.hyperLogLog, Level.fieldExpiry,
            Level.keyCategories, Level.keyExport, Level.keyspaceV2,
        ]
        let third = [
            Level.sharedSettings, Level.scriptLimits, Level.keyspaceV3,
        ]
        let fourth = [
            Level.boundedStreamNodes, Level.redis8Commands, Level.cacheInvalidation, Level.epochConditions,
            Level.rdbDialects,
        ]
        let fifth = [
            Level.keyEffects, Level.edits,
        ]
        let sixth = [
            Level.redis810Commands, Level.scriptSubscribers, Level.forwardingLimit, Level.manyRevocations,
            Level.introducedLevels,
        ]
        #expect([second, third, fourth, fifth, sixth].map { Set($0) } == [[2], [3], [4], [5], [6]])
    }
}
