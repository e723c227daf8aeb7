import Admin
import AdminClient
import CommandKit
import Primitives
import Tracing

/// The log of `vencejo dev --verbose`: a trace of everything, without the steps inside the node that went well.
struct ActivityLog: Sendable {
    private static let pollInterval = Duration.milliseconds(100)
    private static let innerSteps: Set<TraceStep> = [.confirmed, .fanout, .sent]

    let admin: AdminClient
    /// Its messages would repeat each connection and subscription.
    let lifecycleRoom: String
    let descriptor: Int32

    /// Prints what has happened since the last call. The first one starts the trace.
    func poll() async {
        guard let body = try? await admin.body(of: "GET", "/trace?id=dev", timeout: .seconds(2)),
            let page = try? AdminJSON.decode(TracePage.self, from: body)
        else { return }
        let style = Style(for: descriptor)
        for record in page.records where record.isProblem || isOfInterest(record) {
            Output.write(record.line(style) + "\n", to: descriptor)
        }
        if page.skipped > 0 { Output.write("\(page.skipped) more steps are not shown\n", to: descriptor) }
    }

    private func isOfInterest(_ record: TraceRecord) -> Bool {
        record.step == .committed ? record.room != lifecycleRoom : !ActivityLog.innerSteps.contains(record.step)
    }

    /// Polls until the task is cancelled.
    func follow() async {
        while (try? await Task.sleep(for: ActivityLog.pollInterval)) != nil { await poll() }
    }
}
