import Access
import Primitives

extension Revocations {
    init(_ times: [[UInt8]: Timestamp]) {
        var table = RevocationTable()
        for (user, since) in times { table[user] = RevocationRecord(since: since, until: .max) }
        self.init(table)
    }
}
