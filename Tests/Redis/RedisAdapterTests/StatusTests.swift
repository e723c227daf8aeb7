import EventLoops
import Primitives
import RESP
import RedisBackplane
import Testing

@testable import RedisAdapter

@Suite struct StatusTests {
    @Test("the status of several masters has the sum of their counters, the slowest probe and every warning")
    func sums() {
        var one = RedisAdapterStatus()
        one.breakerOpenings = 1
        one.poolRequests = 2
        one.poolRetries = 3
        one.counters.resets = 4
        one.poolWaiting = 5
        one.server = "a"
        one.probeLatency = Interval.seconds(1)
        var other = one
        other.server = "b"
        other.probeLatency = Interval.seconds(2)
        other.foreignPeers = ["n2"]
        other.otherDeployments = ["7"]
        var total = one
        total.add(other)
        total.masters = [(1, one), (1, other)]
        total.summarizeMasters()
        let sums: [UInt64] = [total.breakerOpenings, total.poolRequests, total.poolRetries, total.counters.resets]
        #expect(sums == [2, 4, 6, 8])
        #expect(total.poolWaiting == 10 && total.server == "a, b")
        #expect(total.probeLatency == other.probeLatency)
        #expect(total.foreignPeers == ["n2"] && total.otherDeployments == ["7"])
    }

    @Test("the pool leaves room under the connection limit for the publisher, subscriber, readers and writer")
    func ceiling() {
        for (limit, replicas, wanted) in [(10, 0, 5), (10, 2, 4), (2, 0, 1)] {
            var settings = RedisAdapterSettings()
            settings.maxConnections = limit
            settings.poolMinimum = 99
            settings.backplane.readers = 3
            settings.backplane.waitReplicas = replicas
            var dials = 0
            RedisPool(settings: settings, dial: { _ in dials += 1 }).tick(.zero)
            #expect(dials == wanted)
        }
    }

    @Test("the pool counts requests and retries, pauses after a failed connection, and does not retry a refusal")
    func retries() {
        for (error, retried) in [(RedisError.connect("x"), UInt64(1)), (.refused("x"), 0)] {
            var settings = RedisAdapterSettings()
            settings.poolMinimum = 2
            var dials: [(Result<RedisConnection, RedisError>) -> Void] = []
            let pool = RedisPool(settings: settings, dial: { dials.append($0) })
            let start = MonotonicClock.now()
            pool.request([RESPCommand("PING"), RESPCommand("PING")]) { _ in }
            dials.first?(.failure(error))
            #expect(pool.requests == 1 && pool.retried == retried)
            guard retried == 0 else { continue }
            pool.tick(start + Interval.milliseconds(999))
            let early = dials.count
            pool.tick(MonotonicClock.now() + Interval.seconds(1))
            let counts = [early, dials.count]
            #expect(counts == [1, 3])
        }
    }
}
