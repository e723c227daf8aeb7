import Primitives

/// The answer to `/events`: a node's events, including those from before its last start, oldest first.
package struct EventList: Codable, Sendable {
    package struct Filter: Sendable {
        fileprivate let kinds: [String]
        fileprivate let since: Timestamp
        fileprivate let limit: Int

        /// - Parameter kinds: empty for all.
        package init(kinds: [String], since: Timestamp, limit: Int) {
            self.kinds = kinds
            self.since = since
            self.limit = min(limit, DiagnosticQuery.limitMax)
        }

        package var target: String { "/events?kind=\(kinds.joined(separator: ","))&since=\(since)&limit=\(limit)" }
    }

    package let events: [StatusReport.Event]

    package init(_ all: [StatusReport.Event], _ filter: Filter) {
        let matching = all.filter {
            $0.time >= filter.since && (filter.kinds.isEmpty || filter.kinds.contains($0.kind))
        }
        events = Array(matching.sorted { $0.time < $1.time }.suffix(filter.limit))
    }
}
