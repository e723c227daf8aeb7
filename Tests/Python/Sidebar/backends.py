"""Backends that act for users, feed workers, or were written for Centrifugo. Usage: backends.py VENCEJO [TEST ...]"""

import json
import time
from urllib.parse import quote

import cent
import redis

from ..harness.cluster import API_KEY, SECRET, Cluster, main
from ..harness.tokens import sign
from ..harness.waiting import until, until_equal
from .page import CHAT, Backend, Page, events, hook, refusal, serve

ROOM = "chat:acme:general"
FEED = (
    '[[namespace]]\nprefix = "orders:"\nretention = { count = 2 }\n[[feed]]\nroom_prefix = "orders:"\nstream = "jobs"\n'
)


def users(cluster):
    """A backend publishes in her name, and revokes her."""
    api = serve(cluster, CHAT)
    ann, bob = Page(cluster, "ann", iat=int(time.time()) - 5), Page(cluster, "bob")
    bob.subscribe(ROOM)
    offset = api.publish(ROOM, user="ann", info={"name": "Ann"})
    info = bob.publication()["info"]
    assert (info["user"], info["conn_info"]) == ("ann", {"name": "Ann"})
    ann.rpc("message_edit", channel=ROOM, offset=offset, data="better")
    assert refusal(bob.rpc, "message_edit", channel=ROOM, offset=offset, data="worse").code == 103
    assert refusal(bob.rpc, "publish", channel=ROOM, data=1, user="ann").code == 103

    api("revoke", user="ann", **{"for": "1h"})
    assert ann.push() == {"closed": 3503}
    refusal(Page, cluster, "ann", iat=int(time.time()) - 5)
    api("revoke", user="ann", undo=True)
    Page(cluster, "ann", iat=int(time.time()) - 5)
    assert [api.reply("revoke", **body)["error"]["code"] for body in ({}, {"user": "ann", "for": "soon"})] == [107] * 2


def take(worker, count=1000):
    """Reads and acknowledges what the group has not read, and returns the rooms and data."""
    entries = [entry for _, part in worker.xreadgroup("group", "one", {"jobs": ">"}, count) for entry in part]
    if entries:
        worker.xack("jobs", "group", *(name for name, _ in entries))
    return [(event["channel"], event["data"]) for event in (json.loads(fields[b"event"]) for _, fields in entries)]


def full_stream(cluster):
    """A full stream loses nothing that a group has yet to acknowledge, and the room keeps the rest."""
    api = serve(cluster, FEED + "length = 5")
    worker = redis.Redis(cluster.host, 6379, protocol=2)
    api.reply("batch", commands=[{"publish": {"channel": "orders:1", "data": number}} for number in range(30)])
    api.publish("orders:1", "passing", skip_history=True)
    until_equal(lambda: worker.xlen("jobs"), 5)
    for group in "group", "slow":
        worker.xgroup_create("jobs", group, id="0")
    done = take(worker)
    time.sleep(0.5)
    assert take(worker) == [] and worker.xlen("jobs") == 5
    worker.xgroup_destroy("jobs", "slow")
    until(lambda: done.extend(take(worker, 3)) or worker.xlen("jobs") > 5 or len(done) == 30, lambda: done)
    assert [data for _, data in done] == list(range(30))


def failover(cluster):
    """Each message of each room is added once and in order, while every node is killed in turn."""
    serve(cluster, FEED, nodes=3, cluster_partitions=8)
    rooms, sent = [f"orders:{number}" for number in range(10)], 0
    for victim in range(3):
        api = Backend(cluster, (victim + 1) % 3)
        for step in range(20):
            if step == 10:
                cluster.nodes[victim].kill()
                cluster.nodes[victim].wait()
            for room in rooms:
                api.publish(room, sent, idempotency_key=str(sent))
            sent += 1
        cluster.restart_node(victim)
    worker = redis.Redis(cluster.host, 6379, protocol=2)
    for room in rooms:
        api.publish(room, sent, idempotency_key=str(sent))
    until(lambda: worker.xlen("jobs") >= (sent + 1) * len(rooms), "the jobs", ignoring=[redis.RedisError])
    worker.xgroup_create("jobs", "group", id="0")
    done = take(worker, 10_000)
    assert all([data for name, data in done if name == room] == list(range(sent + 1)) for room in rooms), done


def options(cluster):
    """cent's `skip_history` and `version` mean what they do in Centrifugo, also in a hook's result."""
    hook(cluster, lambda request: {"result": request["data"]})
    serve(cluster, CHAT + 'publish_url = "http://localhost:8001/publish"')
    backend, ann = cent.Client(f"http://{cluster.host}:8000/api", api_key=API_KEY), Page(cluster, "ann")
    ann.subscribe(ROOM)
    consumer = Page(cluster, "worker")
    consumer.subscribe(ROOM, ack={"cursor": "jobs"})

    def publish(data, **more):
        return backend.publish(channel=ROOM, data=data, **more).offset

    assert publish("typing", skip_history=True) == 0 and "offset" not in ann.publication()
    versions = [(5, ""), (5, ""), (4, ""), (0, ""), (6, ""), (1, "new"), (1, "new"), (1, "")]
    offsets = [publish(number, version=number, version_epoch=epoch) for number, epoch in versions]
    assert offsets == [1, 1, 1, 2, 3, 4, 4, 4], offsets
    assert consumer.publication()["offset"] == 1
    for result in {"skip_history": True}, {"version": 1}, {"version": 2}:
        ann.call("publish", channel=ROOM, data=result)
    stored = backend.history(channel=ROOM, limit=-1).publications
    assert [each.data for each in stored] == [5, 0, 6, 1, {"version": 2}]


def uni_sse(cluster):
    """The connect reply and the pushes come bare, and an error is a disconnect."""
    api = serve(cluster, CHAT)
    request = json.dumps({"token": sign({"sub": "ann", "channels": [ROOM]}, SECRET)})
    streams = [
        events(cluster, "/connection/uni_sse", request),
        events(cluster, f"/connection/uni_sse?cf_connect={quote(request)}"),
    ]
    for _, stream in streams:
        assert ROOM in next(stream)[1]["connect"]["subs"]
    api.publish(ROOM, "hello")
    for _, stream in streams:
        push = next(stream)[1]
        assert (push["channel"], push["pub"]["data"]) == (ROOM, "hello")
    _, stream = events(cluster, "/connection/uni_sse", '{"token":"forged"}')
    assert [push["disconnect"]["code"] for _, push in stream] == [3500]
    assert events(cluster, "/connection/uni_sse", '{}}\n{"id":2,"publish":{}')[0] == 400


def headers(cluster):
    """A hook gets its own headers, and no other hook's."""
    requests = hook(cluster, lambda _: {"result": {}})
    urls = 'subscribe_url = "http://localhost:8001/subscribe"\npublish_url = "http://localhost:8001/publish"\n'
    own = '[[hook]]\nurl = "http://localhost:8001/publish"\nheaders = { x-team = "own", X-Only = "a-secret" }\n'
    serve(cluster, CHAT + urls, own, '[auth]\nhook_headers = { X-Team = "all" }')
    ann = Page(cluster, "ann", caps=[])
    ann.subscribe(ROOM)
    ann.call("publish", channel=ROOM, data=1)
    found = [(request["headers"].get_all("X-Team"), request["headers"]["X-Only"]) for request in requests]
    assert found == [(["all"], None), (["own"], "a-secret")]
    assert "a-secret" not in cluster.run("vencejo", "config", "check", "--print")


TESTS = users, full_stream, failover, options, uni_sse, headers
main({test.__name__: (test, Cluster) for test in TESTS})
