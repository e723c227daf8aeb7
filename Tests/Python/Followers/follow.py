"""An unmodified centrifuge-python client. It prints "subscribed", and the member `text` of each message after "got ".

Usage: follow.py URL CHANNEL OPTION json|protobuf
"""

import asyncio
import json
import sys
from typing import Any

import centrifuge

URL, CHANNEL, OPTION, FORMAT = sys.argv[1:]
OPTIONS: dict[str, dict[str, Any]] = {
    "filter": {"tags_filter": centrifuge.Filter.negate(centrifuge.Filter.gte("rest", "0.5"))},
    "delta": {"delta": centrifuge.DeltaType.FOSSIL},
}


class Room(centrifuge.SubscriptionEventHandler):
    async def on_subscribed(self, ctx: centrifuge.SubscribedContext) -> None:
        print("subscribed", flush=True)

    async def on_publication(self, ctx: centrifuge.PublicationContext) -> None:
        if ctx.pub.delta:
            print("delta", flush=True)
        data = json.loads(ctx.pub.data) if FORMAT == "protobuf" else ctx.pub.data
        sys.stdout.buffer.write(f"got {data['text']}\n".encode())
        sys.stdout.buffer.flush()


async def main() -> None:
    client = centrifuge.Client(URL, max_reconnect_delay=1.0, use_protobuf=FORMAT == "protobuf")
    subscription = client.new_subscription(CHANNEL, events=Room(), **OPTIONS[OPTION])
    await client.connect()
    await subscription.subscribe()
    await asyncio.Event().wait()


asyncio.run(main())
