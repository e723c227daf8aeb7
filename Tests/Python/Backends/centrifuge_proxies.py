"""Runs a node between unmodified centrifuge-python clients and a backend written for Centrifugo's proxies.

Usage: centrifuge_proxies.py VENCEJO
"""

import asyncio
import json
import os
import socket
import sys
import tempfile
import time
import traceback
from collections import defaultdict
from pathlib import Path

import aiohttp
import jwt
import websockets
from aiohttp import web
from centrifuge import Client, ReplyError, SubscriptionEventHandler

from ..harness.processes import free_ports
from .http_backends import listening

PORT, BACKEND, MESH, GOSSIP, ADMIN, RESP = free_ports(6)
SECRET = "the-secret-of-this-test-0123456789"
URL = f"ws://127.0.0.1:{PORT}/connection/websocket"
HOOKS = ", ".join(f'{name}_url = "HOOK/{name}"' for name in ["subscribe", "publish", "sub_refresh"])
SETTINGS = f"""
cluster = {{ name = "test", mode = "standalone", threads = 2, partitions = 2, replication_factor = 1 }}
gateway = {{ rpc_url = "HOOK/rpc", rpc_headers = true }}
http_client = {{ auth_timeout = "60s", rpc_timeout = "60s" }}
namespace = [
    {{ prefix = "chat:", presence = true, {HOOKS} }},
    {{ prefix = "price:", auto_cache_recover = true }},
    {{ prefix = "lazy:", force_recovery_mode = "cache" }},
    {{ prefix = "jobs", ack_timeout = "10s", max_attempts = 2, dead_letter_room = "dead" }},
    {{ prefix = "shared", ack_timeout = "8s", max_attempts = 1, dead_letter_room = "unused" }},
    {{ prefix = "board", keyed = true }},
    {{ prefix = "$team", presence = true }},
]
[auth]
default_access = "allow"
api_key = "key"
hook_key = "for hooks"
token_secret = "{SECRET}"
origins = ["https://shop.test"]
connect_url = "HOOK/connect"
refresh_url = "HOOK/refresh"
[[node]]
id = "n1"
host = "127.0.0.1"
data_dir = "data"
gateway_port = {PORT}
resp_port = {RESP}
mesh_port = {MESH}
gossip_port = {GOSSIP}
admin_port = {ADMIN}
""".replace("HOOK", f"http://127.0.0.1:{BACKEND}")
DENIAL = {"error": {"code": 1000, "message": "not for you"}}

calls = defaultdict(asyncio.Queue)
connections = []


async def backend(request):
    """The cookie names the user. Each scenario has users of its own, and answers their other calls with `answer`."""
    hook, body, user = request.match_info["hook"], await request.json(), request.cookies["user"]
    if hook == "connect":
        result = {"user": user, "meta": {"id": body["client"]}, "expire_at": body.get("data", 0)}
        return web.json_response({"result": result})
    response = asyncio.Future()
    calls[user].put_nowait((hook, body, request.headers, response))
    return web.json_response(await response)


async def answer(user, expected_hook, reply):
    hook, body, headers, response = await calls[user].get()
    assert (hook, body["user"], headers["X-API-Key"]) == (expected_hook, user, "for hooks"), (hook, body)
    response.set_result(reply() if callable(reply) else reply)
    return body


def expires_soon(**members):
    return lambda: {"result": {"expire_at": time.time() + 2, **members}}


async def http(method, path, **options):
    async with aiohttp.request(method, f"http://127.0.0.1:{PORT}{path}", **options) as response:
        return response.status, await response.text()


async def api(method, **fields):
    _, text = await http("POST", f"/api/{method}", json=fields, headers={"X-API-Key": "key"})
    return json.loads(text).get("result", text)


class Room(SubscriptionEventHandler):
    def __init__(self):
        self.states, self.messages = asyncio.Queue(), asyncio.Queue()

    async def on_subscribed(self, ctx):
        self.states.put_nowait(ctx)

    on_unsubscribed = on_subscribed

    async def on_publication(self, ctx):
        self.messages.put_nowait(ctx.pub)


async def sdk(user, **options):
    client = Client(URL, headers={"Cookie": f"user={user}"}, timeout=60, **options)
    connections.append(client.disconnect)
    await client.connect()
    return client


async def join(client, channel, **options):
    room = Room()
    room.subscription = client.new_subscription(channel, events=room, **options)
    await room.subscription.subscribe()
    return room


async def error_code(command):
    try:
        await command
    except ReplyError as error:
        return error.code


class Raw:
    """A client for what the SDK cannot send or does not show."""

    async def open(self, user, url=URL, sock=None, **connect):
        headers = {"Cookie": f"user={user}"}
        self.socket = await websockets.connect(url, additional_headers=headers, sock=sock, max_queue=1)
        connections.append(self.socket.close)
        if url == URL:
            self.greeting = await self.ask(connect=connect)
        return self

    async def send(self, **command):
        await self.socket.send(json.dumps({"id": 1, **command}))

    async def next(self):
        while (message := json.loads(await self.socket.recv())) == {}:
            await self.socket.send("{}")
        return message

    async def ask(self, **command):
        await self.send(**command)
        reply = await self.next()
        return reply["error"]["code"] if "error" in reply else reply[next(iter(command))]


async def subscribe_and_publish():
    room = await join(await sdk("ann"), "chat:1", data={"pin": 7})
    request = await answer("ann", "subscribe", {"result": {"data": {"topic": "tea"}, "info": {"rank": 1}}})
    common = {"client": request["client"], "transport": "websocket", "protocol": "json", "encoding": "json"}
    common |= {"user": "ann", "channel": "chat:1", "meta": {"id": request["client"]}}
    assert request == common | {"data": {"pin": 7}}, request
    assert (await room.states.get()).data == {"topic": "tea"}
    for reply, code in [
        (DENIAL, 1000),
        ("no object", 100),
        ({"result": {"tags": {"a": 1}}}, 100),
        ({"result": {"key_mode": "if_new"}}, 108),
        ({"result": {"data": "x" * 70_000}}, 107),
        ({"result": {"data": "clean", "tags": {"by": "hook"}, "idempotency_key": "once"}}, None),
        ({"result": {"idempotency_key": "once"}}, None),
        ({"result": []}, None),
    ]:
        outcome = await asyncio.gather(error_code(room.subscription.publish("raw")), answer("ann", "publish", reply))
        assert outcome == [code, common | {"data": "raw"}], outcome
    await api("publish", channel="chat:1", data="backend")
    first = await room.messages.get()
    assert (first.tags, first.info.chan_info) == ({"by": "hook"}, {"rank": 1})
    history = await room.subscription.history(limit=9)
    assert [message.data for message in history.publications] == ["clean", "raw", "backend"]


async def protobuf():
    room = await join(await sdk("pia", use_protobuf=True), "chat:bytes")
    await answer("pia", "subscribe", {"result": {"override": {"presence": {"value": False}}}})
    reply = {"result": {"b64data": "/gA="}}
    _, request = await asyncio.gather(room.subscription.publish(b"\xff"), answer("pia", "publish", reply))
    assert (request["encoding"], request["b64data"]) == ("binary", "/w==")
    assert (await room.messages.get()).data == b"\xfe\0"
    assert (await room.subscription.presence_stats()).num_clients == 0


async def every_way_in():
    client, room = await Raw().open("eve"), {"channel": "chat:2"}
    members = {"channel": "clients:chat:2", "type": 2, "phase": 2}
    for name, fields in [("subscribe", room), ("history", room), ("presence", room), ("subscribe", members)]:
        code, request = await asyncio.gather(client.ask(**{name: fields}), answer("eve", "subscribe", DENIAL))
        assert (code, request["channel"]) == (1000, "chat:2")
    plain = await Raw().open("eve", f"ws://127.0.0.1:{PORT}/ws?room=chat:2")
    await plain.send(type="message", room="chat:2", content="hi", user="eve")
    for hook in ["subscribe", "publish"]:
        request = await answer("eve", hook, DENIAL)
        assert request["meta"] == {"id": request["client"]} and "not for you" in str(await plain.next())
    for method, path, body in [
        ("GET", "/sse?room=chat:2", None),
        ("GET", "/streams/chat:2?offset=-1", None),
        ("POST", "/streams/chat:2", {"a": 1}),
    ]:
        call = http(method, path, json=body, headers={"Cookie": "user=eve"})
        (status, _), request = await asyncio.gather(call, answer("eve", "publish" if body else "subscribe", DENIAL))
        assert status == 403 and request["meta"] == {"id": request["client"]}, path
    token = jwt.encode({"sub": "eve", **room}, SECRET)
    assert "epoch" in await client.ask(subscribe={"token": token, **room})
    await client.send(rpc={"method": "vencejo.publish", "data": {"data": 1, **room}})
    await answer("eve", "publish", {"disconnect": {"code": 4501, "reason": "out"}})
    await client.socket.wait_closed()
    assert client.socket.close_code == 4501 and not (await api("history", **room)).get("offset")


async def refresh():
    client = await Raw().open("ray", token=jwt.encode({"sub": "ray", "expire_at": time.time() + 1, "meta": 1}, SECRET))
    assert "ttl" not in client.greeting
    assert (await answer("ray", "refresh", expires_soon(meta=2)))["meta"] == 1
    assert (await answer("ray", "refresh", {"result": {"expired": True}}))["meta"] == 2
    await client.socket.wait_closed()
    assert client.socket.close_code == 3005


async def refresh_outage():
    client = await Raw().open("oli", data=time.time() + 1)
    await answer("oli", "refresh", "no object")
    reply, _ = await asyncio.gather(client.ask(rpc={"method": "m"}), answer("oli", "rpc", {"result": {"data": 1}}))
    assert reply == {"data": 1}


async def sub_refresh():
    client = await Raw().open("sue")
    await client.send(subscribe={"channel": "chat:3"})
    await answer("sue", "subscribe", expires_soon())
    assert "ttl" not in (await client.next())["subscribe"]
    await answer("sue", "sub_refresh", expires_soon())
    assert (await answer("sue", "sub_refresh", {}))["channel"] == "chat:3"
    assert (await client.next())["push"]["unsubscribe"]["code"] == 2501


async def event_stream_expiry():
    """The stream ends, so that EventSource reconnects and passes the subscribe hook again."""
    stream = asyncio.create_task(http("GET", "/sse?room=chat:4", headers={"Cookie": "user=sam"}))
    await answer("sam", "subscribe", expires_soon())
    assert (await answer("sam", "sub_refresh", {}))["transport"].endswith("sse")
    assert (await stream)[0] == 200


async def cache_recovery():
    client = await Raw().open("cay")
    for price in [1, 2, 3]:
        await api("publish", channel="price:tea", data=price)
        last = await api("publish", channel="lazy:tea", data=price) | {"recover": True}
    for channel, fields, expected in [
        ("price:tea", {}, [3]),
        ("price:none", {"recover": True}, None),
        ("lazy:tea", {}, None),
        ("lazy:tea", {"recover": True}, [3]),
        ("lazy:tea", last, []),
        ("lazy:tea", last | {"offset": 1}, [3]),
        ("lazy:tea", last | {"offset": 9}, [3]),
        ("lazy:tea", last | {"epoch": "other"}, [3]),
    ]:
        reply = await client.ask(subscribe={"channel": channel, **fields})
        prices = [message["data"] for message in reply.get("publications", [])]
        assert (prices if reply.get("recovered") else None) == expected, (fields, reply)
        await client.ask(unsubscribe={"channel": channel})
    await api("history_remove", channel="price:tea")
    assert not (await client.ask(subscribe={"channel": "price:tea"})).get("recovered")


async def consumer(user, channel, **options):
    client = await sdk(user)
    room = await join(client, channel, data={"vencejo.ack": {"cursor": "c", "window": 1, **options}})
    position = {"channel": channel, "epoch": (await room.states.get()).stream_position.epoch}
    return room, lambda method, offset: client.rpc(f"vencejo.{method}", position | {"offset": offset})


async def acknowledgements():
    room, settle = await consumer("abe", "jobs")
    for job in [1, 2, 3]:
        await api("publish", channel="jobs", data=job)
    for job, attempt, verdict in [(1, None, "ack"), (2, None, "nack"), (2, "2", "nack"), (3, None, "ack")]:
        message = await room.messages.get()
        assert (message.data, message.tags.get("vencejo.attempt")) == (job, attempt), message
        await settle(verdict, message.offset)
    assert [await error_code(settle("ack", offset)) for offset in [9, "x"]] == [112, 107]
    assert (await api("history", channel="dead"))["offset"] == 1


async def shared_cursor():
    workers = [await consumer(user, "shared", shared=True) for user in ["wes", "wim"]]
    for job in [1, 2]:
        await api("publish", channel="shared", data=job)
    for (room, settle), verdict in zip(workers, ["ack", "nack"], strict=True):
        await settle(verdict, (await room.messages.get()).offset)
        assert (await room.messages.get()).data == 2
    assert not (await api("history", channel="unused")).get("offset")


async def compare_and_set():
    client, row = await sdk("cas"), {"channel": "board", "key": 'a "row"'}
    room = await join(client, "board")
    await room.states.get()
    tags = {"vencejo.removed": "true", "own": "1"}
    first = await api("map_publish", **row, data=0, tags=tags, expected_position={"offset": 0})
    for wrong in [{"offset": 0}, {"offset": 2}, first | {"epoch": "abc"}, first | {"epoch": "other"}]:
        assert (await api("map_remove", **row, expected_position=wrong))["suppress_reason"] == "position_mismatch"
    assert "expected_position must" in await api("map_remove", **row, expected_position={"ofset": 1})
    rivals = [client.rpc("vencejo.map_publish", row | {"data": n, "expected_position": first}) for n in range(5)]
    (winner,) = [result.data for result in await asyncio.gather(*rivals) if "suppressed" not in result.data]
    await client.rpc("vencejo.map_remove", row | {"expected_position": winner})
    for more in [{"own": "1"}, {}, {"vencejo.removed": "true"}]:
        assert (await room.messages.get()).tags == {"vencejo.key": row["key"]} | more


async def members_of_a_granted_room():
    client, members = await Raw().open("max"), {"channel": "clients:$team", "type": 2, "phase": 2}
    assert await client.ask(subscribe=members) == 103
    await api("subscribe", user="max", channel="$team")
    await client.next()
    page = await client.ask(subscribe=members)
    await client.ask(subscribe=members | {"phase": 1, "epoch": page["epoch"], "offset": page.get("offset", 0)})
    await api("unsubscribe", user="max", channel="$team")
    ended = []
    while "$team" not in ended:
        push = (await client.next())["push"]
        ended += [push["channel"]] if "unsubscribe" in push else []
    assert ended == ["clients:$team", "$team"] and await client.ask(subscribe=members) == 103


async def large_replies():
    large, line = "x" * 60_000, socket.socket()
    await api("publish", channel="large", data=large)
    line.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
    line.connect(("127.0.0.1", PORT))
    client = await Raw().open("leo", sock=line)
    commands = [{"rpc": {"method": "m"}}] * 12 + [{"history": {"channel": "large", "limit": 1}}] * 12
    await client.socket.send("\n".join(json.dumps({"id": n + 2, **command}) for n, command in enumerate(commands)))
    for _ in range(12):
        await answer("leo", "rpc", {"result": {"data": large}})
    replies = [await client.next() for _ in commands]
    assert len({reply["id"] for reply in replies if large in str(reply)}) == len(commands)


async def passes(scenario):
    try:
        await asyncio.wait_for(scenario(), 60)
    except Exception:
        print(scenario.__name__, traceback.format_exc(), flush=True)
        return False
    return True


async def main():
    app = web.Application()
    app.router.add_post("/{hook}", backend)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", BACKEND).start()
    # A new node raises its feature level in steps, and conditions on an epoch need level 4.
    probe = {"channel": "board-probe", "key": "k", "expected_position": {"offset": 1, "epoch": "abc"}}
    while isinstance(await api("map_remove", **probe), str):
        await asyncio.sleep(0.05)
    busy = [subscribe_and_publish, protobuf, every_way_in, cache_recovery, compare_and_set, large_replies]
    busy.append(members_of_a_granted_room)
    # These run afterwards, so that the others' work does not eat into their expiry times.
    timed = [refresh, refresh_outage, sub_refresh, acknowledgements, shared_cursor, event_stream_expiry]
    verdicts = [all(await asyncio.gather(*map(passes, group))) for group in [busy, timed]]
    await asyncio.gather(*(close() for close in connections))
    assert all(verdicts)


program = os.path.abspath(sys.argv[1])
with tempfile.TemporaryDirectory() as folder:
    os.chdir(folder)
    Path("cluster.toml").write_text(SETTINGS)
    with listening([program, "serve", "--node", "n1"], PORT, "node.log"):
        asyncio.run(main())
print("passed")
