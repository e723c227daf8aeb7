"""A backend with webhooks, a Redis consumer group and keyed rooms. Olga is on the node that owns the lifecycle room,
which the test kills when it reads "ready".

Usage: lifecycle.py RECEIVER_PORT SECRET ONE OTHER OWNER REDIS_PORT
"""

import asyncio
import json
import sys
import threading
import time
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import jwt
import redis
from centrifuge import Client
from standardwebhooks import Webhook

PORT, SECRET, ONE, OTHER, OWNER, REDIS_PORT = sys.argv[1:]
received = {"/all": {}, "/picky": {}}
refused = {"/all": [], "/picky": [2]}


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        events = Webhook(SECRET.encode()).verify(body, dict(self.headers))["events"]
        is_taken = all(event["data"].get("order") not in refused[self.path] for event in events)
        if is_taken:
            for event in events:
                assert received[self.path].setdefault(event["id"], event) == event
        self.send_response(204 if is_taken else 500)
        self.end_headers()

    def log_message(self, *_):
        pass


def listen():
    server = ThreadingHTTPServer(("127.0.0.1", int(PORT)), Receiver)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def call(method, **fields):
    request = urllib.request.Request(f"http://{ONE}/api/{method}", json.dumps(fields).encode(), {"X-API-Key": "backend"})
    try:
        return json.load(urllib.request.urlopen(request))["result"]
    except urllib.error.HTTPError as error:
        return json.load(error)["error"]["code"]


def table(room):
    return {row["key"]: row["data"] for row in call("map_read_state", channel=room)["entries"]}


async def until(actual, expected):
    start = time.monotonic()
    while actual() != expected and time.monotonic() < start + 30:
        await asyncio.sleep(0.01)
    assert actual() == expected, (actual(), expected)
    return round(time.monotonic() - start, 2)


def story(user):
    return [e["data"]["event"] for e in list(received["/all"].values()) if e["data"].get("user") == user]


async def visit(user, gateway):
    client = Client(f"ws://{gateway}/connection/websocket", token=jwt.encode({"sub": user}, SECRET))
    room = client.new_subscription("hall")
    await client.connect()
    await room.subscribe()
    await room.ready()
    return client


async def main():
    server = listen()
    keys = redis.Redis(port=int(REDIS_PORT), decode_responses=True)
    keys.xgroup_create("events", "workers", "0", mkstream=True)

    assert call("map_publish", channel="board", key="a", data=1, key_mode="if_new")["offset"] == 1
    assert call("map_publish", channel="board", key="a", data=2, key_mode="if_new")["suppress_reason"] == "key_exists"
    assert call("map_remove", channel="board", key="b")["suppress_reason"] == "key_not_found"
    call("map_publish", channel="board", key="b", data=3, ttl_ms=100)
    await until(lambda: len(call("map_read_stream", channel="board", limit=9)["publications"]), 3)
    assert table("board") == {"a": 1} and call("map_stats", channel="board") == {"num_keys": 1}
    assert call("map_clear", channel="board") == {"num_keys": 1} and table("board") == {}
    assert call("map_publish", channel="stock", key="a", data=1) == call("map_clear", channel="stock") == 103
    for room in ["board", "stock", "$lifecycle", "$webhook:all"]:
        assert "keyed room" in str(keys.pipeline(transaction=False).publish(room, 1).execute(raise_on_error=False)[0])
        keys.eval("redis.call('publish', ARGV[1], '1')", 0, room)

    for order, event in enumerate(["made", "paid", "paid", "paid"]):
        call("publish", channel="orders", data={"order": order, "event": event})
    orders = lambda: [event["data"]["order"] for event in list(received["/picky"].values())]
    await until(orders, [1, 3])
    assert [letter["data"]["order"] for letter in table("$webhook:picky").values()] == [2]
    refused["/picky"] = []
    assert call("webhook_retry", name="picky") == {} and call("webhook_retry", name="nobody") == 102
    await until(orders, [1, 3, 2])
    await until(lambda: table("$webhook:picky"), {})

    ann, _, bob = await visit("ann", ONE), await visit("olga", OWNER), await visit("bob", OTHER)
    call("publish", channel="hall", data=1)
    counts = {"published": 1, "delivered": 3, "acknowledged": 0, "repeated": 0, "given_up": 0, "num_clients": 3}
    await until(lambda: call("report", channel="hall"), counts)
    whole = ["connected", "joined", "left", "disconnected"]
    await ann.disconnect()
    print("a closed connection is reported after", await until(lambda: story("ann"), whole), flush=True)

    server.shutdown()
    server.server_close()
    print("ready", flush=True)
    killed = time.monotonic()
    for number in range(20):
        await (await visit(f"guest{number}", OTHER)).disconnect()
        keys.hset(f"stock:{number % 5}", "left", number)
    listen()
    await until(lambda: story("olga"), whole)
    print("a killed node's client is reported after", round(time.monotonic() - killed, 2), flush=True)
    # The event for the node itself comes shortly after those for its clients.
    await until(lambda: any(e["data"]["event"] == "node_cleared" for e in list(received["/all"].values())), True)
    await bob.disconnect()
    await until(lambda: list(received["/all"].values())[-2]["data"], {"event": "vacated", "channel": "hall"})

    events = list(received["/all"].values())
    assert [event["offset"] for event in events] == list(range(1, len(events) + 1)), events
    assert all(story(f"guest{number}") == whole for number in range(20)), events
    await until(lambda: keys.xlen("events"), len(events))
    [(_, entries)] = keys.xreadgroup("workers", "one", {"events": ">"})
    assert [json.loads(fields["event"]) for _, fields in entries] == events
    await until(lambda: table("stock"), {f"stock:{n}": {"type": "hash", "value": {"left": str(15 + n)}} for n in range(5)})
    print("done", flush=True)


asyncio.run(main())
