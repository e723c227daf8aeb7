import LogStorage
import PeerProtocol
import Primitives
import TestKit
import Testing

@testable import Node
@testable import NodeData

@Suite struct RecordsFileTests {
    @Test("a restart finds every saved revocation, although most writes have only the changes")
    func saving() throws {
        let directory = try TemporaryDirectory()
        defer { withExtendedLifetime(directory) {} }
        let store = try LogStore.open(disk: PosixDisk(), directory: directory.path + "/data", seed: 1).store
        defer { try? store.close() }
        var file = RecordsFile()
        var known = ClusterRecords()
        var fullWrites = 0
        func save(_ records: ClusterRecords) throws {
            file.note(records, since: known, records.changes(since: known))
            known = records
            while !file.isSaved {
                let (name, bytes) = file.nextWrite(known)
                try store.writeMeta(name, bytes)
                if name == RecordsFile.name { fullWrites += 1 }
            }
            #expect(try RecordsFile.read(in: store) == records)
        }
        var history: [ClusterRecords] = []
        for number: UInt8 in 0..<40 {
            let record = number % 5 == 4 ? nil : RevocationRecord(since: 1, until: 2)
            let row = ClusterRecords.Change.Row.revocation(of: [record == nil ? number - 3 : number], record)
            try save(#require(known.changed(by: ClusterRecords.Change(revision: known.revision, rows: [row]))))
            history.append(known)
        }
        #expect(fullWrites < 10)
        // The cluster loses its latest changes.
        for records in history.reversed() { try save(records) }
    }
}
