import Detours
import Primitives
import Testing

@Suite struct RouteTests {
    private func at(_ milliseconds: UInt64) -> Instant { Instant.zero + .milliseconds(milliseconds) }

    private func route(_ path: Route.Path?, isDialler: Bool = true) -> Route {
        var route = Route(timeout: .milliseconds(500), isDialler: isDialler, now: at(0))
        if let path { route.linkCameUp(path, at: at(0)) }
        return route
    }

    /// The steps before `end` if the peer is last heard at 0, and every question gets an offer.
    private func steps(_ route: Route, until end: UInt64 = 3000) -> [String] {
        var route = route
        return stride(from: UInt64(0), to: end, by: 50).compactMap { time in
            guard route.startQuestion(heard: at(0), at: at(time)) else { return nil }
            return "\(time) \(route.takeOffer(heard: at(0), at: at(time)))"
        }
    }

    @Test("a silent link takes a detour, first at the dialler, and the attempts slow down")
    func silence() {
        #expect(steps(route(.direct)) == ["500 takeDetour", "1500 takeDetour"])
        #expect(steps(route(.direct, isDialler: false)) == ["1000 takeDetour", "2000 takeDetour"])
        let later = Array(steps(route(.direct), until: 12_000).dropFirst(2))
        #expect(later == ["3500 takeDetour", "7500 takeDetour", "11500 takeDetour"])
        #expect(Route.timeout(suspectAfter: .milliseconds(400)) == .milliseconds(500))
    }

    @Test("a peer without a link may just have restarted, so the direct path is tried first")
    func restart() {
        #expect(steps(route(nil)) == ["250 dialDirectly", "500 takeDetour", "1500 takeDetour"])
        #expect(steps(route(nil, isDialler: false)) == ["1000 ignore", "2000 takeDetour"])
    }

    @Test("only the first offer counts, and none once the peer is heard again")
    func offers() {
        var route = route(.direct)
        #expect(route.takeOffer(heard: at(0), at: at(600)) == .ignore)
        _ = route.startQuestion(heard: at(0), at: at(600))
        var recovered = route
        #expect(recovered.takeOffer(heard: at(605), at: at(610)) == .ignore)
        #expect(route.takeOffer(heard: at(0), at: at(610)) == .takeDetour)
        #expect(route.takeOffer(heard: at(0), at: at(620)) == .ignore)
    }

    @Test("a peer that is still starting is not silent")
    func starting() { #expect(!route(.direct).isBlocked(heard: nil, at: at(9000))) }

    @Test("a node only carries a detour over a direct link on which it has just heard the peer")
    func carrying() {
        #expect(route(.direct).mayCarryDetour(heard: at(1000), at: at(1299)))
        #expect(!route(.direct).mayCarryDetour(heard: at(1000), at: at(1300)))
        #expect(!route(.direct).mayCarryDetour(heard: nil, at: at(0)))
        #expect(!route(.detour).mayCarryDetour(heard: at(1000), at: at(1000)))
    }

    @Test("a link whose detour is blocked tries the direct path at once")
    func blockedDetour() {
        #expect(!route(.detour).needsDirectLink(heard: at(1000), at: at(1499)))
        #expect(route(.detour).needsDirectLink(heard: at(1000), at: at(1500)))
        #expect(!route(.direct).needsDirectLink(heard: at(1000), at: at(1500)))
    }

    @Test("each flap of the direct path doubles the time on the detour, until that path has held for a minute")
    func returning() {
        var route = route(.direct)
        var time = UInt64(0)
        let holds = [1, 1, 1, 1, 1, 1, 59, 60].map { (secondsDirect: UInt64) in
            time += secondsDirect * 1000
            route.linkCameUp(.detour, at: at(time))
            let start = time
            while !route.needsDirectLink(heard: at(time), at: at(time)) { time += 1000 }
            route.linkCameUp(.direct, at: at(time))
            return (time - start) / 1000
        }
        #expect(holds == [5, 10, 20, 40, 80, 160, 160, 5])
    }

    @Test("attempts are forgotten once a link has held for ten seconds, and each outage begins with a direct dial")
    func startingOver() {
        var route = route(nil)
        func offer(_ time: UInt64) -> Route.Step {
            _ = route.startQuestion(heard: nil, at: at(time))
            return route.takeOffer(heard: nil, at: at(time))
        }
        var taken = [offer(250), offer(500)]
        route.linkCameUp(.detour, at: at(1000))
        for (time, isRemembered): (UInt64, Bool) in [(11_000, true), (11_001, false)] {
            _ = offer(time)
            #expect(route.hasTriedDetour == isRemembered)
        }
        route.linkWentDown(at: at(12_000))
        taken += [offer(12_249), offer(12_250)]
        #expect(taken == [.dialDirectly, .takeDetour, .ignore, .dialDirectly])
    }
}
