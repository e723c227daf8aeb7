import CommandKit
import EventLoops
import JSON
import Primitives
import RESP
import RedisImport

/// The clock of an import.
enum ImportClock {
    /// Monotonic time in seconds.
    static var now: Double { Double(MonotonicClock.now().nanoseconds) / 1e9 }
}

/// Polls the source's replication offset over a separate connection.
final class ImportProbe {
    private let endpoint: RedisEndpoint
    private var client: BlockingRedisClient?
    /// Nil if the source does not report it.
    private(set) var offset: Int64?

    init(_ endpoint: RedisEndpoint) { self.endpoint = endpoint }

    func ask() {
        do throws(ImportSocketError) {
            if client == nil { client = try BlockingRedisClient(endpoint) }
            let text = try client?.ask([["INFO", "replication"].map { Array($0.utf8) }], seconds: 1)[0].text ?? ""
            let line = text.split(whereSeparator: \.isNewline).first { $0.hasPrefix("master_repl_offset:") }
            offset = line.flatMap { Int64($0.dropFirst("master_repl_offset:".count)) }
        } catch {
            client = nil
        }
    }

    /// Returns how much the source has written since `position`, or nil if that is not known.
    func bytesBehind(_ position: ReplicationPosition?) -> Int? {
        guard let offset, let position else { return nil }
        return max(0, Int(offset - position.offset))
    }
}

/// Reports the progress and the result of an import.
final class ImportReport {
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

    init(json: Bool) {
        isJSON = json
        terminal = Terminal(interactive: !json)
    }

    func note(_ text: String) { if !isJSON { terminal.line("-- \(text)") } }

    /// Called once a second.
    func show(_ snapshot: SnapshotWriter, _ commands: CommandWriter, isFollowing: Bool, isReady: Bool, behind: Int?) {
        let now = ImportClock.now
        let done = snapshot.keys + commands.commands
        let seconds = max(0.001, now - last.time)
        let rate = Int(Double(done - last.done) / seconds)
        let byteRate = Int(Double(bytes - last.bytes) / seconds)
        last = (now, bytes, done)
        let lag = behind.map(String.init) ?? "null"
        if isJSON {
            return Output.line(
                "{\"keys\":\(snapshot.keys),\"commands\":\(commands.commands),\"bytes\":\(bytes),"
                    + "\"per_second\":\(rate),\"lag_bytes\":\(lag),\"ready\":\(isReady)}"
            )
        }
        var text = "\(snapshot.keys) keys"
        if isFollowing { text += ", \(commands.commands) commands" }
        text += ", \(rate)/s, \(SizeText.short(byteRate))/s"
        if isFollowing, let behind { text += ", \(SizeText.short(behind)) behind" }
        terminal.setFooter([String(text.prefix(Terminal.columns - 1))])
        // Without a terminal, print a line every ten seconds.
        if !terminal.isInteractive, now - lastLine >= 10 {
            lastLine = now
            terminal.line(text)
        }
        if isReady, !wasReady { note("caught up: stop the writers, move the clients here, and press Ctrl-C") }
        wasReady = wasReady || isReady
    }

    /// `missing` is the number of bytes that the source has written since the last imported command.
    func finish(_ snapshot: SnapshotWriter, _ commands: CommandWriter, missing: Int, failure: String? = nil) {
        let refusals = snapshot.refusals.rows + commands.refusals.rows
        isComplete = failure == nil && missing == 0 && refusals.isEmpty && !isTruncated
        let seconds = ((ImportClock.now - start) * 10).rounded() / 10
        if isJSON {
            let error = failure.map { #","error":\#(json: $0)"# } ?? ""
            let rows = refusals.map {
                #"{"reason":\#(json: $0.reason),"count":\#($0.count),"example":\#(json: $0.example)}"#
            }
            return Output.line(
                "{\"keys\":\(snapshot.keys),\"commands\":\(commands.commands),\"bytes\":\(bytes),"
                    + "\"seconds\":\(seconds),\"complete\":\(isComplete),\"missing_bytes\":\(missing),"
                    + "\"not_taken\":[\(rows.joined(separator: ","))]\(error)}"
            )
        }
        terminal.setFooter([])
        guard failure == nil else { return }
        Output.line("\(snapshot.keys) keys and \(commands.commands) commands in \(seconds) s")
        for row in refusals {
            let example = row.example.isEmpty ? "" : ", for example \(row.example)"
            Output.line("not imported: \(row.reason), \(row.count) times\(example)")
        }
        if isTruncated { Output.line("the file ends within a command or a transaction, which was left out") }
        if missing > 0 {
            Output.line("the source has written \(missing) bytes since then, which were not imported")
        } else if isComplete {
            Output.line("everything that the source has sent was imported")
        }
    }
}
