import BackupFormat
import Primitives
import Testing

@Suite struct RetentionTests {
    private static let hour: Timestamp = 3_600_000

    /// One backup an hour, named and numbered from 1 on. Of every `chain` backups, only the first is complete.
    private static func rows(_ count: UInt64, chain: UInt64 = 1) -> [BackupCatalog.Row] {
        (1...count).map { number in
            let cut = ClusterCut(
                cluster: "shop",
                time: 20_000 * 24 * hour + number * hour,
                featureLevel: 4,
                partitions: 0,
                keyPartitions: 0,
                groups: [GroupCut(group: .control, index: number, term: 1)],
                leaders: ["n1"]
            )
            var header = BackupHeader(
                id: number,
                since: (number - 1) % chain == 0 ? nil : number - 1,
                program: "",
                cut: cut
            )
            header.clusterID = "own"
            return BackupCatalog.Row(name: "\(number)", header: header)
        }
    }

    private static func kept(_ rows: [BackupCatalog.Row], _ retention: BackupRetention, damaged: [UInt64] = [])
        -> [UInt64]
    {
        guard let latest = rows.max(by: { $0.header.id < $1.header.id }) else { return [] }
        let expired = retention.expired(in: BackupCatalog(rows), latest: latest) { !damaged.contains($0.header.id) }
        return rows.filter { !expired.contains($0) }.map(\.header.id)
    }

    @Test("backups of another cluster, without a cluster id, or from further on in the log are never deleted")
    func foreign() {
        var rows = Self.rows(5)
        rows[0].header.clusterID = nil
        rows[1].header.clusterID = "other"
        rows[2].header.cut.groups[0].index = 99
        #expect(Self.kept(rows, BackupRetention(newest: 1, days: 0)) == [1, 2, 3, 5])
    }

    @Test("a clone of the cluster at other addresses leaves the original's backups alone, and a grown one does not")
    func copied() {
        var rows = Self.rows(4)
        for (row, addresses) in [["a", "b"], ["x", "y"], ["a", "b"], ["y", "z"]].enumerated() {
            rows[row].header.site = BackupSite(addresses: addresses)
        }
        #expect(Self.kept(rows, BackupRetention(newest: 1, days: 0)) == [1, 3, 4])
    }

    @Test("a backup that cannot be restored does not count towards the limits")
    func damaged() {
        let (rows, two) = (Self.rows(7, chain: 2), BackupRetention(newest: 2, days: 0))
        #expect(Self.kept(rows, two) == [5, 6, 7])
        #expect(Self.kept(rows, two, damaged: [5]) == [3, 4, 5, 6, 7])
        #expect(Self.kept(rows.filter { $0.name != "5" }, two) == [3, 4, 6, 7])
        #expect(Self.kept(rows, two, damaged: [7]) == Array(1...7))
    }

    @Test("whatever the clocks said, the newest backups and their chains stay", arguments: UInt64(1)...20)
    func clocks(_ seed: UInt64) {
        var (rows, random) = (Self.rows(12, chain: 5), Xoshiro256(seed: seed))
        for row in rows.indices { rows[row].header.cut.time = random.below(1000) * Self.hour }
        #expect(Self.kept(rows, BackupRetention(newest: 3, days: 0)) == Array(6...12))
    }

    @Test("a wrong date does not cost a day's backup")
    func wrongDate() {
        var (future, past) = (Self.rows(100), Self.rows(100))
        future[9].header.cut.time *= 2
        past[99].header.cut.time = 0
        #expect(Self.kept(future, BackupRetention(newest: 1, days: 3)) == [10, 71, 95, 100])
        #expect(Self.kept(past, BackupRetention(newest: 1, days: 3)) == [71, 95, 99, 100])
    }

    @Test("the newest backups stay, and the last one of each day")
    func thinned() {
        let rows = Self.rows(100)
        #expect(Self.kept(rows, BackupRetention(newest: 3, days: 0)) == [98, 99, 100])
        #expect(Self.kept(rows, BackupRetention(newest: 2, days: 3)) == [71, 95, 99, 100])
        #expect(Self.kept(rows.reversed(), BackupRetention(newest: 2, days: 3)).sorted() == [71, 95, 99, 100])
        #expect(Self.kept(Array(rows.prefix(2)), BackupRetention(newest: 24, days: 7)) == [1, 2])
    }

    @Test("a catalog is in the order of the log, and its chains end at another cluster's backup")
    func catalog() {
        var rows = Self.rows(6, chain: 3)
        for (row, name) in ["f", "e", "d", "c", "a", "b"].enumerated() { rows[row].name = name }
        rows[3].header.clusterID = "other"
        for row in 4...5 { rows[row].header.cut.groups = [GroupCut(group: .control, index: 1, term: 2)] }
        let catalog = BackupCatalog(rows.reversed())
        #expect(catalog.rows == rows)
        #expect(catalog.chains.map { $0.map(\.name).joined() } == ["fed", "ab"])
    }

    @Test("the chain of a kept backup is kept too")
    func chains() {
        let rows = Self.rows(12, chain: 5)
        #expect(Self.kept(rows, BackupRetention(newest: 1, days: 0)) == [11, 12])
        #expect(Self.kept(Array(rows.prefix(9)), BackupRetention(newest: 1, days: 0)) == [6, 7, 8, 9])
    }
}
