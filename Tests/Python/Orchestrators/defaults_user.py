"""A user who has signed in, and tries a room on every way in."""

import asyncio
import json
import ssl
import time
from contextlib import closing, contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPSConnection
from urllib.parse import quote

import centrifuge
import jwt
from websockets.sync.client import connect

GRANTED, PATIENCE = "granted", 60
# What she publishes.
MESSAGE = {"from": "the user"}
# The outcomes of an attempt. Any other is the code or status that she got.
REACHED, DENIED, UNAVAILABLE = "reached", "denied", "unavailable"


def by_code(code):
    return {None: REACHED, 103: DENIED, 108: UNAVAILABLE}.get(code, code)


def by_status(status):
    return {200: REACHED, 204: REACHED, 403: DENIED, 404: UNAVAILABLE}.get(status, status)


class User:
    """Her token grants one room."""

    def __init__(self, cluster):
        grant = {"channels": [GRANTED], "allow": ["sub", "pub"]}
        claims = {"sub": "ann", "exp": int(time.time()) + 3600, "caps": [grant]}
        self.token = jwt.encode(claims, cluster.secret("AUTH_TOKEN_SECRET"))
        self.headers = {"Authorization": "Bearer " + self.token, "Content-Type": "application/json"}
        self.host, self.tls = cluster.hosts[1], cluster.tls
        self.threaded_tls = None
        if self.tls:
            # The threaded WebSocket client can hang in its handshake when it gets the session tickets of TLS 1.3.
            self.threaded_tls = ssl.create_default_context(cafile=cluster.authority)
            self.threaded_tls.maximum_version = ssl.TLSVersion.TLSv1_2
        self.address = f"{'wss' if self.tls else 'ws'}://{self.host}:8000"

    def attempts(self, room):
        """The outcome of everything that she can try, by the way in and the action."""
        outcomes = {("SDK", action): outcome for action, outcome in asyncio.run(self.sdk(room)).items()}
        for transport in self.websocket, self.http_stream, self.sse_fallback:
            with transport() as call:
                for action, method, parameters in [
                    ("subscribe", "subscribe", {"channel": room, "recover": True}),
                    ("history", "history", {"channel": room, "limit": 10}),
                    ("presence", "presence", {"channel": room}),
                    ("presence_stats", "presence_stats", {"channel": room}),
                    ("publish", "publish", {"channel": room, "data": MESSAGE}),
                    ("RPC history", "rpc", {"method": "vencejo.history", "data": {"channel": room, "limit": 10}}),
                    ("RPC publish", "rpc", {"method": "vencejo.publish", "data": {"channel": room, "data": MESSAGE}}),
                ]:
                    error = call(method, parameters).get("error", {})
                    outcomes[transport.__name__, action] = by_code(error.get("code"))
        outcomes["/ws", "join"] = self.plain({"type": "join", "room": room})
        outcomes["/ws", "publish"] = self.plain({"room": room, "user": "ann", "content": MESSAGE})
        name = quote(room, safe="")
        for way, action, path, body in [
            ("/sse", "subscribe", f"/sse?room={name}&last_event_id=0", None),
            ("/streams", "publish", f"/streams/{name}", [MESSAGE]),
            ("/streams", "history", f"/streams/{name}?offset=-1", None),
            ("/streams", "long poll", f"/streams/{name}?offset=-1&live=long-poll", None),
            ("/streams", "live read", f"/streams/{name}?offset=-1&live=sse", None),
        ]:
            with self.request(path, body) as response:
                outcomes[way, action] = by_status(response.status)
        return outcomes

    @contextmanager
    def request(self, path, body=None, headers=None, port=8000):
        kind = partial(HTTPSConnection, context=self.tls) if self.tls else HTTPConnection
        with closing(kind(self.host, port, timeout=PATIENCE)) as link:
            link.request("POST" if body else "GET", path, body and json.dumps(body), headers or self.headers)
            with link.getresponse() as response:
                yield response

    async def sdk(self, room):
        """centrifuge-python, with Protobuf."""
        client = centrifuge.Client(
            self.address + "/connection/websocket", token=self.token, use_protobuf=True, timeout=PATIENCE,
            ssl_context=self.tls,
        )  # fmt: skip
        subscribed = asyncio.get_running_loop().create_future()

        class Events(centrifuge.SubscriptionEventHandler):
            async def on_subscribed(self, _):
                subscribed.set_result(None)

            async def on_unsubscribed(self, context):
                if not subscribed.done():
                    subscribed.set_result(context.code)

        await client.connect()
        await client.new_subscription(room, events=Events()).subscribe()
        outcomes = {"subscribe": by_code(await asyncio.wait_for(subscribed, PATIENCE))}
        for action, call in [
            ("publish", partial(client.publish, room, json.dumps(MESSAGE).encode())),
            ("history", partial(client.history, room, limit=10)),
        ]:
            try:
                await call()
                outcomes[action] = REACHED
            except centrifuge.ReplyError as error:
                outcomes[action] = by_code(error.code)
        await client.disconnect()
        return outcomes

    def plain(self, message):
        with connect(self.address + "/ws", additional_headers=self.headers, ssl=self.threaded_tls) as link:
            link.send(json.dumps({"id": 1, **message}))
            return by_code(reply(frames(link), 1).get("code"))

    # The transports of Centrifugo's protocol. Each yields a function that sends a command and returns its reply.

    @property
    def greeting(self):
        return {"id": 1, "connect": {"token": self.token}}

    @contextmanager
    def websocket(self):
        with connect(self.address + "/connection/websocket", ssl=self.threaded_tls) as link:
            link.send(json.dumps(self.greeting))
            yield caller(frames(link), lambda _, command: link.send(command))

    @contextmanager
    def http_stream(self):
        with self.request("/connection/http_stream", self.greeting) as response:
            yield caller(map(json.loads, response), self.emulate)

    @contextmanager
    def sse_fallback(self):
        with self.request("/connection/sse?cf_connect=" + quote(json.dumps(self.greeting))) as response:
            yield caller((json.loads(line[5:]) for line in response if line.startswith(b"data:")), self.emulate)

    def emulate(self, session, command):
        body = {"node": session["node"], "session": session["session"], "data": command}
        with self.request("/emulation", body) as response:
            assert response.status == 204, response.status


def frames(link):
    while True:
        yield from map(json.loads, link.recv(PATIENCE).splitlines())


def reply(incoming, number):
    return next(frame for frame in incoming if frame.get("id") == number)


def caller(incoming, send):
    session = reply(incoming, 1)["connect"]

    def call(method, parameters):
        send(session, json.dumps({"id": 2, method: parameters}))
        return reply(incoming, 2)

    return call
