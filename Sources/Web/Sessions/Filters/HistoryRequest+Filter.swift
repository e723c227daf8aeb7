import ClientProtocol
import Hubs
import Rooms

/// A filtered request examines one page of the largest size, however few messages pass. Its reply says where the next
/// request continues.
extension HistoryRequest {
    /// Returns the messages of the page that the request asks for.
    func select(from page: HistoryResult) -> [Publication] {
        if offset > 0 { return page.publications.filter { $0.offset == offset && !$0.isBookkeeping } }
        let filter = try? self.filter?.get()
        let all = page.publications
        if filter == nil, all.count <= limit ?? .max, !all.contains(where: { $0.isBookkeeping }) { return all }
        var selected: [Publication] = []
        selected.reserveCapacity(min(page.publications.count, limit ?? .max))
        for publication in page.publications where selected.count < limit ?? .max {
            if !publication.isBookkeeping, filter?.passes(publication) != false { selected.append(publication) }
        }
        return selected
    }

    /// Returns the offset for the next request's `since`. Nil without a filter, and at the end of the history.
    ///
    /// - Parameters:
    ///   - sent: the messages in the reply.
    ///   - isCut: further selected messages did not fit.
    func next(after sent: ArraySlice<Publication>, of page: HistoryResult, isCut: Bool = false) -> UInt64? {
        guard filter != nil else { return nil }
        let last = isCut || sent.count == limit ? sent.last : page.publications.last
        guard let offset = last?.offset else { return nil }
        return (reverse ? offset > page.first : offset < page.offset) ? offset : nil
    }
}
