"""Clients that write through whichever nodes are ready, and check that nothing acknowledged is lost."""

import json
import random
import ssl
import time
from contextlib import suppress

import redis
from websockets.exceptions import WebSocketException
from websockets.sync.client import connect

from ..harness.tokens import reader_token
from .sandbox import background, request, step, until

ROOMS = [f"room{number}" for number in range(16)]


class Traffic:
    """Publishes 0, 1, 2, … to the rooms in turn and sets a key for each, while a subscriber follows all rooms."""

    def __init__(self, addresses, secrets, tls=False):
        self.addresses, self.secrets, self.tls = addresses, secrets, tls
        self.token = reader_token("ann", secrets["VENCEJO_AUTH_TOKEN_SECRET"])
        self.count = self.longest = 0
        self.is_writing = self.is_reading = True
        self.received = {room: [] for room in ROOMS}
        self.positions, self.clients = {}, {}
        background(self.read)
        until(lambda: len(self.positions) == len(ROOMS), "the subscriptions")
        self.writer = background(self.write)

    def address(self):
        return random.choice(until(self.addresses, "a ready node"))

    def call(self, method, **parameters):
        headers = {"X-API-Key": self.secrets["VENCEJO_AUTH_API_KEY"]}
        call = json.dumps(parameters)
        status, body = request(self.address(), 8000, "POST", f"/api/{method}", call, headers, self.tls)
        return status == 200 and json.loads(body).get("result")

    def command(self, *arguments):
        options = {"password": self.secrets["VENCEJO_RESP_PASSWORD"], "ssl": self.tls, "ssl_cert_reqs": "none"}
        if (host := self.address()) not in self.clients:
            self.clients[host] = redis.Redis(host, socket_timeout=10, retry=None, **options)
        with suppress(redis.RedisError):
            return self.clients[host].execute_command(*arguments)

    def publish(self):
        room = ROOMS[self.count % len(ROOMS)]
        return self.call("publish", channel=room, data=self.count, idempotency_key=str(self.count))

    def write(self):
        while self.is_writing:
            began = time.monotonic()
            until(self.publish, "a publish")
            until(lambda: self.command("SET", self.count, self.count), "a SET")
            self.longest = max(self.longest, time.monotonic() - began)
            self.count += 1
            time.sleep(0.02)

    def read(self):
        while self.is_reading:
            host = self.address()
            url = f"{'wss' if self.tls else 'ws'}://{f'[{host}]' if ':' in host else host}:8000/connection/websocket"
            context = ssl._create_unverified_context() if self.tls else None
            with suppress(OSError, WebSocketException), connect(url, ssl=context, proxy=None) as socket:
                self.follow(socket)
            time.sleep(0.2)

    def follow(self, socket):
        socket.send(json.dumps({"id": 100, "connect": {"token": self.token}}))
        for number, room in enumerate(ROOMS, 1):
            resume = {"recover": True, **self.positions[room]} if room in self.positions else {}
            socket.send(json.dumps({"id": number, "subscribe": {"channel": room, "recoverable": True, **resume}}))
        for reply in (json.loads(line) for frame in socket for line in frame.splitlines()):
            if not reply:
                socket.send("{}")
            elif result := reply.get("subscribe"):
                room = ROOMS[reply["id"] - 1]
                assert room not in self.positions or result.get("recovered"), reply
                self.positions.setdefault(room, {"epoch": result["epoch"], "offset": 0})
                self.receive(room, result.get("publications", []))
            elif "pub" in reply.get("push", {}):
                self.receive(reply["push"]["channel"], [reply["push"]["pub"]])
            elif "connect" not in reply:
                return

    def receive(self, room, publications):
        for publication in publications:
            self.received[room].append(publication["data"])
            self.positions[room]["offset"] = publication["offset"]

    def expected(self):
        return {room: list(range(index, self.count, len(ROOMS))) for index, room in enumerate(ROOMS)}

    def finish(self):
        self.is_writing = False
        self.writer.join()
        assert self.count > len(ROOMS)
        until(lambda: self.received == self.expected(), "each message, once and in order")
        self.is_reading = False
        self.check_stored()
        step(f"{self.count} messages and keys are intact; the slowest pair took {self.longest:.1f} s")

    def check_stored(self):
        for room, numbers in self.expected().items():
            history = until(lambda room=room: self.call("history", channel=room, limit=-1), "the history")
            assert [publication["data"] for publication in history["publications"]] == numbers, room
        values = until(lambda: self.command("MGET", *range(self.count)), "the keys")
        assert values == [str(number).encode() for number in range(self.count)]
