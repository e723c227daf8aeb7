"""One small client for each way in. They share an interface, and turn every kind of refusal into a `Refusal`."""

import hashlib
import hmac
import json
import re
import socket
import threading
import time
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from itertools import count
from urllib.parse import quote, urlencode

from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from ..harness.waiting import until

PATIENCE = 60
GATEWAY, REDIS = 8000, 6379
# Pusher apps, which share these rooms and users with the other ways in.
APPS = {"shop": "shop:", "vault": "$vault:"}


class Refusal(Exception):
    """`temporary` says whether the protocol's usual client tries again by itself. None: the protocol cannot say."""

    def __init__(self, detail, temporary, code=None):
        super().__init__(detail)
        self.temporary, self.code = temporary, code

    @staticmethod
    def by_status(status, body=b""):
        return Refusal(f"status {status} {bytes(body).decode()[:200].strip()}", status in (429, 503), status)

    @staticmethod
    def by_error(error):
        return Refusal(f"error {error}", error.get("temporary", False), error["code"])

    @staticmethod
    def by_close(code, reason):
        return Refusal(f"close code {code} {reason}", code < 3500 or 4000 <= code < 4500, code)


class Way:
    """The constructor connects, if the protocol has such a step. Then there are `subscribe`, `publish` and `history`,
    as far as the protocol has them. Each returns once the server has accepted it, or raises a `Refusal`.
    """

    name = ""
    routes = ()
    # What hooks are told.
    transport = "websocket"
    # What the names of its channels start with.
    marker = ""

    def __init__(self, cell, visitor):
        self.cell, self.visitor, self.app = cell, visitor, cell.rule.app
        self.frames, self.changed = [], threading.Condition()
        # `end` is why the server has ended a subscription or the connection.
        self.end, self.is_connected = None, False
        self.sockets, self.websockets, self.requests = [], [], None
        cell.clients.append(self)
        self.open()

    def open(self):
        pass

    def close(self):
        for link in self.sockets:
            with suppress(OSError):
                link.shutdown(socket.SHUT_RDWR)
            link.close()
        # Without this, a WebSocket's reader can wait forever on the closed socket, and keeps three descriptors.
        for link in self.websockets:
            link.close_socket()

    # What the server sends

    def listen(self, frames):
        """Reads in the background. The generator raises the `Refusal` that ends it, if the server gives one."""

        def read():
            end = Refusal("the connection has ended", None)
            try:
                for frame in frames:
                    with self.changed:
                        self.frames.append(frame)
                        self.end = self.end or self.dismissal(frame)
                        self.changed.notify_all()
            except Refusal as refusal:
                end = refusal
            except (OSError, HTTPException, ValueError):
                pass
            with self.changed:
                self.end, self.is_connected = self.end or end, False
                self.changed.notify_all()

        self.is_connected = True
        threading.Thread(target=read, daemon=True).start()

    def dismissal(self, frame):
        """A `Refusal` if the frame ends a subscription."""

    def take(self, test, what="an answer"):
        with self.changed:
            arrived = self.changed.wait_for(lambda: any(map(test, self.frames)) or self.end, PATIENCE)
            assert arrived, f"timed out waiting for {what}"
            for index, frame in enumerate(self.frames):
                if test(frame):
                    return self.frames.pop(index)
            raise self.end

    def receive(self, text):
        return self.take(lambda frame: text in json.dumps(frame), text)

    def await_end(self):
        with suppress(Refusal):
            self.take(lambda _: False, "the server to end the subscription")
        return self.end

    # Transports

    def websocket(self, path, headers):
        try:
            address = f"ws://{self.cell.site.host}:{GATEWAY}{path}"
            link = connect(address, additional_headers=headers, open_timeout=PATIENCE, ping_interval=None)
        except InvalidStatus as error:
            raise Refusal.by_status(error.response.status_code, error.response.body or b"") from None
        self.link = link.__enter__()
        self.sockets.append(link.socket)
        self.websockets.append(self.link)

    def messages(self, refusal=Refusal.by_close):
        try:
            while True:
                yield from map(json.loads, self.link.recv().splitlines())
        except ConnectionClosed as closed:
            if closed.rcvd:
                raise refusal(closed.rcvd.code, closed.rcvd.reason) from None

    def send(self, message):
        # The reader reports why.
        with suppress(ConnectionClosed):
            self.link.send(json.dumps(message))

    def http(self):
        link = HTTPConnection(self.cell.site.host, GATEWAY, timeout=PATIENCE)
        link.connect()
        self.sockets.append(link.sock)
        return link

    def stream(self, path, headers, body=None):
        link = self.http()
        link.request("POST" if body else "GET", path, body, headers)
        response = link.getresponse()
        if response.status != 200:
            raise Refusal.by_status(response.status, response.read())
        self.sockets[-1].settimeout(None)
        return response

    def request(self, path, body, headers, method="POST"):
        """All of a client's requests share one connection, as with HTTP libraries."""
        self.requests = self.requests or self.http()
        self.requests.request(method, path, body and json.dumps(body), {"Content-Type": "application/json", **headers})
        response = self.requests.getresponse()
        answer = response.read()
        if response.status >= 300:
            raise Refusal.by_status(response.status, answer)
        return answer and json.loads(answer)


def events(response):
    name = "message"
    for line in response:
        field, _, value = line.decode().rstrip("\n").partition(":")
        if field == "data":
            yield {"event": name, "data": json.loads(value)}
        name = value.strip() if field == "event" else name if field else "message"


class Centrifugo(Way):
    name, routes = "websocket", ["/connection/websocket"]

    def open(self):
        self.numbers = count(2)
        first = {"id": 1, "connect": {"token": self.visitor.token}}
        self.listen(self.without_pings(self.start(first)))
        self.session = self.reply(first)["connect"]

    def start(self, first):
        self.websocket(self.routes[0], self.visitor.headers)
        self.send(first)
        return self.messages()

    def without_pings(self, frames):
        for frame in frames:
            if farewell := frame.get("push", {}).get("disconnect"):
                raise Refusal.by_close(farewell["code"], farewell.get("reason"))
            if frame:
                yield frame
            else:
                self.send({})

    def dismissal(self, frame):
        if push := frame.get("push", {}).get("unsubscribe"):
            return Refusal(f"unsubscribed with {push}", push["code"] >= 2500, push["code"])

    def reply(self, command):
        reply = self.take(lambda frame: frame.get("id") == command["id"])
        if "error" in reply:
            raise Refusal.by_error(reply["error"])
        return reply

    def call(self, method, /, **parameters):
        command = {"id": next(self.numbers), method: parameters}
        self.send(command)
        return self.reply(command).get(method, {})

    def subscribe(self, room, **options):
        return self.call("subscribe", channel=room, **options)

    def publish(self, room, data, tags=None):
        self.call("publish", channel=room, data=data, tags=tags)

    def history(self, room):
        return self.call("history", channel=room, limit=10)


class CentrifugoStream(Centrifugo):
    name, routes, transport = "http_stream", ["/connection/http_stream", "/emulation"], "http_stream"

    def start(self, first):
        return map(json.loads, self.stream(self.routes[0], self.visitor.headers, json.dumps(first)))

    def send(self, message):
        request = {"node": self.session["node"], "session": self.session["session"], "data": json.dumps(message)}
        # As behind a load balancer, another node takes the command. If the session is gone, the stream says why.
        self.cell.site.request(GATEWAY, "/emulation", request, node=-1)


class CentrifugoEvents(CentrifugoStream):
    name, routes, transport = "connection/sse", ["/connection/sse"], "sse"

    def start(self, first):
        response = self.stream(f"{self.routes[0]}?cf_connect={quote(json.dumps(first))}", self.visitor.headers)
        return (event["data"] for event in events(response))


class Plain(Way):
    name, routes = "ws", ["/ws"]

    def open(self):
        self.numbers = count(1)
        self.websocket("/ws", self.visitor.headers_with_token)
        self.listen(self.messages())

    def dismissal(self, frame):
        if frame.get("type") == "left":
            return Refusal("left the room", None)

    def call(self, **message):
        number = next(self.numbers)
        self.send({"id": number, **message})
        reply = self.take(lambda frame: frame.get("id") == number)
        if reply["type"] == "error":
            raise Refusal(f"error {reply}", reply.get("temporary", reply["code"] in (100, 111)), reply["code"])

    def subscribe(self, room):
        self.call(type="join", room=room)

    def publish(self, room, data, tags=None):
        self.call(room=room, content=data, user=data.get("user", ""))


class EventSource(Way):
    """Like a browser's, it gives up after any status but 200."""

    name, routes, transport = "sse", ["/sse"], "sse"

    def subscribe(self, *rooms):
        headers = {"Accept": "text/event-stream", **self.visitor.headers_with_token}
        try:
            response = self.stream("/sse?" + urlencode({"room": rooms}, doseq=True), headers)
        except Refusal as refusal:
            refusal.temporary = False
            raise
        self.listen(self.until_disconnect(events(response)))
        for _ in rooms:
            self.take(lambda frame: frame["event"] == "joined")

    def until_disconnect(self, frames):
        for frame in frames:
            if frame["event"] == "disconnect":
                raise Refusal(f"disconnect {frame['data']}", frame["data"]["reconnect"], frame["data"]["code"])
            yield frame

    def dismissal(self, frame):
        if frame["event"] == "left":
            return Refusal("left the room", None)


class DurableStream(Way):
    name, routes, transport = "streams", ["/streams/*"], "durable_streams"

    def subscribe(self, room):
        response = self.stream(f"/streams/{quote(room)}?offset=now&live=sse", self.visitor.headers_with_token)
        self.listen(events(response))
        self.take(lambda frame: frame["event"] == "control")

    def publish(self, room, data, tags=None):
        self.append(room, [data])

    def history(self, room):
        return self.request(f"/streams/{quote(room)}", None, self.visitor.headers_with_token, "GET")

    def append(self, room, batch, visitor=None):
        self.request(f"/streams/{quote(room)}", batch, (visitor or self.visitor).headers_with_token)


def sign(visitor, text):
    return hmac.new(visitor.secret.encode(), text.encode(), "sha256").hexdigest()


class PusherPublic(Way):
    """Signs in, unless it is a guest."""

    name, routes = "pusher-public", ["/app/*"]

    def open(self):
        self.websocket(f"/app/{self.app}?protocol=7", self.visitor.headers)
        self.listen(self.messages(lambda code, reason: Refusal(f"close code {code} {reason}", code >= 4100, code)))
        self.socket_id = json.loads(self.answer("pusher:connection_established")["data"])["socket_id"]
        self.user, self.channels = self.visitor.name.removeprefix(APPS[self.app]), set()
        if self.user:
            self.sign_in()

    def sign_in(self):
        data = json.dumps({"id": self.user})
        self.send({"event": "pusher:signin", "data": {"auth": self.auth(":user:", data), "user_data": data}})
        self.answer("pusher:signin_success")

    def auth(self, *parts):
        return f"{self.app}:{sign(self.visitor, ':'.join([self.socket_id, *parts]))}"

    def credentials(self, channel):
        return {}

    def dismissal(self, frame):
        if frame["event"] == "pusher:subscription_error" and frame["channel"] in self.channels:
            return Refusal(f"dismissed with {frame['data']}", False)

    def answer(self, event):
        frame = self.take(lambda frame: frame["event"] == event or frame["event"].endswith("error"))
        if frame["event"] == event:
            return frame
        details = frame["data"] if isinstance(frame["data"], dict) else json.loads(frame["data"])
        code = details.get("code") or 0
        # Pusher's clients reconnect after these codes, and never repeat a subscription that has failed.
        raise Refusal(f"{frame['event']} {details}", None if code == 4301 else 4100 <= code < 4300, code)

    def subscribe(self, room):
        channel = room.removeprefix(APPS[self.app])
        self.send({"event": "pusher:subscribe", "data": {"channel": channel, **self.credentials(channel)}})
        self.answer("pusher_internal:subscription_succeeded")
        self.channels.add(channel)


class PusherPrivate(PusherPublic):
    name, marker = "pusher-private", "private-"

    def credentials(self, channel):
        return {"auth": self.auth(channel)}

    def publish(self, room, data, tags=None):
        channel = room.removeprefix(APPS[self.app])
        if channel not in self.channels:
            self.subscribe(room)
        self.send({"event": "client-said", "channel": channel, "data": data})
        # Client events have no acknowledgement, but a channel's commands are answered in order.
        self.subscribe(room)


class PusherPresence(PusherPrivate):
    """Like Laravel Echo, it never signs in: only its presence channels name the user."""

    name, marker = "pusher-presence", "presence-"

    def sign_in(self):
        pass

    def credentials(self, channel):
        data = json.dumps({"user_id": self.user or "guest"})
        return {"auth": self.auth(channel, data), "channel_data": data}


class PusherAPI(Way):
    name, routes = "pusher-api", ["/apps/*", "/users/*"]

    def publish(self, room, data, tags=None):
        self.append(room, [data])

    def append(self, room, batch):
        path, channel = f"/apps/{self.app}/batch_events", room.removeprefix(APPS[self.app])
        body = {"batch": [{"name": "said", "channel": channel, "data": json.dumps(data)} for data in batch]}
        digest = hashlib.md5(json.dumps(body).encode()).hexdigest()
        query = f"auth_key={self.app}&auth_timestamp={int(time.time())}&auth_version=1.0&body_md5={digest}"
        signature = sign(self.visitor, f"POST\n{path}\n{query}")
        self.request(f"{path}?{query}&auth_signature={signature}", body, self.visitor.headers)


class ServerAPI(Way):
    """Each cell has a key for its namespace."""

    name = "server-api"
    methods = """publish broadcast batch history history_remove presence presence_stats scheduled unschedule subscribe
        unsubscribe disconnect refresh connections channels info report webhook_retry map_publish map_remove map_clear
        map_read_state map_read_stream map_stats message_edit message_append message_remove message_erase
        unread mark_read revoke"""
    routes = ["/api", *(f"/api/{method}" for method in methods.split())]

    def call(self, method, **parameters):
        headers = {"X-API-Key": self.cell.id + self.visitor.secret, **self.visitor.headers}
        return self.request("/api/" + method, parameters, headers)

    def publish(self, room, data, tags=None):
        self.call("publish", channel=room, data=data, tags=tags)

    def history(self, room):
        return self.call("history", channel=room, limit=10)


class Outbox(Way):
    """Each cell has a PostgreSQL table. A row that a limit delays counts as refused for the time being."""

    name = "postgres-outbox"

    def publish(self, room, data, tags=None):
        site, table = self.cell.site, self.cell.id
        statement = f"INSERT INTO {table} (method, payload) VALUES ('publish', %s) RETURNING id"
        ((row,),) = site.database.sql(statement, json.dumps({"channel": room, "data": data, "tags": tags}))
        query = f"SELECT 1 FROM {table} WHERE id = %s"
        until(lambda: not site.database.sql(query, row), "the row to be published", PATIENCE, pause=0.02)
        for failure in site.api("history", channel="failed:" + table, limit=-1).get("publications", []):
            if failure["data"]["id"] == row:
                raise Refusal(failure["data"]["reason"], False)
        delay = re.search(f"(quota|rate|too many).* outbox {table} is delayed", (site.folder / "log").read_text())
        # All clients of a cell share its reader, so only the first is told.
        if delay and self is self.cell.clients[0]:
            raise Refusal(delay[0], True)


class Redis(Way):
    """Speaks RESP3, so that one connection can subscribe and publish. Each user has the channels of the namespace."""

    name = "redis"

    def open(self):
        if self.visitor.name:
            self.cell.site.add_redis_user(self.visitor.name, self.cell.prefix)
        self.link = socket.create_connection((self.cell.site.host, REDIS))
        self.sockets.append(self.link)
        self.listen(self.values(self.link.makefile("rb")))
        self.call("HELLO", "3", *(["AUTH", self.visitor.name, self.visitor.secret] if self.visitor.name else []))

    def values(self, stream):
        def value(line):
            kind, text = line[:1].decode(), line[1:].decode().strip()
            if kind == "$":
                return stream.read(int(text) + 2)[:-2].decode()
            if kind in "*>%":
                return [value(stream.readline()) for _ in range(int(text) * (2 if kind == "%" else 1))]
            return {"error": text} if kind == "-" else text

        return map(value, stream)

    def call(self, *words):
        with suppress(OSError):
            self.link.sendall(
                (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode()
            )
        reply = self.take(lambda frame: not (isinstance(frame, list) and frame[:1] == ["message"]))
        if isinstance(reply, dict):
            raise Refusal(reply["error"], reply["error"].startswith(("LOADING", "TRYAGAIN")))

    def subscribe(self, room):
        self.call("SUBSCRIBE", room)

    def publish(self, room, data, tags=None):
        self.call("PUBLISH", room, json.dumps(data))


SDKS = [Centrifugo, CentrifugoStream, CentrifugoEvents]
SIGNED = [PusherPrivate, PusherPresence]
PUSHER = [PusherPublic, *SIGNED]
BACKENDS = [PusherAPI, ServerAPI, Outbox]
WAYS = [*SDKS, Plain, EventSource, DurableStream, *PUSHER, *BACKENDS, Redis]
