"""Sends messages that just fit into a log entry, and those that do not. Usage: largest.py VENCEJO [TEST ...]"""

import base64
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis

from ..harness.clients import frame
from ..harness.cluster import API_KEY, SECRET, Cluster, main
from ..harness.waiting import until

MIB = 1 << 20
ENTRY = 16 * MIB
FILES = '[[namespace]]\nprefix = "files"\nanonymous_subscribe = true\n'


def serve(cluster, *tables):
    sizes = {"limits_max_size": "16MiB", "limits_write_limit": "64MiB", "limits_http_body": "32MiB"}
    sizes |= {"raft_max_uncommitted_bytes": "64MiB", "log_tail_ring_bytes": "32MiB", "log_wal_file_size": "64MiB"}
    editable = '[[namespace]]\nprefix = "chat"\neditable = true\nmax_folded_size = "16MiB"\n'
    cluster.serve(editable, *tables, auth_api_key=API_KEY, admin_password=SECRET, cluster_partitions=1, **sizes)
    until(lambda: "result" in cluster.call_api("history", channel="chat", limit=1, folded=True), "feature level 6")


def message_at(cluster, room, offset):
    found = cluster.call_api("history", channel=room, offset=offset)["result"]["publications"]
    return found[0]["data"] if found else None


def rewrite(cluster):
    """A message that fills a log entry survives the rewrite for an erasure, and a larger one is refused."""
    serve(cluster)
    for size in 60_000, 60_000, ENTRY - 200:
        assert "result" in cluster.call_api("publish", channel="files", data="x" * size)
    assert "too large" in cluster.call_api("publish", channel="files", data="x" * (ENTRY - 30))["error"]["message"]
    cluster.run("vencejo", "erase", "--room", "files", "--offset", "1")
    assert len(message_at(cluster, "files", 3)) == ENTRY - 200


def script(cluster):
    """The largest message that a script may publish is stored, and a larger one raises an error."""
    serve(cluster, FILES)
    client = redis.Redis(cluster.host, 6379, socket_timeout=None)
    publish = "return redis.pcall('publish', 'files', string.rep('x', ARGV[1]))"
    largest = ENTRY - 224 - len("files")
    try:
        client.eval(publish, 0, largest + 1)
    except redis.ResponseError as error:
        assert f"is {largest} bytes" in str(error), error
    else:
        raise AssertionError("the script has succeeded")
    client.eval(publish, 0, largest)
    assert len(until(lambda: message_at(cluster, "files", 1), "the message")) == largest


def dead_letters(cluster):
    """A webhook and a consumer move on from messages whose JSON does not fit into a dead letter."""

    class Gone(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response_only(410)
            self.end_headers()

    cluster.run_backend(ThreadingHTTPServer((cluster.host, 7000), Gone))
    webhook = f'[[webhook]]\nname = "w"\nurl = "http://localhost:7000"\nroom = "files"\nsecret = "{SECRET}"\n'
    consumers = 'ack_timeout = "1s"\nmax_attempts = 1\ndead_letter_room = "failed"\n'
    serve(cluster, FILES + consumers, webhook + "give_up_on = [410]")
    link = cluster.websocket(max_size=None)
    link.send('{"id":1,"connect":{}}\n{"id":2,"subscribe":{"channel":"files","ack":{"cursor":"c"}}}')
    frame(link, '"id":2')
    client = redis.Redis(cluster.host, 6379, socket_timeout=None)
    for offset, payload in enumerate([bytes(3 * MIB), b"\xff" * (13 * MIB), b"small"], 1):
        client.publish("files", payload)
        while f'"given_up":{{"offset":{offset}}}' not in (text := link.recv(30)):
            if text == "{}":
                link.send("{}")  # the pong

    def of_webhook():
        rows, cursor = [], {}
        while True:
            page = cluster.call_api("map_read_state", channel="$webhook:w", **cursor)["result"]
            rows += [entry["data"] for entry in page["entries"]]
            if not page.get("cursor"):
                return rows if len(rows) == 3 else None
            cursor = {"cursor": page["cursor"]}

    of_consumer = [message_at(cluster, "failed", offset)["pub"] for offset in (1, 2, 3)]
    for escaped, omitted, small in of_consumer, until(of_webhook, "the webhook's dead letters"):
        assert base64.b64decode(escaped["b64data"]) == bytes(3 * MIB)
        assert (omitted["data"], omitted["omitted_bytes"], omitted["offset"]) == (None, 13 * MIB, 2)
        assert small["data"] == "small", json.dumps(small)


def restore(cluster):
    """Restoring a room names a message that appends have made too large, and restores the later ones."""
    serve(cluster)
    cluster.call_api("publish", channel="chat", data="x" * (8 * MIB))
    answer = cluster.call_api("message_append", channel="chat", offset=1, data="x" * (8 * MIB - 100))
    assert "result" in answer, answer
    cluster.call_api("publish", channel="chat", data="later")
    cluster.run("vencejo", "backup", "--to", "all.backup")
    cluster.call_api("history_remove", channel="chat")
    assert "too large" in cluster.run("vencejo", "restore", "all.backup", "--rooms", "chat", check=False)
    assert message_at(cluster, "chat", 4) == "later"


main({test.__name__: (test, Cluster) for test in (rewrite, script, dead_letters, restore)})
