import CommandKit
import JSON
import RedisImport

/// Runs `vencejo export --follow`, which keeps copying a cluster's changed keys to a Redis server. The work is done by
/// a `FollowRun`, on a thread of its own.
package enum FollowJob {
    /// Returns whether the export ended without a failure, with the cluster and `target` equal. SIGINT, SIGTERM and
    /// SIGHUP tell the export to finish.
    ///
    /// - Parameter replaces: accept a target that already has keys or function libraries of its own (`--replace`).
    package static func run(from endpoints: [RedisEndpoint], to target: RedisEndpoint, replaces: Bool, isJSON: Bool)
        async -> Bool
    {
        let stop = ImportStop()
        let signals = stop.listen()
        defer { signals.cancel() }
        return await withCheckedContinuation { continuation in
            BackgroundThread.detach {
                let report = FollowReport(json: isJSON)
                var failure: String?
                do throws(FollowFailure) {
                    let isEqual = try FollowRun(from: endpoints, to: target, replaces: replaces, stop, report).run()
                    if !isEqual { failure = "it was stopped before both sides were equal" }
                } catch {
                    switch error {
                    case .fatal(let reason), .interrupted(let reason): failure = reason
                    }
                }
                report.finish(failure: failure)
                continuation.resume(returning: failure == nil)
            }
        }
    }
}

/// Reports the progress and the result of `vencejo export --follow`.
final class FollowReport {
    /// The number of copies so far. A key that was copied twice counts twice.
    var copied = 0
    /// The result of the last comparison, as long as nobody has written since.
    var comparison: ComparisonResult?
    private let isJSON: Bool
    private let terminal: Terminal
    /// When a line of progress was last printed. Output that is not interactive gets one every 10 seconds.
    private var lastLine = ImportClock.now
    private var wasEqual = false

    init(json: Bool) {
        isJSON = json
        terminal = Terminal(interactive: !json)
    }

    func note(_ text: String) { if isJSON { Output.error("vencejo: \(text)") } else { terminal.line("-- \(text)") } }

    /// Shows the progress, and tells the user when the cluster and the target have become equal.
    ///
    /// - Parameters:
    ///   - waiting: the number of keys that are queued for copying.
    ///   - lag: for how many seconds the oldest of those keys has waited.
    ///   - isScanningAllKeys: the export is still going through all keys, rather than only the changed ones.
    func show(waiting: Int, lag: Double, isScanningAllKeys: Bool, isComparing: Bool, isEqual: Bool) {
        let milliseconds = Int(lag * 1000)
        if isJSON {
            return Output.line(
                #"{"copied":\#(copied),"waiting":\#(waiting),"lag_ms":\#(milliseconds),"#
                    + #""in_pass":\#(isScanningAllKeys),"equal":\#(isEqual)}"#
            )
        }
        let state = isComparing ? "comparing" : isEqual ? "equal" : "\(milliseconds) ms behind"
        let text = "\(copied) keys copied, \(waiting) waiting, \(isScanningAllKeys ? "going through all keys" : state)"
        terminal.setFooter([String(text.prefix(Terminal.columns - 1))])
        if !terminal.isInteractive, ImportClock.now - lastLine >= 10 {
            lastLine = ImportClock.now
            terminal.line(text)
        }
        if isEqual, !wasEqual { note("both sides are equal: if the writers have stopped, press Ctrl-C and move them") }
        wasEqual = isEqual
    }

    func finish(failure: String?) {
        terminal.setFooter([])
        if isJSON {
            let error = failure.map { #","error":\#(json: $0)"# } ?? ""
            let compared = comparison?.jsonMember ?? ""
            Output.line(#"{"copied":\#(copied),"complete":\#(failure == nil)\#(compared)\#(error)}"#)
        } else {
            for line in comparison?.lines ?? [] { Output.line(line) }
            if failure == nil { Output.line("both sides are equal, after \(copied) copies of keys") }
        }
        if let failure { Output.error("vencejo: the export failed: \(failure)") }
    }
}
