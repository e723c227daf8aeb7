import EventLoops
import HTTP
import Primitives
import Testing

@testable import HTTPClient

@Suite struct HTTPClientTests {
    private func started(_ queue: inout FairQueue<Int>) -> [Int] {
        var requests: [Int] = []
        while let request = queue.next() { requests.append(request) }
        return requests
    }

    @Test("one caller gets half of the connections and of the queue, and leaves the rest to others")
    func fairShare() {
        var queue = FairQueue<Int>(connections: 8, places: 20)
        let accepted = (0..<20).filter { queue.add($0, of: [1]) }
        #expect(accepted == Array(0..<10))
        #expect(started(&queue) == [0, 1, 2, 3])
        _ = queue.add(100, of: [2])
        #expect(started(&queue) == [100])
        let withdrawn = [3, 4, 4].map { queue.withdraw($0, of: [1]) }
        #expect(withdrawn == [false, true, false])
        queue.finish(of: [2])
        #expect(started(&queue) == [])
        queue.finish(of: [1])
        #expect(started(&queue) == [5])
    }

    @Test("callers take turns, and requests without a caller may use every connection")
    func turns() {
        var queue = FairQueue<Int>(connections: 4, places: 20)
        for request in 0..<6 { _ = queue.add(request, of: []) }
        #expect(started(&queue) == [0, 1, 2, 3])
        _ = queue.add(100, of: [1])
        for _ in 0..<3 { queue.finish(of: []) }
        #expect(started(&queue) == [4, 100, 5])
        #expect(!queue.hasWaiting)
    }

    @Test("a slow or failing name server leaves the previous addresses in use, and a new answer replaces them")
    func lookups() {
        func at(_ second: UInt64) -> Instant { Instant.zero + Interval.seconds(second) }
        var cache = AddressCache()
        func starts(_ second: UInt64) -> Bool { cache.startLookup(at: at(second)) }
        #expect(starts(0) && !starts(9))
        #expect(cache.addresses(at: at(9)) == nil)
        cache.finishLookup(["a"], at: at(10))
        #expect(!starts(14) && starts(15))
        #expect(cache.addresses(at: at(15)) == nil)
        #expect(cache.addresses(at: at(16)) == ["a"])
        let steps: [(UInt64, [String], [String])] = [(20, [], ["a"]), (30, ["b"], ["b"]), (700, [], [])]
        for (second, found, used) in steps {
            cache.finishLookup(found, at: at(second))
            #expect(cache.addresses(at: at(second)) == used)
            #expect(starts(second + 5))
        }
    }

    @Test("the proxy variables apply to all hosts except loopback and those that are listed")
    func proxies() throws {
        let variables = [
            "https_proxy": "ann:x@proxy.test", "HTTPS_PROXY": "other.test", "ALL_PROXY": "socks5://proxy.test",
            "NO_PROXY": ".shop.test, 10.0.0.0/8,[fd00::1],port.test:8443",
        ]
        let rules = ProxyRules(environment: variables, except: ["*.own.test"])
        func route(_ text: String) throws -> ProxyRules.Route { rules.route(to: try #require(HTTPURL(text))) }
        for host in [
            "localhost", "127.0.1.1", "[::1]", "shop.test", "A.Shop.test.", "10.1.2.3", "[fd00::1]", "port.test:8443",
            "a.own.test",
        ] {
            #expect(try route("https://\(host)") == .direct, "\(host)")
        }
        let proxy = try #require(HTTPURL("http://ann:x@proxy.test:1080"))
        for host in ["workshop.test", "192.0.2.1", "port.test", "localhost.test"] {
            #expect(try route("https://\(host)") == .proxy(proxy, source: "https_proxy"), "\(host)")
        }
        #expect(try route("http://a.test") == .unusable(source: "ALL_PROXY"))
    }

    @Test("only the final response's headers count, and the body is bounded")
    func responses() {
        var buffer = ResponseBuffer(bodyMax: 4)
        for line in ["HTTP/1.1 103\r\n", "Link: a\r\n", "\r\n", "HTTP/1.1 429\n", "Retry-After:  7 \r\n", "X:\n"] {
            _ = Array(line.utf8).withUnsafeBytes { buffer.add(line: $0) }
        }
        #expect(buffer.headers == ["retry-after": "7", "x": ""])
        let fits = ["abcd", "e"].map { Array($0.utf8).withUnsafeBytes { buffer.add(part: $0) } }
        #expect(fits == [true, false] && buffer.body.count == 4)
    }

    @Test("callers can neither add header lines nor set the client's own, and a redirect to a page drops the body")
    func messages() {
        let fields = [("A", "1\r\nB: 2"), ("Host", "h"), ("C", " "), ("D", "1"), ("d", "2")]
        let message = HTTPMessage(method: "POST", target: "/", fields: fields, body: [1])
        #expect(message.headerLines(closing: false).hasPrefix("User-Agent: vencejo\nC;\nd: 2\nContent-Type:\n"))
        let redirects = [301, 302, 303, 307].map { message.redirected(to: "/", by: $0) }
        #expect(redirects.map { "\($0.method) \($0.body.count)" } == ["POST 1", "GET 0", "GET 0", "POST 1"])
    }

    @Test("the routes to a private address alternate until one gets a regular answer, which is then kept")
    func fallback() throws {
        let url = try #require(HTTPURL("http://fallback.test"))
        let fallback = ProxyFallback(server: url, proxy: url)
        let routes = [403, 407, 500, 404, 500].map { (status: UInt16) -> Bool in
            let response = HTTPClient.Response(status: status, body: [], headers: [:])
            _ = fallback.note(.success(response), isDirect: fallback.route.isDirect)
            return fallback.route.isDirect
        }
        #expect(routes == [true, false, true, true, true] && fallback.route.isSettled)
    }

    @Test("a request that starts or is withdrawn frees exactly its place")
    func places() {
        var queue = FairQueue<Int>(connections: 1, places: 3)
        func fill() -> Int { (0..<9).filter { queue.add($0, of: []) }.count }
        #expect(fill() == 3)
        _ = queue.next()
        #expect(fill() == 1)
        _ = queue.withdraw(1, of: [])
        #expect(fill() == 1)
    }

    @Test("a failed lookup is repeated after a second, and old addresses serve after 200 ms, for ten minutes")
    func lookupTimes() {
        func at(_ time: UInt64) -> Instant { Instant.zero + Interval.milliseconds(time) }
        var cache = AddressCache()
        cache.finishLookup(["a"], at: at(1000))
        cache.finishLookup([], at: at(601_000))
        let starts = [cache.startLookup(at: at(601_999)), cache.startLookup(at: at(602_000))]
        #expect(starts == [false, true])
        #expect(cache.addresses(at: at(602_199)) == nil)
        #expect(cache.addresses(at: at(602_200)) == ["a"])
        cache.finishLookup([], at: at(602_200))
        #expect(cache.addresses(at: at(602_200)) == [])
    }

    @Test("the heads of a response may have 1 MiB together")
    func headSize() {
        var buffer = ResponseBuffer(bodyMax: 0)
        let line = Array("HTTP/".utf8) + [UInt8](repeating: 32, count: 1019)
        let taken = (0..<1100).count { _ in line.withUnsafeBytes { buffer.add(line: $0) } }
        #expect(taken == 1024)
    }

    @Test func `timeouts that differ only in their duration have the same reason`() {
        let texts = [
            "Operation timed out after 4001 milliseconds with 0 bytes", "Operation timed out after 7 ms with 0 bytes",
        ]
        #expect(Set(texts.map(ConnectionPool.withoutDuration)) == ["Operation timed out with 0 bytes"])
    }
}
