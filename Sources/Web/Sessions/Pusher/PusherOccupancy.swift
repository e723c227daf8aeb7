import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms

/// Turns the messages of the lifecycle room into the channel events of one Pusher app's webhook. A `RoomForwarder`
/// delivers the events. Confined to the edge's thread.
///
/// When the app's `room_prefix` changes, the receiver's list of occupied channels must be corrected. The lifecycle
/// room's table therefore has a row for each prefix under which events may have been sent. If the app's only row is
/// that of this node's prefix, the node can send at once. Otherwise, it takes three steps:
///
/// 1. *Adopt* its own prefix, by writing that prefix's row.
/// 2. Report the channels under all other prefixes as vacated. These events are not stored in the room. Instead,
///    `annotate` adds them to one lifecycle message as the forwarder sends it.
/// 3. *Release* those prefixes, by removing their rows.
///
/// After a crash, the room's next owner starts over from the rows. They are `Bookkeeping`, which no reader gets.
package final class PusherOccupancy {
    private enum State {
        /// Another shard or node owns the room, or this one has yet to look at the rows, as after a change of prefix.
        case idle
        /// Waits until the table shows the row that this node has written. A row at or below the offset `beyond` is
        /// left from an earlier adoption, and does not count.
        case adopting(beyond: UInt64, nextWrite: Instant)
        /// Step 2: waits until the forwarder is done with the message at `Change.offset`.
        case changing(Change)
        /// Repeats the removal of the former prefixes' rows until they are gone, because a busy node may refuse it.
        case releasing([Row], nextWrite: Instant)
        case steady
    }

    /// A switch from the former prefixes to this node's.
    private struct Change {
        /// The offset of the last message to which the former prefixes apply. `annotate` adds `events` to that message.
        let offset: UInt64
        let formerRows: [Row]
        /// The events for the channels that were occupied at `offset`. They report first the channels under the former
        /// prefixes as vacated, and then those under the new prefix as occupied.
        let events: [PusherWebhookEvent]
    }

    private typealias Row = (prefix: [UInt8], offset: UInt64)

    /// The name of the JSON member in which `annotate` adds the app's events to a lifecycle message.
    private static let member = "pusher_events"
    /// How long to wait before repeating a write whose effect the table does not show yet.
    private static let writePause = Interval.seconds(2)

    /// A reload replaces these settings. `prefix` follows at the next tick.
    package var app: PusherApp.Settings
    private var prefix: [UInt8]
    private let room: RoomName
    private let edge: ClientEdge
    /// Returns nil unless this shard owns `room`.
    private let table: () -> LifecycleTable?
    /// The common start of the keys of the app's rows. Each key continues with a room prefix.
    private let keyStart: [UInt8]
    private var state = State.idle

    package init(_ app: PusherApp.Settings, room: RoomName, _ edge: ClientEdge, table: @escaping () -> LifecycleTable?)
    {
        self.app = app
        self.room = room
        self.edge = edge
        self.table = table
        prefix = app.roomPrefix
        keyStart = Bookkeeping.keyStart + Array("\(app.id)\t".utf8)
    }

    package func configure(_ settings: inout RoomForwarder.Settings) {
        settings.rewrite = annotate
        // The events of a change usually belong to the message that adopts the prefix.
        settings.takesBookkeeping = true
        // Stop the forwarder as soon as this shard no longer owns the room, when `table()` is nil. Otherwise it could
        // acknowledge the message to which the new owner adds the events of a prefix change. Those events are not
        // stored in the room, and would never be sent.
        settings.mayTake = { [table] offset in table()?.lastOffset ?? 0 >= offset }
    }

    /// Advances the state and ticks the forwarder, which may send only once the prefix is adopted. Call this instead of
    /// the forwarder's own `tick`.
    package func tick(_ forwarder: RoomForwarder, isOwner: Bool) {
        if isOwner, prefix == app.roomPrefix {
            advance(forwarder)
        } else {
            state = .idle
            prefix = app.roomPrefix
        }
        switch state {
        case .idle, .adopting: forwarder.tick(isOwner: false)
        case .changing, .releasing, .steady: forwarder.tick(isOwner: true)
        }
    }

    private func advance(_ forwarder: RoomForwarder) {
        switch state {
        case .idle:
            guard let table = table() else { return }
            if rows(in: table).map(\.prefix) == [prefix] { state = .steady } else { adopt(beyond: table.lastOffset) }
        case .adopting(let offset, let nextWrite):
            guard let table = table() else { return }
            let rows = rows(in: table)
            if rows.contains(where: { $0.prefix == prefix && $0.offset > offset }) {
                state = .changing(change(from: rows.filter { $0.prefix != prefix }, table))
            } else if nextWrite <= edge.context.loop.now {
                forwarder.warn("it waits until \(room) takes a write that records the app's room_prefix")
                adopt(beyond: offset)
            }
        case .changing(let change):
            guard forwarder.settledOffset >= change.offset else { return }
            release(change.formerRows)
        case .releasing(let former, let nextWrite):
            guard nextWrite <= edge.context.loop.now, let table = table() else { return }
            release(rows(in: table).filter { row in former.contains { $0 == row } })
        case .steady: break
        }
    }

    private func change(from former: [Row], _ table: LifecycleTable) -> Change {
        let rooms = former.isEmpty ? [] : table.occupiedRooms()
        // The table lists each user of a presence channel as a room of its own: `presence-a#ann` for Ann in the channel
        // `presence-a`. `rooms` is sorted, so in reverse, Ann's `member_removed` comes before the `channel_vacated`.
        let ends = former.flatMap { row in
            rooms.reversed().compactMap { PusherWebhookEvent(room: $0, isOccupied: false, roomPrefix: row.prefix) }
        }
        // Rooms under the new prefix may be occupied already, by clients of nodes that switched to it earlier.
        let beginnings = rooms.compactMap { PusherWebhookEvent(room: $0, isOccupied: true, roomPrefix: prefix) }
        return Change(offset: table.lastOffset, formerRows: former, events: ends + beginnings)
    }

    // MARK: The app's rows

    private func rows(in table: LifecycleTable) -> [Row] {
        var found: [Row] = []
        while let row = table.rows.page(after: key(found.last?.prefix)[...], limit: 1, bytes: 0, at: 0).publications
            .first,
            let key = MessageBody.key(of: row.body), key.starts(with: keyStart)
        {
            found.append((Array(key.dropFirst(keyStart.count).dropLast()), row.offset))
        }
        return found
    }

    /// The key of a prefix's row, or `keyStart` for nil. The final tab keeps an empty prefix apart from `keyStart`.
    private func key(_ prefix: [UInt8]?) -> [UInt8] { keyStart + (prefix.map { $0 + "\t".utf8 } ?? []) }

    /// Writes the row of this node's prefix, even if it exists. That changes the row's offset, so a former owner's late
    /// `release`, which requires the old offset, cannot remove the row.
    private func adopt(beyond offset: UInt64) {
        var message = MessageBody(payload: event("prefix_adopted", prefix))
        message.key = key(prefix)
        write(message, TableTerms([]))
        state = .adopting(beyond: offset, nextWrite: edge.context.loop.now + PusherOccupancy.writePause)
    }

    /// Removes the rows of former prefixes. If the room's owner changes before they are gone, the next owner sends the
    /// events of the prefix change again.
    private func release(_ rows: [Row]) {
        for row in rows {
            let message = MessageBody(removing: key(row.prefix), payload: event("prefix_released", row.prefix))
            write(message, TableTerms([.unchanged(key(row.prefix), offset: row.offset)]))
        }
        state = rows.isEmpty ? .steady : .releasing(rows, nextWrite: edge.context.loop.now + PusherOccupancy.writePause)
    }

    private func event(_ name: String, _ prefix: [UInt8]) -> ArraySlice<UInt8> {
        let text = String(decoding: prefix, as: UTF8.self)
        return ArraySlice(#"{"event":"\#(name)","app":\#(json: app.id),"room_prefix":\#(json: text)}"#.utf8)
    }

    private func write(_ message: MessageBody, _ terms: TableTerms) {
        edge.rooms.change(.nobody, RoomPass(exempt: .webhook, room), PublishCommand(room, message, terms))
        // Tells the event loop that the broker has new work to finish in this turn.
        edge.noteBrokerCall()
    }

    // MARK: Events

    /// Returns a lifecycle message with the app's events added as a JSON member, so that a dead letter of the message
    /// keeps them. Nil if the message causes no events.
    private func annotate(_ message: ArraySlice<UInt8>, at offset: UInt64) -> ArraySlice<UInt8>? {
        var prefixes = [prefix]
        var ofChange = [PusherWebhookEvent]()
        if case .changing(let change) = state, offset <= change.offset {
            prefixes += change.formerRows.map(\.prefix)
            if offset == change.offset { ofChange = change.events }
        }
        let own = prefixes.compactMap { PusherWebhookEvent(lifecycle: Array(message), roomPrefix: $0) }
        let events = (own + ofChange).filter { app.webhookEvents.contains($0.name) }.map(\.json)
        guard !events.isEmpty else { return nil }
        var annotated = Array(message.dropLast()) + #","\#(PusherOccupancy.member)":["#.utf8
        annotated += events.joined(separator: [UInt8(ascii: ",")])
        return (annotated + "]}".utf8)[...]
    }

    /// Returns the events that `annotate` has added to a forwarded message. Dead letters written by version 0.5.0 lack
    /// them, so their event is derived from the message, under the app's current prefix.
    package static func events(in message: [UInt8], of app: PusherApp.Settings) -> [[UInt8]] {
        if let events = (try? JSONMembers(message))?.valueTexts(member) { return events }
        let event = PusherWebhookEvent(lifecycle: message, roomPrefix: app.roomPrefix)
        return event.flatMap { app.webhookEvents.contains($0.name) ? [$0.json] : nil } ?? []
    }
}
