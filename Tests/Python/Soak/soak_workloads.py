"""What the soak does. Each workload is repeated in rounds, and raises an error unless it sees its result.

Most rounds use names that never return. Consumers, producers, streams and the rooms of webhooks keep theirs, because
nodes remember those for days.
"""

import asyncio
import json
import os
import shutil
import ssl
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import cache, partial
from http.client import HTTPConnection, HTTPSConnection
from importlib.util import module_from_spec
from types import ModuleType, SimpleNamespace
from typing import Any, NamedTuple

import redis
from websockets.asyncio.client import connect

from ..Rules import ways
from ..Rules.cells import Visitor
from .soak_site import API_KEY, PRIMARY, PROGRAM, Site, fetch, port, until

CLASSES = ["guaranteed:", "retained:", "best_effort:"]


@cache
def ways_to(node: str) -> ModuleType:
    """A copy of `ways` that connects to this node instead of the first."""
    module = module_from_spec(ways.__spec__)
    ways.__spec__.loader.exec_module(module)
    module.GATEWAY, module.REDIS, module.Refusal = port(ways.GATEWAY, node), port(ways.REDIS, node), ways.Refusal
    return module


class Round(ExitStack):
    """Successive rounds connect their clients to successive nodes, and their backend to the next one."""

    def __init__(self, site: Site, workload: str, number: int) -> None:
        super().__init__()
        self.site, self.workload, self.number = site, workload, number
        self.id = f"{workload}-{number:06}."
        self.node, self.other = PRIMARY[number % 3], PRIMARY[(number + 1) % 3]
        self.data = {"id": self.id, "text": "All work and no play. " * 10}
        self.clients: list[ways.Way] = []
        self.callback(lambda: [client.close() for client in self.clients])

    def room(self, prefix: str = "guaranteed:") -> str:
        """Every other room is new."""
        return prefix + (self.id if self.number % 2 else self.workload)

    def connect(self, way: type = ways.Centrifugo, user: str | None = None, node: str = "") -> Any:
        def request(_: int, path: str, body: dict, node: int) -> str:
            return self.post(path, body)

        site = SimpleNamespace(host=self.site.host, request=request)
        cell = SimpleNamespace(site=site, rule=SimpleNamespace(app="shop"), clients=self.clients)
        address = {"X-Forwarded-For": "10.{}.{}.{}".format(*os.urandom(3))}
        visitor = Visitor(self, self.id if user is None else user, address, exp=int(time.time()) + 900)
        return getattr(ways_to(node or self.node), way.__name__)(cell, visitor)

    def subscribe(self, room: str, node: str = "", **options: Any) -> ways.Centrifugo:
        client = self.connect(node=node)
        client.subscribe(room, **options)
        return client

    def post(self, path: str, body: dict, **headers: str) -> str:
        link = HTTPConnection(self.site.host, port(ways.GATEWAY, self.other), timeout=ways.PATIENCE)
        return fetch(link, "POST", path, body, {"X-API-Key": API_KEY, **headers})

    def api(self, method: str, room: str, **fields: Any) -> dict:
        return json.loads(self.post("/api/" + method, {"channel": room, **fields}))["result"]

    def publish(self, room: str, **fields: Any) -> dict:
        return self.api("publish", room, **{"data": self.data} | fields)

    def expect(self, client: ways.Way) -> dict:
        return client.receive(self.data["id"] + '", "text')

    def redis(self, node: str = "") -> redis.Redis:
        address = self.site.host, port(ways.REDIS, node or self.node)
        return self.enter_context(redis.Redis(*address, socket_timeout=ways.PATIENCE, decode_responses=True, **DRIVER))


class Workload(NamedTuple):
    name: str
    period: float
    run: Callable[[Round], Any]


# Looking up its own version costs redis-py more than a round does.
DRIVER = {"driver_info": None}
WORKLOADS: list[Workload] = []
RESIDENTS: list[ways.Way] = []


def every(seconds: float) -> Callable:
    return lambda function: WORKLOADS.append(Workload(function.__name__, seconds, function))


def visit(way: type, this: Round) -> None:
    """Subscribes, gets a message, sends one if the protocol can, and leaves."""
    is_pusher = way in ways.PUSHER
    prefix = CLASSES[this.number // 6 % (2 if way is ways.DurableStream else 3)]
    room = this.room(ways.APPS["shop"] + way.marker if is_pusher else prefix)
    if way is ways.DurableStream:
        room = prefix + this.workload
    client = this.connect(way, user="" if way is ways.Redis else None)
    client.subscribe(room)
    marker = os.urandom(8).hex()
    if is_pusher:
        this.connect(ways.PusherAPI, node=this.other).publish(room, {"marker": marker})
    else:
        this.publish(room, data={"marker": marker})
    client.receive(marker)
    if hasattr(client, "publish"):
        client.publish(room, this.data)


for way in (way for way in ways.WAYS if hasattr(way, "subscribe")):
    WORKLOADS.append(Workload(way.name, 12, partial(visit, way)))


@every(2)
def residents(this: Round) -> None:
    """Connections that stay, and renew their tokens, until a round fails."""
    rooms, clients = [prefix + "residents" for prefix in CLASSES], RESIDENTS
    if not clients:
        for node in PRIMARY:
            client = this.connect(user="resident", node=node)
            for room in rooms:
                client.subscribe(room)
    this.clients += clients
    clients.clear()
    this.publish(rooms[this.number % 3], idempotency_key=this.id)
    for client in this.clients:
        this.expect(client)
        if this.number % 60 == 0:
            client.call("refresh", token=Visitor(this, "resident", exp=int(time.time()) + 900).token)
    clients += this.clients
    this.clients.clear()


@every(4)
def new_rooms(this: Round) -> None:
    rooms = [f"{prefix}{this.id}{index}" for prefix in CLASSES for index in range(3)]
    answer = this.post("/api/broadcast", {"channels": rooms, "data": this.data, "idempotency_key": this.id})
    assert "error" not in answer, answer
    assert this.api("history", rooms[0], limit=1)["publications"][0]["data"] == this.data


@every(12)
def retries(this: Round) -> None:
    producer = {"id": "soak", "epoch": this.number + 1, "seq": 0}
    for room, fields in (this.room(), {"idempotency_key": this.id}), ("produced", {"producer": producer}):
        this.publish(room, **fields)
        assert this.publish(room, **fields)["duplicate"]


@every(12)
def recovery(this: Round) -> None:
    room = this.room("retained:")
    position = this.publish(room, data="seen")
    this.publish(room)
    reply = this.connect().subscribe(room, recover=True, **position)
    assert reply["recovered"] and reply["publications"][0]["data"] == this.data, reply


@every(12)
def presence_and_lifecycle(this: Round) -> None:
    room = this.room()
    this.subscribe(room, join_leave=True)
    until(lambda: f'"{this.id}"' in json.dumps(this.api("presence", room)), "the member", pause=0.5)
    this.site.await_request("/lifecycle", this.id.encode())


@every(12)
def filters(this: Round) -> None:
    room = this.room()
    client = this.subscribe(room, tf={"key": "for", "cmp": "eq", "val": this.id})
    this.publish(room, data="unwanted", tags={"for": "others"})
    this.publish(room, tags={"for": this.id}, ttl_ms=60_000)
    this.expect(client)
    assert "unwanted" not in json.dumps(client.frames)


@every(12)
def keyed_rooms(this: Round) -> None:
    room = this.room("board:")
    client = this.subscribe(room)
    this.api("map_publish", room, key=this.id, data=this.data)
    this.expect(client)
    assert this.api("map_read_state", room, key=this.id)["entries"]
    if this.number % 3 == 0:
        this.api("map_remove", room, key=this.id)


@every(12)
def mirrors(this: Round) -> None:
    client = this.subscribe("stock")
    this.redis(this.other).set("stock:" + this.id, 7, ex=30)
    client.receive("stock:" + this.id)


@every(12)
def scheduled(this: Round) -> None:
    room = this.room()
    client = this.subscribe(room)
    this.publish(room, data="cancelled", delay_ms=120_000, schedule_id=this.id)
    assert this.api("unschedule", room, schedule_id=this.id)["cancelled"]
    this.publish(room, delay_ms=500)
    this.expect(client)


@every(12)
def consumers(this: Round) -> None:
    room, undertaker, worker = "jobs:mail", this.subscribe("dead"), this.connect(user="worker")
    epoch = worker.subscribe(room, ack={"cursor": "soak"})["epoch"]
    for verdict in "ack", "nack":
        offset = this.publish(room)["offset"]
        this.expect(worker)
        worker.call(verdict, channel=room, offset=offset, epoch=epoch)
    this.expect(undertaker)
    assert this.api("report", room)["published"]


@every(12)
def webhooks(this: Round) -> None:
    this.publish(f"posted:{this.number % 5}")
    this.site.await_request("/webhook", this.id.encode())


@every(12)
def hooks(this: Round) -> None:
    room, client = this.room("hooked:"), this.connect(user="")
    client.subscribe(room)
    client.publish(room, this.data)
    client.call("rpc", method="soak", data=this.data)
    this.expect(client)
    for path in "/subscribe", "/publish", "/rpc":
        this.site.await_request(path, client.session["client"].encode())


@every(12)
def edits(this: Round) -> None:
    room = this.room("editable:")
    offset = this.publish(room, data="draft")["offset"]
    this.api("message_edit", room, offset=offset, data="final ")
    this.api("message_append", room, offset=offset, data=this.id)
    assert "final " + this.id in json.dumps(this.api("history", room, limit=1, reverse=True, folded=True))
    if this.number % 3 == 0:
        this.api("message_remove", room, offset=offset)


@every(120)
def erasure(this: Round) -> None:
    """Keeps to one room, because it has the partition's log rewritten, which would hide a log that only grows."""
    this.api("message_erase", "erased", offset=this.publish("erased")["offset"])
    assert this.id not in json.dumps(this.api("history", "erased", limit=10, reverse=True))


@every(20)
def revocations(this: Round) -> None:
    client = this.subscribe(this.room())
    this.site.admin(f"/revoke?user={this.id}&for=1m", this.other)
    assert client.await_end().code == 3503, client.end


@every(20)
def denials(this: Round) -> None:
    with suppress(ways.Refusal):
        this.subscribe("$private:" + this.id)
        raise AssertionError("joined a private room")


@every(12)
def tls_clients(this: Round) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(this.site.folder / "tls.pem")
    room, headers = this.room(), Visitor(this, this.id).headers_with_token
    address = f"{this.site.host}:{port(ways.GATEWAY, this.node)}"

    # The threaded client reads and writes one TLS socket from two threads, which sometimes hangs.
    async def talk() -> None:
        async with connect(f"wss://{address}/ws?room={room}", ssl=context, additional_headers=headers) as client:
            while "joined" not in await client.recv():
                pass
            link = HTTPSConnection(address, timeout=ways.PATIENCE, context=context)
            fetch(link, "POST", "/api/publish", {"channel": room, "data": this.data}, {"X-API-Key": API_KEY})
            while this.data["text"] not in await client.recv():
                pass

    asyncio.run(asyncio.wait_for(talk(), ways.PATIENCE))


@every(4)
def redis_keys(this: Round) -> None:
    """The ballast makes a log that is never cut stand out."""
    client, name = this.redis(), this.id
    batch = client.pipeline(transaction=bool(this.number % 2))
    batch.set("s" + name, name).hset("h" + name, name, 1).rpush("l" + name, name).sadd("e" + name, name)
    batch.zadd("z" + name, {name: 1}).xadd("x" + name, {name: 1}).pfadd("p" + name, name).incr("i" + name)
    for kind in "shlezxpi":
        batch.expire(kind + name, 30)
    for index in range(16):
        batch.set(f"ballast{index}", os.urandom(16_000), ex=30)
    assert batch.get("s" + name).execute()[-1] == name


@every(12)
def redis_scripts_and_caches(this: Round) -> None:
    client, page = this.redis(), "page:" + this.id
    script = "redis.call('SET', KEYS[1], ARGV[1]) return cjson.encode({redis.call('GET', KEYS[1])})"
    assert json.loads(client.eval(script, 1, page, this.id)) == [this.id]
    client.set("author:" + this.id, 1, ex=30)
    until(lambda: not client.exists(page), "the invalidation", 30, pause=0.5)


@every(12)
def redis_blocking(this: Round) -> None:
    waiter, subscriber = this.connect(ways.Redis, user=""), this.connect(ways.Redis, user="")
    subscriber.call("PSUBSCRIBE", this.id + "*")
    waiter.call("BLPOP", "empty" + this.id, "0.1")
    waiter.link.sendall(f"BLPOP {this.id} 30\r\n".encode())
    time.sleep(0.1)
    this.redis(this.other).pipeline().rpush(this.id, "job").expire(this.id, 30).publish(this.id, "news").execute()
    waiter.receive("job")
    subscriber.receive("news")


@every(12)
def postgres_outbox(this: Round) -> None:
    room, marker = this.room(), os.urandom(8).hex()
    client = this.subscribe(room)
    this.site.database.sql("SELECT vencejo_publish(%s, %s)", room, json.dumps(marker))
    client.receive(marker)


@every(12)
def spans(this: Round) -> None:
    trace = os.urandom(16)
    parent = f"00-{trace.hex()}-{os.urandom(8).hex()}-01"
    this.post("/api/publish", {"channel": this.room(), "data": this.data}, traceparent=parent)
    this.site.await_request("/v1/traces", trace)


@every(12)
def standby(this: Round) -> None:
    room = this.room("retained:")
    this.publish(room, data="first")
    client = this.subscribe(room, "standby")
    this.publish(room)
    this.expect(client)


@every(15)
def monitoring(this: Round) -> None:
    for path in "/metrics", "/status", "/clients":
        assert this.site.admin(path, this.node, "GET")


@every(120)
def backups(this: Round) -> None:
    """A full one, and then three incremental ones."""
    folder = this.site.folder / "backups"
    if this.number % 4 == 0:
        shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(exist_ok=True)
    this.site.run(PROGRAM, "backup", "--to", folder, "--since", "last")
    this.site.run(PROGRAM, "backup", "check", folder)
