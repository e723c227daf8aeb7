"""A client of Centrifugo's protocol that shows everything a node sends it, and the nodes that the drills here share."""

import json
import queue
import threading
from contextlib import suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count

from websockets.exceptions import ConnectionClosed

from ..harness.clients import call_api
from ..harness.cluster import API_KEY, SECRET
from ..harness.tokens import sign
from ..harness.waiting import until

PATIENCE = 60
CHAT = """
[[namespace]]
prefix = "chat:"
read_markers = true
prefix_subscriptions = true
editable = true
client_edits = true
presence = true
"""
STAFF = {"for": "staff"}
NOT_STAFF = {"key": "for", "cmp": "neq", "val": "staff"}


def caps(pattern="chat:acme:*", **more):
    return [{"channels": [pattern], "match": "wildcard", "allow": ["sub", "pub"], **more}]


def serve(cluster, *tables, **settings):
    secrets = {"auth_api_key": API_KEY, "auth_token_secret": SECRET, "admin_password": SECRET}
    cluster.serve(*tables, auth_origins="https://example.org", **secrets, **settings)
    return Backend(cluster)


class Backend:
    """Calls the HTTP API. A call returns its result, and is repeated while it fails temporarily."""

    def __init__(self, cluster, node=0):
        self.address = f"{cluster.host}:{8000 + 10 * node}"

    def reply(self, method, **parameters):
        return call_api(self.address, method, parameters, {"X-API-Key": API_KEY})

    def __call__(self, method, **parameters):
        def settled():
            reply = self.reply(method, **parameters)
            return not reply.get("error", {}).get("temporary") and reply

        reply = until(settled, method, ignoring=[OSError])
        assert "result" in reply, (method, parameters, reply)
        return reply["result"]

    def publish(self, channel, data="text", **options):
        return self("publish", channel=channel, data=data, **options).get("offset")


class RefusedError(Exception):
    def __init__(self, error):
        super().__init__(error)
        self.code, self.message = error["code"], error["message"]


def refusal(call, *arguments, **parameters):
    try:
        result = call(*arguments, **parameters)
    except RefusedError as error:
        return error
    raise AssertionError(f"{arguments} {parameters} was not refused: {result}")


class Page:
    def __init__(self, cluster, user, node=0, **claims):
        self.link, self.numbers = cluster.websocket(node=node, max_size=None), count(1)
        self.replies, self.pushes, self.wire = queue.Queue(), queue.Queue(), []
        threading.Thread(target=self.read, daemon=True).start()
        self.token = sign({"sub": user, "caps": caps(), **claims}, SECRET)
        self.session = self.call("connect", token=self.token)

    def read(self):
        with suppress(ConnectionClosed):
            for text in self.link:
                self.wire.append(text)
                for message in map(json.loads, text.splitlines()):
                    if not message:
                        self.link.send("{}")
                    elif "push" in message:
                        self.pushes.put(message["push"])
                    else:
                        self.replies.put(message)
        self.pushes.put({"closed": self.link.close_code})

    def call(self, command, /, **parameters):
        self.link.send(json.dumps({"id": next(self.numbers), command: parameters}, separators=",:"))
        reply = self.replies.get(timeout=PATIENCE)
        if "error" in reply:
            raise RefusedError(reply["error"])
        return reply.get(command, {})

    def rpc(self, method, **data):
        return self.call("rpc", method="vencejo." + method, data=data)["data"]

    def subscribe(self, channel, **options):
        return self.call("subscribe", channel=channel, **options)

    def follow(self, prefix="chat:acme:", **options):
        return self.subscribe(prefix + "*", data={"vencejo.prefix": True}, **options)

    def counts(self, prefix="chat:acme:", **options):
        rows = self.rpc("unread", prefix=prefix, **options)["channels"]
        return {row["channel"].removeprefix(prefix): row["unread"] for row in rows}

    def push(self):
        return self.pushes.get(timeout=PATIENCE)

    def publication(self):
        push = self.push()
        assert "pub" in push, push
        return push["pub"]

    def until(self, data):
        """The publications before the one with this data."""
        return list(iter(lambda: (found := self.publication()).get("data") != data and found, False))

    def has_seen(self, text):
        return any(text in frame for frame in self.wire)


def events(cluster, path, body=None):
    """The status of an event stream, and its events as pairs of a name and JSON."""
    link = HTTPConnection(cluster.host, 8000, timeout=PATIENCE)
    cluster.callback(link.close)
    link.request("POST" if body else "GET", path, body)
    response = link.getresponse()

    def read():
        name = "message"
        for line in response:
            field, _, value = line.decode().rstrip("\n").partition(":")
            if field == "data":
                yield name, json.loads(value)
            name = value.strip() if field == "event" else name if field else "message"

    return response.status, read()


def hook(cluster, answer):
    """Serves every hook at port 8001. Returns the requests so far, each with its `path` and `headers`."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            requests.append(request | {"path": self.path, "headers": self.headers})
            body = json.dumps(answer(requests[-1])).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    cluster.run_backend(ThreadingHTTPServer((cluster.host, 8001), Handler))
    return requests
