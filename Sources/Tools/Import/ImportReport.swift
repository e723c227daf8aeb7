import CommandKit
import EventLoops
import JSON
import Primitives
import RedisImport

/// The clock of an import.
enum ImportClock {
    /// Monotonic time in seconds.
    static var now: Double { Double(MonotonicClock.now().nanoseconds) / 1e9 }
}

/// Reports the progress and the result of an import.
final class ImportReport {
    /// What all feeds of an import have done.
    struct Tally {
        let keys: Int
        let commands: Int
        let refusals: [Refusals.Row]

        init(snapshots: [SnapshotWriter], commands: [CommandWriter]) {
            keys = snapshots.reduce(0) { $0 + $1.keys }
            self.commands = commands.reduce(0) { $0 + $1.commands }
            refusals = Refusals(merging: snapshots.map(\.refusals) + commands.map(\.refusals)).rows
        }
    }

    /// All bytes that the source has sent.
    var bytes = 0
    /// True if a file ends within a command or a transaction.
    var isTruncated = false
    /// After `finish`, whether everything was imported.
    private(set) var isComplete = false
    private let isJSON: Bool
    private let terminal: Terminal
    private let start = ImportClock.now
    private var last: (time: Double, bytes: Int, done: Int) = (ImportClock.now, 0, 0)
    private var lastLine = ImportClock.now
    private var wasReady = false
    /// The masters of a Redis Cluster.
    private var masters: [String] = []

    init(json: Bool) {
        isJSON = json
        terminal = Terminal(interactive: !json)
    }

    func note(_ text: String) { if !isJSON { terminal.line("-- \(text)") } }

    func noteCluster(masters: [String]) {
        self.masters = masters
        note("the source is a Redis Cluster with \(masters.count) masters: \(masters.joined(separator: ", "))")
    }

    /// Called once a second.
    func show(_ tally: Tally, isFollowing: Bool, isReady: Bool, behind: Int?) {
        let now = ImportClock.now
        let done = tally.keys + tally.commands
        let seconds = max(0.001, now - last.time)
        let rate = Int(Double(done - last.done) / seconds)
        let byteRate = Int(Double(bytes - last.bytes) / seconds)
        last = (now, bytes, done)
        let lag = behind.map(String.init) ?? "null"
        if isJSON {
            return Output.line(
                "{\"keys\":\(tally.keys),\"commands\":\(tally.commands),\"bytes\":\(bytes),"
                    + "\"per_second\":\(rate),\"lag_bytes\":\(lag),\"ready\":\(isReady)}"
            )
        }
        var text = "\(tally.keys) keys"
        if isFollowing { text += ", \(tally.commands) commands" }
        text += ", \(rate)/s, \(SizeText.short(byteRate))/s"
        if isFollowing, let behind { text += ", \(SizeText.short(behind)) behind" }
        terminal.setFooter([String(text.prefix(Terminal.columns - 1))])
        // Without a terminal, print a line every ten seconds.
        if !terminal.isInteractive, now - lastLine >= 10 {
            lastLine = now
            terminal.line(text)
        }
        if isReady, !wasReady { note("caught up: stop the writers, press Ctrl-C, and then move the clients here") }
        wasReady = wasReady || isReady
    }

    /// - Parameters:
    ///   - comparison: nil if the import has failed before it.
    ///   - lateWrites: the number of writes that the source has taken while the import was finishing.
    ///   - missing: the number of bytes that the source has written since the last imported command.
    func finish(
        _ tally: Tally,
        comparison: ComparisonResult? = nil,
        lateWrites: Int = 0,
        missing: Int = 0,
        failure: String? = nil
    ) {
        let problem = failure ?? comparison?.failure
        isComplete = problem == nil && missing == 0 && lateWrites == 0 && tally.refusals.isEmpty && !isTruncated
        let seconds = ((ImportClock.now - start) * 10).rounded() / 10
        if isJSON {
            let error = problem.map { #","error":\#(json: $0)"# } ?? ""
            let rows = tally.refusals.map {
                #"{"reason":\#(json: $0.reason),"count":\#($0.count),"example":\#(json: $0.example)}"#
            }
            let names = masters.map { "\(json: $0)" }.joined(separator: ",")
            return Output.line(
                "{\"keys\":\(tally.keys),\"commands\":\(tally.commands),\"bytes\":\(bytes),"
                    + "\"seconds\":\(seconds),\"complete\":\(isComplete),\"missing_bytes\":\(missing),"
                    + "\"late_writes\":\(lateWrites),\"masters\":[\(names)],"
                    + "\"not_taken\":[\(rows.joined(separator: ","))]\(comparison?.jsonMember ?? "")\(error)}"
            )
        }
        terminal.setFooter([])
        guard failure == nil else { return }
        let origin = masters.isEmpty ? "" : " from \(masters.count) masters"
        Output.line("\(tally.keys) keys and \(tally.commands) commands\(origin) in \(seconds) s")
        for line in comparison?.lines ?? [] { Output.line(line) }
        for row in tally.refusals {
            let example = row.example.isEmpty ? "" : ", for example \(row.example)"
            Output.line("not imported: \(row.reason), \(row.count) times\(example)")
        }
        if isTruncated { Output.line("the file ends within a command or a transaction, which was left out") }
        if lateWrites > 0 {
            Output.line(
                "the source's writers have not stopped, and what they write from now on is not imported: "
                    + "stop them, and import again with --replace"
            )
        }
        if missing > 0 {
            Output.line("the source has written \(missing) bytes since then, which were not imported")
        } else if isComplete {
            Output.line("everything that the source has sent was imported")
        }
    }
}
