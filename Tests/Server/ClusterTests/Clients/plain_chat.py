"""Two clients of the `websockets` library on two nodes speak the plain JSON protocol of /ws with each other.

Usage: plain_chat.py URL1 URL2
"""

import asyncio
import json
import sys

import websockets


async def deliver(sender, receiver, content, user):
    """Retries, because each client joins the broadcast room in the background, and the room is best effort."""
    for _ in range(100):
        await sender.send(json.dumps({"content": content, "user": user}))
        try:
            while (message := json.loads(await asyncio.wait_for(receiver.recv(), 0.2))).get("content") != content:
                pass
        except asyncio.TimeoutError:
            continue
        assert message == {"type": "message", "content": content, "user": user}, message
        return
    sys.exit(f"{content} never came")


async def main():
    async with websockets.connect(sys.argv[1]) as one, websockets.connect(sys.argv[2]) as two:
        await deliver(one, two, "hello", "ana")
        await deliver(two, one, "answer", "eva")
        await one.ping()
    print("good", flush=True)


asyncio.run(main())
