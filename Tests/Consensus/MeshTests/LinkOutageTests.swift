import Primitives
import Testing

@testable import Cluster

@Suite struct LinkOutageTests {
    @Test("an unreachable peer is logged after a grace time, soon after the error changes, and then once a minute")
    func warnings() {
        var outage = LinkOutage(since: .zero)
        let logged = (UInt64(0)..<100).filter { second in
            let now = Instant.zero + Interval.seconds(second)
            outage.fail(second < 5 ? "refused" : "timeout", at: now)
            return outage.takeWarning(at: now) != nil
        }
        #expect(logged == [3, 13, 73])
    }

    @Test("a silent peer is probed after a second, one probe at a time, and again five seconds after a failure")
    func probes() {
        var outage = LinkOutage(since: .zero)
        let probed = (UInt64(0)..<30).filter { second in
            if second == 10 { outage.fail("refused", at: .zero + .seconds(second)) }
            return outage.startProbe(at: .zero + .seconds(second))
        }
        #expect(probed == [1, 15])
    }
}
