"""Stages 1 and 2: each worker holds WebSockets, and gets the other workers' messages through Redis Pub/Sub."""

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

from fastapi import Body, FastAPI, WebSocket
from redis import RedisError

from cache import display_name, redis

PREFIX = "chat:"
rooms: dict[str, set[WebSocket]] = {}


async def relay() -> None:
    """Passes each message on to this worker's clients. What is published while it is not subscribed is lost."""
    while True:
        try:
            async with redis.pubsub(ignore_subscribe_messages=True) as subscription:
                await subscription.psubscribe(PREFIX + "*")
                async for message in subscription.listen():
                    clients = rooms.get(message["channel"].removeprefix(PREFIX), set())
                    sends = [client.send_text(message["data"]) for client in clients]
                    await asyncio.gather(*sends, return_exceptions=True)
        except RedisError as error:
            logging.warning("subscribing again: %s", error)
            await asyncio.sleep(1)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    task = asyncio.create_task(relay())
    yield
    task.cancel()


app = FastAPI(lifespan=lifespan)


@app.post("/rooms/{room}/messages", status_code=204)
async def say(room: str, user: int, text: Annotated[str, Body(embed=True, max_length=2000)]) -> None:
    await redis.publish(PREFIX + room, json.dumps({"user": await display_name(user), "text": text}))


@app.websocket("/rooms/{room}")
async def listen(room: str, client: WebSocket) -> None:
    await client.accept()
    rooms.setdefault(room, set()).add(client)
    try:
        async for _ in client.iter_text():
            pass
    finally:
        rooms[room].remove(client)
        if not rooms[room]:
            del rooms[room]
