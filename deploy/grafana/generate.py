"""Writes the Grafana dashboards next to this file. With --check, fails if they are stale instead."""

import json
import sys
from pathlib import Path

SOURCE = {"type": "prometheus", "uid": "${datasource}"}


def series(name, *matchers):
    return name + "{" + ", ".join(['job="$job"', 'node=~"$node"', *matchers]) + "}"


def legend(labels, name):
    return " ".join(["{{%s}}" % label for label in labels.split(", ")] + [name]).strip()


def gauge(metric, by="node", name="", combine="sum"):
    return f"{combine} by ({by}) ({series(metric)})", legend(by, name)


def rate(metric, by="node", name=""):
    return f"sum by ({by}) (rate({series(metric)}[$__rate_interval]))", legend(by, name)


def percentiles(metric, by="node"):
    buckets, _ = rate(metric + "_bucket", by + ", le")
    return [(f"histogram_quantile(0.{rank}, {buckets})", legend(by, f"p{rank}")) for rank in (95, 99)]


def objective(name, metric="slo_seconds"):
    return "min(%s)" % series(metric, f'objective="{name}"'), "objective"


def ratio(part, whole):
    return f"{part[0]} / {whole[0]}", part[1]


def redis(metric):
    """The built-in Redis server, and any server behind a redis_exporter."""
    return f"{series(metric)} or redis_{metric}", "{{job}} {{instance}}"


def total(metric):
    """The rate of all nodes together, which is 0 while none answers."""
    return f"(sum(rate({series(metric)}[$__rate_interval])) or vector(0))"


def with_baseline(query):
    return [(query, "now"), (query.replace("]", "] offset $baseline"), "baseline")]


OCCUPANCY = ratio(gauge("active_connections"), gauge("max_connections"))
# messages_sent_total would include pings and replies.
DELIVERIES = " + ".join(map(total, ["message_latency_seconds_count", "messages_replayed_total"]))
FAILED = total("requests_failed_total")
# A node serves if it answers, its partitions have owners, and it is not failing.
SERVING = (
    f"{series('partitions_degraded')} == 0 or {series('backplane_up')} == 1"
    f" and on (instance) {series('node_info', 'mode=' + json.dumps('redis'))}"
)
SERVERS = f"(count(count by (instance) ({SERVING}) unless on (instance) {series('node_failing')} > 0) or vector(0))"
STATE = f'({SERVERS} > bool 0) + ({SERVERS} >= bool (count(up{{job="$job"}}) or vector(1)))'
ALERTS = (
    'count by (alertname) (ALERTS{job="$job", alertstate="firing"}) or on () '
    'label_replace(vector(0), "alertname", "none", "", "")'
)
STATES = {"0": ("Down", "red"), "1": ("Degraded", "orange"), "2": ("Up", "green")}
# These panels show one number.
HEADLINES = ["State", "Nodes that answer", "Requests that fail", "Critical alerts"]

# Each panel is its title, its unit and its queries.
DASHBOARDS = {
    "overview": [
        ("State", "none", (STATE, "")),
        ("Nodes that answer", "none", ('sum(up{job="$job"}) or vector(0)', "")),
        ("Requests that fail", "percentunit",
         (f"{FAILED} / clamp_min({FAILED} + {total('requests_served_total')}, 1e-9)", "")),
        ("Critical alerts", "none",
         ('count(ALERTS{alertname=~"Vencejo.*", alertstate="firing", severity="critical"}) or vector(0)', "")),
        ("Firing alerts", "short", (ALERTS, "{{alertname}}")),
        ("Publishes and deliveries", "ops",
         (f"{total('publishes_accepted_total')} + {total('publishes_best_effort_total')}", "publishes"),
         (DELIVERIES, "deliveries"), (total("resp_deliveries_total"), "deliveries to Redis clients")),
        ("Failed requests", "ops", rate("requests_failed_total", "reason")),
        ("New clients", "ops", rate("handshake_successes_total", name="admitted"),
         rate("clients_refused_total", name="refused")),
        ("Links between nodes (1 is up)", "short", gauge("mesh_link_up", "node, peer")),
        ("Failed calls of hooks", "ops", rate("hook_failures_total", "hook")),
        ("Redis keys, of their limit", "percentunit", gauge("keys_memory_usage_ratio")),
        ("PostgreSQL outbox lag", "s", gauge("postgres_outbox_lag_seconds", "outbox", combine="max")),
    ],
    "connections": [
        ("Connections", "short", gauge("active_connections")),
        ("Sessions by transport", "short", gauge("active_sessions", "transport")),
        ("Connections by role", "short", gauge("role_connections", "role, node")),
        ("Largest rooms (needs admin.room_metrics)", "short", gauge("room_connections", "room")),
        ("Churn per minute", "percentunit", gauge("connection_churn_rate"), objective("churn", "slo_ratio")),
        ("Reconnects by cause", "ops", rate("reconnects_total", "cause")),
        ("Handshakes", "ops", rate("handshake_attempts_total", name="attempted"),
         rate("handshake_successes_total", name="succeeded")),
        ("Send errors and missed pongs", "ops", rate("send_errors_total", name="send errors"),
         rate("heartbeat_errors_total", "profile", "missed pongs")),
        ("Socket health (1 is healthy)", "short", gauge("socket_health", "node, check")),
        ("Outbound queues", "bytes", gauge("queue_size")),
        ("Clients that cannot keep up", "short", gauge("congested_sessions", "profile")),
        ("Dropped messages", "ops", rate("messages_dropped_total", "reason")),
    ],
    "latency": [
        ("Message latency by node", "s", *percentiles("message_latency_seconds"), objective("message_p95")),
        ("Broadcasts", "ops", rate("broadcasts_total")),
        ("Message latency by namespace", "s", *percentiles("namespace_message_latency_seconds", "namespace"),
         objective("message_p95")),
        ("Message size", "bytes", *percentiles("message_size_bytes")),
        ("Commits", "s", *percentiles("commit_latency_seconds")),
        ("Disk syncs", "s", *percentiles("log_sync_seconds")),
        ("Handshakes", "s", *percentiles("handshake_latency_seconds"), objective("handshake_p95")),
        ("Ping round trips", "s", *percentiles("ping_latency_seconds", "profile"), objective("ping_p95")),
        ("Event loop lag", "s", *percentiles("event_loop_lag_seconds")),
        ("Kernel send queues by percentile", "bytes", gauge("send_queue_bytes", "percentile", combine="max")),
    ],
    "backplane": [
        ("Traffic between nodes", "Bps", rate("mesh_link_bytes_out_total", "node, peer")),
        ("Queues between nodes", "bytes", gauge("mesh_link_queue_bytes", "node, peer")),
        ("Redis clients", "short", redis("connected_clients")),
        ("Blocked Redis clients", "short", redis("blocked_clients")),
        ("Pub/Sub channels", "short", redis("pubsub_channels")),
        ("Redis commands", "ops", rate("total_commands_processed")),
        ("Keys removed", "ops", rate("keys_evicted_total", name="evicted"), rate("keys_expired_total", name="expired")),
        ("Slow log entries", "short", gauge("slowlog_len")),
        ("Webhook deliveries", "ops", rate("webhook_receiver_events_total", "webhook", "delivered"),
         rate("webhook_receiver_failures_total", "webhook", "failed")),
        ("Webhook backlog", "bytes", gauge("webhook_receiver_backlog_bytes", "webhook")),
        ("Redis mode: probe latency", "s", gauge("backplane_latency_seconds")),
        ("Redis mode: nodes by breaker state", "short", gauge("backplane_breaker", "state")),
    ],
    "cluster": [
        ("Firing alerts", "short", (ALERTS, "{{alertname}}")),
        ("Reachable members", "short", gauge("cluster_members_reachable")),
        ("Partitions", "short", gauge("partitions_owned", name="owned"), gauge("partitions_degraded", name="no owner")),
        ("Missing replicas", "short", gauge("copies_missing")),
        ("Failovers since start", "short", gauge("failovers_total")),
        ("Failover duration", "s", *percentiles("failover_duration_seconds")),
        ("Replication lag in entries", "short", gauge("replication_lag_entries", "peer")),
        ("Clock skew", "s", gauge("clock_skew_seconds")),
        ("Age of the last backup", "s",
         (f"time() - max({series('backup_last_success_timestamp_seconds')} > 0)", "age"), objective("backup_age")),
        ("Operations as owner", "ops", gauge("load_operations")),
    ],
    "capacity": [
        ("Connections, of the limit", "percentunit", OCCUPANCY),
        ("Autoscaler lag: nodes needed at 70% of the limit", "short",
         (f"ceil(sum({OCCUPANCY[0]}) / 0.7)", "needed"), (f"count({series('node_info')})", "running")),
        ("Resident memory", "bytes", gauge("process_resident_memory_bytes")),
        ("Memory by holder", "bytes", gauge("memory_held_bytes", "holder")),
        ("Memory per connection", "bytes", gauge("memory_per_connection_bytes")),
        ("Open files, of the limit", "percentunit", ratio(gauge("process_open_fds"), gauge("process_max_fds"))),
        ("Shard busy time", "percentunit", rate("event_loop_busy_seconds_total", "node, shard")),
        ("Disk", "bytes", gauge("disk_free_bytes", name="free"), gauge("rooms_bytes", name="rooms")),
        ("Deliveries, against a baseline run", "ops", *with_baseline(DELIVERIES)),
        ("CPU cores, against a baseline run", "short", *with_baseline(rate("process_cpu_seconds_total", "job")[0])),
    ],
    "security": [
        ("Tokens by result", "ops", rate("tokens_total", "result")),
        ("Refused clients", "ops", rate("clients_refused_total", "reason")),
        ("Refused requests", "ops", rate("requests_refused_total", "reason")),
        ("Refused Redis clients", "ops", rate("resp_clients_refused_total", "reason")),
        ("Failed mesh handshakes", "ops", rate("mesh_handshakes_failed_total")),
        ("Time until the certificate for clients expires", "s", gauge("tls_certificate_seconds_left")),
    ],
}


def panel(index, title, unit, *queries):
    dashed = {
        "matcher": {"id": "byRegexp", "options": "objective|baseline"},
        "properties": [{"id": "custom.lineStyle", "value": {"fill": "dash", "dash": [10, 10]}}],
    }
    has_reference = any(name in ("objective", "baseline") for _, name in queries)
    return {
        "id": index + 1,
        "type": "timeseries",
        "title": title,
        "datasource": SOURCE,
        "gridPos": {"x": index % 2 * 12, "y": index // 2 * 8, "w": 12, "h": 8},
        "fieldConfig": {"defaults": {"unit": unit}, "overrides": [dashed] if has_reference else []},
        "targets": [
            {"refId": letter, "expr": query, "legendFormat": name} for letter, (query, name) in zip("ABCDEF", queries)
        ],
    }


def with_headlines(panels):
    """Turns the first panels into a row of large numbers."""
    for index, each in enumerate(panels):
        if each["title"] in HEADLINES:
            each.update(type="stat", gridPos={"x": index * 6, "y": 0, "w": 6, "h": 4})
            each["targets"][0]["instant"] = True
            each["fieldConfig"]["defaults"]["color"] = {"mode": "fixed", "fixedColor": "text"}
        else:
            each["gridPos"]["y"] -= 12
    states = {value: {"text": text, "color": colour} for value, (text, colour) in STATES.items()}
    panels[0]["fieldConfig"]["defaults"]["mappings"] = [{"type": "value", "options": states}]
    return panels


def dashboard(name, rows):
    panels = [panel(index, *row) for index, row in enumerate(rows)]
    from_labels = {"type": "query", "datasource": SOURCE, "refresh": 2, "sort": 1}
    variables = [
        {"name": "datasource", "type": "datasource", "query": "prometheus"},
        {"name": "job", "query": "label_values(drain_state, job)", **from_labels},
        {"name": "node", "query": 'label_values(drain_state{job="$job"}, node)', **from_labels,
         "multi": True, "includeAll": True, "allValue": ".*", "current": {"text": "All", "value": "$__all"}},
    ]
    if "$baseline" in str(panels):
        variables.append({"name": "baseline", "label": "baseline, time ago", "type": "textbox", "query": "10m"})
    return {
        "uid": f"vencejo-{name}",
        "title": f"Vencejo: {name}",
        "tags": ["vencejo"],
        "schemaVersion": 39,
        "refresh": "30s",
        "graphTooltip": 1,
        "time": {"from": "now-1h", "to": "now"},
        "links": [{"type": "dashboards", "tags": ["vencejo"], "includeVars": True, "keepTime": True}],
        "templating": {"list": variables},
        "panels": with_headlines(panels) if name == "overview" else panels,
    }


def main():
    for name, panels in DASHBOARDS.items():
        path = Path(__file__).with_name(f"{name}.json")
        text = json.dumps(dashboard(name, panels), indent=2) + "\n"
        if "--check" not in sys.argv:
            path.write_text(text)
        elif path.read_text() != text:
            sys.exit(f"{path.name} is stale: run {__file__}")


if __name__ == "__main__":
    main()
