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

    /// The app, if its events come from a `PusherOccupancy`.
    package var occupancyApp: PusherApp.Settings? { readsLifecycle ? app : nil }

    /// Erased events are left out.
    func translate(_ batch: [ForwardedEvent]) -> [[UInt8]] {
        let messages = batch.compactMap { (try? JSONMembers($0.json))?.valueText("data") }
        return readsLifecycle ? messages.flatMap { PusherOccupancy.events(in: $0, of: app) } : messages
    }

    /// Libraries refuse a webhook whose `time_ms` is old, so each attempt has its own.
    func request(for events: [[UInt8]], at now: Timestamp) throws -> (headers: HTTPHeaders, body: [UInt8]) {
        let body = PusherWebhookEvent.body(of: events, sentAt: now)
        return ([("X-Pusher-Key", app.key), ("X-Pusher-Signature", try secrets.signature(of: body))], body)
    }
}
