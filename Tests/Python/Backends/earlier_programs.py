"""Programs that were written for 0.3.0 or 0.4.0, each against a standalone node.

Usage: earlier_programs.py VENCEJO (workers | signatures | proxies | payloads)
"""

import base64
import hmac
import json
import os
import re
import sys
import tempfile
from contextlib import suppress

from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from . import http_backends
from .http_backends import OK, REST, ask, call, client, node, publish, raw_server, until

FORBIDDEN = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"


def socket(port, path="/connection/websocket"):
    return connect(f"ws://127.0.0.1:{port}{path}")


def workers():
    """A message becomes a dead letter only if a consumer may have failed at it."""

    def visit(port, room, acknowledges=False, code=1000):
        """Returns the offset of the job that the consumer was given."""
        with socket(port) as page:
            ask(page, "connect")
            start = ask(page, "subscribe", channel=room, recover=True, ack={"cursor": "c", "window": 1})["subscribe"]
            given = start.get("publications", [])
            while not given:
                pushes = (json.loads(line).get("push", {}) for line in page.recv(30).splitlines())
                given = [push["pub"] for push in pushes if "pub" in push]
            if acknowledges:
                command = {"channel": room, "offset": given[0]["offset"], "epoch": start["epoch"]}
                page.send(json.dumps({"id": 2, "ack": command}))
                while '"pub"' not in page.recv(30):
                    pass  # The next job is on its way when the worker exits.
            page.close(code)
        # A cursor is stored in the background, in the same log as this message.
        assert publish(port, room, data="later")
        return given[0]["offset"]

    rules = 'anonymous_subscribe = true\nack_timeout = "60s"\nmax_attempts = 1\ndead_letter_room = "failed"\n'
    settings = f'[[namespace]]\nprefix = "jobs"\n{rules}[[namespace]]\nprefix = "lenient"\n{rules}'
    with node(settings=settings + "count_disconnects = false") as port:
        for room, behaviour, offsets in [
            ("jobs:exit", {"acknowledges": True}, [1, 2, 3]),
            ("jobs:reload", {"code": 1001}, [1, 1, 1]),
            ("jobs:crash", {}, [1, 2, 3]),
            ("lenient", {}, [1, 1, 1]),
        ]:
            for job in range(6):
                assert publish(port, room, data=job)
            seen = [visit(port, room, **behaviour) for _ in offsets]
            assert seen == offsets, (room, seen)


def signatures():
    """With a secret that lacks whsec_, a receiver may take it as text, or decode it as a library does."""
    secret, accepted, refused = "0123456789abcdef0123456789abcdef", [], []
    receiver = "text"

    def respond(request):
        head, body = request.split(b'{"webhook"', 1)
        names = b"id", b"timestamp", b"signature"
        name, time, signature = (re.search(rb"webhook-%s: (.*)" % name, head)[1] for name in names)
        key = secret.encode() if receiver == "text" else base64.b64decode(secret)
        expected = b"v1," + base64.b64encode(hmac.digest(key, b'%s.%s.{"webhook"%s' % (name, time, body), "sha256"))
        is_valid = expected in signature.split()
        (accepted if is_valid else refused).append(body)
        return OK + REST if is_valid else FORBIDDEN

    url = f"http://127.0.0.1:{raw_server(respond)[0]}/"
    hook = f'[[webhook]]\nname = "w"\nroom = "orders"\nurl = "{url}"\nsecret = "{secret}"\n'
    with node(settings=hook + "max_attempts = 1\ngive_up_on = [400, 403]") as port:
        for count, receiver in enumerate(["text", "text", "library", "library"], 1):
            assert publish(port, data=count)
            until(lambda count=count: len(accepted) == count, f"event {count} at the {receiver} receiver", 20)
        assert not refused, refused


def proxies():
    """To the proxy rules, 127.1 is a host name. It resolves to a private address without DNS."""
    direct, proxied = [], []
    backend = raw_server(lambda request: direct.append(request) or OK + b"Connection: close\r\n" + REST)[0]
    refusing = raw_server(lambda request: proxied.append(request) or FORBIDDEN)[0]
    passing = raw_server(lambda request: proxied.append(request) or (FORBIDDEN if b"deny" in request else OK + REST))[0]
    url = f"http://127.1:{backend}/"

    def start(proxy, hook=url, settings=""):
        direct.clear()
        proxied.clear()
        return node(hook, settings=settings, environment={"http_proxy": f"127.0.0.1:{proxy}", "no_proxy": "a.test"})

    with start(refusing) as port:
        for _ in range(2):
            with client(port) as page:
                call(page)
        assert (len(proxied), len(direct)) == (1, 4), "the direct route is kept"
    with start(passing) as port, client(port) as page:
        assert "error" in ask(page, "rpc", method="deny")
        call(page)
        assert not direct, "a proxy that works is kept"
    with start(refusing, settings=f'http_client.proxy = "http://127.0.0.1:{refusing}"') as port, socket(port) as page:
        with suppress(ConnectionClosed):
            ask(page, "connect")
        assert proxied and not direct, "a configured proxy is not bypassed"
    with start(refusing, "", f'gateway.rpc_routes = ["a={url}"]') as port, client(port) as page:
        assert "error" in ask(page, "rpc", method="a:first")
        call(page, "a:second")
        assert len(direct) == 1 and b"first" not in direct[0], "no call is sent twice"


def payloads():
    """What pages on /ws and SDKs receive for b64data that is valid JSON."""

    def message(text):
        return {"type": "message", "content": text}

    texts = ["123", "null", '"hi"', "[1]"]
    values = [json.loads(text) for text in texts]
    for setting, on_plain, in_sdk in [
        ("", [*map(message, texts[:3]), [1]], values),
        ('gateway.json_in_b64data = "value"', values, values),
        ('gateway.json_in_b64data = "text"', [*map(message, texts)], texts),
    ]:
        with node(settings=setting) as port, socket(port, "/ws?room=orders") as plain, client(port) as sdk:
            while json.loads(plain.recv(30)).get("room") != "orders":
                pass
            for text in texts:
                assert publish(port, b64data=base64.b64encode(text.encode()).decode())
            assert publish(port, b64data="NQ==", tags={"a": "b"}) and publish(port, data=6)
            frames = [json.loads(plain.recv(30)) for _ in range(6)]
            assert frames[:4] == on_plain and frames[5] == 6, frames
            stored = ask(sdk, "history", channel="orders", limit=9)["history"]["publications"]
            assert [entry["data"] for entry in stored[:4]] == in_sdk, stored
            assert [entry.get("tags") for entry in stored] == [None] * 4 + [{"a": "b"}, None], stored


if __name__ == "__main__":
    http_backends.VENCEJO = os.path.abspath(sys.argv[1])
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        {"workers": workers, "signatures": signatures, "proxies": proxies, "payloads": payloads}[sys.argv[2]]()
    print("passed")
