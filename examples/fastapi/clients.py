"""The chat's users: how they send, and the two ways in which they listen."""

import asyncio
import json
import time
from collections import defaultdict
from dataclasses import dataclass, field

import centrifuge
from aiohttp import ClientError, ClientSession
from websockets.asyncio.client import connect

from servers import WEB_PORT


@dataclass
class Listener:
    """A user in a room, with the times at which each text has arrived."""

    user: int
    room: str
    worker: int
    arrivals: defaultdict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    connections: int = 0

    def receive(self, message: dict[str, str]) -> None:
        self.arrivals[message["text"]].append(time.monotonic())


async def say(http: ClientSession, worker: int, room: str, user: int, text: str) -> bool:
    """Returns whether the application has accepted the message."""
    url = f"http://127.0.0.1:{worker}/rooms/{room}/messages"
    try:
        async with http.post(url, params={"user": user}, json={"text": text}) as response:
            return response.ok
    except (ClientError, TimeoutError):
        return False


async def listen_to_worker(_: ClientSession, listener: Listener) -> None:
    """Stages 1 and 2: a plain WebSocket to a worker."""
    async with connect(f"ws://127.0.0.1:{listener.worker}/rooms/{listener.room}", proxy=None) as socket:
        listener.connections += 1
        async for frame in socket:
            listener.receive(json.loads(frame))


async def listen_to_room(http: ClientSession, listener: Listener) -> None:
    """Stage 3: Centrifugo's SDK, which reconnects by itself, and asks for what it has missed."""

    async def get_token() -> str:
        url = f"http://127.0.0.1:{listener.worker}/rooms/{listener.room}/token"
        async with http.get(url, params={"user": listener.user}, raise_for_status=True) as response:
            return str(await response.json())

    class Events(centrifuge.SubscriptionEventHandler):
        async def on_subscribed(self, _: centrifuge.SubscribedContext) -> None:
            listener.connections += 1

        async def on_publication(self, context: centrifuge.PublicationContext) -> None:
            listener.receive(context.pub.data)

    client = centrifuge.Client(f"ws://127.0.0.1:{WEB_PORT}/connection/websocket", get_token=get_token, proxy=None)
    try:
        await client.new_subscription(f"chat:{listener.room}", events=Events()).subscribe()
        await client.connect()
        await asyncio.Future()
    finally:
        await client.disconnect()
