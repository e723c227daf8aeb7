import Primitives
import Rooms

/// The traces of one shard. Each buffers a bounded number of records, and expires unless it is polled.
///
/// Confined to one thread.
package final class TraceRecorder {
    package static let tracesMax = 8
    package static let lease = Interval.seconds(10)
    /// A step that takes this many milliseconds counts as a problem.
    package static let slowMilliseconds: UInt64 = 250

    private struct Trace {
        let id: String
        var filter: TraceFilter
        var expiry: Instant
        var page = TracePage()
        var counts: [TraceStep: Int] = [:]
    }

    private let node: String
    private let capacity: Int
    private let clock: () -> Timestamp
    private var traces: [Trace] = []

    /// - Parameter capacity: the number of records of each step that a trace holds between two polls. A flood of
    ///   deliveries therefore cannot hide a refusal.
    package init(node: String, capacity: Int, clock: @escaping () -> Timestamp) {
        self.node = node
        self.capacity = capacity
        self.clock = clock
    }

    package var isActive: Bool { !traces.isEmpty }
    package var time: Timestamp { clock() }

    /// Starts or renews a trace, and takes its records. Returns nil if there are too many others.
    package func poll(_ id: String, _ filter: TraceFilter, at now: Instant) -> TracePage? {
        let renewed = Trace(id: id, filter: filter, expiry: now + TraceRecorder.lease)
        if let index = traces.firstIndex(where: { $0.id == id }) {
            defer { traces[index] = renewed }
            return traces[index].page
        }
        guard traces.count < TraceRecorder.tracesMax else { return nil }
        traces.append(renewed)
        var page = TracePage()
        page.started = true
        return page
    }

    package func stop(_ id: String) { traces.removeAll { $0.id == id } }
    package func expire(at now: Instant) { traces.removeAll { $0.expiry <= now } }

    /// False if no trace can want the room's messages, which then need not be decoded.
    package func covers(_ room: RoomName) -> Bool { traces.contains { $0.filter.covers(room) } }

    /// - Parameter user: that of `client`, which is only evaluated if the record is kept.
    package func record(
        _ step: TraceStep,
        _ subject: TraceSubject,
        user: [UInt8] = [],
        client: @autoclosure () -> TracedClient? = nil,
        isProblem: Bool = false,
        _ detail: @autoclosure () -> String
    ) {
        let isProblem = isProblem || step.isProblem
        for index in traces.indices where traces[index].filter.matches(subject, user: user, isProblem: isProblem) {
            guard traces[index].counts[step, default: 0] < capacity else {
                traces[index].page.skipped += 1
                continue
            }
            let client = client()
            let record = TraceRecord(
                time: clock(),
                node: node,
                step: step,
                isProblem: isProblem,
                correlationID: subject.message?.correlationID,
                messageID: subject.message?.messageID,
                room: subject.room?.description,
                user: TraceRecorder.field(user),
                client: TraceRecorder.field(client?.id),
                address: TraceRecorder.field(client?.address.utf8),
                via: TraceRecorder.field(client?.via.utf8),
                detail: TraceRecorder.field(detail().utf8) ?? ""
            )
            traces[index].counts[step, default: 0] += 1
            traces[index].page.records.append(record)
        }
    }

    private static func field(_ bytes: (some Collection<UInt8>)?) -> String? {
        bytes.flatMap { $0.isEmpty ? nil : String(decoding: $0.prefix(256), as: UTF8.self) }
    }
}
