"""Streams answers as appends while nodes are killed. Pages that reload at random must all end with the exact text.

Usage: answers.py VENCEJO ANSWERS APPENDS KILLS

The pages take turns to be centrifuge-python with JSON or Protobuf, /sse, and centrifuge-js if VENCEJO_CENTRIFUGE_JS
names it. An SDK waits for its killed node to return, and /sse resumes at another.
"""

import asyncio
import json
import logging
import os
import random
import shutil
import sys
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

import centrifuge

from ..harness.cluster import API_KEY, Cluster

ANSWERS, APPENDS, KILLS = map(int, sys.argv[2:])
PORTS = [8000, 8010, 8020]
WORDS = [" the", " swift", ",", "ñ", "🐦", '"', "\\", "\n", "\u2028", "</p>"]
NAMESPACE = '[[namespace]]\nprefix = "answer:"\neditable = true\nanonymous_subscribe = true'
BROKEN = (OSError, asyncio.IncompleteReadError)
PATIENCE = 120
seen: Counter[str] = Counter()


class Answer:
    def __init__(self, host: str, number: int) -> None:
        self.host, self.room, self.written = host, f"answer:{number}", 0
        self.pieces = [f"{index}{random.choice(WORDS)}" for index in range(APPENDS)]
        self.text = "".join(self.pieces)
        self.link: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def call(self, method: str, **fields: Any) -> Any:
        """Repeats a call at random nodes until one has answered it."""
        body = json.dumps({"channel": self.room, **fields})
        request = f"POST /api/{method} HTTP/1.1\r\nHost: node\r\nX-API-Key: {API_KEY}\r\nContent-Length: {len(body)}"
        while True:
            with suppress(*BROKEN):
                reader, writer = self.link = self.link or await asyncio.open_connection(self.host, random.choice(PORTS))
                writer.write(f"{request}\r\n\r\n{body}".encode())
                head = (await reader.readuntil(b"\r\n\r\n")).lower()
                reply = json.loads(await reader.readexactly(int(head.split(b"content-length:")[1].split()[0])))
                if "result" in reply:
                    return reply["result"]
                assert reply["error"].get("temporary") or reply["error"]["code"] == 100, (self.room, fields, reply)
            seen["retried calls"] += 1
            self.hang_up()
            await asyncio.sleep(0.05)

    def hang_up(self) -> None:
        if self.link:
            self.link[1].close()
        self.link = None

    async def write(self, end: int) -> None:
        for index in range(self.written, end):
            result = await self.call("message_append", offset=1, data=self.pieces[index], idempotency_key=str(index))
            assert result["offset"] == index + 2, f"{self.room}: piece {index} has offset {result['offset']}"
            self.written += 1
            seen["appends"] += 1


class Page:
    """One load of a page. `left` resolves to whether it has seen the end, or else was reloaded."""

    def __init__(self, answer: Answer, kind: str) -> None:
        self.answer, self.kind, self.text = answer, kind, ""
        self.events = random.randint(1, APPENDS // KILLS)
        self.left: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        seen[f"loads with {kind}"] += 1

    def receive(self, data: Any, change: str | None) -> None:
        if self.left.done():
            return
        is_end = data == {"done": True}
        text = self.text if is_end else self.text + data if change == "append" else data
        is_right = text == self.answer.text if is_end else self.answer.text.startswith(text)
        self.events -= 1
        if not is_right or (self.text and not is_end and len(text) <= len(self.text)):
            problem = f"{self.answer.room}, {self.kind}: {change} {str(data)[-40:]!r} after {self.text[-40:]!r}"
            self.left.set_exception(AssertionError(problem))
        elif is_end or not self.events:
            self.left.set_result(is_end)
        self.text = text


async def read_with_sdk(page: Page) -> None:
    is_binary, folded = page.kind == "protobuf", {"vencejo.folded": True}

    class Events(centrifuge.SubscriptionEventHandler):
        async def on_subscribed(self, ctx: centrifuge.SubscribedContext) -> None:
            seen["resumed pages"] += ctx.was_recovering
            if ctx.was_recovering and not ctx.recovered and not page.left.done():
                page.left.set_exception(AssertionError(f"{page.answer.room} was not recovered"))

        async def on_publication(self, ctx: centrifuge.PublicationContext) -> None:
            page.receive(json.loads(ctx.pub.data) if is_binary else ctx.pub.data, ctx.pub.tags.get("vencejo.change"))

    url = f"ws://{page.answer.host}:{random.choice(PORTS)}/connection/websocket"
    client = centrifuge.Client(url, max_reconnect_delay=0.5, use_protobuf=is_binary)
    data = json.dumps(folded).encode() if is_binary else folded
    await client.new_subscription(page.answer.room, Events(), data=data, max_resubscribe_delay=0.5).subscribe()
    await client.connect()
    await asyncio.wait([page.left])
    await client.disconnect()


async def read_events(page: Page) -> None:
    """Does what an EventSource does."""
    resume = ""
    while not page.left.done():
        try:
            reader, writer = await asyncio.open_connection(page.answer.host, random.choice(PORTS), limit=1 << 20)
        except OSError:
            await asyncio.sleep(0.05)
            continue
        writer.write(f"GET /sse?room={page.answer.room}&folded=true HTTP/1.0\r\n{resume}\r\n".encode())
        seen["resumed pages"] += bool(resume)
        with suppress(*BROKEN):
            await reader.readuntil(b"\r\n\r\n")
            while not page.left.done():
                lines = (await reader.readuntil(b"\n\n")).decode().split("\n")
                event = {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
                resume = f"Last-Event-ID: {event['id']}\r\n" if "id" in event else resume
                assert event.get("event") != "gap", event
                if "data" in event and event.get("event", "change") == "change":
                    message = json.loads(event["data"])
                    page.receive(message["data"], message.get("change", {}).get("kind"))
        writer.close()


async def follow(answer: Answer, kind: str) -> None:
    while True:
        page = Page(answer, kind)
        await (read_events if kind == "sse" else read_with_sdk)(page)
        if await page.left:
            return


async def follow_in_javascript(cluster: Cluster, answers: list[Answer], sdk: str) -> None:
    urls = [f"ws://{cluster.host}:{port}/connection/websocket" for port in PORTS]
    plan = {"urls": urls, "events": APPENDS // KILLS, "texts": {answer.room: answer.text for answer in answers}}
    (cluster.folder / "plan.json").write_text(json.dumps(plan))
    script = Path(__file__).with_suffix(".mjs")
    process = cluster.spawn("node", "--no-warnings", "--experimental-websocket", script, "plan.json", sdk)
    while process.poll() is None:
        await asyncio.sleep(0.05)
    assert process.returncode == 0, f"exit {process.returncode}\n" + (cluster.folder / "log").read_text()[-3000:]


async def write(cluster: Cluster, answers: list[Answer]) -> None:
    """In each round, a node is killed halfway, and returns at the end."""
    await asyncio.gather(*(answer.call("publish", data="", idempotency_key="start") for answer in answers))
    first = random.randrange(3)
    for turn in range(KILLS):
        end, victim = APPENDS * (turn + 1) // KILLS, (first + turn) % 3
        halfway = (seen["appends"] + end * ANSWERS) // 2
        writers = asyncio.gather(*(answer.write(end) for answer in answers))
        while seen["appends"] < halfway and not writers.done():
            await asyncio.sleep(0.005)
        cluster.nodes[victim].kill()
        await writers
        cluster.nodes[victim].wait()
        await asyncio.to_thread(cluster.restart_node, victim)
    for answer in answers:
        await answer.call("publish", data={"done": True}, idempotency_key="done")
        history = await answer.call("history", folded=True, limit=10)
        assert [one["data"] for one in history["publications"]] == [answer.text, {"done": True}], answer.room
        answer.hang_up()


async def main(cluster: Cluster) -> None:
    sdk = shutil.which("node") and os.environ.get("VENCEJO_CENTRIFUGE_JS")
    kinds = ["json", "sse", "protobuf", "js" if sdk else "sse"]
    answers = [Answer(cluster.host, number) for number in range(ANSWERS)]
    readers = [(answer, kinds[number % 4]) for number, answer in enumerate(answers)]
    tasks = [write(cluster, answers), *(follow(answer, kind) for answer, kind in readers if kind != "js")]
    if sdk:
        tasks.append(follow_in_javascript(cluster, [answer for answer, kind in readers if kind == "js"], sdk))
    await asyncio.wait_for(asyncio.gather(*tasks), PATIENCE + ANSWERS * APPENDS / 200)


logging.getLogger("centrifuge").setLevel(logging.CRITICAL)
began = time.monotonic()
with Cluster() as cluster:
    cluster.serve(NAMESPACE, nodes=3, auth_api_key=API_KEY, cluster_partitions=4)
    try:
        asyncio.run(main(cluster))
    finally:
        print(f"{time.monotonic() - began:.1f} s:", ", ".join(f"{n} {what}" for what, n in sorted(seen.items())))
print("passed")
