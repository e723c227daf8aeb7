"""An unmodified centrifuge-python client whose backend issues tokens with PyJWT. Each is valid for two seconds. It also
publishes to both of its rooms, as the backend.

Usage: centrifuge_tokens.py GATEWAY API_KEY KEYS
KEYS is a JWK set with secrets. The last key signs. It is read for each token, so that keys can be rotated.
"""

import asyncio
import json
import sys
import time
import urllib.request

import jwt
from centrifuge import Client, ClientEventHandler, SubscriptionEventHandler

GATEWAY, API_KEY, KEYS = sys.argv[1:]


def say(event, **members):
    print(json.dumps({"event": event, **members}), flush=True)


def token(**claims):
    with open(KEYS, encoding="utf-8") as file:
        row = json.load(file)["keys"][-1]
    claims = {"sub": "ann", "exp": int(time.time()) + 2, **claims}
    say("token", key=row["kid"], channel=claims.get("channel"))
    key = jwt.PyJWK(row, algorithm="HS256").key
    return jwt.encode(claims, key, algorithm="HS256", headers={"kid": row["kid"]})


async def connection_token():
    return token()


async def subscription_token(channel):
    return token(channel=channel)


def publish(channel, number):
    body = json.dumps({"channel": channel, "data": {"n": number}}).encode()
    request = urllib.request.Request(f"http://{GATEWAY}/api/publish", body, {"X-API-Key": API_KEY})
    with urllib.request.urlopen(request) as reply:
        assert reply.status == 200


class Connection(ClientEventHandler):
    async def on_connecting(self, ctx):
        say("connecting", code=ctx.code, reason=ctx.reason)

    async def on_disconnected(self, ctx):
        say("disconnected", code=ctx.code, reason=ctx.reason)

    async def on_publication(self, ctx):
        say("publication", channel=ctx.channel, data=ctx.pub.data)

    async def on_error(self, ctx):
        say("error", error=str(ctx.error))


class Board(SubscriptionEventHandler):
    async def on_subscribing(self, ctx):
        say("subscribing", code=ctx.code, reason=ctx.reason)

    async def on_subscribed(self, ctx):
        say("subscribed")

    async def on_publication(self, ctx):
        say("publication", channel="$board", data=ctx.pub.data)

    async def on_error(self, ctx):
        say("error", error=str(ctx.error))


async def main():
    client = Client(f"ws://{GATEWAY}/connection/websocket", events=Connection(), get_token=connection_token)
    board = client.new_subscription("$board", events=Board(), get_token=subscription_token)
    await client.connect()
    await board.subscribe()
    loop = asyncio.get_running_loop()
    number = 0
    while True:
        number += 1
        await loop.run_in_executor(None, publish, "$board", number)
        await loop.run_in_executor(None, publish, "#ann", number)
        await asyncio.sleep(0.25)


asyncio.run(main())
