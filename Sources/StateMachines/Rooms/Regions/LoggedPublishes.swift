import Primitives

/// The publishes of a log entry, for inspection. They include those that the partition has refused or deduplicated.
package struct LoggedPublishes {
    package private(set) var time: Timestamp = 0
    package private(set) var commands: [PublishCommand] = []

    package init(entry: [UInt8]) throws {
        try entry.withUnsafeBytes { raw in
            var reader = CommandReader(raw, entry)
            time = try reader.readTimestamp()
            while let message = try reader.next() {
                if case .publish(_, let command) = message { commands.append(command) }
            }
        }
    }
}
