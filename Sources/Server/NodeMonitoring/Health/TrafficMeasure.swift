import ClientProtocol
import HTTP
import Primitives
import Tracing

/// A figure, such as publishes per minute, whose sudden change is worth an operator's look. `TrafficJudge` watches its
/// *level*: the increase per minute for a counter, and the average over a minute for a gauge.
struct TrafficMeasure: Sendable {
    /// The value of the label `kind` in the metrics `traffic_fell`, `traffic_rose` and `errors_rose`.
    let name: String
    /// What reports call the measure. `*` stands for the value of `label`.
    private let text: String
    /// The names of the metrics whose sum is the measure.
    let metrics: [String]
    /// A label of those metrics. Each of its values (a *detail*) is judged separately. Nil to judge only the total.
    let label: String?
    /// A fall is reported only if the usual level was at least this. Nil if falls are never reported.
    let minimumBeforeFall: Double?
    /// A rise is reported only if the new level is at least this. Nil if rises are never reported.
    let minimumAfterRise: Double?
    /// Whether the measure counts errors, so that a rise is reported as `errors_rose` instead of `traffic_rose`.
    private(set) var isError = false

    private init(
        _ name: String,
        _ text: String,
        _ metrics: String...,
        by label: String? = nil,
        minimumBeforeFall: Double? = nil,
        minimumAfterRise: Double? = nil
    ) {
        self.name = name
        self.text = text
        self.metrics = metrics
        self.label = label
        self.minimumBeforeFall = minimumBeforeFall
        self.minimumAfterRise = minimumAfterRise
    }

    private static func errors(_ name: String, _ text: String, _ metric: String, by label: String? = nil) -> Self {
        var measure = Self(name, text, metric, by: label, minimumAfterRise: 5)
        measure.isError = true
        return measure
    }

    /// Whether the metrics are counters, which are judged by their increase per minute instead of by their value.
    var isRate: Bool { metrics[0].hasSuffix("_total") || metrics[0].hasSuffix("_count") }

    /// The names of the measures that one busy room can change. An alert on one makes `BusyRoomWatch` find that room.
    static let ofRooms = ["publishes", "deliveries", "client_bytes"]

    /// Whether to judge this value of `label`. The close codes 1000 and 1001 are left out, because they are normal.
    func includes(_ detail: String) -> Bool { label != "code" || !["1000", "1001"].contains(detail) }

    /// Describes the measure for one value of `label`. An HTTP status or a close code is followed by its meaning.
    func text(_ detail: String) -> String {
        var meaning: String?
        if label == "status" { meaning = UInt16(detail).map { HTTPStatus($0).phrase } }
        if label == "code" { meaning = Disconnect.all.first { String($0.code) == detail }?.reason }
        if label == "code", detail == "1006" { meaning = "broken" }
        let value = label == "command" ? detail.uppercased() : PrintableText.of(detail)
        return text.replacing("*", with: value + (meaning.map { " (\($0))" } ?? ""))
    }

    static let all: [TrafficMeasure] = web + backends + redis + failures

    private static let web: [TrafficMeasure] = [
        Self("clients", "web clients", "active_sessions", minimumBeforeFall: 10, minimumAfterRise: 200),
        Self("role_clients", "web clients with the role *", "role_connections", by: "role", minimumBeforeFall: 10),
        Self("new_clients", "new web clients", "handshake_successes_total", minimumBeforeFall: 10),
        Self(
            "publishes",
            "publishes",
            "publishes_accepted_total",
            "publishes_best_effort_total",
            minimumBeforeFall: 20,
            minimumAfterRise: 600
        ),
        Self("deliveries", "messages with subscribers", "broadcasts_total", minimumBeforeFall: 20),
        Self(
            "namespace_deliveries",
            "deliveries in the namespace \"*\"",
            "namespace_message_latency_seconds_count",
            by: "namespace",
            minimumBeforeFall: 20,
            minimumAfterRise: 600
        ),
        Self("client_bytes", "bytes sent to web clients", "client_bytes_out_total", minimumAfterRise: 5e6),
        Self("acknowledgements", "acknowledgements of consumers", "acknowledged_total", minimumBeforeFall: 20),
        Self("replays", "messages replayed from history", "messages_replayed_total", minimumAfterRise: 600),
        Self("stored_bytes", "the bytes that rooms retain", "rooms_bytes", minimumBeforeFall: 1e4),
        Self("rooms", "stored rooms", "rooms", minimumAfterRise: 500),
        Self(
            "presence",
            "members of rooms with presence",
            "presence_members",
            minimumBeforeFall: 10,
            minimumAfterRise: 200
        ),
    ]

    private static let backends: [TrafficMeasure] = [
        Self("scheduled", "scheduled messages that fall due", "publishes_scheduled_total", minimumBeforeFall: 20),
        Self("pending_schedules", "pending scheduled messages", "scheduled_messages", minimumAfterRise: 200),
        Self("hook_calls", "calls of *", "hook_calls_total", by: "hook", minimumBeforeFall: 20, minimumAfterRise: 300),
        Self(
            "webhook_events",
            "events sent to webhook *",
            "webhook_receiver_events_total",
            by: "webhook",
            minimumBeforeFall: 20,
            minimumAfterRise: 600
        ),
        Self(
            "outbox_rows",
            "rows found in PostgreSQL outbox *",
            "postgres_outbox_rows_total",
            by: "outbox",
            minimumBeforeFall: 20,
            minimumAfterRise: 600
        ),
    ]

    private static let redis: [TrafficMeasure] = [
        Self(
            "redis_commands",
            "Redis * commands",
            "resp_command_calls_total",
            by: "command",
            minimumBeforeFall: 20,
            minimumAfterRise: 300
        ),
        Self("redis_connections", "new Redis connections", "resp_connections_total", minimumAfterRise: 300),
        Self("redis_bytes", "bytes sent to Redis clients", "resp_bytes_out_total", minimumAfterRise: 5e6),
        Self("redis_input", "bytes received from Redis clients", "resp_bytes_in_total", minimumAfterRise: 5e6),
        // A level is an average, so a minimum of 0.9 includes a single client that is there nearly all the time.
        Self("redis_workers", "Redis clients that wait for jobs", "blocked_clients", minimumBeforeFall: 0.9),
        Self("redis_subscribers", "Redis subscribers", "resp_subscribers", minimumBeforeFall: 0.9),
        Self("redis_deliveries", "messages to Redis subscribers", "resp_deliveries_total", minimumBeforeFall: 20),
        Self("keys", "Redis keys", "keys", minimumBeforeFall: 100, minimumAfterRise: 1000),
        Self("keys_memory", "the bytes in Redis keys", "keys_memory_bytes", minimumAfterRise: 1e7),
        Self("cache_hits", "reads that find their Redis key", "keys_hits_total", minimumBeforeFall: 60),
        Self("cache_misses", "reads that miss their Redis key", "keys_misses_total", minimumAfterRise: 300),
        Self("expiries", "Redis keys that expire", "keys_expired_total", minimumBeforeFall: 60, minimumAfterRise: 300),
        Self(
            "invalidations",
            "invalidated keys of the category *",
            "key_category_invalidated_total",
            by: "category",
            minimumBeforeFall: 20,
            minimumAfterRise: 300
        ),
    ]

    private static let failures: [TrafficMeasure] = [
        errors("refused_http", "HTTP requests refused with status *", "handshakes_refused_total", by: "status"),
        errors("closed_sessions", "sessions closed with code *", "connections_closed_total", by: "code"),
        errors("refused_requests", "requests refused by a policy (*)", "requests_refused_total", by: "reason"),
        errors("client_errors", "commands of web clients that get an error", "client_errors_total"),
        errors("invalid_calls", "invalid calls of the HTTP API", "api_calls_invalid_total"),
        errors("quota_refusals", "refusals for the quota *", "quota_refused_total", by: "kind"),
        errors("duplicates", "publishes dropped as duplicates", "publishes_duplicate_total"),
        errors("dropped_messages", "messages dropped for clients (*)", "messages_dropped_total", by: "reason"),
        errors("gaps", "gaps announced to subscribers", "gaps_announced_total"),
        errors("redeliveries", "redeliveries to consumers", "redeliveries_total"),
        errors("shed_publishes", "publishes shed because of overload", "publishes_shed_total"),
        errors("mesh_errors", "failed handshakes of the mesh", "mesh_handshakes_failed_total"),
        errors("gossip_errors", "discarded gossip packets (*)", "gossip_refused_total", by: "reason"),
        errors("tls_errors", "TLS handshakes with a rejected certificate", "tls_certificate_errors_total"),
        errors("hook_failures", "failed calls of *", "hook_failures_total", by: "hook"),
        errors("webhook_failures", "failed requests to webhook *", "webhook_receiver_failures_total", by: "webhook"),
        errors("outbox_errors", "errors of PostgreSQL outbox *", "postgres_outbox_errors_total", by: "outbox"),
        errors("redis_errors", "* errors of Redis commands", "resp_errors_total", by: "error"),
        errors("redis_refusals", "Redis clients refused or closed (*)", "resp_clients_refused_total", by: "reason"),
        errors("big_keys", "replies from big Redis keys", "resp_big_key_replies_total"),
        errors("evictions", "evicted Redis keys", "keys_evicted_total"),
    ]
}
