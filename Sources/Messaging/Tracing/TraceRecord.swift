import Primitives

/// Something that happened to a message or a client. Messages pass the first steps in the order of the cases.
package enum TraceStep: String, Codable, CaseIterable, Sendable {
    case connected, subscribed
    case received, committed, ordered, confirmed, fanout, queued, sent
    case paused, dropped, refused
    case unsubscribed, disconnected

    package var isProblem: Bool { self == .queued || self == .paused || self == .dropped || self == .refused }
}

/// One line of a trace. It never contains a payload.
package struct TraceRecord: Codable, Equatable, Sendable {
    package let time: Timestamp
    package let node: String
    package let step: TraceStep
    package let isProblem: Bool
    package let correlationID: String?
    package let messageID: String?
    package let room: String?
    package let user: String?
    package let client: String?
    package let address: String?
    package let via: String?
    package let detail: String

    private enum CodingKeys: String, CodingKey {
        case time, node, step, room, user, client, address, via, detail
        case isProblem = "problem"
        case correlationID = "correlation_id"
        case messageID = "message_id"
    }

    /// Merges the records of shards or nodes. Within one millisecond, the steps are in their natural order.
    package static func inOrder(_ records: [TraceRecord]) -> [TraceRecord] {
        func rank(_ record: TraceRecord) -> Int { TraceStep.allCases.firstIndex(of: record.step) ?? 0 }
        return records.sorted { $0.time != $1.time ? $0.time < $1.time : rank($0) < rank($1) }
    }
}

/// What a trace has recorded since it was last polled.
package struct TracePage: Codable, Equatable, Sendable {
    package var records: [TraceRecord] = []
    /// The number of records that did not fit.
    package var skipped = 0
    /// This poll has started the trace, so nothing was recorded before it.
    package var started = false

    package init() {}

    package init(merging pages: [TracePage]) {
        records = TraceRecord.inOrder(pages.flatMap(\.records))
        skipped = pages.reduce(0) { $0 + $1.skipped }
        started = pages.contains { $0.started }
    }
}

/// A connection or an HTTP caller. Unknown parts are empty.
package struct TracedClient: Sendable {
    package let user: [UInt8]
    package let id: [UInt8]
    package let address: String
    /// The protocol and the transport.
    package let via: String

    package init(user: [UInt8], id: [UInt8] = [], address: String, via: String = "") {
        self.user = user
        self.id = id
        self.address = address
        self.via = via
    }
}
