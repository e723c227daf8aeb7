import Access
import Admin
import Primitives
import RESPServer
import Sessions
import Testing

@testable import Node
@testable import NodeMonitoring

@Suite struct RefusalJudgeTests {
    private func reasons(
        _ counts: [Outcomes.Kind: UInt64],
        differences: [String] = [],
        hasClients: Bool = true
    ) -> [RefusalJudge.Reason] {
        RefusalJudge(recent: Outcomes(counts), differences: differences, hasClients: hasClients).troubles.map(\.reason)
    }

    @Test func `foreign origins only count if the node differs from the others, or nobody gets in`() {
        let refusals: [Outcomes.Kind: UInt64] = [.turnedAway(.origin): 1000]
        #expect(reasons(refusals).isEmpty)
        #expect(reasons(refusals, differences: ["auth.token_issuer"]).isEmpty)
        #expect(reasons(refusals, differences: ["auth.origins"]) == [.origin])
        #expect(reasons(refusals, hasClients: false) == [.origin])
        let idle = RefusalJudge(recent: Outcomes(refusals), hasClients: false, connectionsElsewhere: [5, 6])
        #expect(idle.troubles.isEmpty)
    }

    @Test func `requests without a handshake only count if nobody gets in`() {
        #expect(reasons([.turnedAway(.hook): 1000]).isEmpty)
        #expect(reasons([.turnedAway(.hook): 1000], hasClients: false) == [.hook])
        #expect(reasons([.turnedAway(.upgrade): 1000]).isEmpty)
        #expect(reasons([.turnedAway(.upgrade): 1000], hasClients: false) == [.upgrade])
    }

    @Test func `a node turns clients away if it refuses more than a few, and nine in ten, or for a limit one in five`()
    {
        #expect(reasons([.turnedAway(.limit): 20, .admitted(.gateway): 80]) == [.limit])
        #expect(reasons([.turnedAway(.limit): 19, .admitted(.gateway): 81]).isEmpty)
        #expect(reasons([.turnedAway(.claims): 90, .turnedAway(.credentials): 90, .accepted(.token): 10]) == [.claims])
        #expect(reasons([.turnedAway(.claims): 89, .accepted(.token): 11]).isEmpty)
        #expect(reasons([.turnedAway(.limit): 4]).isEmpty)
        #expect(reasons([.turnedAway(.proxy): 9, .admitted(.gateway): 1]) == [.proxy])
        #expect(reasons([.turnedAway(.redisCredentials): 9, .admitted(.redis): 10]) == [.redisCredentials])
        #expect(reasons([.turnedAway(.redisCredentials): 9, .admitted(.redis): 11]).isEmpty)
    }

    @Test func `counts that a Redis client has reset start again from zero`() {
        let earlier = Outcomes([.admitted(.redis): 9, .turnedAway(.redisLimit): 7, .served: 1])
        let change = Outcomes([.admitted(.redis): 2, .served: 4]).since(earlier)
        #expect(change == Outcomes([.admitted(.redis): 2, .served: 3]))
    }

    @Test func `wrong secrets are left to their own condition`() {
        #expect(reasons([.turnedAway(.credentials): 50, .refused(.token): 46], hasClients: false).isEmpty)
        #expect(reasons([.turnedAway(.credentials): 50], hasClients: false) == [.credentials])
    }

    /// The switches stop compiling when a reason is added.
    @Test func `every reason for a refusal is watched by a condition, or has a reason not to be`() {
        enum Watch { case by(String), not(because: String) }
        func watch(_ refusal: ClientRefusal) -> Watch {
            switch refusal {
            case .origin, .credentials, .limit: .by("ClientsRefused")
            case .backend: .by("HookFailing")
            case .slow: .by("SlowClients")
            case .rooms: .by("QuorumLost")
            case .request: .not(because: "scanners send such requests all day, and no setting causes them")
            }
        }
        func watch(_ refusal: RESPRefusal) -> Watch {
            switch refusal {
            case .credentials, .limit: .by("ClientsRefused")
            case .permission: .by("RedisCommandsDenied")
            case .slow: .by("SlowClients")
            case .request: .not(because: "scanners send such requests all day")
            }
        }
        let watches: [Watch] = ClientRefusal.allCases.map(watch) + RESPRefusal.allCases.map(watch)
        let names: [String] = watches.compactMap { if case .by(let name) = $0 { name } else { nil } }
        #expect(Set(names).isSubset(of: ConditionCatalogue.all.map(\.name)))

    }
}
