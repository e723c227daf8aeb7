/// The alert conditions about web clients, backends and their messages.
///
/// In each `Condition`, `for:` and `window:` are in seconds, and `run:` is the command that shows the cause.
/// `events:` lists the kinds of events that may name the cause, which `vencejo status` then shows.
///
/// `.increase` and `.delta` cover one minute unless they have a `window:` (see `Signal`). With `offset:`, the window
/// ended that many seconds ago. As in PromQL, a comparison filters series and keeps their values, so
/// `x.above(a).above(b)` means that `x` exceeds both `a` and `b`. `on:` pairs the series that agree in the given label.
///
/// `seconds` and `ratio` return the configured value of an objective in `[slo]`. They are defined in `ConditionGroup`,
/// as are shared signals such as `degraded` and `failing`.
enum ClientConditions: ConditionGroup {
    static let all: [Condition] = [
        Condition(
            "LatencyHigh",
            .warning,
            "Messages in namespace {namespace} miss slo.message_p95 on {node}",
            when: .p95("namespace_message_latency_seconds").above(seconds("message_p95")),
            for: 120,
            run: ConditionCatalogue.busyRoomsCommand
        ),
        Condition(
            "HandshakesSlow",
            .warning,
            "Handshakes on {node} miss slo.handshake_p95",
            when: .p95("handshake_latency_seconds").above(seconds("handshake_p95")),
            for: 120,
            run: "vencejo trace --for 10s"
        ),
        Condition(
            "BroadcastSpike",
            .info,
            "Broadcasts on {node} have risen fivefold within two minutes",
            // A rise does not count in a node's first three minutes, or if the node has just gained many connections.
            when: .increase("broadcasts_total").above(6000)
                .above(.increase("broadcasts_total", offset: 120).above(0).times(5))
                .and(.metric("process_uptime_seconds").above(180))
                .unless(.delta("active_connections", window: 180).above(10).above(connections.times(0.2))),
            for: 30,
            run: ConditionCatalogue.busyRoomsCommand
        ),

        Condition(
            "RequestsRefused",
            .warning,
            "Node {node} refuses more requests than slo.error_ratio allows",
            when: refusing,
            for: 120,
            run: "vencejo events --kind refusals"
        ),
        Condition(
            "ClientErrorsHigh",
            .warning,
            "More than 5% of the commands of clients at {node} get an error",
            when: .increase("client_errors_total").above(5).above(.increase("messages_received_total").times(0.05))
                .unless(refusing.or(degraded).or(failing).or(hookFailing)),
            for: 90,
            run: "vencejo events --kind errors"
        ),
        Condition(
            "PublishesDuplicated",
            .warning,
            "Many publishes at {node} reuse an idempotency key or a sequence number, and are not delivered",
            when: .increase("publishes_duplicate_total").above(20).above(
                .increase("publishes_accepted_total").times(0.25)
            ),
            for: 120,
            run: "vencejo trace --problems --for 10s"
        ),
        Condition(
            "RequestsFailing",
            .warning,
            "More requests at {node} fail than slo.error_ratio allows ({reason})",
            when: .increase("requests_failed_total").above(5)
                .above(.increase("requests_served_total").times(ratio("errors")))
                .unless(degraded.or(failing).or(diskFull).or(redisDown)),
            for: 90,
            run: "vencejo status",
            events: ["refusals", "redis"]
        ),
        Condition(
            "CredentialsRefused",
            .warning,
            "Node {node} refuses most credentials of the kind {kind}",
            when: .increase("credentials_refused_total").above(5)
                .above(.increase("credentials_accepted_total"), on: "kind"),
            for: 90,
            run: "vencejo status",
            events: ["refusals"]
        ),
        Condition(
            "ClientsRefused",
            .warning,
            "Node {node} turns new clients away ({reason})",
            when: .metric("clients_turned_away").above(0).unless(failing),
            for: 60,
            run: "vencejo status",
            events: ["refusals"]
        ),
        Condition(
            "HookFailing",
            .warning,
            "Most calls of {node} to {hook} fail",
            when: hookFailing,
            for: 90,
            run: "vencejo events --kind refusals"
        ),
        Condition(
            "HookSlow",
            .warning,
            "Calls of {node} to {hook} take more than half a second on average",
            when: .increase("hook_seconds_total").above(1).above(.increase("hook_calls_total").times(0.5), on: "hook")
                .unless(hookFailing, on: "hook"),
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "ConsumersStalled",
            .info,
            "Named consumers of the rooms of {node} exceed slo.consumer_idle",
            when: .metric("consumers_stalled").above(0),
            for: 60,
            run: "vencejo status",
            events: ["errors"]
        ),
        Condition(
            "ConsumersLoseMessages",
            .warning,
            "Named consumers at {node} lose messages to retention",
            when: .increase("consumer_missed_total", window: 300).above(0),
            for: 0,
            run: "vencejo events --kind gaps"
        ),
        Condition(
            "RecoveriesFailing",
            .info,
            "Most clients that reconnect to {node} cannot get all the messages that they missed",
            when: .increase("recoveries_total", ["result": ["incomplete"]]).above(5)
                .above(.increase("recoveries_total", ["result": ["complete"]])),
            for: 90,
            run: "vencejo events --kind missed_messages"
        ),
        Condition(
            "DeadLettersGrowing",
            .warning,
            "Consumers or webhooks at {node} keep giving up on messages",
            when: .increase("dead_letters_total").above(0).or(.increase("webhook_dead_letters_total").above(0)),
            for: 120,
            run: "vencejo events --kind dead_letters --kind webhook"
        ),
        Condition(
            "ReconnectStorm",
            .warning,
            "Node {node} loses and regains more than half of its connections every minute",
            when: storm,
            for: 90,
            run: "vencejo events --kind reconnects",
            events: ["refusals"]
        ),
        Condition(
            "ChurnHigh",
            .info,
            "Clients of {node} come and go faster than slo.churn_ratio allows",
            when: .metric("connection_churn_rate").above(ratio("churn"))
                .and(.increase("handshake_attempts_total").above(20)).unless(storm),
            for: 180,
            run: "vencejo trace --problems --for 10s",
            events: ["reconnects", "refusals"]
        ),
        Condition(
            "SlowClients",
            .info,
            "Some clients of {node} cannot keep up with their messages",
            when: .metric("congested_sessions").summed(over: "profile").above(0)
                .or(.increase("reconnects_total", ["cause": ["slow"]], window: 300).summed(over: "cause").above(0))
                .or(slowRedisClients)
                .unless(socketsUnhealthy),
            for: 60,
            run: "vencejo events --kind slow_clients"
        ),
        Condition(
            "MessagesDropped",
            .warning,
            "Node {node} drops messages for its clients ({reason})",
            when: .increase("messages_dropped_total", ["reason": ["size", "overload"]]).summed(over: "class").above(0)
                .or(.increase("resp_clients_refused_total", ["reason": ["slow"]]).above(0)),
            for: 120,
            run: "vencejo trace --problems --for 10s",
            events: ["slow_clients"]
        ),
        Condition(
            "SocketsUnhealthy",
            .critical,
            "Node {node} fails the {check} check of /health/socket",
            when: socketsUnhealthy,
            for: 60,
            run: "vencejo clients --sort lag",
            events: ["slow_clients"]
        ),
        Condition(
            "SendErrors",
            .warning,
            "More writes to clients of {node} fail than slo.send_error_ratio allows",
            when: .increase("send_errors_total").above(5)
                .above(.increase("messages_sent_total").times(ratio("send_errors"))),
            for: 90,
            run: "vencejo trace --problems --for 10s",
            events: ["reconnects"]
        ),
        Condition(
            "WebhookFailing",
            .warning,
            "Webhook {webhook} cannot deliver its events",
            when: .increase("webhook_receiver_failures_total").above(0).or(
                .metric("webhook_receiver_backlog_bytes").above(0)
            )
            .unless(.increase("webhook_receiver_events_total").above(0), on: "webhook")
            .or(.increase("webhook_receiver_missed_total", window: 300).above(0)),
            for: 90,
            run: "vencejo events --kind webhook"
        ),
        Condition(
            "WebhookLagging",
            .warning,
            "The receiver of webhook {webhook} is too slow, so its backlog keeps growing",
            when: .delta("webhook_receiver_backlog_bytes").above(1024).and(
                .increase("webhook_receiver_events_total").above(0),
                on: "webhook"
            ),
            for: 180,
            run: "vencejo status",
            events: ["webhook"]
        ),
        Condition(
            "PostgresOutboxStalled",
            .critical,
            "PostgreSQL outbox {outbox} is more than 30 seconds behind",
            when: .metric("postgres_outbox_lag_seconds").above(30),
            for: 60,
            run: "vencejo events --kind outbox"
        ),
        Condition(
            "PostgresOutboxShared",
            .critical,
            "Something outside this cluster reads PostgreSQL outbox {outbox} too",
            when: .metric("postgres_outbox_shared").above(0),
            for: 0,
            run: "vencejo events --kind outbox"
        ),
        Condition(
            "PostgresOutboxRowsFailed",
            .warning,
            "PostgreSQL outbox {outbox} had rows that can never be published",
            when: .increase("postgres_outbox_failed_rows_total", window: 300).above(0),
            for: 0,
            run: "vencejo rooms"
        ),
    ]
}
