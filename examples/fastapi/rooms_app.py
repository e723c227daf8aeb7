"""Stage 3: clients connect to Vencejo. The workers only grant access and publish."""

import asyncio
import os
import time
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Annotated

import jwt
from aiohttp import ClientConnectionError, ClientSession, ClientTimeout
from fastapi import Body, FastAPI, HTTPException

from cache import display_name

PREFIX = "chat:"


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    # This error mode reports failures in the status, whatever the nodes' default is.
    headers = {"X-API-Key": os.environ["ROOMS_API_KEY"], "X-Centrifugo-Error-Mode": "transport"}
    async with ClientSession(os.environ["ROOMS_URL"], headers=headers, timeout=ClientTimeout(3)) as app.state.vencejo:
        yield


app = FastAPI(lifespan=lifespan)


async def publish(room: str, data: dict[str, str]) -> None:
    """Retries until a node confirms the message. Thanks to the key, it is stored once, whatever became of each try."""
    request = {"channel": room, "data": data, "idempotency_key": str(uuid.uuid4())}
    deadline = time.monotonic() + 15
    while time.monotonic() < deadline:
        with suppress(ClientConnectionError, TimeoutError):
            async with app.state.vencejo.post("/api/publish", json=request) as response:
                if response.status not in (429, 502, 503, 504):
                    response.raise_for_status()
                    return
        await asyncio.sleep(0.1)
    raise HTTPException(503, "The message may not have been sent.")


@app.post("/rooms/{room}/messages", status_code=204)
async def say(room: str, user: int, text: Annotated[str, Body(embed=True, max_length=2000)]) -> None:
    await publish(PREFIX + room, {"user": await display_name(user), "text": text})


@app.get("/rooms/{room}/token")
async def token(room: str, user: int) -> str:
    """Lets the user read one room. Your application would check here that the user is a member."""
    now = int(time.time())
    claims = {"sub": str(user), "iat": now, "exp": now + 600, "caps": [{"channels": [PREFIX + room], "allow": ["sub"]}]}
    return jwt.encode(claims, os.environ["ROOMS_TOKEN_SECRET"])
