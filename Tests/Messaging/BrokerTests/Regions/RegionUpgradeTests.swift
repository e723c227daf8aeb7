import PeerProtocol
import Primitives
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct RegionUpgradeTests {
    private let old = FeatureLevel.oldestServed
    private let new = FeatureLevel.newest

    private func upgrade(_ cluster: MiniCluster) throws {
        try cluster.revive(1, cluster.disk(1)) { $0.featureLevel = FeatureLevel.newest }
    }

    private func levels(_ pair: RegionPair) -> [UInt16] { [pair.east, pair.west].map { $0.broker(1).featureLevel } }

    @Test("the level waits for the region that is upgraded last, also across a switch-over", arguments: [true, false])
    func eitherFirst(isPrimaryFirst: Bool) throws {
        let pair = try RegionPair(westNodes: 1) { $1.featureLevel = FeatureLevel.oldestServed }
        let (first, second) = isPrimaryFirst ? (pair.east, pair.west) : (pair.west, pair.east)
        try upgrade(first)
        pair.run(3000)
        #expect(first.broker(1).regionStatus().levelHold?.contains("upgrade all its nodes") == true)
        #expect(pair.west.request(1, .region(.promote)) == .accepted)
        pair.run(3000)
        try pair.west.publishNow("a")
        pair.run(1000)
        #expect(levels(pair) == [old, old] && pair.east.texts() == ["a"])

        try upgrade(second)
        for _ in 0..<400 {
            pair.run(10)
            try #require(levels(pair)[0] >= levels(pair)[1], "the standby rises first")
        }
        #expect(levels(pair) == [new, new])
        for status in [first, second].map({ $0.broker(1).regionStatus() }) {
            #expect(status.levelHold == nil && status.problem == nil)
        }
    }

    @Test("a new primary that pins the level pairs with an older standby")
    func olderStandby() throws {
        let level = old
        let pair = try RegionPair { isEast, settings in
            if isEast {
                (settings.highestFeatureLevel, settings.agreedFeatureLevel) = (level, level)
            } else {
                settings.featureLevel = level
            }
        }
        try pair.east.publishNow("a")
        pair.run(1000)
        #expect(levels(pair) == [level, level] && pair.west.texts() == ["a"])
    }

    @Test("the level waits for a standby that does not answer, until it is detached")
    func silentStandby() throws {
        let pair = try RegionPair(westNodes: 1) { $1.featureLevel = FeatureLevel.oldestServed }
        pair.cut()
        try upgrade(pair.east)
        pair.run(10_000)
        #expect(levels(pair) == [old, old])
        #expect(pair.east.broker(1).regionStatus().levelHold?.contains("region detach") == true)
        #expect(pair.east.request(1, .region(.detach)) == .accepted)
        pair.run(1000)
        #expect(levels(pair) == [new, old])
    }

    @Test("a new standby takes the level of its primary", arguments: [FeatureLevel.oldestServed, FeatureLevel.newest])
    func newStandby(level: UInt16) throws {
        let pair = try RegionPair { isEast, settings in
            if isEast { (settings.highestFeatureLevel, settings.agreedFeatureLevel) = (level, level) }
        }
        try pair.east.publishNow("a")
        pair.run(500)
        #expect(levels(pair) == [level, level] && pair.west.texts() == ["a"])
    }
}
