import Primitives

/// What ACL LOG shows: refused commands and logins, newest first.
struct AccessLog: Sendable {
    struct Entry: Sendable {
        enum Reason: String {
            case command, key, channel, auth
        }

        enum Context: String {
            case toplevel, multi, lua
        }

        var reason: Reason
        var context: Context
        /// The command, key or channel.
        var object: [UInt8]
        var user: [UInt8]
        var client: String
        /// In milliseconds since 1970.
        var time: Timestamp
        var count = 1

        fileprivate func isLike(_ other: Entry) -> Bool {
            reason == other.reason && context == other.context && object == other.object
                && user == other.user && other.time < time + AccessLog.window
        }
    }

    private(set) var entries: [Entry] = []
    /// Only the newest entries of the last minute are compared, as in Redis.
    private static let compared = 10
    private static let window: Timestamp = 60_000

    /// A refusal that matches a recent entry increments that entry's count.
    mutating func add(_ entry: Entry, limit: Int) {
        var entry = entry
        if let known = entries.prefix(AccessLog.compared).firstIndex(where: { $0.isLike(entry) }) {
            entry.count += entries.remove(at: known).count
        }
        entries.insert(entry, at: 0)
        trim(to: limit)
    }

    mutating func trim(to limit: Int) { entries.removeLast(max(0, entries.count - limit)) }
    mutating func removeAll() { entries = [] }
}
