"""A cluster whose file is written from a dictionary of settings, and that may have a standby."""

import json
import re
import time
from contextlib import suppress
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, Self

import redis
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import ClientConnection, connect

from .checkout import ROOT
from .clients import exchange
from .cluster import API_KEY, Cluster
from .waiting import until as wait

SECRET = "a-region-secret-of-the-tests-only"
GOSSIP = 7947
NAMESPACES = "".join(
    f'[[namespace]]\nprefix = "{prefix}"\n{line}\nanonymous_subscribe = true\nanonymous_publish = true\n'
    for prefix, line in [("", 'class = "guaranteed"'), ("live", 'class = "best_effort"'), ("table", "keyed = true")]
)


until = partial(wait, pause=0.1, ignoring=[OSError, redis.RedisError])


class Region(Cluster):
    """One cluster. Its settings can be changed between starts."""

    def __init__(self) -> None:
        super().__init__()
        self.size, self.tables = 1, NAMESPACES
        self.address = f"ws://{self.host}:8000"
        self.settings = {
            "cluster.partitions": 4, "cluster.threads": 2, "cluster.busy_polling": False, "cluster.io_uring": False,
            "cluster.secret": f"the secret of {self.host}", "admin.host": self.host, "auth.api_key": API_KEY,
            "log.min_free_disk": 0, "log.wal_file_size": "4MiB", "region.address": self.address,
            "region.secret": SECRET, "region.move_clients_after": "1s", "region.switchover_timeout": "40s",
        }

    def level(self) -> int:
        return json.loads(self.http(9000, "/status")[1])["featureLevel"]

    def certificate(self) -> dict[str, str]:
        """Runs the command of the manual, and returns the settings for its files."""
        page = (ROOT / "docs/operations/regions.md").read_text()
        self.run("sh", "-c", re.search(r"openssl req .*\\\n.*", page)[0])
        files = {"ca": "crt", "certificate": "crt", "key": "key"}
        return {f"region.tls_{name}": f"{self.folder}/region.{ending}" for name, ending in files.items()}

    def add_standby(self, size: int = 1) -> Self:
        """Returns a standby that has yet to be started."""
        standby = self.enter_context(type(self)())
        standby.wrapper, standby.has_own_logs, standby.patience = self.wrapper, self.has_own_logs, self.patience
        standby.size, standby.settings["region.initial_role"] = size, "standby"
        files = self.certificate()
        for one, other in [(self, standby), (standby, self)]:
            one.settings |= files | {"region.peers": [f"{other.host}:{7950 + 10 * n}" for n in range(other.size)]}
        return standby

    def write(self, changes: dict[str, Any] | None = None) -> None:
        settings = self.settings | {"cluster.replication_factor": self.size} | (changes or {})
        self.write_settings(settings, {index: {} for index in range(self.size)}, self.tables)

    def start(self, changes: dict[str, Any] | None = None, path: str = "/health/ready") -> None:
        """Starts all nodes, and waits until each answers at the path of its admin port."""
        self.write(changes)
        for index in range(self.size):
            self.start_node(index)
        for index, node in self.nodes.items():
            self.await_url(f"http://localhost:{9000 + 10 * index}{path}", node)
            self.check_running()
        until(lambda: self.level() >= 4)

    def join(self) -> None:
        """Starts one more node, without waiting for it."""
        self.size += 1
        self.write({"cluster.replication_factor": self.size - 1})
        self.start_node(self.size - 1, "--join", f"{self.host}:{GOSSIP}")

    def http(self, port: int, path: str, body: Any = None, method: str | None = None) -> tuple[int, str]:
        headers = {"X-API-Key": API_KEY, "Content-Type": "application/json"}
        if port == 9000 and "admin.password" in self.settings:
            headers["Authorization"] = "Bearer " + self.settings["admin.password"]
        return exchange(HTTPConnection(self.host, port, timeout=30), path, body, headers, method)

    def api(self, method: str, channel: str, **fields: Any) -> Any:
        """The reply to a call for one room, whatever its status."""
        return json.loads(self.http(8000, f"/api/{method}", {"channel": channel, **fields})[1])

    def publish(self, room: str, data: str, **fields: Any) -> Any:
        """Retries until the message is accepted."""
        return until(lambda: self.api("publish", room, data=data, idempotency_key=data, **fields).get("result"))

    def history(self, room: str) -> tuple[str | None, list[tuple[int, Any]]]:
        """The epoch, and the offset and data of each message."""
        result = until(lambda: self.api("history", room, limit=100).get("result"))
        return result.get("epoch"), [(each["offset"], each["data"]) for each in result.get("publications", [])]

    def redis(self, **options: Any) -> redis.Redis:
        return self.enter_context(redis.Redis(self.host, decode_responses=True, socket_timeout=30, **options))

    def socket(self, path: str = "/connection/websocket") -> ClientConnection:
        return self.enter_context(connect(self.address + path, open_timeout=30))

    def command(self, **command: Any) -> Any:
        """The reply to one command of the Centrifugo protocol."""
        with self.socket() as socket:
            for each in [{"id": 1, "connect": {}}, {"id": 2, **command}]:
                socket.send(json.dumps(each))
                lines = (json.loads(line) for frame in iter(lambda: socket.recv(30), "") for line in frame.splitlines())
                reply = next(line for line in lines if "id" in line)
            return reply

    def accepts(self, token: str) -> bool:
        with self.socket() as socket, suppress(ConnectionClosed):
            socket.send(json.dumps({"id": 1, "connect": {"token": token}}))
            return '"connect"' in socket.recv(30)
        return False

    def status(self) -> str:
        return self.run("vencejo", "region", "status", check=False)

    def says(self, text: str) -> None:
        """Waits until the region's status contains the text."""
        until(lambda: text in self.status(), self.status)

    def is_primary(self) -> bool:
        return self.http(9000, "/health/primary")[0] == 200

    def catch_up(self) -> None:
        """Waits until this standby claims to have all that was written so far."""
        now = time.time() * 1000

        def has_caught_up() -> bool:
            progress = json.loads(self.run("vencejo", "region", "status", "--json", check=False))["progress"]
            return (progress["partitions"], progress["copying"]) == (5, 0) and progress["completeUntil"] > now

        until(has_caught_up, self.status)

    def promote(self, *flags: str) -> Any:
        return json.loads(self.run("vencejo", "promote", "--json", *flags))

    def receive_webhooks(self) -> list[str]:
        """Returns a list that collects the bodies of this cluster's webhooks."""
        bodies = []

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                bodies.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
                self.send_response_only(204)
                self.end_headers()

        self.run_backend(HTTPServer((self.host, 7000), Handler))
        self.settings["auth.webhook_secret"] = "whsec_" + "cmVnaW9u" * 4
        self.tables += f'[[webhook]]\nname = "hook"\nurl = "http://{self.host}:7000/"\nroom = "orders"\n'
        return bodies
