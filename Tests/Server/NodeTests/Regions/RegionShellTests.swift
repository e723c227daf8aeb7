import Admin
import Broker
import Primitives
import Testing

@testable import Node

@Suite struct RegionShellTests {
    @Test("a former primary moves its clients after the delay: once as a standby, and repeatedly while fenced")
    func eviction() {
        func due(_ roles: RegionState.Role...) -> [Int] {
            var eviction = ClientEviction(delay: .seconds(2))
            return (0..<8).filter { eviction.isDue(roles[min($0, roles.count - 1)], at: .zero + .seconds(UInt64($0))) }
        }
        #expect(due(.standby) == [])
        #expect(due(.primary, .handingOver) == [])
        #expect(due(.primary, .handingOver, .standby) == [4])
        #expect(due(.primary, .standby, .primary) == [])
        #expect(due(.fenced) == [2, 5])
    }

    @Test("a cluster's lag is that of its worst node, leaving out nodes without partitions or with a former role")
    func merging() throws {
        func report(revision: UInt64 = 2, partitions: Int, lag: UInt64) -> RegionReport {
            var report = RegionReport(role: revision == 2 ? .standby : .primary)
            report.revision = revision
            report.progress.partitions = partitions
            report.progress.lagMilliseconds = lag
            report.progress.lagBytes = lag
            report.progress.completeUntil = 100 - lag
            return report
        }
        let reports = [
            report(revision: 1, partitions: 9, lag: 50), report(partitions: 2, lag: 7), report(partitions: 3, lag: 4),
            report(partitions: 0, lag: 100),
        ]
        let merged = try #require(RegionReport(merging: reports))
        #expect(merged.role == .standby && merged.progress.partitions == 5)
        #expect(
            [merged.progress.lagMilliseconds, merged.progress.lagBytes, merged.progress.completeUntil] == [7, 11, 93]
        )
    }
}
