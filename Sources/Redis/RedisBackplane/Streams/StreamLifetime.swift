import Primitives
import RESP
import Rooms

/// The commands that keep a stream's TTL in line with its room's retention.
///
/// A stream must outlive its newest message and its cursors. A node may not know of a cursor that another node has just
/// created, so it never lowers the TTL below the lifetime of cursors.
struct StreamLifetime {
    /// Stands in for PERSIST, which the documented ACL does not allow.
    private static let century: UInt64 = 100 * 365 * 86_400_000

    private let key: RESPArgument
    /// In milliseconds, like all durations here. 0 means unlimited.
    private let retention: UInt64

    init(key: [UInt8], retention: UInt64) {
        self.key = RESPArgument(key)
        self.retention = retention
    }

    /// How often the TTL of a stream in use is renewed. The TTL includes it, for the messages between two renewals.
    var renewalInterval: UInt64 { max(1000, retention / 8) }

    private func duration(hasCursors: Bool) -> UInt64 {
        retention == 0 ? Self.century : max(retention, hasCursors ? PartitionState.cursorIdle : 0) + renewalInterval
    }

    /// Gives a TTL to a stream that has none, and corrects one that was set under a much longer retention, or before
    /// the limit was removed.
    var opening: [RESPCommand] {
        guard retention > 0 else { return [renewal(hasCursors: false)] }
        return [
            RESPCommand("PEXPIRE", key, RESPArgument(duration(hasCursors: false)), "NX"),
            RESPCommand("PEXPIRE", key, RESPArgument(duration(hasCursors: true)), "LT"),
        ]
    }

    /// Extends the TTL of a stream that was last used `age` ago. A stream without a TTL does not get one.
    func renewal(hasCursors: Bool, age: UInt64 = 0) -> RESPCommand {
        let duration = duration(hasCursors: hasCursors)
        return RESPCommand("PEXPIRE", key, RESPArgument(duration - min(age, duration - 1)), "GT")
    }

    /// Sets the TTL unconditionally, which `WATCH` counts as a change.
    func touch(hasCursors: Bool) -> RESPCommand {
        RESPCommand("PEXPIRE", key, RESPArgument(duration(hasCursors: hasCursors)))
    }

    /// Empties a stream that has outlived all its messages. Returns nil for any other.
    func purge(_ stream: StreamHead, at now: Timestamp) -> RESPCommand? {
        guard retention > 0, let newest = stream.newest, now - min(now, newest.time) >= retention else { return nil }
        let first = StreamID(newest.id.milliseconds, newest.id.sequence &+ 1)
        return RESPCommand("XTRIM", key, "MINID", "=", RESPArgument(first.description))
    }
}
