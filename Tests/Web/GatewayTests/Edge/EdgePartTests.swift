import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms
import Testing

@testable import Gateway
@testable import Sessions

/// The small types that the edge consists of, one at a time.
@Suite struct EdgePartTests {
    private let proxies = [IPNetwork("10.0.0.0/8")].compactMap { $0 }
    private func at(_ milliseconds: UInt64) -> Instant { Instant.zero + .milliseconds(milliseconds) }

    @Test("a PROXY header names the client, or is incomplete or malformed")
    func proxyHeaders() {
        func second(_ command: UInt8, _ family: UInt8, _ count: UInt8) -> [UInt8] {
            Array("\r\n\r\n\0\r\nQUIT\n".utf8) + [command, family, 0, count] + Array(1...count)
        }
        let lines = [
            "TCP6 ::2 ::1 7 8\r\nGET", "UNKNOWN\r\n", "TCP4 1", "UNKNOWN \n", String(repeating: "x", count: 101),
        ]
        var headers = lines.map { Array("PROXY \($0)".utf8) }
        headers += [second(0x21, 0x11, 12), second(0x21, 0x21, 36), second(0x20, 0x11, 12), second(0x21, 0x11, 11)]
        headers += [second(0x22, 0x11, 12), Array(second(0x21, 0x11, 12).dropLast())]
        let results = headers.map { bytes -> String in
            let header: ProxyHeader?
            do { header = try bytes.withUnsafeBytes { try ProxyHeader.parse($0) } } catch { return "bad" }
            return header.map { "\($0.length)\($0.client.map { " \($0.address) \($0.port)" } ?? "")" } ?? "more"
        }
        let expected =
            "24 ::2 7,15,more,bad,bad,28 1.2.3.4 2314,52 102:304:506:708:90a:b0c:d0e:f10 8482,28,bad,bad,more"
        #expect(results.joined(separator: ",") == expected)
    }

    @Test("a client can hide neither behind a hop that is no address, nor a proxy's header behind its own")
    func forwarding() throws {
        let found = ["10.0.0.1", "192.0.2.9"].map {
            ClientAddress.find(behind: IPAddress($0), ["192.0.2.1", "unknown"], proxies: proxies) ?? $0
        }
        var parser = HTTPRequestParser(byteLimit: 100)
        let head = try Array("GET / HTTP/1.0\r\nA: 1\r\nB: 2\r\nA: 3\r\n\r\n".utf8).withUnsafeBytes {
            try parser.parse($0)
        }
        let values = head.map { ForwardedHeaders(passed: ["A", "C"]).select(from: $0).map(\.value) }
        #expect(found == ["unknown", "192.0.2.9"] && values == ["1, 3"])
    }

    @Test("rates count per address or /64, not for proxies and backends, and apart for critical rooms")
    func addressRates() {
        let rates = AddressRates(upgrades: 1, publishes: 2, proxies: proxies)
        let addresses = ["192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2", "2001:db8:0:1::1", "10.0.0.1"]
        let admitted = addresses.map { address in
            (0..<3).count { _ in rates.takeUpgrade(from: IPAddress(address), at: .zero) }
        }
        let published = [(false, false), (false, true), (true, false)].map { isBackend, isCritical -> Int in
            var identity = Identity(isBackend: isBackend)
            identity.address = addresses[0]
            return (0..<3).count { _ in rates.takePublish(of: identity, isCritical: isCritical, at: .zero) }
        }
        #expect([admitted, published] == [[1, 1, 1, 0, 1, 3], [2, 2, 3]])
    }

    @Test("thousands of other keys make nobody's debt or statistics forgotten")
    func crowds() {
        var (buckets, allowance, reports) = (RateBuckets<Int>(), PublishAllowance(), RoomReports())
        let rate = RateLimit(perSecond: 1, burst: 1)
        let taken = (0...4100).count { buckets.take(rate, for: $0 % 4100, at: .zero) }
        let allowed = (0...99).count {
            allowance.take(1, rate, namespace: 0, by: Identity(user: [UInt8($0 % 99)]), now: .zero)
        }
        for number in 0...32_770 { reports.count(in: RoomName("\(number % 32_770)")) { $0.delivered += 1 } }
        let delivered = ["0", "1"].map { Int(reports[RoomName($0)].delivered) }
        #expect([[taken, allowed], delivered] == [[4100, 99], [2, 1]])
    }

    @Test("a revocation covers its own moment but no later login, and a refresh keeps what it leaves out")
    func credentials() {
        let (revocations, times): (_, [Timestamp?]) = (Revocations([[1]: 5]), [nil, 5, 6])
        #expect(times.map { revocations.cover([1], since: $0) } == [true, true, false])
        #expect([3, 9].map { revocations.issueTime(for: [1], at: $0) } == [6, 9])
        var (identity, result) = (Identity(TokenClaims()), HookResult())
        result.details.info = [1]
        result.meta = [2]
        for result in [result, HookResult()] { identity.refresh(by: result) }
        #expect([identity.info, identity.meta] == [[1], [2]])
        var namespace = GatewayNamespace()
        namespace.sharedCursorRoles = ["anonymous"]
        let rules = namespace.accessRules(knowsUsers: true, deniesByDefault: false)
        #expect(Access.decide(Identity(), .shareCursor, RoomName("a"), under: rules) == nil)
    }

    @Test("clients retry exactly the errors that pass, and closes are logged by their cause")
    func errors() {
        let passing: [RequestError] = [
            .diskFull, .noMemory(.room), .refusedByRedis(""), .standby(primary: ""), .shed, .namespaceFull,
        ]
        let lasting: [RequestError] = [.tooManyCursors, .tooLong, .operationsUnsupported, .refused(.scheduleFull)]
        #expect((passing + lasting).filter(\.clientError.isTemporary) == passing)
        let codes: [UInt16] = [3008, 3012, 3500, 3013, 1009, 3502, 3001, 3005]
        let causes = codes.map { ClientRefusal(closing: $0)?.name ?? "-" }
        #expect(causes.joined(separator: " ") == "slow slow credentials limit request request - -")
        let refusals = [
            TokenRefusal(.early, ""), TokenRefusal(.issuer, ""), TokenRefusal(.key, "", remedy: .retryLater),
        ]
        #expect(refusals.map(\.disconnect.code) == [3005, 3500, 3004])
    }

    @Test("each protocol says how many messages were lost")
    func losses() {
        let encodings: [any PushEncoding] = [EventEncoding(), PusherEncoding()]
        var out = ByteWriter()
        for extent in [MessageLoss.Extent.gap(epoch: 1, first: 2, last: 4), .dropped(count: 7)] {
            for encoding in encodings {
                encoding.append(MessageLoss(room: [97], extent: extent, reason: "r"), to: &out)
            }
        }
        let pattern = #"'from':2,'to':4…'a','data':'{\'count\':3}'…event: dropped…'count':7,'reason':'r'…\'count\':7}"#
        EdgePeer.expect(String(decoding: out.bytes, as: UTF8.self), pattern)
    }

    @Test("a failing batch is halved the sooner, the more its status blames the content")
    func retries() throws {
        let batches = [
            400: "42111", 413: "42111", 504: "84211", 500: "88884", 300: "88884", 429: "88888", 502: "88888",
        ]
        for (status, expected) in batches {
            let failure = WebhookResponse.failure(status: status, permanent: [], at: 0) { _ in status == 502 ? "1" : nil
            }
            var (plan, sizes) = (RetryPlan(attempts: nil), "")
            for _ in 0..<5 {
                _ = plan.fail(try #require(failure).kind, count: plan.batchSize ?? 8, at: .zero)
                sizes += "\(plan.batchSize ?? 0)"
            }
            #expect(sizes == expected && plan.nextAttempt == at(4000), "\(status)")
        }
    }

    @Test("notices after overload are batched, and each is sent once")
    func notices() {
        var (notices, shedder) = (DrainNotices(), FanOutShedder())
        for slot: UInt32 in 0..<300 { notices.noteRefusal(of: SessionID(slot: slot, generation: 1)) }
        notices.forget(SessionID(slot: 7, generation: 1))
        let batches = (0..<3).map { _ in notices.takeNext().count }
        for time: UInt64 in [0, 0, 400] { _ = shedder.admit(deliveries: 4096, in: 0, named: [], at: at(time)) }
        let losses = [499, 500, 1000].map { shedder.tick(at: at($0)).map(\.count) }
        let isRenewed = shedder.admit(deliveries: 1, in: 0, named: [], at: at(1000))
        #expect(batches == [256, 43, 0] && losses == [[], [2], []] && isRenewed)
    }

    @Test("a round trip counts from the oldest ping, and namespaces beyond 100 share a histogram")
    func measurements() {
        var (timer, statistics) = (PingTimer(), PingStatistics())
        for time: UInt64 in [0, 10] { timer.sent(at: at(time)) }
        timer.answered(at: at(20) + .microseconds(1), &statistics)
        var (configuration, latencies) = (GatewayConfiguration(), NamespaceLatencies())
        configuration.namespaces = (1...101).map { GatewayNamespace(prefix: Array(repeating: 97, count: $0)) }
        latencies.follow(NamespaceIndex(configuration))
        for row: Int32 in [0, 1, 101] {
            latencies.add(.zero, count: 1, slot: NamespaceLatencies.slot(of: row))
        }
        let labels = latencies.byLabel.filter { $0.1.count > 0 }.map(\.0)
        #expect(timer.milliseconds == 21 && labels == ["(default)", "a", "(other)"])
    }

    @Test("the changes of a member list come in pages, and are only kept while somebody is reading it")
    func rosters() {
        let members = [3, 2, 0].map { (id: UInt8) in PresenceMember(client: [id], user: id > 0 ? [id] : [], since: 0) }
        let map = RosterMap(RoomName("users:a"), .users, serial: 1, epoch: 1, at: .zero)
        func changes(after offset: UInt64, bytes: Int = 1000) -> [UInt64]? {
            map.changes(after: Position(epoch: 1, offset: offset), bytes: bytes, at: .zero)?.map(\.offset)
        }
        for events in [[], members.map(PresenceEvent.joined)] { _ = map.apply(events, at: at(9999)) }
        #expect([changes(after: 0), changes(after: 0, bytes: 1), changes(after: 3)] == [[1, 2], [1], nil])
        _ = map.apply([.left(members[0])], at: at(10_000))
        #expect([changes(after: 2), changes(after: 3)] == [nil, []])
        var roster = PusherRoster()
        _ = roster.apply(members.map(PresenceEvent.joined))
        #expect(roster.users.map(\.id) == [[2], [3]])
    }

    @Test("a change to a row has the conditions of its mode and expected position")
    func conditions() {
        let row: [TableTerms.Condition] = [.present([1]), .unchanged([1], offset: 5)]
        let cases: [(TableCall.KeyMode, StreamPosition?, [TableTerms.Condition])] = [
            (.ifNew, nil, [.absent([1])]), (.ifExists, nil, [.present([1])]), (.any, StreamPosition(), [.absent([1])]),
            (.any, StreamPosition(offset: 5), row),
            (.any, StreamPosition(offset: 5, epoch: .foreign), row + [.epoch(0)]),
        ]
        for (mode, position, conditions) in cases {
            var request = PublishRequest(channel: [97], json: [49])
            request.expectedPosition = position
            let terms = request.change([1], mode, TableRules(timeToLive: 8, keysMax: 9), from: nil).terms
            #expect(terms == TableTerms(conditions, timeToLive: 8, keysMax: 9))
        }
    }

    @Test("a Pusher app accepts its previous secret, and its webhook only gets the chosen events")
    func pusherApps() throws {
        let signatures = try ["new", "old", "other"].map { Array(try PusherSecrets($0).signature(of: [1]).utf8) }
        let secrets = PusherSecrets("new", previous: "old")
        #expect(signatures.map { secrets.isSignature($0, of: [1]) } == [true, true, false])
        var app = PusherApp.Settings(id: "1", key: "k", roomPrefix: "p:")
        app.webhookEvents = [.channelVacated, .memberRemoved]
        let messages = [
            ("occupied", "p:a"), ("vacated", "q:a"), ("left", "p:a"), ("vacated", "p:a#7"), ("vacated", "p:b"),
        ]
        let events = messages.flatMap {
            PusherOccupancy.events(in: EdgePeer.bytes("{'event':'\($0)','channel':'\($1)'}"), of: app)
        }
        #expect(events == [EdgePeer.bytes("{'name':'channel_vacated','channel':'b'}")])
    }

    @Test("charges add up to a bounded debt, and asking for a token takes none")
    func debts() {
        var buckets = RateBuckets<Int>()
        let rate = RateLimit(perSecond: 1, burst: 1)
        for end: UInt64 in [3000, 5000, 6000] {
            buckets.charge(2_000_000_000, to: 0, longest: .seconds(5), at: at(1000))
            let times: [UInt64] = [end - 1, end, end]
            let answers: [Bool] = times.map { buckets.hasToken(rate, for: 0, at: at($0)) }
            #expect(answers == [false, true, true])
        }
    }

    @Test("a PROXY line may have 107 bytes, and a page keeps a list of members for ten more seconds")
    func maximums() {
        for size in [107, 108] {
            let line = Array("PROXY UNKNOWN\(String(repeating: " ", count: size - 15))\r\n".utf8)
            let isValid: Bool = line.withUnsafeBytes { (try? ProxyHeader.parse($0)) != nil }
            #expect(isValid == (size == 107))
        }
        let map = RosterMap(RoomName("users:a"), .users, serial: 1, epoch: 1, at: .zero)
        _ = map.page(TableQuery(room: map.channel, limit: 1), at: at(5000))
        #expect(!map.isUnused(at: at(14_999)) && map.isUnused(at: at(15_000)))
    }
}
