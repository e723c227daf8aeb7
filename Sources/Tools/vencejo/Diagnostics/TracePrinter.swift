import Admin
import CommandKit
import EventLoops
import Glibc
import Primitives
import Tracing

/// Merges the nodes' trace records on standard output, and reports every hole in the trace on standard error.
actor TracePrinter {
    /// How long a record waits for earlier ones from a node that is slow to answer.
    private static let holdTime = Interval.seconds(2)

    private let nodes: [String]
    private let duration: String
    private let json: Bool
    private let style = Style(for: STDOUT_FILENO)
    /// Whether each node's last poll succeeded.
    private var isTraced: [String: Bool] = [:]
    /// When each traced node's last answered poll was sent. It has reported everything up to then.
    private var polledAt: [String: Instant] = [:]
    private var held: [(record: TraceRecord, since: Instant)] = []
    private var isComplete = true
    private(set) var isStopped = false

    init(nodes: [String], duration: String, json: Bool) {
        self.nodes = nodes
        self.duration = duration
        self.json = json
    }

    func stop() { isStopped = true }

    func receive(_ result: Result<TracePage, EveryNode.Failure>, from node: String, polledAt start: Instant) {
        let now = MonotonicClock.now()
        let wasTraced = isTraced.updateValue((try? result.get()) != nil, forKey: node)
        polledAt[node] = isTraced[node] == true ? start : nil
        switch result {
        case .success(let page):
            held += page.records.map { ($0, now) }
            if wasTraced == false || wasTraced == true && page.started { reportHole("\(node) is traced again") }
            if page.skipped > 0 { Output.error("vencejo: \(node) skipped \(page.skipped) records: narrow the trace") }
        case .failure(let failure): if wasTraced != false { reportHole("\(node) is not traced: \(failure.reason)") }
        }
        if wasTraced == nil, isTraced.count == nodes.count { announceStart() }
        let reported = polledAt.values.min() ?? now
        let ripe = held.filter { $0.since <= reported || now - $0.since >= TracePrinter.holdTime }
        if let newest = ripe.map(\.record.time).max() { printRecords(upTo: newest) }
    }

    /// Prints the remaining records. Returns false if some node was not traced all the time.
    func finish() -> Bool {
        printRecords(upTo: .max)
        return isComplete
    }

    private func announceStart() {
        let traced = nodes.filter { isTraced[$0] == true }
        guard !traced.isEmpty else { return stop() }
        Output.error("Tracing on \(traced.joined(separator: ", ")) for \(duration). Press Ctrl-C to stop.")
    }

    private func reportHole(_ text: String) {
        isComplete = false
        Output.error("vencejo: \(text)")
    }

    private func printRecords(upTo time: Timestamp) {
        let due = TraceRecord.inOrder(held.map(\.record).filter { $0.time <= time })
        held.removeAll { $0.record.time <= time }
        for record in due { Output.line(json ? AdminJSON.encode(record) : record.line(style)) }
    }
}

extension TraceRecord {
    /// The record as a line for people.
    func line(_ style: Style) -> String {
        func padded(_ text: String) -> String { text + String(repeating: " ", count: max(0, 12 - text.count)) }
        let client = [user, via, address].compactMap { $0 }.joined(separator: " ")
        let id = step == .committed ? messageID.map { "id \($0)" } : nil
        let cells: [String?] = [
            TimeText.utc(time), node, padded(correlationID ?? "-"), padded(step.rawValue), room,
            client.isEmpty ? nil : "[\(client)]", detail, id,
        ]
        let text = PrintableText.of(cells.compactMap { $0 }.joined(separator: "  "))
        return isProblem ? style.paint(text, .red) : text
    }
}
