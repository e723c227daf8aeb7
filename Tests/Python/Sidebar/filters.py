"""What the server's filter hides reaches a client in no way. Usage: filters.py VENCEJO [TEST ...]"""

import json
from itertools import islice, takewhile

import redis

from ..harness.cluster import SECRET, Cluster, main
from ..harness.tokens import sign
from .page import CHAT, NOT_STAFF, STAFF, Page, caps, events, hook, refusal, serve

ROOM = "chat:acme:general"
PLAIN = '[[namespace]]\nprefix = "chat:"\ndelta = true\n'


def payloads(result):
    return [publication.get("data") for publication in result.get("publications", [])]


def reads(cluster):
    """Live messages, history and recovery, in every protocol."""
    api = serve(cluster, PLAIN)
    start = api("publish", channel=ROOM, data="first")
    guest = Page(cluster, "gus", server_tags_filter=NOT_STAFF)
    guest.subscribe(ROOM, delta="fossil")
    narrow = Page(cluster, "gus", caps=caps(server_tags_filter=NOT_STAFF))
    narrow.subscribe(ROOM, tf={"key": "for", "cmp": "ex"})
    plain = cluster.websocket(f"/ws?room={ROOM}&token={guest.token}")
    plain.send(json.dumps({"id": 1, "type": "join", "room": ROOM}))
    plain.recv(60)
    _, stream = events(cluster, f"/sse?room={ROOM}&last_event_id=0&token={guest.token}")
    api.publish(ROOM, "secret", tags=STAFF)
    api.publish(ROOM, "untagged")
    api.publish(ROOM, "end", tags={"for": "all"})

    visible = ["first", "untagged", "end"]
    assert [each["data"] for each in guest.until("end")] == ["untagged"] and narrow.until("end") == []
    assert "secret" not in "".join(takewhile(lambda text: "end" not in text, plain))
    assert list(islice((event["data"] for name, event in stream if name == "message"), 3)) == visible
    assert payloads(guest.call("history", channel=ROOM, limit=10)) == visible
    assert payloads(guest.call("history", channel=ROOM, limit=2, reverse=True)) == ["end", "untagged"]
    assert payloads(guest.rpc("history", channel=ROOM, offset=2)) == []
    again = Page(cluster, "gus", server_tags_filter=NOT_STAFF)
    assert payloads(again.subscribe(ROOM, recover=True, **start)) == visible[1:]
    assert refusal(again.subscribe, "chat:acme:jobs", ack={"cursor": "mine"}).code == 108
    assert events(cluster, f"/streams/{ROOM}?offset=-1&token={guest.token}")[0] == 403
    assert not any(page.has_seen("secret") for page in (guest, narrow, again))
    assert "server_tags_filter" in str(refusal(Page, cluster, "gus", server_tags_filter={"cmp": "like"}))


def changes(cluster):
    """A change follows its message, and new tags take a message away or bring it whole."""
    api = serve(cluster, CHAT)
    start = api("publish", channel=ROOM, data="first")
    guest, sidebar = (Page(cluster, "gus", server_tags_filter=NOT_STAFF) for _ in range(2))
    guest.subscribe(ROOM)
    sidebar.follow()
    note, gone = api.publish(ROOM, "secret", tags=STAFF), api.publish(ROOM, "secret", tags=STAFF)
    api("message_edit", channel=ROOM, offset=note, data="secret edit")
    api("message_append", channel=ROOM, offset=note, data=" secret piece")
    api("message_remove", channel=ROOM, offset=gone)
    api("message_edit", channel=ROOM, offset=1, data="edited")
    assert [page.publication()["data"] for page in (guest, sidebar)] == ["edited"] * 2
    assert sidebar.counts() == {"general": 1} and Page(cluster, "ann").counts() == {"general": 2}

    api("message_edit", channel=ROOM, offset=1, data="secret now", new_tags=STAFF)
    for page in guest, sidebar:
        tags = page.publication()["tags"]
        assert (tags["vencejo.change"], tags["vencejo.message"]) == ("remove", "1"), tags
    assert sidebar.counts() == {"general": 0}
    api("message_edit", channel=ROOM, offset=note, data="public", new_tags={})
    whole = guest.publication()
    assert (whole["data"], whole["tags"]["vencejo.change"]) == ("public", "folded"), whole
    assert sidebar.publication()["tags"] == {"vencejo.event": "missed"} and sidebar.counts() == {"general": 1}

    late, resumed = (Page(cluster, "gus", server_tags_filter=NOT_STAFF) for _ in range(2))
    assert payloads(late.call("history", channel=ROOM, limit=50)) == ["public"]
    assert payloads(late.rpc("history", channel=ROOM, limit=50, folded=True)) == ["public"]
    replies = [late.subscribe(ROOM, data={"vencejo.folded": True}), resumed.subscribe(ROOM, recover=True, **start)]
    api.publish(ROOM, "end")
    fresh, recovered = (
        payloads(reply) + [each.get("data") for each in page.until("end")]
        for page, reply in zip((late, resumed), replies)
    )
    assert fresh == ["public"] and [data for data in recovered if data] == ["public"] and None in recovered
    assert not any(page.has_seen("secret") for page in (guest, sidebar, late, resumed))


def tables(cluster):
    """A table has the rows that match, and loses one that stops matching."""
    api = serve(cluster, '[[namespace]]\nprefix = "chat:"\nkeyed = true\n')
    room, mine = "chat:acme:tickets", {"key": "owner", "cmp": "eq", "val": "ann"}

    def assign(key, owner):
        api("map_publish", channel=room, key=key, data=owner, tags={"owner": owner})

    def load(page, **options):
        rows, cursor = [], ""
        while True:
            state = page.subscribe(room, type=1, phase=2, limit=2, cursor=cursor, **options)
            rows += [row["key"] for row in state.get("state", [])]
            if not (cursor := state.get("cursor")):
                break
        page.subscribe(room, type=1, recover=True, offset=state["offset"], epoch=state["epoch"], **options)
        return rows

    for key in "a", "b", "z":
        assign(key, "ann")
    for number in range(10):
        assign(f"secret{number}", "bob")
    by_server, by_client = Page(cluster, "ann", server_tags_filter=mine), Page(cluster, "ann")
    assert load(by_server) == load(by_client, tf=mine) == ["a", "b", "z"]
    assign("secret0", "eve")
    api("map_remove", channel=room, key="secret1")
    assign("a", "bob")
    assign("a", "eve")
    api("map_remove", channel=room, key="b")
    assign("c", "ann")
    for page in by_server, by_client:
        updates = [page.publication() for _ in range(3)]
        assert [(row["key"], row.get("removed", False)) for row in updates] == [("a", True), ("b", True), ("c", False)]
    assert payloads(by_server.call("history", channel=room, limit=50)) == ["ann"] * 4
    plain = Page(cluster, "ann", server_tags_filter=mine)
    assert not plain.subscribe(room, recover=True, offset=1, epoch=api("history", channel=room)["epoch"]).get(
        "recovered"
    )
    assert not any(page.has_seen(text) for page in (by_server, by_client) for text in ("secret", "bob", 'eve"'))


def latest(cluster):
    """Cache recovery does not pass a hidden message off as nothing new."""
    api = serve(cluster, PLAIN + 'force_recovery_mode = "cache"')
    for tags, expected in ({}, ["text"]), (STAFF, []):
        api.publish(ROOM, tags=tags)
        reply = Page(cluster, "gus", server_tags_filter=NOT_STAFF).subscribe(ROOM, recover=True)
        assert payloads(reply) == expected and reply.get("recovered", False) == bool(expected), reply


def sources(cluster):
    """A filter comes from a hook or a subscription token too, and a new token changes it."""
    hook(cluster, lambda _: {"result": {"server_tags_filter": NOT_STAFF}})
    api = serve(cluster, CHAT + 'subscribe_url = "http://localhost:8001/subscribe"')
    by_hook, by_prefix, by_token, demoted = (Page(cluster, "gus", caps=grant) for grant in ([], [], [], caps()))
    by_hook.subscribe(ROOM)
    by_prefix.follow()
    by_token.subscribe(ROOM, token=sign({"sub": "gus", "channel": ROOM, "server_tags_filter": NOT_STAFF}, SECRET))
    by_subs = Page(cluster, "gus", caps=[], subs={ROOM: {"server_tags_filter": NOT_STAFF}})
    demoted.subscribe(ROOM)
    demoted.call("refresh", token=sign({"sub": "gus", "caps": caps(server_tags_filter=NOT_STAFF)}, SECRET))
    assert demoted.push()["unsubscribe"]["code"] == 2500
    demoted.subscribe(ROOM)
    api.publish(ROOM, "secret", tags=STAFF)
    api.publish(ROOM, "end")
    for page in by_hook, by_prefix, by_token, by_subs, demoted:
        assert page.until("end") == [] and payloads(page.call("history", channel=ROOM, limit=9)) == ["end"]
        assert page.rpc("unread", channels=[ROOM])["channels"][0]["unread"] == 1
    assert by_prefix.counts() == {"general": 1}


def sender(cluster):
    """A publish leaves out one connection. A client can only leave out itself."""
    api = serve(cluster, CHAT)
    ann, bob = Page(cluster, "ann"), Page(cluster, "bob")
    # Redis clients share the room, and have no ids.
    listener = redis.Redis(cluster.host, 6379, protocol=2).pubsub()
    listener.subscribe(ROOM)
    listener.get_message(timeout=60)
    ann.subscribe(ROOM)
    ann.follow()
    bob.subscribe(ROOM)
    ann.rpc("publish", channel=ROOM, data="own", exclude_client=ann.session["client"])
    api.publish(ROOM, "for her", exclude_client=ann.session["client"])
    assert refusal(bob.rpc, "publish", channel=ROOM, data=1, exclude_client=ann.session["client"]).code == 103
    assert (
        refusal(bob.rpc, "publish", channel=ROOM, data=1, tags={"vencejo.exclude": ann.session["client"]}).code == 103
    )
    api.publish(ROOM, "end")
    assert ann.until("end") == ann.until("end") == []
    assert [each["data"] for each in bob.until("end")] == ["own", "for her"]


main({test.__name__: (test, Cluster) for test in (reads, changes, tables, latest, sources, sender)})
