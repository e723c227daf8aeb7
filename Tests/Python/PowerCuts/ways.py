"""The ways into and out of a node. Each is a generator of what the node has promised, and has a room of its own."""

import hashlib
import hmac
import json
import os
import time
from http.client import HTTPConnection
from itertools import count
from typing import NamedTuple

from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from websockets.sync.client import connect

from ..harness.clients import call_api, exchange
from ..harness.cluster import API_KEY

PUSHER_SECRET = "a-pusher-secret-of-the-tests-only"
SETTINGS = f"""
[[namespace]]
prefix = "cut:"
anonymous_subscribe = true
anonymous_publish = true
[[namespace]]
prefix = "cut:edits"
editable = true
[[namespace]]
prefix = "cut:table"
keyed = true
[[pusher_app]]
id = "1"
key = "cuts"
secret = "{PUSHER_SECRET}"
room_prefix = "cut:pusher:"
"""
PATIENCE = 30
WAYS = []
numbers = count()


class Promise(NamedTuple):
    """`text` is in `place`, at this position if the way has told one. `kind` says how to look it up."""

    place: str
    text: str
    offset: int | None = None
    epoch: str | None = None
    kind: str = "history"


class Ports:
    """The client ports of one node."""

    def __init__(self, host, index):
        self.host, self.index, self.port = host, index, 8000 + 10 * index

    def api(self, method, **parameters):
        reply = call_api(f"{self.host}:{self.port}", method, parameters, {"X-API-Key": API_KEY}, PATIENCE)
        if "error" in reply:
            raise ConnectionError(reply["error"])
        return reply.get("result", reply)

    def request(self, method, path, body):
        headers = {"X-API-Key": API_KEY, "Content-Type": "application/json"}
        status, text = exchange(HTTPConnection(self.host, self.port, timeout=PATIENCE), path, body, headers, method)
        if status >= 300:
            raise ConnectionError(status, text)

    def redis(self):
        options = {"decode_responses": True, "socket_timeout": PATIENCE, "retry": Retry(NoBackoff(), 0)}
        return Redis(self.host, 6379 + self.index, **options)

    def websocket(self, path="/connection/websocket"):
        return connect(f"ws://{self.host}:{self.port}{path}")


def way(function):
    WAYS.append(function)
    return function


def texts():
    """Never the same twice, in any thread."""
    return (f"text-{number}" for number in numbers)


def positioned(room, text, result):
    return Promise(room, text, result["offset"], result.get("epoch"))


def replies(link):
    while True:
        yield from map(json.loads, link.recv(PATIENCE).splitlines())


def ask(link, incoming, **command):
    link.send(json.dumps({"id": 1, **command}))
    return next(reply for reply in incoming if reply.get("id") == 1)[next(iter(command))]


@way
def publish(node):
    for text in texts():
        yield positioned("cut:publish", text, node.api("publish", channel="cut:publish", data=text))


@way
def repeated_publish(node):
    """The answer to a repeat must wait for the first attempt's sync."""
    for text in texts():
        command = {"publish": {"channel": "cut:repeat", "data": text, "idempotency_key": text}}
        first = HTTPConnection(node.host, node.port, timeout=PATIENCE)
        first.request("POST", "/api/publish", json.dumps(command["publish"]), {"X-API-Key": API_KEY})
        yield positioned("cut:repeat", text, node.api("publish", **command["publish"]))
        first.close()


@way
def broadcast(node):
    rooms = ["cut:broadcast:1", "cut:broadcast:2"]
    for text in texts():
        for room, response in zip(rooms, node.api("broadcast", channels=rooms, data=text)["responses"]):
            yield positioned(room, text, response["result"])


@way
def batch(node):
    for pair in zip(texts(), texts()):
        commands = [{"publish": {"channel": "cut:batch", "data": text}} for text in pair]
        for text, reply in zip(pair, node.api("batch", commands=commands)["replies"]):
            yield positioned("cut:batch", text, reply["publish"])


@way
def edit(node):
    offset = node.api("publish", channel="cut:edits", data=next(texts()))["offset"]
    for text in texts():
        node.api("message_edit", channel="cut:edits", offset=offset, data=text)
        yield Promise("cut:edits", text)


@way
def table_row(node):
    for text in texts():
        node.api("map_publish", channel="cut:table", key=text, data=text)
        yield Promise("cut:table", text, kind="table")


@way
def scheduled_message(node):
    for text in texts():
        node.api("publish", channel="cut:later", data=text, delay_ms=3_600_000)
        yield Promise("cut:later", text, kind="schedule")


@way
def durable_stream(node):
    node.request("PUT", "/streams/cut:stream", None)
    for text in texts():
        node.request("POST", "/streams/cut:stream", [text])
        yield Promise("cut:stream", text)


@way
def pusher_event(node):
    for text in texts():
        body = {"name": "said", "channel": "news", "data": text}
        digest = hashlib.md5(json.dumps(body).encode()).hexdigest()
        query = f"auth_key=cuts&auth_timestamp={int(time.time())}&auth_version=1.0&body_md5={digest}"
        signature = hmac.new(PUSHER_SECRET.encode(), f"POST\n/apps/1/events\n{query}".encode(), "sha256").hexdigest()
        node.request("POST", f"/apps/1/events?{query}&auth_signature={signature}", body)
        yield Promise("cut:pusher:news", text)


@way
def sdk_publish(node):
    with node.websocket() as link:
        incoming = replies(link)
        ask(link, incoming, connect={})
        for text in texts():
            ask(link, incoming, publish={"channel": "cut:sdk", "data": text})
            yield Promise("cut:sdk", text)


@way
def plain_publish(node):
    with node.websocket("/ws") as link:
        for text in texts():
            link.send(json.dumps({"id": text, "room": "cut:plain", "user": "ann", "content": text}))
            if next(reply for reply in replies(link) if reply.get("id") == text)["type"] == "ack":
                yield Promise("cut:plain", text)


@way
def redis_publish(node):
    with node.redis() as redis:
        for text in texts():
            redis.publish("cut:redis", text)
            yield Promise("cut:redis", text)


@way
def redis_write(node):
    with node.redis() as redis:
        for text in texts():
            redis.rpush("list", text)
            yield Promise("list", text, kind="list")


@way
def redis_transaction(node):
    with node.redis() as redis:
        for text in texts():
            redis.pipeline().rpush("transactions", text).publish("cut:transaction", text).execute()
            yield from [Promise("transactions", text, kind="list"), Promise("cut:transaction", text)]


@way
def redis_script(node):
    script = "redis.call('RPUSH', KEYS[1], ARGV[1]) redis.call('PUBLISH', 'cut:script', ARGV[1])"
    with node.redis() as redis:
        for text in texts():
            redis.eval(script, 1, "scripts", text)
            yield from [Promise("scripts", text, kind="list"), Promise("cut:script", text)]


@way
def redis_read(node):
    with node.redis() as redis:
        while True:
            yield from (Promise("list", text, kind="list") for text in redis.lrange("list", -1, -1))
            time.sleep(0.01)


@way
def history_read(node):
    while True:
        result = node.api("history", channel="cut:publish", limit=1, reverse=True)
        yield from (positioned("cut:publish", each["data"], result | each) for each in result.get("publications", []))
        time.sleep(0.01)


@way
def sdk_delivery(node):
    with node.websocket() as link:
        incoming = replies(link)
        ask(link, incoming, connect={})
        ask(link, incoming, subscribe={"channel": "cut:publish"})
        for reply in incoming:
            if publication := reply.get("push", {}).get("pub"):
                yield positioned("cut:publish", publication["data"], publication)


@way
def event_delivery(node):
    link = HTTPConnection(node.host, node.port, timeout=PATIENCE)
    link.request("GET", "/sse?room=cut:sdk")
    for line in link.getresponse():
        if line.startswith(b"data:") and "data" in (event := json.loads(line[5:])):
            yield Promise("cut:sdk", event["data"])


@way
def redis_delivery(node):
    with node.redis().pubsub(ignore_subscribe_messages=True) as subscriber:
        subscriber.subscribe("cut:redis", "cut:script")
        subscriber.psubscribe("cut:transact*")
        for message in subscriber.listen():
            yield Promise(message["channel"], message["data"])


@way
def large_publish(node):
    """Fills write-ahead files, so that cuts also fall into their moves to segments."""
    for text in texts():
        result = node.api("publish", channel="cut:large", data=f"{text} {os.urandom(20_000).hex()}")
        yield positioned("cut:large", text, result)
