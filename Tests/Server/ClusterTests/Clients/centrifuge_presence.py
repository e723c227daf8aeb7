"""Unmodified centrifuge-python and cent, which ask who is in a room. Ann speaks JSON to one node, Bob speaks Protobuf to
another, and Olga is on the node that owns the room. The test kills that node when it reads "ready".

Usage: centrifuge_presence.py ROOM API_KEY SECRET ONE OTHER OWNER
"""

import asyncio
import json
import sys
import time

import cent
import jwt
import requests
from centrifuge import Client, SubscriptionEventHandler

ROOM, API_KEY, SECRET, ONE, OTHER, OWNER = sys.argv[1:]


class Watcher(SubscriptionEventHandler):
    def __init__(self):
        self.events = []

    async def on_join(self, ctx):
        self.events.append("+" + ctx.info.user)

    async def on_leave(self, ctx):
        self.events.append("-" + ctx.info.user)

    async def hears(self, events, within):
        start = time.monotonic()
        while self.events != events and time.monotonic() < start + within:
            await asyncio.sleep(0.005)
        assert self.events == events, (self.events, events)
        self.events = []
        return round(time.monotonic() - start, 3)


async def visit(user, gateway, protobuf=False):
    token = jwt.encode({"sub": user, "info": {"name": user.title()}}, SECRET)
    room_token = jwt.encode({"sub": user, "channel": ROOM, "info": {"seat": len(user)}}, SECRET)
    client = Client(f"ws://{gateway}/connection/websocket", token=token, use_protobuf=protobuf)
    watcher = Watcher()
    room = client.new_subscription(ROOM, events=watcher, token=room_token, join_leave=True)
    await client.connect()
    await room.subscribe()
    await watcher.hears(["+" + user], within=20)
    return client, room, watcher


def users(clients):
    return sorted(info.user for info in clients.values())


def page(**options):
    """cent does not know these options."""
    body = {"channel": ROOM, **options}
    return requests.post(f"http://{ONE}/api/presence", json=body, headers={"X-API-Key": API_KEY}).json()["result"]


async def main():
    backend = cent.Client(f"http://{ONE}/api", api_key=API_KEY)
    _, ann_room, ann = await visit("ann", ONE)
    _, bob_room, bob = await visit("bob", OTHER, protobuf=True)
    await visit("olga", OWNER)
    tab, _, _ = await visit("ann", OTHER)
    await ann.hears(["+bob", "+olga", "+ann"], within=5)
    await bob.hears(["+olga", "+ann"], within=5)

    listed = backend.presence(channel=ROOM).presence
    for clients, read in [
        ((await ann_room.presence()).clients, lambda value: value),
        ((await bob_room.presence()).clients, json.loads),
        (listed, lambda value: value),
    ]:
        assert users(clients) == ["ann", "ann", "bob", "olga"] and clients.keys() == listed.keys(), clients
        for key, info in clients.items():
            assert key == info.client and read(info.conn_info) == {"name": info.user.title()}, info
            assert read(info.chan_info) == {"seat": len(info.user)}, info
    for stats in [
        await ann_room.presence_stats(),
        await bob_room.presence_stats(),
        backend.presence_stats(channel=ROOM),
    ]:
        assert (stats.num_clients, stats.num_users) == (4, 3), stats
    first = page(limit=3)
    rest = page(cursor=first["cursor"])
    assert len(first["presence"]) == 3 and (first["presence"] | rest["presence"]).keys() == listed.keys()

    await tab.disconnect()
    print("a closed connection has left after", await ann.hears(["-ann"], within=1), flush=True)
    await bob.hears(["-ann"], within=1)

    print("ready", flush=True)
    print("a killed node's member has left after", await ann.hears(["-olga"], within=7), flush=True)
    await bob.hears(["-olga"], within=1)
    assert users((await bob_room.presence()).clients) == ["ann", "bob"]
    assert users(backend.presence(channel=ROOM).presence) == ["ann", "bob"]
    assert ann.events == bob.events == []
    print("done", flush=True)


asyncio.run(main())
