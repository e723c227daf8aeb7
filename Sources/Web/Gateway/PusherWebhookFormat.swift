import ClientProtocol
import JSON
import Primitives
import Sessions

/// Writes and signs the requests of a webhook as Pusher does.
package struct PusherWebhookFormat: Sendable {
    /// The point at which the app's channels move to another `room_prefix`.
    private struct PrefixChange {
        /// The last offset of the lifecycle room to which the former prefixes apply.
        let offset: UInt64
        let formerPrefixes: [[UInt8]]
        /// They lead from the rooms that were then occupied under the former prefixes to those under the new one.
        let events: [[UInt8]]
    }

    private let app: PusherApp.Settings
    private let secrets: PusherSecrets
    private let readsLifecycle: Bool
    private var change: PrefixChange?

    /// - Parameter readsLifecycle: false for the app's own webhook room, whose messages need no translation.
    package init(_ app: PusherApp.Settings, _ secrets: PusherSecrets, readsLifecycle: Bool) {
        self.app = app
        self.secrets = secrets
        self.readsLifecycle = readsLifecycle
    }

    /// Nil if the prefix has no bearing on the events.
    package var roomPrefix: [UInt8]? { readsLifecycle ? app.roomPrefix : nil }
    /// The last offset to which a former prefix applies. The next message carries the events of the change.
    package var lastChange: UInt64? { change?.offset }

    /// Takes over the change of the format before a reload, whose events may not have been delivered yet.
    package mutating func keepChange(of former: PusherWebhookFormat?) { change = former?.change }

    /// Has the app hear that the channels of its former rooms are vacated, and then which of its new ones are occupied.
    /// Other nodes may have used the new prefix earlier.
    ///
    /// - Parameter rooms: those that are occupied at `offset` of the lifecycle room, in ascending order.
    package mutating func changePrefix(from former: [[UInt8]], rooms: [[UInt8]], at offset: UInt64) {
        let ends = former.flatMap { prefix in
            rooms.reversed().compactMap { PusherWebhookEvent(room: $0, isOccupied: false, roomPrefix: prefix) }
        }
        let beginnings = rooms.compactMap { PusherWebhookEvent(room: $0, isOccupied: true, roomPrefix: app.roomPrefix) }
        let events = (ends + beginnings).filter { app.webhookEvents.contains($0.name) }.map(\.json)
        change = PrefixChange(offset: offset, formerPrefixes: former, events: events)
    }

    /// Returns what the app gets for a message of the room.
    package func events(for message: [UInt8], at offset: UInt64) -> [[UInt8]] {
        guard readsLifecycle else { return [message] }
        var prefixes = [app.roomPrefix]
        var events: [[UInt8]] = []
        if let change, offset <= change.offset { prefixes += change.formerPrefixes }
        if let change, offset == change.offset + 1 { events = change.events }
        let own = prefixes.compactMap { PusherWebhookEvent(lifecycle: message, roomPrefix: $0) }
        return events + own.filter { app.webhookEvents.contains($0.name) }.map(\.json)
    }

    /// Erased events are left out.
    func translate(_ batch: [ForwardedEvent]) -> [[UInt8]] {
        batch.flatMap { event in
            (try? JSONMembers(event.json))?.valueText("data").map { events(for: $0, at: event.offset) } ?? []
        }
    }

    /// Libraries refuse a webhook whose `time_ms` is old, so each attempt has its own.
    func request(for events: [[UInt8]], at now: Timestamp) throws -> (headers: HTTPHeaders, body: [UInt8]) {
        let body = PusherWebhookEvent.body(of: events, sentAt: now)
        return ([("X-Pusher-Key", app.key), ("X-Pusher-Signature", try secrets.signature(of: body))], body)
    }
}
