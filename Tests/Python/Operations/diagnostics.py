"""Provokes incidents on three nodes, and checks that the operator's commands explain them.

Usage: diagnostics.py VENCEJO CLUSTER.TOML
"""

import json
import signal
import socket
import subprocess
import sys
import tarfile
import threading
import tomllib
from pathlib import Path

import jwt
import redis
from websockets.sync.client import connect

from ..harness.clients import call_api
from ..harness.processes import spawn
from ..harness.waiting import until

VENCEJO, CONFIG = sys.argv[1:]
SETTINGS = tomllib.loads(Path(CONFIG).read_text())
NODES, AUTH = SETTINGS["node"], SETTINGS["auth"]
HAS_OWNERS = SETTINGS["cluster"]["backplane"] != "redis"


def run(*arguments):
    output = subprocess.check_output([VENCEJO, *arguments, "--json", "--config", CONFIG])
    return [json.loads(line) for line in output.splitlines()]


def api(method, **body):
    headers = {"X-API-Key": AUTH["api_key"], "Content-Type": "application/json"}
    return call_api(f"127.0.0.1:{NODES[0]['gateway_port']}", method, body, headers, timeout=None)["result"]


class Client:
    def __init__(self, node, user, *rooms):
        port = NODES[node]["gateway_port"]
        stream = socket.socket()
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
        stream.connect(("127.0.0.1", port))
        url = f"ws://127.0.0.1:{port}/connection/websocket"
        self.socket = connect(url, sock=stream, max_queue=2, compression=None, close_timeout=0.1).__enter__()
        self.id = self.call("connect", token=jwt.encode({"sub": user}, AUTH["token_secret"]))["connect"]["client"]
        for room in rooms:
            assert "subscribe" in self.call("subscribe", channel=room)

    def call(self, method, **request):
        self.socket.send(json.dumps({"id": 1, method: request}))
        while True:
            for reply in map(json.loads, self.socket.recv(60).splitlines()):
                if "id" in reply:
                    return reply


class Trace:
    def __init__(self, *filters):
        command = [VENCEJO, "trace", *filters, "--for", "2m", "--json", "--config", CONFIG]
        self.process = spawn(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        assert self.process.stderr.readline().startswith("Tracing on n1, n2, n3")
        self.records = []
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        while line := self.process.stdout.readline():
            self.records.append(json.loads(line))

    def find(self, step, **fields):
        wanted = {"step": step, **fields}.items()
        return until(lambda: next((r for r in self.records if wanted <= r.items()), None), (wanted, self.records))

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait(60) == 0


def one_id_leads_from_publish_to_socket():
    room, user, message = Trace("--room", "chat:*"), Trace("--user", "ann"), Trace("--message", "order-7")
    ann, bob = Client(0, "ann"), Client(2, "bob", "chat:1")
    if HAS_OWNERS:
        listener = redis.Redis(port=NODES[1]["resp_port"]).pubsub()
        listener.subscribe("chat:1")
        assert listener.get_message(timeout=60)
    api("publish", channel="elsewhere", data=1)
    ann.call("publish", channel="chat:1", data="private-payload")
    same = {"correlation_id": room.find("received", node="n1", user="ann")["correlation_id"]}
    stored = room.find("confirmed", **same)["message_id"]
    room.find("sent", node="n3", client=bob.id, message_id=stored, **same)
    assert stored in bob.socket.recv(60)
    if HAS_OWNERS:
        room.find("committed", message_id=stored, **same)
        room.find("sent", node="n2", via="redis", **same)
        user.find("sent", user="bob", **same)
        listener.close()

    for _ in range(2):
        api("publish", channel="chat:1", data=2, tags={"correlation_id": "order-7"}, idempotency_key="7")
    message.find("sent", user="bob")
    assert "duplicate" in message.find("dropped", via="api", address="127.0.0.1")["detail"]
    assert "error" in ann.call("publish", channel="staff:1", data=1)
    assert "publish_roles" in user.find("refused", room="staff:1")["detail"]
    with connect(f"ws://127.0.0.1:{NODES[1]['gateway_port']}/connection/websocket") as late:
        expired = jwt.encode({"sub": "ann", "exp": 1}, AUTH["token_secret"])
        late.send(json.dumps({"id": 1, "connect": {"token": expired}}))
        assert "expired" in user.find("refused", node="n2")["detail"]
    for client in ann, bob:
        client.socket.close()
    room.find("disconnected", user="bob")
    for trace in room, user, message:
        trace.stop()
    assert {record["correlation_id"] for record in message.records} == {"order-7"}
    assert "elsewhere" not in str(room.records + user.records) and "private-payload" not in str(room.records)


def a_slow_client_is_named():
    trace = Trace("--problems")
    snail = Client(1, "snail", "best:feed")
    for number in range(60):
        api("publish", channel="best:feed", data=[number, "x" * 30_000])
    dropped = trace.find("dropped", user="snail", room="best:feed")
    assert "queue is full" in dropped["detail"]
    trace.find("queued", correlation_id=dropped["correlation_id"])
    trace.stop()
    api("disconnect", client=snail.id)


def rooms_are_ranked_and_connections_paged():
    crowd = [Client(number % 3, "fan", "best:crowd") for number in range(7)]
    seen, cursor = [], ""
    while cursor is not None:
        page = api("connections", user="fan", limit=2, cursor=cursor)
        seen += page["connections"]
        cursor = page.get("cursor")
    assert seen == sorted(client.id for client in crowd)

    api("publish", channel="large", data="x" * 50_000)
    done = threading.Event()

    def keep_busy():
        while not done.wait(0.02):
            api("publish", channel="best:busy", data=1)

    threading.Thread(target=keep_busy, daemon=True).start()
    rooms = until(lambda: (top := run("rooms", "--sort", "rate")[0]["rooms"])[0]["rate"] and top)
    done.set()
    by_name = {room["name"]: room for room in rooms}
    assert rooms[0]["name"] == "best:busy" and by_name["best:crowd"]["subscribers"] == 7, rooms
    assert not HAS_OWNERS or 50_000 < by_name["large"]["bytes"] < 51_000, rooms
    for client in crowd:
        client.socket.close()


def events_say_who_it_was():
    for _ in range(12):
        Client(0, "flapper").socket.close()
    for kind, name in ("slow_clients", "snail"), ("reconnects", "flapper"), ("refusals", "staff:1"):
        until(lambda kind=kind, name=name: name in str(run("events", "--kind", kind, "--since", "1h")), kind)


def a_bundle_has_no_secrets():
    path = Path(CONFIG).with_name("bundle.tar")
    run("bundle", "--output", path)
    with tarfile.open(path) as archive:
        files = {file.name.split("/", 1)[1]: archive.extractfile(file).read().decode() for file in archive}
    assert "snail" in files["n2/events.json"] and "auth.api_key" in files["n3/settings.json"]
    for secret in *AUTH.values(), SETTINGS["cluster"]["secret"], "private-payload":
        assert secret not in str(files), secret


one_id_leads_from_publish_to_socket()
a_slow_client_is_named()
rooms_are_ranked_and_connections_paged()
events_say_who_it_was()
a_bundle_has_no_secrets()
print("passed")
