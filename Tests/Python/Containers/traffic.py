"""Clients that publish numbers through a balancer, and must receive each of them once and in order."""

import asyncio
import contextlib
import json

import aiohttp

from .engine import until

INTERRUPTIONS = (aiohttp.ClientError, ConnectionError, asyncio.TimeoutError)


class Client:
    def __init__(self, url, token, tls=True, source=None, headers=None):
        self.token = token
        self.http = aiohttp.ClientSession(
            url,
            connector=aiohttp.TCPConnector(ssl=tls, local_addr=source and (source, 0)),
            cookie_jar=aiohttp.CookieJar(unsafe=True),
            headers=headers,
            timeout=aiohttp.ClientTimeout(sock_connect=5, sock_read=35),
            raise_for_status=True,
        )

    async def node(self):
        """Connects once, without retrying, and returns the node that answered."""
        connect = {"id": 1, "connect": {"token": self.token}}
        async with self.http.post("/connection/http_stream", json=connect) as response:
            return json.loads(await response.content.readline())["connect"]["node"]

    async def can_connect(self):
        with contextlib.suppress(*INTERRUPTIONS):
            return await self.node()


class Traffic:
    """One publisher, and one subscriber each over WebSocket and server-sent events."""

    def __init__(self, client, room, api_key):
        self.client, self.room, self.api_key = client, room, api_key
        self.acknowledged = 0
        self.received = {}
        self.position = {}
        self.last_event = {}
        self.tasks = [asyncio.create_task(self.repeat(step)) for step in (self.publish, self.websocket, self.events)]

    async def repeat(self, step):
        while True:
            with contextlib.suppress(*INTERRUPTIONS):
                await step()
            await asyncio.sleep(0.1)

    async def publish(self):
        if len(self.received) < 2:
            return
        body = {"channel": self.room, "data": self.acknowledged, "idempotency_key": str(self.acknowledged)}
        async with self.client.http.post("/api/publish", json=body, headers={"X-API-Key": self.api_key}) as response:
            if "result" in await response.json():
                self.acknowledged += 1

    async def websocket(self):
        async with self.client.http.ws_connect("/connection/websocket") as socket:
            await socket.send_json({"id": 1, "connect": {"token": self.client.token}})
            await socket.send_json({"id": 2, "subscribe": {"channel": self.room, "recoverable": True} | self.position})
            while (frame := await socket.receive(35)).type == aiohttp.WSMsgType.TEXT:
                for reply in map(json.loads, frame.data.splitlines()):
                    if not reply:
                        await socket.send_json({})
                    elif "error" in reply or "unsubscribe" in reply.get("push", {}):
                        return
                    else:
                        self.record(reply)

    def record(self, reply):
        subscription = reply.get("subscribe", {})
        if subscription:
            # In Redis mode, a failover starts a new epoch.
            self.position = {"offset": 0} | self.position | {"recover": True, "epoch": subscription["epoch"]}
            self.received.setdefault("websocket", [])
        for publication in filter(None, subscription.get("publications", [reply.get("push", {}).get("pub")])):
            self.position["offset"] = publication["offset"]
            self.received["websocket"].append(publication["data"])

    async def events(self):
        query = {"room": self.room, "token": self.client.token}
        async with self.client.http.get("/sse", params=query, headers=self.last_event) as response:
            while (block := await response.content.readuntil(b"\n\n")).endswith(b"\n\n"):
                event = dict(line.partition(": ")[::2] for line in block.decode().splitlines())
                if "id" in event:
                    self.last_event = {"Last-Event-ID": event["id"]}
                if event.get("event") == "joined":
                    self.received.setdefault("events", [])
                elif "data" in event and "event" not in event:
                    self.received["events"].append(json.loads(event["data"])["data"])

    async def verify(self):
        """Waits for five more messages, and checks all that have arrived."""
        goal = self.acknowledged + 5

        async def has_arrived():
            for task in self.tasks:
                assert not task.done(), task.result()
            for transport, numbers in self.received.items():
                assert numbers == list(range(len(numbers))), (self.room, transport, numbers)
            return self.acknowledged >= goal and all(len(numbers) >= goal for numbers in self.received.values())

        await until(has_arrived, f"messages flow in {self.room}")

    async def stop(self):
        for task in self.tasks:
            task.cancel()
        await self.client.http.close()
        print(f"{self.room}: {self.acknowledged} messages")
