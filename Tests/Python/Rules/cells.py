"""What a rule works with: a cell, which is one rule on one way in, and the nodes that cells share."""

import json
import re
import threading
import time
from contextlib import contextmanager, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from urllib.parse import quote

import jwt
import redis

from ..harness.clients import exchange
from ..harness.cluster import API_KEY, SECRET, Cluster
from ..harness.waiting import until
from .ways import APPS, GATEWAY, PATIENCE, REDIS, Outbox, Redis, Refusal, ServerAPI

try:
    from ..harness import database
except ImportError:
    database = None
HAS_POSTGRES = bool(database and database.SERVERS)

ADMIN, BACKEND, BACKPLANE = 9000, 7000, 6500
ORIGIN = "https://app.example.org"
HOOK = f"http://localhost:{BACKEND}/"
AGREE = {"result": {}}
# The default access rules, and timeouts that a busy machine does not reach.
SETTINGS = {
    "auth_token_secret": SECRET, "auth_api_key": API_KEY, "auth_origins": ORIGIN,
    "auth_api_error_mode": "transport", "auth_connect_headers": "Cookie,Authorization",
    "gateway_rpc_url": HOOK + "rpc", "gateway_rpc_headers": "true", "gateway_broadcast_room": "",
    "http_client_auth_timeout": "2m", "http_client_rpc_timeout": "2m", "http_client_connect_timeout": "2m",
    "limits_handshake_timeout": "2m", "cluster_busy_polling": "false", "log_wal_file_size": "4MiB",
    "raft_tick_ms": 50, "raft_heartbeat_ms": 500, "raft_election_ms": 3000, "raft_control_election_ms": 3000,
    "liveness_keepalive_ms": 500, "liveness_suspect_ms": 2500,
}  # fmt: skip
HEARTBEAT = '[heartbeat.standard]\nping_interval = "10s"\nping_timeout = "20s"'
EVERYONE = ["*", "anonymous"]


class NotApplied(AssertionError):
    """The client was served as if the rule did not exist. That fails a cell, unless it is exempt."""


def toml(kind, **settings):
    return f"[[{kind}]]\n" + "".join(f"{name} = {json.dumps(value)}\n" for name, value in settings.items())


class Site(Cluster):
    """The nodes of all cells whose rules need the same settings, and the backend behind their hooks.

    Clients connect to the first node. In a cluster and in Redis mode, operators and backends use the last one.
    """

    def __init__(self, mode, cells):
        super().__init__()
        self.mode, self.cells = mode, {cell.id: cell for cell in cells}
        self.undrained, self.is_draining = set(self.cells), threading.Event()
        self.lock = threading.Lock()
        for cell in cells:
            cell.site = self

    def start(self, settings):
        self.start_backend()
        settings = {name: self.localize(str(value)) for name, value in (SETTINGS | settings).items()}
        if self.mode == "redis":
            self.spawn("redis-server", "--bind", self.host, "--port", str(BACKPLANE), "--save", "")
            settings |= {"cluster_backplane": "redis", "redis_url": f"redis://{self.host}:{BACKPLANE}"}
            settings = {"auth_default_access": "closed", "auth_hook_key": "the key of the hooks"} | settings
        if outboxes := [cell.id for cell in self.cells.values() if cell.way is Outbox]:
            self.database = self.enter_context(database.Database(self.host))
            schema = self.run("vencejo", "postgres", "schema", "--table", "placeholder")
            self.database.sql("".join(schema.replace("placeholder", table) for table in outboxes))
        if outboxes and self.mode == "standalone":
            text = re.sub(r'\[\[node]]\nid = "n[23]"\n(.+\n)+', "", self.base.read_text())
            self.base = self.folder / "alone.toml"
            self.base.write_text(text)
        tables = [HEARTBEAT] + [table for cell in self.cells.values() for table in cell.tables()]
        tables += [toml("pusher_app", id=app, key=app, secret=SECRET, room_prefix=APPS[app]) for app in APPS]
        self.serve(*tables, nodes=1 if self.mode == "standalone" else 3, **settings)
        if self.mode == "cluster":
            until(lambda: self.request(ADMIN, "/health/cluster", method="GET")[0] == 200, "a healthy cluster")

    def start_node(self, index):
        self.environment["VENCEJO_ADMIN_AUDIT_LOG"] = f"audit{index}"
        super().start_node(index)

    def start_backend(self):
        cells = self.cells

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                cell = cells.get(self.headers.get("Cookie", "").removeprefix("cell="))
                answer = cell.answer(self.path[1:], request | {"headers": self.headers}) if cell else 400
                with suppress(OSError):
                    self.send_response_only(answer if isinstance(answer, int) else 200)
                    self.end_headers()
                    self.wfile.write(json.dumps(answer).encode())

        class Server(ThreadingHTTPServer):
            request_queue_size = 256

        self.run_backend(Server((self.host, BACKEND), Handler))

    def request(self, port, path, body=None, headers=None, method="POST", node=0):
        link = HTTPConnection(self.host, port + 10 * (node % len(self.nodes)), timeout=PATIENCE)
        return exchange(link, path, body, headers, method)

    def api(self, method, node=-1, **parameters):
        status, answer = self.request(GATEWAY, "/api/" + method, parameters, {"X-API-Key": API_KEY}, node=node)
        assert status == 200, f"{method}: {answer}"
        return json.loads(answer)["result"]

    def command(self, path, node=-1):
        status, answer = self.request(ADMIN, path, node=node)
        assert status < 300, f"{path}: {answer}"

    def reload(self, old, new):
        with self.lock:
            file = self.folder / "cluster.toml"
            assert self.localize(old) in file.read_text()
            file.write_text(file.read_text().replace(self.localize(old), self.localize(new)))
            for node in self.nodes:
                status, answer = self.request(ADMIN, "/reload", node=node)
                assert status == 200 and not {"error", "obstacle"} & json.loads(answer).keys(), answer

    def acl(self, *words):
        with redis.Redis(self.host, REDIS, socket_timeout=PATIENCE) as operator:
            return operator.execute_command("ACL", *words)

    def add_redis_user(self, name, prefix):
        if not self.is_draining.is_set():
            self.acl("SETUSER", name, "on", ">" + SECRET, f"&{prefix}*", "+@all")

    def release(self, cell):
        """Drains the first node once no cell needs it in service any more, if any cell waits for that."""
        with self.lock:
            self.undrained.discard(cell.id)
            if not self.undrained and not self.is_draining.is_set() and any(c.drains for c in self.cells.values()):
                self.command("/drain", node=0)
                until(lambda: self.request(GATEWAY, "/sse", method="GET")[0] == 503, "the drain to begin")
                self.is_draining.set()


class Visitor:
    """A user or a guest, from an address of their own. Each way in makes its kind of credentials from `secret`."""

    addresses = count(1)

    def __init__(self, cell, name, headers=None, secret=SECRET, **claims):
        self.name, self.secret = name, secret
        number = next(Visitor.addresses)
        address = f"10.0.{number >> 8}.{number & 255}"
        self.headers = {"Cookie": f"cell={cell.id}", "X-Forwarded-For": address, **(headers or {})}
        claims = {"sub": name, "iat": int(time.time()) - 5, **claims}
        self.token = jwt.encode(claims, secret) if name else ""
        self.headers_with_token = self.headers | ({"Authorization": "Bearer " + self.token} if name else {})


class Hook:
    """Gives its answers in turn, and repeats the last. An answer is JSON, a status, or a function that returns one."""

    def __init__(self, answers):
        self.answers, self.calls, self.answered = answers, [], 0

    def answer(self, request):
        answer = self.answers[min(len(self.calls), len(self.answers) - 1)]
        self.calls.append(request)
        try:
            return answer() if callable(answer) else answer
        finally:
            self.answered += 1

    def await_answers(self, number=1):
        until(lambda: self.answered >= number, f"call {number} of the hook")


class Cell:
    """Has a namespace, a role, an API key and users of its own, so cells can run at the same time."""

    numbers = count(1)

    def __init__(self, rule, way, lacks):
        self.rule, self.way, self.lacks, self.id = rule, way, lacks, f"c{next(Cell.numbers)}"
        self.prefix = f"{APPS[rule.app]}{rule.marker or way.marker}{self.id}."
        self.room = self.room_named("room")
        self.site, self.hooks, self.failure, self.drains = None, {}, None, False
        self.clients, self.markers, self.changes = [], count(), {}

    def namespace(self):
        own = {name: HOOK + name.removesuffix("_url") for name in self.rule.hooks} | self.rule.namespace | self.changes
        usual = {"prefix": self.prefix, "subscribe_roles": EVERYONE, "publish_roles": EVERYONE}
        return toml("namespace", **usual | own)

    def tables(self):
        yield self.namespace()
        if self.way is ServerAPI:
            yield toml("api_key", name=self.id, key=self.id + SECRET, prefixes=[self.prefix])
        if self.way is Outbox:
            url = f"postgresql://postgres@{self.site.host}/shop"
            yield toml("postgres_outbox", url=url, table=self.id, failed_room="failed:" + self.id)
        if self.rule.is_mirror:
            yield toml("mirror", key_prefix=self.id + ":", room=self.room)
        if self.rule.role:
            yield toml("role", name=self.id, **self.rule.role)

    # Clients

    def has(self, feature):
        return feature not in self.lacks

    def hang_up(self):
        while self.clients:
            self.clients.pop().close()

    def room_named(self, name):
        return self.prefix + name

    def user(self, name="ann", **options):
        return Visitor(self, self.prefix + name, **options)

    def guest(self, **options):
        return Visitor(self, "", **options)

    def connect(self, visitor=None, way=None):
        return (way or self.way)(self, visitor or self.user())

    def subscribe(self, visitor=None, room=None, way=None):
        client = self.connect(visitor, way)
        client.subscribe(room or self.room)
        return client

    def publish(self, visitor=None, room=None, data=None):
        client = self.connect(visitor)
        client.publish(room or self.room, data or {"text": "hello"})
        return client

    def enter(self, visitor=None, room=None):
        """Subscribes, or publishes on a way that cannot."""
        return (self.subscribe if hasattr(self.way, "subscribe") else self.publish)(visitor, room)

    def briefly(self, enter):
        """Calls `enter` with a time at which access is to end. If a busy machine misses that, it allows more."""
        for seconds in (3, 9, 27):
            end = int(time.time()) + seconds
            try:
                return enter(end)
            except Refusal:
                if time.time() < end:
                    raise
                self.hang_up()
        raise AssertionError("refused, however long the credentials last")

    # The backend and the operator

    def hook(self, name, *answers):
        self.hooks[name] = Hook(answers)
        return self.hooks[name]

    def answer(self, name, request):
        try:
            return self.hooks.setdefault(name, Hook([AGREE])).answer(request)
        except Exception as error:
            self.failure = error
            return 500

    def revoke(self, visitor):
        """Returns once the clients' node knows."""
        if self.way is Redis:
            return self.site.acl("DELUSER", visitor.name)
        probe = Visitor(self, visitor.name, iat=1)
        self.site.command("/revoke?user=" + quote(visitor.name))
        until(lambda: self.rejects(probe), "the revocation to arrive")

    def rejects(self, visitor):
        return self.site.request(GATEWAY, "/streams/probe", None, visitor.headers_with_token, "HEAD")[0] == 401

    def reload(self, **changes):
        """Changes the namespace on all nodes."""
        old, self.changes = self.namespace(), changes
        self.site.reload(old, self.namespace())

    def drain(self):
        self.drains = True
        self.site.release(self)
        assert self.site.is_draining.wait(2 * PATIENCE), "timed out waiting for the other cells"

    def mark(self, node=-1):
        marker = f"marker {next(self.markers)}."
        self.site.api("publish", node, channel=self.room, data={"marker": marker})
        return marker

    # Observations

    def hears(self, client):
        """Whether the client gets a message that is published now, rather than the end of its subscription."""
        try:
            return bool(client.receive(self.mark()))
        except Refusal:
            return False

    def stored(self):
        """The room's publications, including all that the clients' node has accepted so far."""
        self.mark(node=0)
        publications = self.site.api("history", 0, channel=self.room, limit=-1)["publications"]
        return [one for one in publications if "marker" not in one["data"]]

    def audited(self, log):
        """The lines about this cell in one of the audit logs, once all earlier ones are written."""
        # Any node may be an outbox's reader.
        nodes = self.site.nodes if self.way is Outbox else [0]
        return [line for node in nodes for line in self.audited_at(node, log)]

    def audited_at(self, node, log):
        marker, path = f"{self.prefix}marker{next(self.markers)}", self.site.folder / f"audit{node}.{log}"
        # A guest's read is denied, which both logs record.
        self.site.request(GATEWAY, "/streams/" + quote(marker), method="HEAD", node=node)
        text = until(lambda: marker in (text := path.read_text()) and text, "the audit log")
        lines = text[: text.rindex("\n")].splitlines()
        return [json.loads(line) for line in lines if self.prefix in line and f"{self.prefix}marker" not in line]

    @contextmanager
    def refused(self, temporary=False, code=None):
        """Expects a refusal that makes the client give up, or try again. None accepts both."""
        try:
            yield
        except Refusal as refusal:
            advice = "is told to try again" if refusal.temporary else "gives up"
            assert None in (temporary, refusal.temporary) or temporary == refusal.temporary, f"{advice}: {refusal}"
            assert code in (None, refusal.code), f"expected {code}: {refusal}"
        else:
            raise NotApplied("was not refused")

    def flood(self, action):
        """Repeats an action until it is refused, or has clearly exceeded a rate of one per second."""
        start = time.monotonic()
        for done in count(1):
            action()
            if done > time.monotonic() - start + 4:
                return
            assert time.monotonic() < start + PATIENCE, "the machine is too slow to reach the limit"
