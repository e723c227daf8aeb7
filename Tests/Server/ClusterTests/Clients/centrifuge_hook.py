"""An aiohttp backend for Centrifugo's connect proxy, and an unmodified centrifuge-python client.

Usage: centrifuge_hook.py GATEWAY PORT
The backend listens on loopback at PORT. It is busy on the client's first attempt.
"""

import asyncio
import json
import sys

from aiohttp import web
from centrifuge import Client, ClientEventHandler

GATEWAY, PORT = sys.argv[1], int(sys.argv[2])
asked = 0


def say(event, **members):
    print(json.dumps({"event": event, **members}), flush=True)


async def connect(request):
    global asked
    asked += 1
    body = await request.json()
    say("asked", agents=request.headers.getall("User-Agent"), session=request.cookies.get("session"), **body)
    if asked == 1:
        return web.json_response({"error": {"code": 1000, "message": "busy", "temporary": True}})
    return web.json_response({"result": {"user": "ann", "data": {"tenant": body["data"]["tenant"]}}})


class Connection(ClientEventHandler):
    async def on_connected(self, ctx):
        say("connected", client=ctx.client, data=ctx.data)

    async def on_disconnected(self, ctx):
        say("disconnected", code=ctx.code, reason=ctx.reason)

    async def on_error(self, ctx):
        say("error", error=str(ctx.error))


async def main():
    app = web.Application()
    app.router.add_post("/connect", connect)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", PORT).start()
    client = Client(
        f"ws://{GATEWAY}/connection/websocket",
        events=Connection(),
        data={"tenant": 7},
        headers={"Cookie": "session=1"},
    )
    await client.connect()
    await asyncio.Event().wait()


asyncio.run(main())
