"""What namespaces, room names and grants allow."""

import json

from ..ways import Refusal
from . import MEMBERS, SUBSCRIBE_HOOK, result, rule

NOT_STAFF = {"key": "for", "cmp": "neq", "val": "staff"}


@rule("subscribe", covers="subscribeRole", namespace=MEMBERS)
def subscribing_needs_role(cell):
    with cell.refused():
        cell.subscribe(cell.user(roles=["other"]))
    if cell.has("token"):
        assert cell.hears(cell.subscribe(cell.user(roles=["member"])))


@rule("history", namespace=MEMBERS)
def history_needs_role(cell):
    with cell.refused():
        cell.connect(cell.user(roles=["other"])).history(cell.room)
    assert cell.mark() in json.dumps(cell.connect(cell.user(roles=["member"])).history(cell.room))


@rule("publish", covers="publishRole", namespace=MEMBERS)
def publishing_needs_role(cell):
    with cell.refused():
        cell.publish(cell.user(roles=["other"]))
    cell.publish(cell.user(roles=["member"]))
    assert len(cell.stored()) == 1


@rule("subscribe guest", covers="anonymousSubscribe", namespace={"anonymous_publish": True})
def guests_need_anonymous_subscribe(cell):
    with cell.refused():
        cell.subscribe(cell.guest())


@rule("publish guest", covers="anonymousPublish", namespace={"anonymous_subscribe": True})
def guests_need_anonymous_publish(cell):
    with cell.refused():
        cell.publish(cell.guest())


@rule(covers="notGranted", namespace={"subscribe_roles": [], "publish_roles": []})
def access_is_denied_by_default(cell):
    with cell.refused():
        cell.enter()


@rule("any_room", namespace={"subscribe_roles": [], "publish_roles": []})
def grant_covers_only_its_rooms(cell):
    ann = cell.user(caps=[{"channels": [cell.prefix + "*"], "match": "wildcard", "allow": ["sub", "pub"]}])
    cell.enter(ann)
    with cell.refused():
        cell.enter(ann, "$elsewhere")


@rule("any_room", covers="personalRoom")
def personal_rooms_are_their_owners(cell):
    ann, bob = cell.user("ann"), cell.user("bob")
    cell.enter(ann, cell.room_named("dm#" + ann.name))
    with cell.refused():
        cell.enter(bob, cell.room_named("dm#" + ann.name))


@rule(covers="privateRoom", app="vault")
def private_rooms_need_grant(cell):
    with cell.refused():
        cell.enter()


@rule("sdk", covers="sharedCursor", namespace={"shared_cursor_roles": ["worker"]})
def shared_cursors_need_role(cell):
    shared = {"cursor": "jobs", "shared": True}
    cell.connect(cell.user(roles=["worker"])).subscribe(cell.room, ack=shared)
    with cell.refused():
        cell.connect().subscribe(cell.room, ack=shared)


@rule("publish own_log", covers="reservedRoom", is_mirror=True)
def only_nodes_write_to_mirrors(cell):
    cell.publish(room=cell.room_named("other"))
    with cell.refused():
        cell.publish()


def hides_or_refuses(cell, visitor):
    try:
        client = cell.subscribe(visitor)
    except Refusal as refusal:
        assert cell.way.name == "streams" and "filter" in str(refusal), refusal
        return
    cell.site.api("publish", channel=cell.room, data={"text": "secret"}, tags={"for": "staff"})
    assert cell.hears(client) and "secret" not in json.dumps(client.frames)


@rule("subscribe token")
def filter_of_token_hides_messages(cell):
    hides_or_refuses(cell, cell.user(server_tags_filter=NOT_STAFF))


@rule("subscribe subscribe_hook", **SUBSCRIBE_HOOK)
def filter_of_subscribe_hook_hides_messages(cell):
    cell.hook("subscribe", result(server_tags_filter=NOT_STAFF))
    hides_or_refuses(cell, cell.user())
