"""Drains and freezes nodes behind a balancer sample. Every kind of client must get to a node that serves it.

Usage: balancer_faults.py NGINX_OR_HAPROXY PORT GATEWAY:ADMIN:PID...
The nodes are n1, n2 and n3, in this order.
"""

import json
import os
import re
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException, HTTPResponse
from pathlib import Path
from typing import NamedTuple

from ..harness.checkout import DEPLOY
from ..harness.processes import running
from ..harness.waiting import until


class Node(NamedTuple):
    gateway: int
    admin: int
    pid: int


PROGRAM, PORT = sys.argv[1], int(sys.argv[2])
NODES = {f"n{number}": Node(*map(int, text.split(":"))) for number, text in enumerate(sys.argv[3:], 1)}
IS_NGINX = PROGRAM.endswith("nginx")
FAILURES = (AssertionError, HTTPException, OSError)
UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
UPGRADE["Sec-WebSocket-Key"] = "dGhlIHNhbXBsZSBub25jZQ=="


def configure(folder: Path) -> list[str]:
    """Adapts the sample to plain HTTP on loopback, and returns the arguments that run it."""

    def address(match: re.Match) -> str:
        return f"127.0.0.1:{NODES['n' + match[1]].gateway}"

    text = (DEPLOY / ("nginx/vencejo.conf" if IS_NGINX else "haproxy/haproxy.cfg")).read_text()
    text = re.sub(r"(?m)^ +(listen 443|ssl_|access_log|log |user |group ).*\n| resolvers default$", "", text)
    text = re.sub(r"instance(\d):8000", address, text).replace("listen 80;", f"listen {PORT};")
    if IS_NGINX:
        kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        paths = "".join(f"{kind}_temp_path {kind};" for kind in kinds)
        text = f"daemon off; master_process off; pid pid; events {{}}\nhttp {{ access_log off; {paths}\n{text}}}"
    (folder / "sample").write_text(text)
    return ["-p", str(folder), "-e", "stderr", "-c", "sample"] if IS_NGINX else ["-db", "-f", str(folder / "sample")]


@contextmanager
def request(
    path: str, body: dict | None = None, headers: dict[str, str] | None = None, port: int = PORT
) -> Iterator[HTTPResponse]:
    # As long as Centrifugo's SDKs wait.
    with closing(HTTPConnection("127.0.0.1", port, timeout=5)) as connection:
        content = None if body is None else json.dumps(body)
        connection.request("GET" if body is None else "POST", path, content, headers or {})
        with connection.getresponse() as response:
            assert response.status in (101, 200, 204), (path, response.status, response.read())
            yield response


def fallback_client() -> str:
    """Connects, sends a command in a request of its own, and returns the name of the node."""
    with request("/connection/http_stream", {"id": 1, "connect": {}}) as stream:
        reply = json.loads(stream.readline())["connect"]
        command = json.dumps({"id": 2, "subscribe": {"channel": "news"}})
        with request("/emulation", {"node": reply["node"], "session": reply["session"], "data": command}):
            return reply["node"]


def all_clients() -> str:
    with request("/sse?room=news", headers={"Accept": "text/event-stream"}) as stream:
        assert next((line for line in stream if line.startswith(b"event:")), None) == b"event: joined\n"
    for path in ["/connection/websocket", "/ws"]:
        with request(path, headers=UPGRADE):
            pass
    for _ in range(4):
        with request("/api/publish", {"channel": "news", "data": 1}) as response:
            assert "result" in json.load(response)
    return fallback_client()


def check_avoided(name: str) -> None:
    """nginx asks before each request, and HAProxy gets the time for its checks. After that, nothing may fail."""
    time.sleep(0 if IS_NGINX else 7)
    # For longer than nginx remembers a failure.
    end = time.monotonic() + 6
    while time.monotonic() < end:
        assert all_clients() != name
        time.sleep(0.2)


def tell(name: str, command: str) -> None:
    with request(f"/{command}", {}, {"Content-Type": "application/json"}, NODES[name].admin):
        pass


def is_ready(name: str) -> bool:
    try:
        with request("/health/ready", port=NODES[name].admin):
            return True
    except FAILURES:
        return False


def send(name: str, number: signal.Signals) -> None:
    os.kill(NODES[name].pid, number)


def drill() -> None:
    own = until(all_clients, "the balancer", seconds=20, ignoring=FAILURES)
    tell(own, "drain")
    until(lambda: not is_ready(own), "the drain")
    time.sleep(1)
    check_avoided(own)
    tell(own, "undrain")
    until(lambda: fallback_client() == own, "the node to get clients again", ignoring=FAILURES)

    send(own, signal.SIGSTOP)
    time.sleep(3)  # for the elections
    check_avoided(own)
    send(own, signal.SIGCONT)
    until(lambda: fallback_client() == own, "the node to get clients again", ignoring=FAILURES)

    for name in NODES.keys() - {own}:
        send(name, signal.SIGKILL)
    until(lambda: not is_ready(own), "the last node to lose its quorum")
    time.sleep(3)

    def is_admitted() -> bool:
        with request("/ws", headers=UPGRADE):
            return True

    until(is_admitted, "the last node to get the clients that no other takes", ignoring=FAILURES)


with tempfile.TemporaryDirectory() as directory:
    variables = os.environ | {"PLAIN_PORT": str(PORT)}
    with running([PROGRAM, *configure(Path(directory))], env=variables):
        drill()
print("passed")
