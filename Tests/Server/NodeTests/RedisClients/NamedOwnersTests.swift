import Broker
import Primitives
import Testing

@testable import Node

@Suite struct NamedOwnersTests {
    @Test("a dead owner is advertised to Redis clients until it has a successor or a failover is ruled out")
    func failover() {
        var owners = NamedOwners(count: 1)
        func named(_ owner: UInt64?, at milliseconds: UInt64) -> UInt64? {
            let row = KeyOwnership(partition: 0, owner: owner.map { NodeID($0) }, term: 1, replicas: [])
            owners.observe([row], at: Instant.zero + .milliseconds(milliseconds))
            return owners.partitions[0].owner?.rawValue
        }
        let told = [named(nil, at: 0), named(1, at: 5000), named(nil, at: 5050), named(2, at: 5100)]
        #expect(told == [nil, 1, 1, 2])
        let later = [named(nil, at: 7000), named(nil, at: 7100)]
        #expect(later == [2, nil])
    }
}
