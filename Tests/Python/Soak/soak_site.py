"""The soak's three nodes, their standby, a database, and a backend for hooks, webhooks and spans."""

import json
from collections import defaultdict, deque
from contextlib import suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ..harness import database
from ..harness.clients import exchange
from ..harness.cluster import API_KEY, PROGRAM, SECRET, Cluster
from ..harness.waiting import until
from ..Rules.cells import ADMIN, BACKEND, HEARTBEAT, toml
from ..Rules.ways import APPS, PATIENCE

PRIMARY = ["n1", "n2", "n3"]
NODES = [*PRIMARY, "standby"]
MESH, REGION = 7846, 7950
PASSWORD = "an-admin-password-of-the-tests-only"
HOOK = f"http://localhost:{BACKEND}/"
SETTINGS = {
    "cluster.partitions": 4, "cluster.threads": 2, "cluster.busy_polling": False,
    "auth.default_access": "allow", "auth.hook_key": "the key of the hooks",
    "auth.token_secret": SECRET, "auth.api_key": API_KEY, "auth.webhook_secret": "whsec_" + "c29ha3Mh" * 4,
    "auth.connect_url": HOOK + "connect", "auth.origins": ["https://app.example.org"], "gateway.rpc_url": HOOK + "rpc",
    "admin.host": "localhost", "admin.password": PASSWORD, "admin.audit_size": "64KiB", "admin.audit_files": 2,
    "admin.audit_keys": ["stock:"], "admin.room_metrics": 5, "opentelemetry.enabled": True,
    "lifecycle.room": "$lifecycle", "lifecycle.stream": "events", "lifecycle.stream_length": 100,
    "lifecycle.vacated_delay": "1s", "tls.certificates": ["tls.pem"], "tls.keys": ["key.pem"],
    "region.secret": "the secret of both regions", "region.address": "ws://localhost",
    **{f"{link}.tls_{file}": "tls.pem" for link in ("mesh", "region") for file in ("ca", "certificate")},
    "mesh.tls_key": "key.pem", "region.tls_key": "key.pem",
    # Out of reach, but the nodes keep count for each user and address.
    "limits.connections_per_address": 1000, "limits.publishes_per_address": 1000, "limits.publishes_per_user": 1000,
    "limits.cluster_connections_per_user": 1000, "limits.cluster_publishes_per_user": 1000,
    # Everything turns over within minutes.
    "limits.idempotency_window": "30s", "log.retention_time": "90s", "log.wal_file_size": "2MiB",
    "log.segment_size": "256KiB", "log.snapshot_every_entries": 500, "log.tail_ring_bytes": "64KiB",
    "log.scrub_interval": "5m", "log.backup_hold_time": "3m", "log.min_free_disk": 0,
    # A busy machine causes no elections.
    "raft.heartbeat_ms": 500, "raft.election_ms": 3000, "raft.control_election_ms": 3000,
    "liveness.keepalive_ms": 500, "liveness.suspect_ms": 2500,
}  # fmt: skip
SOCIAL = {"presence": True, "join_leave": True, "lifecycle": True}
NAMESPACES = {
    "": {},
    "guaranteed:": SOCIAL | {"compression": True},
    "retained:": {"class": "retained"},
    "best_effort:": SOCIAL | {"class": "best_effort"},
    APPS["shop"]: SOCIAL,
    "board:": {"keyed": True, "key_ttl": "30s"},
    "editable:": {"editable": True},
    "jobs:": {"ack_timeout": "5s", "max_attempts": 1, "dead_letter_room": "dead", "report": True},
    "hooked:": {"subscribe_url": HOOK + "subscribe", "publish_url": HOOK + "publish"},
}
TABLES = [
    HEARTBEAT,
    *(toml("namespace", prefix=prefix, **options) for prefix, options in NAMESPACES.items()),
    toml("pusher_app", id="shop", key="shop", secret=SECRET, room_prefix=APPS["shop"], webhook_url=HOOK + "pusher"),
    toml("webhook", name="rooms", url=HOOK + "webhook", room_prefix="posted:"),
    toml("webhook", name="lifecycle", url=HOOK + "lifecycle"),
    toml("mirror", key_prefix="stock:", room="stock"),
    toml("key_category", prefix="page:", ttl="1m", depends_on=["author:{id}"]),
]


def port(base: int, node: str) -> int:
    return base + 10 * NODES.index(node)


class Site(Cluster):
    def __init__(self) -> None:
        super().__init__()
        self.database: database.Database | None = None
        self.received: dict[str, deque[bytes]] = defaultdict(lambda: deque(maxlen=200))

    def start(self) -> None:
        self.start_backend()
        request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=soak -days 90 -keyout key.pem -out tls.pem"
        self.run(*request.split(), "-addext", "subjectAltName=IP:" + self.host)
        tables = TABLES + self.start_database()
        self.write("cluster.toml", "primary", PRIMARY, tables)
        self.write("standby.toml", "standby", ["standby"], tables)
        self.environment["OTEL_EXPORTER_OTLP_ENDPOINT"] = self.localize(HOOK)
        for node in NODES:
            file = "cluster.toml" if node in PRIMARY else "standby.toml"
            self.start_node(node, "--config", file, VENCEJO_ADMIN_AUDIT_LOG=f"{node}.audit")
        for node in NODES:
            self.await_url(f"http://localhost:{port(ADMIN, node)}/health/ready", self.nodes[node])

    def write(self, file: str, role: str, nodes: list[str], tables: list[str]) -> None:
        settings = SETTINGS | {
            "cluster.secret": f"the secret of the {role} cluster",
            "cluster.replication_factor": len(nodes),
            "region.initial_role": role,
            "region.peers": [f"localhost:{port(REGION, node)}" for node in NODES if node not in nodes],
        }
        keys = {node: {"id": node, "zone": node, "data_dir": node, "mesh_port": port(MESH, node)} for node in nodes}
        self.write_settings(settings, {NODES.index(node): keys[node] for node in nodes}, "\n".join(tables), file)
        (self.folder / file).write_text((self.folder / file).read_text().replace("localhost", self.host))

    def start_database(self) -> list[str]:
        if not database.SERVERS:
            return []
        self.database = self.enter_context(database.Database(self.host))
        self.database.sql(self.run(PROGRAM, "postgres", "schema"))
        self.database.sql(f"CREATE ROLE vencejo LOGIN PASSWORD '{database.PASSWORD}'")
        self.database.sql("GRANT SELECT, DELETE ON vencejo_outbox TO vencejo")
        return [toml("postgres_outbox", url=self.database.url())]

    def start_backend(self) -> None:
        received = self.received

        class Handler(BaseHTTPRequestHandler):
            protocol_version, wbufsize = "HTTP/1.1", -1

            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                received[self.path].append(body)
                result = {"user": json.loads(body)["client"]} if self.path == "/connect" else {}
                answer = b"" if self.path == "/v1/traces" else json.dumps({"result": result}).encode()
                self.send_response_only(200)
                self.send_header("Content-Length", str(len(answer)))
                self.end_headers()
                self.wfile.write(answer)

            def handle(self) -> None:
                with suppress(OSError):
                    super().handle()

        self.run_backend(ThreadingHTTPServer((self.host, BACKEND), Handler))

    def await_request(self, path: str, content: bytes) -> None:
        until(lambda: any(content in body for body in list(self.received[path])), f"a request to {path}", pause=0.5)

    def admin(self, path: str, node: str, method: str = "POST") -> str:
        link = HTTPConnection(self.host, port(ADMIN, node), timeout=PATIENCE)
        return fetch(link, method, path, None, {"Authorization": "Bearer " + PASSWORD})

    def exited(self) -> list[str]:
        return [node for node, process in self.nodes.items() if process.poll() is not None]


def fetch(link: HTTPConnection, method: str, path: str, body: dict | None, headers: dict[str, str]) -> str:
    status, answer = exchange(link, path, body, headers, method)
    assert status < 300, f"{path}: {status} {answer}"
    return answer
