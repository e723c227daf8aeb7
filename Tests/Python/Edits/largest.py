"""Sends messages that just fit into a log entry, and those that do not. Usage: largest.py VENCEJO [TEST ...]"""

import base64
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis

from ..harness.clients import frame
from ..harness.nodes import API_KEY, SECRET, Starter, main
from ..harness.waiting import until

MIB = 1 << 20
ENTRY = 16 * MIB
FILES = '[[namespace]]\nprefix = "files"\nanonymous_subscribe = true\n'


def serve(starter, *tables):
    sizes = {"limits_max_size": "16MiB", "limits_write_limit": "64MiB", "limits_http_body": "32MiB"}
    sizes |= {"raft_max_uncommitted_bytes": "64MiB", "log_tail_ring_bytes": "32MiB", "log_wal_file_size": "64MiB"}
    editable = '[[namespace]]\nprefix = "chat"\neditable = true\nmax_folded_size = "16MiB"\n'
    starter.serve(editable, *tables, auth_api_key=API_KEY, admin_password=SECRET, cluster_partitions=1, **sizes)
    until(lambda: "result" in starter.call_api("history", channel="chat", limit=1, folded=True), "feature level 6")


def message_at(starter, room, offset):
    found = starter.call_api("history", channel=room, offset=offset)["result"]["publications"]
    return found[0]["data"] if found else None


def rewrite(starter):
    """A message that fills a log entry survives the rewrite for an erasure, and a larger one is refused."""
    serve(starter)
    for size in 60_000, 60_000, ENTRY - 200:
        assert "result" in starter.call_api("publish", channel="files", data="x" * size)
    assert "too large" in starter.call_api("publish", channel="files", data="x" * (ENTRY - 30))["error"]["message"]
    starter.run("vencejo", "erase", "--room", "files", "--offset", "1")
    assert len(message_at(starter, "files", 3)) == ENTRY - 200


def script(starter):
    """The largest message that a script may publish is stored, and a larger one raises an error."""
    serve(starter, FILES)
    client = redis.Redis(starter.host, 6379, socket_timeout=None)
    publish = "return redis.pcall('publish', 'files', string.rep('x', ARGV[1]))"
    largest = ENTRY - 224 - len("files")
    try:
        client.eval(publish, 0, largest + 1)
    except redis.ResponseError as error:
        assert f"is {largest} bytes" in str(error), error
    else:
        raise AssertionError("the script has succeeded")
    client.eval(publish, 0, largest)
    assert len(until(lambda: message_at(starter, "files", 1), "the message")) == largest


def dead_letters(starter):
    """A webhook and a consumer move on from messages whose JSON does not fit into a dead letter."""

    class Gone(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response_only(410)
            self.end_headers()

    starter.run_backend(ThreadingHTTPServer((starter.host, 7000), Gone))
    webhook = f'[[webhook]]\nname = "w"\nurl = "http://localhost:7000"\nroom = "files"\nsecret = "{SECRET}"\n'
    consumers = 'ack_timeout = "1s"\nmax_attempts = 1\ndead_letter_room = "failed"\n'
    serve(starter, FILES + consumers, webhook + "give_up_on = [410]")
    link = starter.websocket(max_size=None)
    link.send('{"id":1,"connect":{}}\n{"id":2,"subscribe":{"channel":"files","ack":{"cursor":"c"}}}')
    frame(link, '"id":2')
    client = redis.Redis(starter.host, 6379, socket_timeout=None)
    for offset, payload in enumerate([bytes(3 * MIB), b"\xff" * (13 * MIB), b"small"], 1):
        client.publish("files", payload)
        while f'"given_up":{{"offset":{offset}}}' not in (text := link.recv(30)):
            if text == "{}":
                link.send("{}")  # the pong

    def of_webhook():
        rows, cursor = [], {}
        while True:
            page = starter.call_api("map_read_state", channel="$webhook:w", **cursor)["result"]
            rows += [entry["data"] for entry in page["entries"]]
            if not page.get("cursor"):
                return rows if len(rows) == 3 else None
            cursor = {"cursor": page["cursor"]}

    of_consumer = [message_at(starter, "failed", offset)["pub"] for offset in (1, 2, 3)]
    for escaped, omitted, small in of_consumer, until(of_webhook, "the webhook's dead letters"):
        assert base64.b64decode(escaped["b64data"]) == bytes(3 * MIB)
        assert (omitted["data"], omitted["omitted_bytes"], omitted["offset"]) == (None, 13 * MIB, 2)
        assert small["data"] == "small", json.dumps(small)


def restore(starter):
    """Restoring a room names a message that appends have made too large, and restores the later ones."""
    serve(starter)
    starter.call_api("publish", channel="chat", data="x" * (8 * MIB))
    answer = starter.call_api("message_append", channel="chat", offset=1, data="x" * (8 * MIB - 100))
    assert "result" in answer, answer
    starter.call_api("publish", channel="chat", data="later")
    starter.run("vencejo", "backup", "--to", "all.backup")
    starter.call_api("history_remove", channel="chat")
    assert "too large" in starter.run("vencejo", "restore", "all.backup", "--rooms", "chat", check=False)
    assert message_at(starter, "chat", 4) == "later"


main({test.__name__: (test, Starter) for test in (rewrite, script, dead_letters, restore)})
