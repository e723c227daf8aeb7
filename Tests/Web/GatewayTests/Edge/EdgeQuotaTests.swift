import Access
import Gateway
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

@Suite struct EdgeQuotaTests {
    private typealias Node = SessionTests.Node

    private final class Permit: ConnectionPermit {
        let releases: BackendTests.Lines?
        init(_ releases: BackendTests.Lines?) { self.releases = releases }
        deinit { releases?.add("released") }
    }

    /// Only admits guests, and only to the default namespace. It has a burst of three, and refuses single messages.
    private final class Quota: ClusterQuota {
        let reason: PolicyRefusal
        let releases = BackendTests.Lines()
        init(_ reason: PolicyRefusal) { self.reason = reason }
        func permit(ofMemberIn prefix: [UInt8]) -> (any ConnectionPermit)? { Permit(releases) }
        func permit(of identity: Identity, insteadOf former: (any ConnectionPermit)?) -> (any ConnectionPermit)? {
            identity.user.isEmpty ? Permit(nil) : nil
        }
        func permit(inNamespace prefix: [UInt8]) -> (any ConnectionPermit)? { prefix.isEmpty ? Permit(releases) : nil }
        func bursts(of identity: Identity, inNamespace prefix: [UInt8]) -> (user: Int?, namespace: Int?) {
            (user: reason == .userQuota ? 3 : 9, namespace: reason == .userQuota ? 9 : 3)
        }
        func publishRefusal(of identity: Identity, count: Int, inNamespace prefix: [UInt8], at now: Instant)
            -> PolicyRefusal?
        { count == 1 ? reason : nil }
    }

    @Test("each rate takes its whole burst after a reload, and its refusals name it and are counted")
    func rates() {
        let cases: [(PolicyRefusal, String, String)] = [
            (.publishRate, "publish_burst", "rate of this room"), (.userRate, "(publishes_per_user", "s of this user"),
            (.addressRate, "per_address", "this address"), (.userQuota, "cluster_publishes", "quota of this user"),
            (.namespaceQuota, "cluster_publish_rate", "quota of this room"),
        ]
        for (reason, setting, text) in cases {
            let node = Node.quiet { if text.hasPrefix("quota") { $0.clusterQuota = Quota(reason) } }
            var new = node.edge.configuration
            var allowance = PublishAllowance()
            var user = Identity(user: [97])
            new.namespaces[0].publishBurst = 3
            user.address = "192.0.2.1"
            if reason == .publishRate { new.namespaces[0].publishRate = 1 }
            if reason == .userRate { new.publishQuota = UserRates(perSecond: 3) }
            if reason == .addressRate { new.addressQuota = AddressRates(upgrades: 0, publishes: 3, proxies: []) }
            node.edge.adopt(new)
            var answers = ""
            for count in [4, 3, 1] {
                let request = AccessRequest(user, .publish(count: count, largest: 1, isKeyed: false), in: RoomName("a"))
                do throws(RoomRefusal) { _ = try node.edge.gate.admit(request, &allowance) } catch {
                    answers += "\(count): \(error.status.rawValue) \(error.error.message) \(error.headers)"
                }
            }
            EdgePeer.expect(answers, "4: 413 at most 3 …\(setting)…1: 429 …\(text)…Retry-After…'1'")
            #expect(node.edge.metrics.refused(reason) == 2, "\(reason)")
        }
    }

    @Test("cluster quotas refuse users and rooms, and a namespace's permit lasts until its last room is gone")
    func permits() {
        let quota = Quota(.userQuota)
        let node = Node.quiet { ($0.clusterQuota, $0.namespaces) = (quota, [GatewayNamespace(prefix: [120])]) }
        EdgePeer(node, "GET /ws?token=ann").gets(" 429 …Retry-After")
        let client = EdgePeer(node)
        client.ask("'subscribe':{'channel':'x'}", "'code':111")
        EdgePeer(node, "GET /sse?room=x").gets(" 200 ")
        #expect(node.edge.metrics.closedByCode[3013] == 1)
        #expect(node.edge.metrics.refused(PolicyRefusal.namespaceQuota) == 2)
        for room in ["a", "b"] { client.ask("'subscribe':{'channel':'\(room)'}", "'epoch'") }
        for (releases, room) in ["a", "b"].enumerated() {
            client.ask("'unsubscribe':{'channel':'\(room)'}", "'unsubscribe':{}")
            #expect(quota.releases.all.count == releases)
        }
        node.broker.nextError = .noQuorum
        for answer in ["no quorum", "'epoch'"] { client.ask("'subscribe':{'channel':'a'}", answer) }
        node.cancelSubscriptions()
        #expect(quota.releases.all.count == 3)
    }

    @Test("an address that connects too often and a busy backend are told when to retry")
    func retries() {
        let node = Node.quiet { $0.addressQuota = AddressRates(upgrades: 1, publishes: 9, proxies: []) }
        for answer in [" 101 ", " 429 …Retry-After…too often"] { EdgePeer(node, "GET /ws").gets(answer) }
        EdgePeer(node, "GET /sse?room=a", ["Accept: text/event-stream"]).gets(" 200 …retry: …000\n…'code':429")
        node.broker.nextError = .busy
        let backend = EdgePeer(node, "POST /api/publish", ["X-API-Key: key"], body: "{'channel':'a','data':1}")
        backend.gets(" 429 …Retry-After: 1\r")
        #expect(node.edge.metrics.refused(ClientRefusal.limit) == 2)
        #expect(node.edge.metrics.handshakeAttempts == 3)
        let waits: [UInt64] = (0..<500).map { _ in node.edge.admission.retryAfter() }
        let delays: [UInt64] = (0..<500).map { _ in EventSession.reconnectDelay(node.edge) / 500 }
        #expect(Set(waits) == [5, 6, 7, 8, 9, 10])
        #expect(Set(delays) == [1, 2, 3])
    }

    @Test("a saturated loop admits 128 low-priority subscribes at once, and 500 a second")
    func subscribes() {
        let node = Node.quiet()
        node.broker.shedder.follow(NamespaceTable([NamespacePolicy(prefix: [97], priority: .low)]))
        node.broker.shedder.tick(at: .zero, loopPressure: .mild, isInFlightTight: false)
        for expected in [128, 50] {
            let admitted = (0..<200).count { _ in node.edge.throttle.admitsSubscribe(to: RoomName("a")) }
            #expect(admitted == expected)
            node.tick(milliseconds: 100)
        }
    }
}
