import FoundationEssentials
import JSON
import Logging

/// Writes each message as a JSON object on a line of its own, for programs that collect logs:
///
///     {"time":"2026-12-22T08:15:03.120Z","level":"notice","node":"n1","source":"Node","message":"node is up"}
///
/// Metadata keys that collide with these five fields get a trailing underscore.
package struct JSONLogHandler: LogHandler {
    private let label: String
    package var logLevel = Logger.Level.trace
    package var metadata: Logger.Metadata = [:]

    package init(label: String) { self.label = label }

    package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    package func log(event: LogEvent) {
        LogOutput.standardError.write(JSONLogHandler.line(event, label: label, metadata, at: Date()))
    }

    package static func line(_ event: LogEvent, label: String, _ metadata: Logger.Metadata, at time: Date) -> [UInt8] {
        let format = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
        var members = [
            ("time", time.formatted(format)), ("level", event.level.rawValue), ("node", label),
            ("source", event.source), ("message", event.message.description),
        ]
        let details = metadata.merging(event.metadata ?? [:]) { $1 }
        for (name, value) in details.sorted(by: { $0.key < $1.key }) {
            members.append((members[..<5].contains { $0.0 == name } ? name + "_" : name, value.description))
        }
        let text = members.map { "\(json: $0.0):\(json: $0.1)" }.joined(separator: ",")
        return Array("{\(text)}\n".utf8)
    }
}
