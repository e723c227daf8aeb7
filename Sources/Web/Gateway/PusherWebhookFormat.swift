import ClientProtocol
import JSON
import Primitives
import Sessions

/// Writes and signs the requests of a webhook as Pusher does.
package struct PusherWebhookFormat: Sendable {
    private let app: PusherApp.Settings
    private let secrets: PusherSecrets
    private let readsLifecycle: Bool

    /// - Parameter readsLifecycle: false for the app's own webhook room, whose messages need no translation.
    package init(_ app: PusherApp.Settings, _ secrets: PusherSecrets, readsLifecycle: Bool) {
        self.app = app
        self.secrets = secrets
        self.readsLifecycle = readsLifecycle
    }

    /// Returns what the app gets for a message of the room, if anything.
    package func event(for message: [UInt8]) -> [UInt8]? {
        guard readsLifecycle else { return message }
        guard let event = PusherWebhookEvent(lifecycle: message, roomPrefix: app.roomPrefix) else { return nil }
        return app.webhookEvents.contains(event.name) ? event.json : nil
    }

    /// Erased events are left out.
    func translate(_ events: [ForwardedEvent]) -> [[UInt8]] {
        events.compactMap { (try? JSONMembers($0.json))?.valueText("data").flatMap(event) }
    }

    /// Libraries refuse a webhook whose `time_ms` is old, so each attempt has its own.
    func request(for events: [ForwardedEvent], at now: Timestamp) throws -> (headers: HTTPHeaders, body: [UInt8]) {
        let body = PusherWebhookEvent.body(of: translate(events), sentAt: now)
        return ([("X-Pusher-Key", app.key), ("X-Pusher-Signature", try secrets.signature(of: body))], body)
    }
}
