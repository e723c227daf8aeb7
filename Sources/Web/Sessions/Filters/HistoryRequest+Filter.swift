import ClientProtocol
import Hubs
import Rooms

/// A filtered request examines one page of the largest size, however few messages pass. Its reply says where the next
/// request continues.
extension HistoryRequest {
    var isFiltered: Bool { filter != nil || serverFilter != nil }

    private func isShown(_ publication: Publication) -> Bool {
        guard let serverFilter else { return !publication.isBookkeeping }
        // The removal of a row has no tags, and its key may be a secret.
        return !publication.isBookkeeping && !MessageLayout(of: publication.body).isRemoval
            && Visibility(of: publication, tags: publication.filterTags, through: serverFilter).isShown
    }

    /// Returns the messages of the page that the request asks for.
    func select(from page: HistoryResult) -> [Publication] {
        if offset > 0 { return page.publications.filter { $0.offset == offset && isShown($0) } }
        let filter = try? self.filter?.get()
        let all = page.publications
        if !isFiltered, all.count <= limit ?? .max, !all.contains(where: { $0.isBookkeeping }) { return all }
        var selected: [Publication] = []
        selected.reserveCapacity(min(page.publications.count, limit ?? .max))
        for publication in page.publications where selected.count < limit ?? .max {
            if isShown(publication), filter?.passes(publication) != false { selected.append(publication) }
        }
        return selected
    }

    /// Returns the offset for the next request's `since`. Nil without a filter, and at the end of the history.
    ///
    /// - Parameters:
    ///   - sent: the messages in the reply.
    ///   - isCut: further selected messages did not fit.
    func next(after sent: ArraySlice<Publication>, of page: HistoryResult, isCut: Bool = false) -> UInt64? {
        guard isFiltered else { return nil }
        let last = isCut || sent.count == limit ? sent.last : page.publications.last
        guard let offset = last?.offset else { return nil }
        return (reverse ? offset > page.first : offset < page.offset) ? offset : nil
    }
}
