import Primitives

/// The rows that nodes keep in the lifecycle room for their own use: the `room_prefix` of each Pusher app's webhook.
///
/// They must be ordered with the room's events, so they take offsets like any message, but no reader gets them. They
/// are recognized by their key and their event together, so that those of a former lifecycle room stay hidden too.
package enum Bookkeeping {
    package static let keyStart = Array("prefix\t".utf8)
    /// Begins both `prefix_adopted` and `prefix_released`.
    private static let payloadStart = Array(#"{"event":"prefix_"#.utf8)

    package static func includes(key: some Sequence<UInt8>, payload: some Sequence<UInt8>) -> Bool {
        key.starts(with: keyStart) && payload.starts(with: payloadStart)
    }

    fileprivate static func includes(_ body: ArraySlice<UInt8>) -> Bool {
        guard let key = MessageBody.key(of: body), key.starts(with: keyStart) else { return false }
        return includes(key: key, payload: (try? MessageBody(decoding: body))?.payload ?? [])
    }

    /// The number of such rows in a table.
    static func count(in table: KeyedTable, at time: Timestamp) -> Int {
        guard table.hasKey(beginningWith: keyStart[...]) else { return 0 }
        let page = table.page(after: keyStart[...], limit: TableQuery.limitMax, bytes: .max, at: time)
        return page.publications.count { $0.isBookkeeping }
    }
}

extension Publication {
    package var isBookkeeping: Bool { MessageBody.isKeyed(body) && Bookkeeping.includes(body) }

    /// Whether subscribers skip the message.
    package func isWithheld(at now: Timestamp) -> Bool { isStale(at: now) || isBookkeeping }
}
