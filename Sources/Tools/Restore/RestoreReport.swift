import BackupEngine
import CommandKit
import EventLoops
import JSON
import Primitives
import Rooms

/// Reports what a restore has done: line by line as it happens, or as one JSON object at the end.
struct RestoreReport {
    private let isJSON: Bool
    private(set) var members: [String] = []

    /// Starts the report with the backup's age and contents.
    init(_ restored: NodeRestore.Report, isJSON: Bool) {
        self.isJSON = isJSON
        let (contents, time) = (restored.contents, UTCText.of(restored.time))
        let age = (max(WallClock.now(), restored.time) - restored.time) / 1000
        let kinds = StateKind.allCases.reduce("") { text, kind in
            text + (text.isEmpty ? "" : kind == .messages ? " with " : ", ")
                + "\(contents.count(of: kind)) \(kind.title)"
        }
        add(
            """
            The backup has the cluster "\(restored.cluster)" as of \(time), \(RestoreReport.span(age)) ago: \
            \(kinds), \(SizeText.short(restored.bytes)).
            """,
            [
                "cluster": restored.cluster, "as_of": time, "age_seconds": age, "backups": restored.backups,
                "groups": restored.groups, "bytes": restored.bytes, "expiring_keys": contents.expiringKeys,
            ]
        )
        for kind in StateKind.allCases { add(nil, [kind.rawValue: contents.count(of: kind)]) }
        for warning in restored.warnings { Output.error("vencejo: warning: \(warning)") }
        for group in contents.incomplete {
            Output.error("vencejo: warning: the oldest messages of \(group) are missing")
        }
    }

    /// Adds a line of text and the equivalent JSON fields. Values are strings, arrays of strings, numbers or booleans.
    mutating func add(_ line: String?, _ values: KeyValuePairs<String, any CustomStringConvertible>) {
        if !isJSON, let line { Output.line(line) }
        for (name, value) in values {
            let text =
                switch value {
                case let text as String: "\(json: text)"
                case let strings as [String]: "\(json: strings)"
                default: value.description
                }
            members.append("\"\(name)\":\(text)")
        }
    }

    /// Adds the messages that `--rooms` has restored.
    mutating func add(_ outcome: RoomRestore.Outcome, took: Interval) {
        let (messages, scheduled) = (outcome.messages, outcome.scheduled)
        var line = "\(messages.copied) messages restored in \(outcome.rooms) rooms"
        if messages.kept > 0 { line += ", \(messages.kept) were already present" }
        if outcome.expired > 0 { line += ", \(outcome.expired) have expired" }
        if outcome.erased > 0 { line += ", \(outcome.erased) erased since the backup" }
        if outcome.withheld > 0 { line += ", \(outcome.withheld) scheduled left out as possibly erased" }
        add(
            "\(line), in \(took.roundedSeconds) s.",
            [
                "rooms_back": outcome.rooms, "messages_back": messages.copied, "messages_back_already": messages.kept,
                "messages_expired": outcome.expired, "messages_refused": messages.failures,
                "messages_erased": outcome.erased, "messages_withheld": outcome.withheld, "rooms_ms": took.milliseconds,
            ]
        )
        add(
            scheduled.done == 0
                ? nil : "\(scheduled.copied) scheduled messages restored, \(scheduled.kept) were already present.",
            [
                "scheduled_back": scheduled.copied, "scheduled_left": scheduled.kept,
                "scheduled_refused": scheduled.failures,
            ]
        )
    }

    /// Adds what a new cluster lacks.
    mutating func addMissing(from restored: NodeRestore.Report) {
        let (time, records) = (UTCText.of(restored.time), UTCText.of(restored.recordsTime))
        add(
            """
            Missing: what was acknowledged after \(time), and changes of users and revocations\
            \(records == time ? " since then" : " after \(records)").
            Rooms start new epochs, so clients notice the gap. Named cursors resume from their backed-up positions.
            """,
            ["missing_after": time, "users_missing_after": records]
        )
    }

    func finish() { if isJSON { Output.line("{\(members.joined(separator: ","))}") } }

    private static func span(_ seconds: UInt64) -> String {
        switch seconds {
        case ..<120: "\(seconds) s"
        case ..<7200: "\(seconds / 60) min"
        default: "\(seconds / 3600) h"
        }
    }
}

extension Interval {
    /// Seconds rounded to one decimal, for display.
    var roundedSeconds: Double { (seconds * 10).rounded() / 10 }
}
