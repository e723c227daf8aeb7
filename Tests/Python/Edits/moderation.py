"""Moderates messages, and follows that with every protocol. Usage: moderation.py VENCEJO [TEST ...]"""

import json
import os
import re
import time
from pathlib import Path

import jwt
import redis

from ..harness.clients import frame
from ..harness.cluster import API_KEY, SECRET, Cluster, main
from ..harness.waiting import until

EDITABLE = '[[namespace]]\nprefix = "chat"\neditable = true\nclient_edits = true\nanonymous_subscribe = true\n'
APP = f'[[pusher_app]]\nid = "1"\nkey = "key"\nsecret = "{SECRET}"\nroom_prefix = ""\n'


def serve(cluster, *tables, **settings):
    cluster.serve(*tables, auth_api_key=API_KEY, admin_password=SECRET, **settings)
    until(lambda: "result" in cluster.call_api("history", channel="chat", limit=1, folded=True), "folded reads")


def offsets(cluster):
    """Readers of /ws, Pusher and Redis get offsets if they ask, and otherwise what they always got."""
    serve(cluster, EDITABLE, APP)

    def open_link(path, command, confirmation):
        link = cluster.websocket(path)
        link.send(json.dumps(command))
        frame(link, confirmation)
        return link

    def subscriber(*first, protocol=2):
        link = redis.Redis(cluster.host, 6379, protocol=protocol, socket_timeout=30).connection_pool.make_connection()
        for command in (first or ["PING"], ["SUBSCRIBE", "chat"]):
            link.send_command(*command)
            link.read_response(push_request=True)
        return lambda: link.read_response(push_request=True)[2]

    join, subscribe = {"type": "join", "room": "chat"}, {"event": "pusher:subscribe", "data": {"channel": "chat"}}
    plain = [open_link(path, join, "joined") for path in ("/ws", "/ws?offsets=True")]
    pusher = [open_link(path, subscribe, "succeeded") for path in ("/app/key", "/app/key/offsets?protocol=7")]
    readers = [subscriber()] + [subscriber("CLIENT", "CAPA", "offsets", protocol=version) for version in (2, 3)]
    data = {"text": "hello"}
    cluster.call_api("publish", channel="chat", data=data)
    cluster.call_api("message_erase", channel="chat", offset=1)

    envelope = {"type": "publication", "room": "chat", "offset": 1, "data": data}
    assert [frame(link, "hello") for link in plain] == [data, envelope]
    assert [json.loads(frame(link, "hello")["data"]) for link in pusher] == [data, {"offset": 1, "data": data}]
    text = json.dumps(data).encode()
    assert [read() for read in readers] == [text, b"1 " + text, b"1 " + text]
    removal = {"kind": "remove", "message": 1, "version": 2}
    assert [frame(link, "remove")["change"] for link in plain] == [removal] * 2
    assert [json.loads(frame(link, "remove")["data"])["change"] for link in pusher] == [removal] * 2
    assert json.loads(readers[1]().split(b" ", 1)[1])["change"] == removal


def one_message(cluster):
    """A message is fetched by its offset, with its last change. Refusals have names."""
    serve(cluster, EDITABLE)

    def fetch(offset, **more):
        return cluster.call_api("history", channel="chat", offset=offset, **more)["result"].get("publications", [])

    cluster.call_api("publish", channel="chat", data="a", tags={"old": "1"})
    cluster.call_api("message_edit", channel="chat", offset=1, data="b", new_tags={"new": "1"})
    cluster.call_api("publish", channel="chat", data="c")
    (message,) = fetch(1, folded=True)
    assert (message["data"], message["tags"], message["change"]["changed_by"]) == ("b", {"new": "1"}, "backend")
    assert message["change"]["changed_at"] == fetch(2)[0]["time"] and fetch(2)[0]["change"]["new_tags"]
    assert [fetch(1)[0]["data"], fetch(2, folded=True), fetch(4), fetch(99, folded=True)] == ["a", [], [], []]
    refused = [{"offset": 2}, {"offset": 9}, {"offset": 1, "expected_version": 1}, {"offset": 1, "epoch": "1"}]
    reasons = [cluster.call_api("message_remove", channel="chat", **fields)["error"]["reason"] for fields in refused]
    assert reasons == ["not_a_message", "unknown_message", "version_conflict", "wrong_epoch"]


def user_search(cluster):
    """Erasing a user reads the log about once, and finds what only a backend's edit is left of."""
    chat = EDITABLE + 'publish_roles = ["*"]\nretention = { count = 2 }'
    serve(cluster, chat, auth_token_secret=SECRET, cluster_partitions=1)
    token = jwt.encode({"sub": "ann"}, SECRET)
    ann = cluster.websocket(f"/ws?token={token}")
    rooms = ["chat"] + [f"room{number}" for number in range(0, 2000, 20)]
    for _ in range(3):
        calls = [{"publish": {"channel": f"room{number}", "data": os.urandom(300).hex()}} for number in range(2000)]
        for start in range(0, 2000, 500):
            cluster.call_api("batch", commands=calls[start : start + 500], parallel=True)
    for room in rooms:
        ann.send(json.dumps({"id": 1, "room": room, "user": "ann", "content": "private"}))
        frame(ann, '"ack"')
    cluster.call_api("message_edit", channel="chat", offset=1, data="still private")
    cluster.call_api("message_remove", channel="chat", offset=1)
    time.sleep(1)

    def bytes_read():
        return int(re.search(r"rchar: (\d+)", Path(f"/proc/{cluster.nodes[0].pid}/io").read_text())[1])

    def erase(*options):
        return json.JSONDecoder().raw_decode(cluster.run("vencejo", "erase", "--user", "ann", "--json", *options))[0]

    before = bytes_read()
    assert erase("--dry-run")["messages"] == len(rooms)
    assert bytes_read() - before < 16 << 20, "the log has about 4 MB, and is searched for messages and for dead letters"
    assert erase()["complete"]
    for room in rooms:
        assert "private" not in json.dumps(cluster.call_api("history", channel=room, limit=-1)), room
    assert erase("--dry-run")["messages"] == 0


main({test.__name__: (test, Cluster) for test in (offsets, one_message, user_search)})
