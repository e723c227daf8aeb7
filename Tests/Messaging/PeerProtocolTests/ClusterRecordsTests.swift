import PeerProtocol
import Primitives
import Testing

@Suite struct ClusterRecordsTests {
    private typealias Row = ClusterRecords.Change.Row

    private func changing(_ records: ClusterRecords, _ rows: Row...) throws -> ClusterRecords {
        try #require(records.changed(by: ClusterRecords.Change(revision: records.revision, rows: rows)))
    }

    @Test("a node that skips revisions learns of all rows that were changed, removed or added")
    func skippedRevisions() throws {
        let rows = [Row(name: [1], value: [9]), Row(name: [2], value: nil), Row(name: [4], value: [])]
        var former = ClusterRecords()
        for name: UInt8 in 1...3 { former = try changing(former, Row(name: [name], value: [0])) }
        let records = try changing(changing(former, rows[0], rows[1]), rows[2])
        #expect(records.changes(since: former).sorted { $0.name[0] < $1.name[0] } == rows)
    }

    @Test("rows that are replaced or removed do not count against the size limit")
    func sizeLimit() throws {
        func row(_ name: UInt8, bytes: Int?) -> Row {
            Row(name: [name], value: bytes.map { [UInt8](repeating: 0, count: $0) })
        }
        // A row also takes its name and 16 bytes.
        let most = ClusterRecords.bytesMax - 17
        let records = try changing(changing(ClusterRecords(), row(1, bytes: 100)), row(1, bytes: most))
        let changes: [[Row]] = [
            [row(1, bytes: most + 1)], [row(2, bytes: 0)],
            [row(1, bytes: nil), row(1, bytes: nil), row(2, bytes: most + 1)],
            [row(1, bytes: nil), row(2, bytes: most)],
        ]
        let accepted = changes.map { records.accepts(ClusterRecords.Change(revision: 2, rows: $0), at: 5) }
        #expect(accepted == [false, false, false, true])
    }

    @Test("a user's new revocation is later than the former one and lasts its whole period, whatever the clock says")
    func revocations() throws {
        let first = RevocationRecord(since: 500, until: 900)
        let records = try changing(ClusterRecords(), .revocation(of: [1], first), Row(name: [2], value: [1, 1]))
        let renewed = [400, 600].map { records.revocations.newRevocation(of: [1], for: .seconds(1), at: $0) }
        let times: [Timestamp] = renewed.flatMap { [$0.since, $0.until] }
        #expect(times == [501, 1501, 600, 1600])
    }

    @Test("revocations pass 1 MiB from feature level 6, survive encoding, and leave the users their space")
    func manyRevocations() throws {
        let record = RevocationRecord(since: 1, until: 2)
        let rows: [Row] = (0..<12_000).map {
            .revocation(of: Array("\($0)".utf8) + repeatElement(0, count: 80), record)
        }
        let change = ClusterRecords.Change(revision: 0, rows: rows)
        #expect(ClusterRecords().changed(by: change, at: 5) == nil)
        let many = try #require(ClusterRecords().changed(by: change, at: 6))
        let records = try changing(many, Row(name: [1], value: Array(repeating: 0, count: 1_000_000)))
        var writer = ByteWriter()
        records.encode(into: &writer)
        let decoded = try writer.bytes.decoded { reader throws(DecodeError) in try ClusterRecords(from: &reader) }
        #expect(decoded == records && decoded.revocations.count == 12_000)
    }

    @Test("at the limit of revocations, the error names it, and known users can still be revoked or lifted")
    func revocationLimit() throws {
        let record = RevocationRecord(since: 1, until: 2)
        func user(_ number: UInt8) -> [UInt8] { Array(repeating: number, count: RevocationTable.bytesMax / 128) }
        let all = ClusterRecords.Change(revision: 0, rows: (0..<128).map { .revocation(of: user($0), record) })
        let records = try #require(ClusterRecords().changed(by: all))
        let rows: [Row] = [
            .revocation(of: [1], record), .revocation(of: user(0), record), .revocation(of: user(0), nil),
        ]
        let refusals = rows.map { records.refusal(of: .init(revision: 1, rows: [$0])) }
        #expect(refusals == [RevocationTable.refusal, nil, nil])
    }
}
