import Keys
import Primitives
import Rooms

/// The largest payloads that rooms accept from Redis clients, in bytes.
package struct MessageLimits: Sendable {
    /// Unless a namespace says otherwise, this much is accepted. Socket.IO adapters and Celery publish large messages.
    package static let leastDefault = 4 << 20

    /// Longest prefix first.
    private let rows: [(prefix: [UInt8], bytes: Int)]
    private let index: PrefixIndex
    private let other: Int
    /// Payloads up to this size need no lookup.
    private let smallest: Int

    /// - Parameters:
    ///   - prefixes: the limits of namespaces, by the prefix of their rooms.
    ///   - other: the limit of all other rooms.
    package init(_ prefixes: [(prefix: [UInt8], bytes: Int)] = [], other: Int = .max) {
        rows = prefixes.sorted { $0.prefix.count > $1.prefix.count }
        index = PrefixIndex(rows.map(\.prefix))
        self.other = other
        smallest = rows.reduce(other) { min($0, $1.bytes) }
    }

    /// Returns the room's limit if the payload exceeds it.
    func exceeded(by bytes: Int, in room: @autoclosure () -> RoomName) -> Int? {
        guard bytes > smallest else { return nil }
        let limit = limit(of: room().bytes)
        return bytes > limit ? limit : nil
    }

    private func limit(of room: ArraySlice<UInt8>) -> Int {
        index.longestMatch(of: room).map { rows[$0].bytes } ?? other
    }

    /// Returns the same limits keyed by channel name, because scripts do not know about rooms. Nil if there are none.
    func ofChannels(_ names: ChannelNames) -> ChannelLimits? {
        guard smallest < .max else { return nil }
        // They are logged with every script, so a namespace is omitted if the enclosing one has the same limit.
        let special = rows.filter { !$0.prefix.isEmpty && $0.bytes != limit(of: $0.prefix.dropLast()) }
        let start = names.prefix.isEmpty ? [] : names.start
        var found = special.map { ChannelLimits.Row(start + $0.prefix, isPrefix: true, bytes: $0.bytes) }
        if !names.prefix.isEmpty, !special.isEmpty {
            // The broadcast room maps to the channel `prefix`, not to the channel with its own name.
            let exceptions = [names.prefix, start + names.broadcastRoom.bytes].map {
                ChannelLimits.Row($0, isPrefix: false, bytes: limit(of: names.room(of: $0).bytes))
            }
            found = exceptions + found
        }
        return ChannelLimits(found + [ChannelLimits.Row([], isPrefix: true, bytes: limit(of: []))])
    }
}
