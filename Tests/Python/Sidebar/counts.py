"""Read markers, unread counts and prefixes. Usage: counts.py VENCEJO [TEST ...]"""

import time

from ..harness.clients import frame
from ..harness.cluster import SECRET, Cluster, main
from ..harness.tokens import sign
from ..harness.waiting import until, until_equal
from .page import CHAT, Backend, Page, caps, events, hook, refusal, serve

ROOM = "chat:acme:general"


def counts(cluster):
    """A count leaves out changes and what is removed or expired. A marker is the user's, and never moves back."""
    api = serve(cluster, CHAT)
    laptop, phone, bob = Page(cluster, "ann"), Page(cluster, "ann"), Page(cluster, "bob")
    first, second, third = (api.publish(ROOM) for _ in range(3))
    api("message_edit", channel=ROOM, offset=first, data="better")
    api("message_remove", channel=ROOM, offset=second)
    api.publish(ROOM, ttl_ms=50)
    bob.subscribe(ROOM)
    until_equal(laptop.counts, {"general": 2})
    until(lambda: laptop.rpc("unread", channels=[ROOM])["channels"][0]["num_users"] == 1, "the member")

    phone.follow()
    assert laptop.rpc("mark_read", channel=ROOM, offset=first)["marker"] == first
    event = phone.publication()
    assert event["tags"] == {"vencejo.event": "read", "vencejo.channel": ROOM}, event
    assert (event["data"]["marker"], event["data"]["unread"], event["data"]["offset"]) == (first, 1, 6)
    assert laptop.rpc("mark_read", channel=ROOM, offset=0)["marker"] == first
    assert (phone.counts(), bob.counts()) == ({"general": 1}, {"general": 2})
    assert refusal(laptop.rpc, "mark_read", channel=ROOM, offset=99).code == 107
    assert refusal(laptop.rpc, "mark_read", channel=ROOM, offset=third, epoch="1").code == 112
    assert api("mark_read", user="bob", channel=ROOM)["marker"] == 6
    assert [api("unread", user=user, prefix="chat:")["channels"][0]["unread"] for user in ("ann", "bob")] == [1, 0]

    rows = laptop.rpc("unread", channels=["chat:globex:general", ROOM, "chat:acme:new", "demo:x"])["channels"]
    assert [row.get("error", {}).get("code") for row in rows] == [103, None, None, 108], rows
    assert (rows[1]["unread"], rows[2]["unread"], rows[2]["offset"]) == (1, 0, 0)
    assert refusal(laptop.rpc, "mark_read", channel="chat:globex:general").code == 103
    assert refusal(laptop.rpc, "unread", user="bob", prefix="chat:acme:").code == 107
    assert refusal(Page(cluster, "").rpc, "unread", prefix="chat:acme:").code == 103


def many(cluster):
    """A prefix is listed in pages, without the rooms that she may not read. A count says that it has stopped."""
    api = serve(cluster, CHAT)
    rooms = [f"chat:acme:{number:04}" for number in range(1200)]
    for part in rooms[:600], rooms[600:], ["chat:a", "chat:globex:general"]:
        api("broadcast", channels=part, data=1)
    for _ in range(2):
        api.reply("batch", commands=[{"publish": {"channel": rooms[0], "data": 1}}] * 500, parallel=True)
    ann = Page(cluster, "ann")
    first = ann.rpc("unread", prefix="chat:")
    rest = ann.rpc("unread", prefix="chat:", cursor=first["cursor"])
    assert [row["channel"] for row in first["channels"] + rest["channels"]] == rooms and "cursor" not in rest
    assert (first["channels"][0]["unread"], first["channels"][0]["capped"]) == (1000, True)
    ann.rpc("mark_read", channel=rooms[0], offset=1)
    named = ann.rpc("unread", channels=rooms[:1000])["channels"]
    assert [row["unread"] for row in named] == [1000] + [1] * 999 and "capped" not in named[0]
    assert refusal(ann.rpc, "unread", channels=rooms[:1001]).code == 107


def prefixes(cluster):
    """Each message under a prefix is judged by its own room, and by her current token."""
    closed = '[[namespace]]\nprefix = "chat:acme:hr:"\n'
    api = serve(cluster, CHAT + 'subscribe_roles = ["all"]', closed)
    ann = Page(cluster, "ann")
    assert "vencejo.prefix" in refusal(ann.subscribe, "chat:acme:*").message
    assert refusal(ann.follow, "demo:").code == 108
    assert refusal(Page(cluster, "eve", caps=[]).follow).code == 103
    token = sign({"sub": "ann", "channel": "chat:*"}, SECRET)
    assert refusal(ann.follow, "chat:", token=token).code == 108
    ann.follow("chat:")
    status, stream = events(cluster, f"/sse?prefix=chat:&token={ann.token}")
    assert status == 200 and next(stream)[0] == "joined"
    assert events(cluster, f"/sse?room=chat:*&token={ann.token}")[0] == 400
    plain = cluster.websocket(f"/ws?token={ann.token}")
    plain.send('{"type":"join","room":"chat:*"}')
    assert frame(plain, "error")["code"] == 107

    for room in "chat:globex:general", "chat:dm#bob,eve", "chat:acme:hr:pay":
        api.publish(room, "secret")
    position = api("publish", channel=ROOM, data="hello", tags={"vencejo.channel": "chat:acme:forged", "a": "b"})
    message = ann.publication()
    assert (message["data"], message["offset"]) == ("hello", position["offset"])
    assert message["tags"] == {"a": "b", "vencejo.channel": ROOM, "vencejo.epoch": position["epoch"]}
    _, event = next(stream)
    assert (event["room"], event["data"], event["epoch"], event["offset"]) == (ROOM, "hello", position["epoch"], 1)
    ann.rpc("mark_read", channel=ROOM)
    assert next(stream)[0] == ann.publication()["tags"]["vencejo.event"] == "read"

    ann.call("refresh", token=sign({"sub": "ann", "caps": caps("chat:acme:b*")}, SECRET))
    assert ann.publication()["tags"] == {"vencejo.event": "missed"}
    api.publish(ROOM, "secret")
    api.publish("chat:acme:board", "end")
    assert ann.until("end") == [] and not ann.has_seen("secret")

    ann.call("unsubscribe", channel="chat:*")
    ann.subscribe("chat:acme:b*", data={"vencejo.prefix": False})
    api.publish("chat:acme:board", "secret")
    api.publish("chat:acme:b*", "end")
    assert ann.until("end") == []

    bob = Page(cluster, "bob", caps=[], roles=["all"])
    bob.follow("chat:")
    api.publish("chat:dm#ann,eve", "secret")
    api.publish("chat:dm#ann,bob", "end")
    assert bob.until("end") == [] and "dm#ann,eve" not in bob.counts("chat:")


def hooks(cluster):
    """The subscribe hook is asked once for a prefix, and its consent also covers the counts."""
    agreed = {"result": {}}
    requests = hook(cluster, lambda request: agreed if "acme" in request["channel"] else {"error": {"code": 403}})
    api = serve(cluster, CHAT + 'subscribe_url = "http://localhost:8001/subscribe"')
    ann = Page(cluster, "ann", caps=[])
    assert refusal(ann.follow, "chat:").code == 403
    ann.follow()
    for room in ROOM, "chat:acme:random":
        api.publish(room)
        assert ann.publication()["tags"]["vencejo.channel"] == room
    ann.rpc("mark_read", channel=ROOM)
    assert ann.counts() == {"general": 0, "random": 1}
    assert [request["channel"] for request in requests] == ["chat:*", "chat:acme:*"]
    rows = ann.rpc("unread", channels=[ROOM, "chat:globex:general"])["channels"]
    assert ["error" in row for row in rows] == [False, True] and len(requests) == 3


def reloads(cluster):
    """Messages from before the setting count as read, and a reload ends a prefix that is no longer allowed."""
    plain = '[[namespace]]\nprefix = "chat:"\n'
    api = serve(cluster, plain)
    api.publish(ROOM)
    cluster.configure(plain + "read_markers = true\nprefix_subscriptions = true")
    cluster.run("vencejo", "reload")
    until(lambda: "result" in api.reply("mark_read", user="bob", channel=ROOM), "markers")
    api.publish(ROOM)
    ann = Page(cluster, "ann")
    ann.follow()
    assert ann.counts() == {"general": 1}
    cluster.configure(plain)
    assert "read markers are dropped" in cluster.run("vencejo", "reload", "--dry-run")
    cluster.run("vencejo", "reload")
    assert "unsubscribe" in ann.push() and refusal(ann.follow).code == 108


def failover(cluster):
    """Markers survive each node, and a page that has missed messages is told so."""
    api = serve(cluster, CHAT, nodes=3, cluster_partitions=8)
    rooms = [f"chat:acme:{number}" for number in range(50)]
    until(lambda: "result" in api.reply("mark_read", user="ann", channel=rooms[0]), "the cluster", ignoring=[OSError])
    for victim in range(3):
        api, ann = Backend(cluster, (victim + 1) % 3), Page(cluster, "ann", node=(victim + 1) % 3)
        for room in rooms:
            api.publish(room, idempotency_key=f"read {victim}")
            api("mark_read", user="ann", channel=room)
        ann.follow()
        cluster.nodes[victim].kill()
        cluster.nodes[victim].wait()
        for room in rooms:
            api.publish(room, idempotency_key=f"unread {victim}")
        heard = set()
        while heard != set(rooms) and (tags := ann.publication()["tags"]).get("vencejo.event") != "missed":
            if "vencejo.event" not in tags:
                heard.add(tags["vencejo.channel"])
        assert [row["unread"] for row in api("unread", user="ann", channels=rooms)["channels"]] == [1] * len(rooms)
        cluster.restart_node(victim)


def members(cluster):
    """With a delay, neither a page reload nor a node's restart shows in the list of members."""
    calm = CHAT + 'join_leave = true\nleave_delay = "%s"\n'
    brief = calm.replace('"chat:"', '"chat:acme:brief"') % "300ms"
    serve(cluster, calm % "2m", brief, nodes=3, cluster_partitions=8)
    rooms = [f"chat:acme:{number}" for number in range(8)]

    def enter(user, node, names):
        page = Page(cluster, user, node=node)
        for room in names:
            page.subscribe(room, join_leave=True)
        return page

    def changes(page, last):
        """The joins and leaves of others, until `last` has joined every room."""
        found = []
        while found.count(("join", last)) < len(rooms):
            kind, event = next(pair for pair in page.push().items() if pair[0] != "channel")
            found += [(kind, event["info"]["user"])] * (event["info"]["user"] != "bob")
        return [change for change in found if change != ("join", last)]

    bob, ann = enter("bob", 0, rooms), enter("ann", 1, rooms)
    assert changes(bob, "ann") == []
    ann.link.close()
    enter("ann", 1, rooms)
    cluster.nodes[1].kill()
    cluster.nodes[1].wait()
    # Longer than the nodes wait for a failed one's members.
    time.sleep(6)
    assert all("user:ann" in bob.call("presence", channel=room)["presence"] for room in rooms)
    enter("ann", 2, rooms)
    enter("eve", 2, rooms)
    assert changes(bob, "eve") == []
    assert bob.call("presence", channel=rooms[0])["presence"].keys() == {"user:ann", "user:bob", "user:eve"}

    bob = enter("bob", 0, ["chat:acme:brief"])
    ann = enter("ann", 2, ["chat:acme:brief"])
    until(lambda: bob.push().get("join", {}).get("info", {}).get("user") == "ann", "her join")
    ann.link.close()
    assert bob.push()["leave"]["info"]["user"] == "ann"


def earlier_level(cluster):
    """Until every node is upgraded, the new calls are refused with the reason."""
    api = serve(cluster, CHAT, cluster_highest_feature_level=6)
    ann = Page(cluster, "ann")
    refusals = [refusal(ann.follow), refusal(ann.counts), refusal(ann.rpc, "mark_read", channel=ROOM)]
    assert all(error.code == 108 and "0.7.0" in error.message for error in refusals), refusals
    for option in {"version": 1}, {"skip_history": True}, {"exclude_client": "someone"}:
        assert "0.7.0" in api.reply("publish", channel=ROOM, data=1, **option)["error"]["message"]
    assert api.publish(ROOM) == 1


TESTS = counts, many, prefixes, hooks, reloads, failover, members, earlier_level
main({test.__name__: (test, Cluster) for test in TESTS})
