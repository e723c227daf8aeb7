"""Unmodified cent on one node, and centrifuge-python clients on the other two.

Usage: cent_sessions.py API_KEY SECRET BACKEND_GATEWAY ONE OTHER
"""

import asyncio
import sys
import time

import cent
import jwt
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


async def main():
    backend = cent.AsyncClient(f"http://{BACKEND}/api", API_KEY)
    (_, phone), (_, laptop) = await connect("ann", ONE), await connect("ann", OTHER, protobuf=True)
    bob, _ = await connect("bob", ONE)

    nodes = (await backend.info(cent.InfoRequest())).nodes
    assert sorted((node.num_clients, node.num_users) for node in nodes) == [(0, 0), (1, 1), (2, 2)], nodes
    online = (await backend.connections(cent.ConnectionsRequest(user="ann", expression=""))).connections
    assert {key: value.protocol for key, value in online.items()} == {phone.id: "json", laptop.id: "protobuf"}, online
    assert online[phone.id].conn_info == {"device": ONE}, online
    assert abs(online[phone.id].connected_at_ms / 1000 - time.time()) < 60, online

    # A message that is published right after the call must arrive.
    await backend.subscribe(cent.SubscribeRequest(user="ann", channel=ROOM, data={"hello": 1}))
    await backend.publish(cent.PublishRequest(channel=ROOM, data=1))
    await phone.hears("subscribed", {"hello": 1})
    await phone.hears("publication", 1)
    await laptop.hears("subscribed", b'{"hello": 1}')
    await laptop.hears("publication", b"1")
    rooms = (await backend.channels(cent.ChannelsRequest(pattern="$*"))).channels
    assert {name: room.num_clients for name, room in rooms.items()} == {ROOM: 2}, rooms

    await backend.unsubscribe(cent.UnsubscribeRequest(user="ann", client=laptop.id, channel=ROOM))
    await laptop.hears("unsubscribed", ROOM)
    later = await backend.publish(cent.PublishRequest(channel=ROOM, data=3, delay_ms=300))
    await backend.publish(cent.PublishRequest(channel=ROOM, data=2, delay_ms=0))
    heard = [await asyncio.wait_for(phone.events.get(), 20) for _ in range(2)]
    assert sorted(heard) == [("publication", 2), ("publication", 3)], heard
    assert time.time() * 1000 > later.publish_at_ms - 50, later

    await backend.history_remove(cent.HistoryRemoveRequest(channel=ROOM))
    history = await backend.history(cent.HistoryRequest(channel=ROOM, limit=-1))
    assert (history.publications, history.offset) == ([], 3), history

    # More concurrent calls than a node forwards at a time.
    many = [cent.RefreshRequest(user="bob", expire_at=int(time.time()) + 3600)] * 200
    replies = (await backend.batch(cent.BatchRequest(requests=many, parallel=True))).replies
    assert [reply.model_dump() for reply in replies] == [{"num_clients": 1}] * 200, replies

    banned = cent.Disconnect(code=4501, reason="banned")
    await backend.disconnect(cent.DisconnectRequest(user="ann", whitelist=[phone.id], disconnect=banned))
    await laptop.hears("disconnected", 4501, "banned")
    left = (await backend.connections(cent.ConnectionsRequest(user="ann", expression=""))).connections
    assert list(left) == [phone.id], left
    await bob.disconnect()
    await backend.close()


asyncio.run(main())
