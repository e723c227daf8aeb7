"""Unmodified cent on one node, and centrifuge-python clients on the other two.

Usage: cent_sessions.py API_KEY SECRET BACKEND_GATEWAY ONE OTHER
"""

import asyncio
import sys
import time

import cent
import jwt
import requests
from centrifuge import Client, ClientEventHandler

API_KEY, SECRET, BACKEND, ONE, OTHER = sys.argv[1:]
ROOM = "$board"


class Listener(ClientEventHandler):
    def __init__(self):
        self.events = asyncio.Queue()
        self.id = None

    async def on_connected(self, ctx):
        self.id = ctx.client

    async def on_subscribed(self, ctx):
        if ctx.channel == ROOM:
            self.events.put_nowait(("subscribed", ctx.data))

    async def on_publication(self, ctx):
        self.events.put_nowait(("publication", ctx.pub.data))

    async def on_unsubscribed(self, ctx):
        self.events.put_nowait(("unsubscribed", ctx.channel))

    async def on_disconnected(self, ctx):
        self.events.put_nowait(("disconnected", ctx.code, ctx.reason))

    async def hears(self, *event):
        heard = await asyncio.wait_for(self.events.get(), 20)
        assert heard == event, (heard, event)


async def connect(user, gateway, protobuf=False):
    listener = Listener()
    token = jwt.encode({"sub": user, "info": {"device": gateway}}, SECRET)
    client = Client(f"ws://{gateway}/connection/websocket", events=listener, token=token, use_protobuf=protobuf)
    await client.connect()
    await client.ready()
    return client, listener


def extension(method, **parameters):
    """A call with fields that cent does not know."""
    response = requests.post(f"http://{BACKEND}/api/{method}", json=parameters, headers={"X-API-Key": API_KEY})
    return response.json()["result"]


async def main():
    backend = cent.AsyncClient(f"http://{BACKEND}/api", api_key=API_KEY)
    (_, phone), (_, laptop) = await connect("ann", ONE), await connect("ann", OTHER, protobuf=True)
    bob, _ = await connect("bob", ONE)

    nodes = (await backend.info()).nodes
    assert sorted((node.num_clients, node.num_users) for node in nodes) == [(0, 0), (1, 1), (2, 2)], nodes
    online = (await backend.connections(user="ann")).connections
    assert {key: value.protocol for key, value in online.items()} == {phone.id: "json", laptop.id: "protobuf"}, online
    assert extension("connections", user="ann")["connections"][phone.id]["conn_info"] == {"device": ONE}
    assert abs(online[phone.id].connected_at_ms / 1000 - time.time()) < 60, online

    # A message that is published right after the call must arrive.
    await backend.subscribe(user="ann", channel=ROOM, data={"hello": 1})
    await backend.publish(channel=ROOM, data=1)
    await phone.hears("subscribed", {"hello": 1})
    await phone.hears("publication", 1)
    await laptop.hears("subscribed", b'{"hello":1}')
    await laptop.hears("publication", b"1")
    rooms = (await backend.channels(pattern="$*")).channels
    assert {name: room.num_clients for name, room in rooms.items()} == {ROOM: 2}, rooms

    await backend.unsubscribe(user="ann", client=laptop.id, channel=ROOM)
    await laptop.hears("unsubscribed", ROOM)
    later = extension("publish", channel=ROOM, data=3, delay_ms=300)
    extension("publish", channel=ROOM, data=2, delay_ms=0)
    heard = [await asyncio.wait_for(phone.events.get(), 20) for _ in range(2)]
    assert sorted(heard) == [("publication", 2), ("publication", 3)], heard
    assert time.time() * 1000 > later["publish_at_ms"] - 50, later

    await backend.history_remove(channel=ROOM)
    history = await backend.history(channel=ROOM, limit=-1)
    assert (history.publications, history.offset) == ([], 3), history

    # More concurrent calls than a node forwards at a time.
    batch = backend.new_batch(parallel=True)
    for _ in range(200):
        batch.refresh(user="bob", expire_at=int(time.time()) + 3600)
    await batch.send()

    banned = cent.Disconnect(code=4501, reason="banned")
    await backend.disconnect(user="ann", whitelist=[phone.id], disconnect=banned)
    await laptop.hears("disconnected", 4501, "banned")
    left = (await backend.connections(user="ann")).connections
    assert list(left) == [phone.id], left
    await bob.disconnect()
    await backend.aclose()


asyncio.run(main())
