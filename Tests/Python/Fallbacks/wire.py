"""Checks /sse with curl, and Centrifugo's HTTP streams byte by byte, across nodes.

Usage: wire.py PORT PORT PORT
"""

import json
import re
import subprocess
import sys
from contextlib import contextmanager
from http.client import HTTPConnection

from ..harness.processes import running

PORTS = [int(port) for port in sys.argv[1:]]
BINARY = "application/octet-stream"


def post(port, path, body, kind="application/json"):
    connection = HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request("POST", path, body if isinstance(body, bytes) else json.dumps(body), {"Content-Type": kind})
    return connection.getresponse()


def events(stream):
    fields = {}
    for line in stream:
        name, _, value = line.decode().rstrip("\n").partition(": ")
        fields[name] = value
        if line == b"\n":
            yield fields.get("event"), json.loads(fields["data"]), fields.get("id")
            fields = {}


@contextmanager
def curl(port, *options):
    url = f"http://127.0.0.1:{port}/sse?room=first&room=second"
    with running(["curl", "-sN", "--noproxy", "*", "-m60", *options, url], stdout=subprocess.PIPE) as child:
        yield events(child.stdout)


def resume():
    with curl(PORTS[0]) as stream:
        name, _, start = next(stream)
        assert name == "joined" and start, name
    text = "é\n\nid: 1\r\ndata: 🐦"
    assert post(PORTS[1], "/api/publish", {"channel": "first", "data": text}).status == 200
    assert post(PORTS[1], "/api/publish?channel=second", b"1", "application/msgpack").status == 200
    for version in "--http1.0", "--http1.1":
        last, seen = start, {}
        for port in PORTS[1:]:
            with curl(port, version, "-H", f"Last-Event-ID: {last}") as stream:
                name, message, last = next(event for event in stream if event[0] != "joined")
                assert name is None, (name, message)
                seen[message["room"]] = message
        assert seen["first"]["data"] == text, seen
        assert seen["second"].get("b64data") == "MQ==", seen
        assert seen["second"]["tags"] == {"content_type": "application/msgpack"}, seen


def emulate_json(port):
    stream = post(port, "/connection/http_stream", {"id": 1, "connect": {}})
    replies = (reply for reply in map(json.loads, stream) if reply)
    connected = next(replies)["connect"]
    for number, other in enumerate(PORTS * 3, start=2):
        command = json.dumps({"id": number, "subscribe": {"channel": f"best:{number}"}})
        request = {"node": connected["node"], "session": connected["session"], "data": command}
        assert post(other, "/emulation", {**request, "session": request["session"] + "0"}).status == 404
        assert post(other, "/emulation", request).status == 204
        reply = next(replies)
        assert reply["id"] == number and "subscribe" in reply, reply


def field(number, value):
    assert len(value) < 128
    return bytes([number << 3 | 2, len(value)]) + value


def emulate_protobuf():
    def command(number, kind, value):
        body = bytes([1 << 3, number]) + field(kind, value)
        return bytes([len(body)]) + body

    def reply():
        size = stream.read(1)[0]
        return stream.read(size if size < 128 else size - 128 + (stream.read(1)[0] << 7)) or reply()

    first = command(1, 4, b"") + command(2, 5, field(1, b"bytes"))
    stream = post(PORTS[0], "/connection/http_stream", first, BINARY)
    # Fields 9 and 10 of the connect result.
    session, node = re.search(rb"\x4a.((?:[0-9a-f]+\.){3}[0-9a-f]+)\x52.(n\d)", reply(), re.DOTALL).groups()
    assert reply().startswith(b"\x08\x02\x32")
    payload = b"\x00\n\xff"
    request = field(1, node) + field(2, session) + field(3, command(3, 7, field(1, b"bytes") + field(2, payload)))
    assert post(PORTS[1], "/emulation", request, BINARY).status == 204
    assert field(4, payload) in reply() + reply()


resume()
for home in PORTS:
    emulate_json(home)
emulate_protobuf()
print("done")
