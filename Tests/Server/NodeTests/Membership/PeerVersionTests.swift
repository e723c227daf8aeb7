import Broker
import NodeData
import Primitives
import Testing

@Suite struct PeerVersionTests {
    private let current = Introduction(bits: Introduction(standing: .member).bits, toldLevel: FeatureLevel.oldestServed)
    private let previous = Introduction(standing: .member)
    private let older = Introduction(bits: UInt64(Introduction.Standing.member.rawValue))

    @Test(arguments: [nil, 1, 5, 6] as [UInt16?])
    func `the previous release is accepted only at its own level, and an older one never`(level: UInt16?) {
        let refusals = [current, previous, older].map { PeerVersions.refusal(of: "n2", $0, level: level) }
        let isOldCluster = level ?? .max < FeatureLevel.oldestServed
        #expect(refusals.map { $0 != nil } == [false, isOldCluster, true])
        #expect(refusals.compactMap { $0 }.allSatisfy { $0.contains("Upgrade to 0.6.0 first") })
    }

    @Test func `without gossip, the members of a cluster at level 6 need not show their version`() {
        #expect(PeerVersions.refusal(of: "n2", older, level: 6, trustsMembers: true) == nil)
    }
}
