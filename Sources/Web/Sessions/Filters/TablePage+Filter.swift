import ClientProtocol
import Rooms

extension TablePage {
    /// Keeps the rows that pass the filter, as far as the query has space for them. Returns false if there is none
    /// although more rows follow. The reader cannot get such a page, because its cursor would name a hidden row.
    mutating func select(for query: TableQuery, by filter: TagFilter) -> Bool {
        let passed = publications.filter { filter.matches($0.filterTags) }
        var bytes = 0
        publications = Array(
            passed.prefix(query.limit).prefix { row in
                defer { bytes += row.body.count + TableQuery.rowOverhead }
                return bytes == 0 || bytes + row.body.count <= query.bytes
            }
        )
        guard next != nil || publications.count < passed.count else { return true }
        guard let last = publications.last else { return false }
        next = MessageBody.key(of: last.body).map(Array.init)
        return true
    }
}
