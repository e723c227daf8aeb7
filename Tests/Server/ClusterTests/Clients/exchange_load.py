"""Load over TLS while an operator rotates certificates, signing keys and passwords. No connection may drop.

Usage: exchange_load.py GATEWAY_PORT RESP_PORT AUTHORITY TOKEN
Each WebSocket gets all messages of its room, and each Redis client increments a key. Prints "running" when all are
connected. On SIGTERM it prints a line of JSON and exits.
"""

import asyncio
import json
import signal
import ssl
import sys

import redis.asyncio
import websockets
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

GATEWAY, RESP, AUTHORITY, TOKEN = sys.argv[1:]
WEBSOCKETS = 30
REDIS = 10
ended = []
heard = [0] * WEBSOCKETS
written = [0] * REDIS
over = asyncio.Event()


async def websocket(number, ready):
    context = ssl.create_default_context(cafile=AUTHORITY)
    url = f"wss://127.0.0.1:{GATEWAY}/ws?room=r{number}"
    headers = {"Authorization": f"Bearer {TOKEN}"}
    async with websockets.connect(url, ssl=context, additional_headers=headers) as client:
        ready.set()
        sent = 0
        try:
            while not over.is_set():
                await client.send(json.dumps({"room": f"r{number}", "user": "ann", "content": sent}))
                sent += 1
                # The client joins its room shortly after connecting, and misses what was sent before that.
                try:
                    message = json.loads(await asyncio.wait_for(client.recv(), 1))
                    heard[number] += message.get("type") == "message"
                except asyncio.TimeoutError:
                    continue
                await asyncio.sleep(0.01)
        except websockets.ConnectionClosed as error:
            ended.append(f"websocket {number}: {error}")


async def increments(number, ready):
    client = redis.asyncio.Redis(
        port=int(RESP),
        username="shop",
        password="first",
        ssl=True,
        ssl_ca_certs=AUTHORITY,
        ssl_check_hostname=False,
        retry=Retry(NoBackoff(), 0),
        single_connection_client=True,
    )
    identity = await client.client_id()
    ready.set()
    try:
        while not over.is_set():
            await client.incr(f"shop:{number}")
            written[number] += 1
            await asyncio.sleep(0.01)
        if await client.client_id() != identity:
            ended.append(f"redis {number}: it had to connect again")
    except redis.exceptions.RedisError as error:
        ended.append(f"redis {number}: {error}")


async def main():
    ready = [asyncio.Event() for _ in range(WEBSOCKETS + REDIS)]
    tasks = [asyncio.create_task(websocket(n, ready[n])) for n in range(WEBSOCKETS)]
    tasks += [asyncio.create_task(increments(n, ready[WEBSOCKETS + n])) for n in range(REDIS)]
    for event in ready:
        while not event.is_set():
            for task in tasks:
                if task.done():
                    task.result()
            await asyncio.sleep(0.05)
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    print("running", flush=True)
    await stop.wait()
    # A busy machine takes longer for the same traffic.
    for _ in range(200):
        if ended or min(heard + written) > 50:
            break
        await asyncio.sleep(0.1)
    over.set()
    await asyncio.wait(tasks, timeout=20)
    print(json.dumps({"ended": ended, "heard": min(heard), "written": min(written)}), flush=True)


asyncio.run(main())
