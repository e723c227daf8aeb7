"""Reads folded messages that do not fit into memory, or that are older than `editable`.

Usage: folds.py VENCEJO [TEST ...]. DRILL_MEGABYTES is how much the test `costs` retains.
"""

import base64
import itertools
import json
import os
import random
import re
import signal
import urllib.parse
import urllib.request
from pathlib import Path

import redis

from ..harness.cluster import API_KEY, SECRET, Cluster, main
from ..harness.processes import halt
from ..harness.waiting import until

PLAIN = '[[namespace]]\nprefix = "chat:"\nanonymous_subscribe = true\n'
EDITABLE = PLAIN + "editable = true\n"


def api(cluster, method, **parameters):
    answer = cluster.call_api(method, **parameters)
    assert "error" not in answer, answer
    return answer.get("result", answer)


def serve(cluster, *tables, **settings):
    sizes = {"limits_max_size": "1MiB", "limits_write_limit": "2MiB", "limits_http_body": "2MiB"}
    cluster.serve(*tables, auth_api_key=API_KEY, admin_password=SECRET, cluster_partitions=1, **sizes, **settings)


def restart(cluster):
    halt(cluster.nodes[0], signal.SIGTERM)
    cluster.restart_node(0)


def folded(cluster, room):
    page = api(cluster, "history", channel=room, limit=-1, folded=True).get("publications", [])
    return [one.get("data") for one in page]


def folded_memory(cluster):
    metrics = cluster.await_url("http://localhost:9000/metrics", cluster.nodes[0]).decode()
    return float(re.search(r'holder="folded_messages"} (\S+)', metrics)[1])


def spilled(cluster):
    """A quiet room keeps its messages beside a busy one, through a restart, an erasure and a restore of the room."""
    serve(cluster, EDITABLE + "retention = { count = 3 }", log_folded_cache_size="64KiB")
    for text in "secret", "b", "c":
        api(cluster, "publish", channel="chat:quiet", data=text)
    for piece in "12345":
        api(cluster, "message_append", channel="chat:quiet", offset=2, data=piece)
    for number in range(20):
        api(cluster, "publish", channel=f"chat:busy{number}", data="x" * 100_000)
    until(lambda: 0 < folded_memory(cluster) < 80_000, "the memory to be freed")
    restart(cluster)
    assert folded(cluster, "chat:quiet") == ["secret", "b12345", "c"]
    api(cluster, "message_append", channel="chat:quiet", offset=3, data="6")
    cluster.run("vencejo", "erase", "--room", "chat:quiet", "--offset", "1")
    assert folded(cluster, "chat:quiet") == [None, "b12345", "c6"]
    api(cluster, "publish", channel="chat:busy0", data="x" * 100_000)
    until(lambda: folded_memory(cluster) < 80_000, "the memory to be freed")
    cluster.run("vencejo", "backup", "--to", "all.backup")
    api(cluster, "history_remove", channel="chat:quiet")
    cluster.run("vencejo", "restore", "all.backup", "--rooms", "chat:quiet")
    assert folded(cluster, "chat:quiet") == ["b12345", "c6"]


def earlier(cluster):
    """A reload makes a room editable with the messages that it has. One that imitates a change stays a message."""
    serve(cluster, PLAIN)
    for number in range(5):
        api(cluster, "publish", channel="chat:1", data=str(number))
    api(cluster, "publish", channel="chat:1", data="5", tags={"vencejo.change": "remove", "vencejo.message": "1"})
    cluster.configure(EDITABLE)
    cluster.run("vencejo", "reload")
    api(cluster, "message_append", channel="chat:1", offset=1, data="!")
    assert folded(cluster, "chat:1") == ["0!", "1", "2", "3", "4", "5"]
    (imitation,) = api(cluster, "history", channel="chat:1", offset=6)["publications"]
    assert imitation["change"] == {"kind": "folded", "message": 6, "version": 6}


def filtered(cluster):
    """A subscriber gets the changes to its own messages, and gets one whole that begins to match."""
    serve(cluster, EDITABLE)
    for thread in "ab":
        api(cluster, "publish", channel="chat:1", data=thread, tags={"thread": thread})
    query = urllib.parse.urlencode({"tf": json.dumps({"key": "thread", "cmp": "eq", "val": "a"})})
    url = cluster.localize(f"http://localhost:8000/sse?room=chat:1&folded=true&filter_changes=true&{query}")
    stream = cluster.enter_context(urllib.request.urlopen(url, timeout=30))
    events = (json.loads(line[6:]) for line in stream if line.startswith(b"data: "))
    texts = (event["data"] for event in events if "data" in event)
    assert next(texts) == "a"
    for offset, piece, tags in (2, "1", {}), (1, "2", {}), (2, "3", {"new_tags": {"thread": "a"}}):
        api(cluster, "message_append", channel="chat:1", offset=offset, data=piece, **tags)
    assert [next(texts), next(texts)] == ["2", "b13"]
    api(cluster, "message_append", channel="chat:1", offset=2, data="4")
    assert next(texts) == "4"


def appended_bytes(cluster):
    """Bytes continue a message that began empty, or as valid JSON."""
    serve(cluster, EDITABLE)
    for offset, first in enumerate([{"data": ""}, {"b64data": "MQ=="}]):
        message = api(cluster, "publish", channel="chat:1", **first)["offset"]
        for byte in "é".encode():
            piece = base64.b64encode(bytes([byte])).decode()
            api(cluster, "message_append", channel="chat:1", offset=message, b64data=piece)
        assert folded(cluster, "chat:1") == ["é", "1é"][: offset + 1]


def live_bytes(cluster):
    """An SDK that uses JSON can join the bytes of a message, however it began."""
    serve(cluster, EDITABLE)
    link = cluster.websocket()
    link.send('{"id":1,"connect":{}}\n{"id":2,"subscribe":{"channel":"chat:1"}}')
    replies = (json.loads(line) for _ in itertools.count() for line in link.recv(30).splitlines())
    assert any("subscribe" in reply for reply in replies)
    pushes = (reply["push"]["pub"] for reply in replies if "push" in reply)

    def received():
        push = next(pushes)
        exact = push.get("tags", {}).get("vencejo.b64data")
        return base64.b64decode(exact) if exact else push["data"].encode()

    for first, rest in (b'"Hi"', b"!"), (b"Hi", b"!"), (b"1.0", b"0"), (b"{}\n", b"{}\n"), (b"a\xc3", b"\xa9"):
        offset = api(cluster, "publish", channel="chat:1", b64data=base64.b64encode(first).decode())["offset"]
        api(cluster, "message_append", channel="chat:1", offset=offset, b64data=base64.b64encode(rest).decode())
        assert received() + received() == first + rest
        assert folded(cluster, "chat:1")[-1] == (first + rest).decode()


def costs(cluster):
    """Compares editable rooms with plain ones: 1,000 messages of 1 kB in each, of which a tenth is changed."""
    megabytes = int(os.environ.get("DRILL_MEGABYTES", "500"))

    def figure(node, file, name):
        return int(re.search(name + r":\s*(\d+)", Path(f"/proc/{node.nodes[0].pid}/{file}").read_text())[1])

    def measure(node, namespace, **read):
        rules = namespace + 'class = "guaranteed"\nanonymous_publish = true\nretention = { count = 2000 }'
        node.serve(rules, auth_api_key=API_KEY, cluster_partitions=64)
        rooms, choose = [f"chat:{number}" for number in range(megabytes)], random.Random(1)
        pipeline = redis.Redis(node.host, 6379, socket_timeout=60).pipeline(transaction=False)
        for room in rooms * 2:
            text = base64.b64encode(os.urandom(750 * 500))
            for start in range(0, len(text), 1000):
                pipeline.publish(room, text[start : start + 1000])
            pipeline.execute()
        for room in rooms if read else []:
            offsets = choose.sample(range(1, 1001), 100)
            edits = [{"channel": room, "offset": offset, "data": os.urandom(500).hex()} for offset in offsets]
            for half in edits[:50], edits[50:]:
                replies = api(node, "batch", commands=[{"message_edit": edit} for edit in half], parallel=True)
                assert "error" not in str(replies), replies
        before = figure(node, "io", "rchar")
        for room in rooms[: megabytes // 10]:
            assert len(api(node, "history", channel=room, limit=50, reverse=True, **read)["publications"]) == 50
        return figure(node, "status", "RssAnon") << 10, (figure(node, "io", "rchar") - before) // (megabytes // 10)

    with Cluster() as other:
        plain_memory, plain_read = measure(other, PLAIN)
    memory, read = measure(cluster, EDITABLE, folded=True)
    result = f"memory: {memory >> 20} MiB, plain {plain_memory >> 20}; the last 50: {read} bytes, plain {plain_read}"
    assert memory - plain_memory <= 128 << 20 and read <= 2 * plain_read, result
    print(result)


TESTS = [costs, spilled, earlier, filtered, appended_bytes, live_bytes]
main({test.__name__: (test, Cluster) for test in TESTS})
