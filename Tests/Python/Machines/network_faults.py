"""Breaks the network between three machines, while clients still reach each of them.

Usage, as root: network_faults.py VENCEJO link|link-tls|cut-off|lossy|mtu
"""

import json
import shlex
import socket
import sys
import time
from collections.abc import Iterator
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from ..harness import waiting
from ..harness.clients import exchange
from .machines import boot, isolate, shell, start

isolate()
# `isolate` turns every argument into a path.
VENCEJO, DRILL = sys.argv[1], Path(sys.argv[2]).name
NODES = (1, 2, 3)
KEY = "the key of the drills"
ROOMS = [f"room-{number}" for number in range(24)]
until = partial(waiting.until, pause=0.2, ignoring=[OSError, HTTPException])


def on(node: int, command: str) -> str:
    return f"10.0.0.{node}/run {shlex.quote(command)}"


def fetch(node: int, port: int, path: str, body: dict | None = None, **headers: str) -> str:
    link = HTTPConnection(f"10.0.0.{node}", port, timeout=20)
    login = {"Authorization": f"Bearer {KEY}"} if port == 9000 else {}
    return exchange(link, path, body, {"Host": "localhost", **login, **headers})[1]


def http(node: int, port: int, path: str, body: dict | None = None) -> dict[str, Any]:
    return json.loads(fetch(node, port, path, body, **{"X-API-Key": KEY}))


def report(node: int) -> dict[str, Any]:
    return http(node, 9000, "/status")


def alerts(node: int) -> set[str]:
    return {condition["name"] for condition in report(node)["conditions"]}


def owned(owner: int, asking: int) -> int:
    return sum(partition.get("owner") == f"n{owner}" for partition in report(asking)["partitions"])


def status(node: int) -> str:
    return shell(on(node, f"{VENCEJO} status --config ../cluster.toml || true"))


def await_cause(node: int, text: str) -> None:
    until(lambda: text in status(node), lambda: f"'{text}' in\n{status(node)}", pause=1)


def links_up(node: int) -> int:
    lines = fetch(node, 9000, "/metrics").splitlines()
    return sum(int(float(line.split()[-1])) for line in lines if line.startswith("mesh_link_up{"))


def publish(node: int, room: str) -> int | None:
    """Returns the offset, if the message was accepted."""
    return http(node, 8000, "/api/publish", {"channel": room, "data": node}).get("result", {}).get("offset")


def serves_all(*nodes: int) -> bool:
    return all(report(node)["ready"] and all(publish(node, room) for room in ROOMS) for node in nodes)


def drop(peers: str = "", which: str = "") -> None:
    """n3 loses these packets from and to these peers, and the senders see no error. Without peers, nothing is lost."""
    rules = "flush ruleset"
    if peers:
        rules += "; add table ip t; add chain ip t c { type filter hook input priority 0; }"
    for node in NODES:
        sources = peers if node == 3 else "10.0.0.3" if f"10.0.0.{node}" in peers else ""
        rule = f"; add rule ip t c ip saddr {{ {sources} }} {which} drop" if sources else ""
        shell(on(node, f"nft '{rules}{rule}'"))


def await_health() -> None:
    def is_healthy(node: int) -> bool:
        return links_up(node) == 2 and report(node)["health"]["healthy"] and owned(3, asking=node) > 0

    until(lambda: all(map(is_healthy, NODES)) and serves_all(*NODES), lambda: "health:\n" + status(3), seconds=180)


class Subscriber:
    """A client of Centrifugo's protocol."""

    def __init__(self, node: int, **request: object) -> None:
        self.socket = socket.create_connection((f"10.0.0.{node}", 8000), timeout=40)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(
            f"GET /connection/websocket HTTP/1.1\r\nHost: 10.0.0.{node}\r\nUpgrade: websocket\r\n"
            f"Connection: Upgrade\r\nSec-WebSocket-Key: {'A' * 22}==\r\nSec-WebSocket-Version: 13\r\n\r\n".encode()
        )
        assert b" 101 " in self.input.readline()
        while self.input.readline().strip():
            pass
        self.close_code: int | None = None
        self.messages = self.read()
        self.send({"id": 1, "connect": {}})
        self.send({"id": 2, "subscribe": request})
        reply = next(message for message in self.messages if message.get("id") == 2)
        assert "subscribe" in reply, reply
        self.position = reply["subscribe"]

    def send(self, command: dict) -> None:
        payload = json.dumps(command).encode()
        assert len(payload) < 126
        self.socket.sendall(bytes([0x81, 0x80 | len(payload), 0, 0, 0, 0]) + payload)

    def read(self) -> Iterator[dict[str, Any]]:
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            kind, length = self.input.read(2)
            if length == 126:
                length = int.from_bytes(self.input.read(2), "big")
            payload = self.input.read(length)
            if kind == 0x88:
                self.close_code = int.from_bytes(payload[:2], "big")
                return
            if payload == b"{}":
                self.send({})
            else:
                yield from map(json.loads, payload.splitlines())

    def offsets(self) -> Iterator[int]:
        return (message["push"]["pub"]["offset"] for message in self.messages if "pub" in message.get("push", {}))


def check_delivery() -> None:
    """In every room, what each node accepts arrives at all nodes, in order."""
    for room in ROOMS:
        subscribers = [Subscriber(node, channel=room) for node in NODES]
        sent = [publish(node, room) for node in NODES]
        assert all(sent), (room, sent)
        for subscriber in subscribers:
            assert [offset for _, offset in zip(sent, subscriber.offsets())] == sent, room
            subscriber.socket.shutdown(socket.SHUT_RDWR)


def drain_warns(node: int) -> bool:
    """Drains the node, which must succeed, and puts it back into service."""
    output = shell(on(node, f"{VENCEJO} drain n{node} --config ../cluster.toml 2>&1 && echo 'exit 0'"))
    assert "exit 0" in output, output
    shell(on(node, f"{VENCEJO} undrain n{node} --config ../cluster.toml"))
    until(lambda: serves_all(*NODES), "every room to work after the drain", seconds=60)
    return f"stopping n{node} may cut a link" in output


def blocked_link() -> None:
    drop("10.0.0.1")
    until(lambda: serves_all(*NODES), "every room to work at every node", seconds=30)
    await_cause(1, "n1 cannot reach n3 directly, and routes through a third node")
    check_delivery()
    assert [links_up(node) for node in NODES] == [1, 2, 1]
    refusal = shell(on(2, f"{VENCEJO} status --config ../cluster.toml || echo 'exit 1'"))
    assert "Do not stop" in refusal and "exit 1" in refusal, refusal
    if DRILL == "link":
        until(lambda: "LinkDegraded" in alerts(1), "the alert", seconds=240, pause=2)
        check_delivery()
        assert drain_warns(2), "no warning for the node that carries the detour"
        assert not drain_warns(1), "a warning for an end of the detour"
    drop()
    await_health()
    until(lambda: not any("LinkDegraded" in alerts(node) for node in NODES), "the alert to clear", seconds=180)
    until(lambda: "cannot reach" not in status(1), "the cause to clear", pause=1)
    check_delivery()


def cut_off_node() -> None:
    first = Subscriber(3, channel="news")
    seen = publish(1, "news")
    assert next(first.offsets()) == seen
    drop("10.0.0.1, 10.0.0.2")
    missed = until(lambda: publish(1, "news"), "the majority to accept a publish")
    assert list(first.offsets()) == [] and first.close_code == 3001, first.close_code
    second = Subscriber(2, channel="news", recover=True, epoch=first.position["epoch"], offset=seen)
    assert second.position.get("recovered"), second.position
    offsets = [entry["offset"] for entry in second.position["publications"]]
    assert offsets[: missed - seen] == list(range(seen + 1, missed + 1)), offsets
    drop()
    await_health()


def lossy_node() -> None:
    def has_none() -> bool:
        # Links only lose packets if they carry some.
        for room in ROOMS[:6]:
            publish(1, room)
        return owned(3, asking=1) == owned(3, asking=2) == 0 and not report(3)["ready"]

    drop("10.0.0.1, 10.0.0.2", "numgen random mod 100 < 20")
    until(has_none, "n3 to give up its leaderships", seconds=120)
    await_cause(3, "n3's links to all other nodes lose packets")
    # Twice as long as a node takes to recover.
    end = time.monotonic() + 30
    while time.monotonic() < end:
        assert has_none(), status(3)
        time.sleep(0.2)
    until(lambda: serves_all(1, 2), "every room to work at the other nodes")
    drop()
    await_health()


def black_hole() -> None:
    drop("10.0.0.1, 10.0.0.2", "meta length > 1400")
    # Small packets pass, so it takes a large message to break the links.
    for room in ROOMS:
        http(1, 8000, "/api/publish", {"channel": room, "data": "x" * 5000})
    until(lambda: links_up(3) == 0 and serves_all(1, 2), "the others to go on without n3")
    until(lambda: any("check the network's MTU" in status(node) for node in NODES), lambda: status(1), pause=1)
    for _ in range(20):
        assert links_up(3) == 0 and owned(3, asking=1) == 0
        time.sleep(0.5)
    drop()
    await_health()


def configure() -> None:
    settings: dict[str, object] = {
        "cluster.partitions": 8, "cluster.threads": 1, "cluster.busy_polling": False,
        "cluster.secret": "a secret that is only good for drills", "admin.host": "0.0.0.0",
        "admin.password": KEY, "auth.api_key": KEY, "auth.allow_anonymous_on_public": True,
        "log.wal_file_size": "4MiB",
    }
    if DRILL == "link-tls":
        shell("openssl req -x509 -newkey ed25519 -nodes -subj /CN=drill -days 90 -keyout key.pem -out tls.pem")
        files = {"ca": "tls.pem", "certificate": "tls.pem", "key": "key.pem"}
        settings |= {f"mesh.tls_{name}": str(Path(file).absolute()) for name, file in files.items()}
    lines = [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
    for node in NODES:
        lines += ["[[node]]", f'id = "n{node}"', f'host = "10.0.0.{node}"', f'data_dir = "data/n{node}"']
        lines += ["resp_port = 0"]
    lines += ["[[namespace]]", 'prefix = ""', 'class = "guaranteed"', "anonymous_subscribe = true"]
    Path("cluster.toml").write_text("\n".join(lines))


DRILLS = {
    "link": blocked_link, "link-tls": blocked_link, "cut-off": cut_off_node, "lossy": lossy_node, "mtu": black_hole
}
configure()
for number in NODES:
    boot(f"10.0.0.{number}")
    start(on(number, f"{VENCEJO} serve --config ../cluster.toml --node n{number} >log 2>&1"))
try:
    until(lambda: all(report(node).get("ready") for node in NODES), "the cluster")
    await_health()
    check_delivery()
    DRILLS[DRILL]()
except Exception:
    print(shell("tail -n 10 10.0.0.*/log"))
    raise
print("passed")
