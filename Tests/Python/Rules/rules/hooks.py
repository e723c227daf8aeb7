"""Every answer that a hook can give has its effect."""

import json

from ...harness.cluster import API_KEY
from ..cells import AGREE, until
from . import (
    BAN,
    BUSY,
    COME_BACK,
    DENY,
    GUESTS,
    LOGIN,
    MEMBERS,
    OUTAGE,
    PUBLISH_HOOK,
    SUBSCRIBE_HOOK,
    applies,
    past,
    result,
    rule,
)

# The connect hook


@rule("connect_hook", covers="connect_url", nodes=LOGIN, namespace=MEMBERS)
def connect_hook_names_user_and_roles(cell):
    ann = cell.user()
    hook = cell.hook("connect", result(user=ann.name, roles=["member"]))
    client = cell.subscribe(cell.guest())
    assert [call["transport"] for call in hook.calls] == [cell.way.transport], hook.calls
    cell.revoke(ann)
    assert not cell.hears(client), "is not known by the name that the hook gave"


@rule("connect_hook", nodes=LOGIN, namespace=GUESTS)
def connect_hook_refuses_guests(cell):
    for answer in (DENY, BAN):
        cell.hook("connect", answer)
        with cell.refused():
            cell.subscribe(cell.guest())
    cell.hook("connect", result(user=""))
    assert cell.hears(cell.subscribe(cell.guest()))


@rule("connect_hook", nodes=LOGIN, namespace=GUESTS)
def connect_hook_failure_is_temporary(cell):
    for answer in (BUSY, OUTAGE, COME_BACK):
        cell.hook("connect", answer)
        with cell.refused(temporary=True):
            cell.subscribe(cell.guest())


@rule("connect_hook", nodes=LOGIN)
def connect_hook_judges_foreign_bearer_tokens(cell):
    hook = cell.hook("connect", result(user=cell.user().name))
    assert cell.hears(cell.subscribe(cell.guest(headers={"Authorization": "Bearer 12|of-the-application"})))
    assert hook.calls[0]["headers"]["Authorization"] == "Bearer 12|of-the-application"


@rule("token", nodes=LOGIN)
def connect_hook_cannot_revive_our_tokens(cell):
    cell.hook("connect", result(user=cell.user().name))
    with cell.refused():
        cell.subscribe(cell.user(exp=past()))


# The subscribe hook


@rule("subscribe subscribe_hook", covers="subscribe_url hook", **SUBSCRIBE_HOOK)
def subscribe_hook_decides(cell):
    hook = cell.hook("subscribe", DENY, AGREE)
    with cell.refused():
        cell.subscribe()
    assert cell.hears(cell.subscribe())
    asked = [(call["user"], call["channel"], call["transport"]) for call in hook.calls]
    assert asked == 2 * [(cell.user().name, cell.room, cell.way.transport)], asked


@rule("subscribe_hook", **SUBSCRIBE_HOOK)
def hooks_do_not_get_api_key(cell):
    hook = cell.hook("subscribe", AGREE)
    cell.subscribe()
    assert hook.calls and API_KEY not in str([dict(call["headers"]) for call in hook.calls])


@rule("subscribe_hook", **SUBSCRIBE_HOOK)
def subscribe_hook_failure_is_temporary(cell):
    for answer in (BUSY, OUTAGE, COME_BACK):
        cell.hook("subscribe", answer)
        with cell.refused(temporary=True):
            cell.subscribe()


def is_banned(cell, action):
    client = cell.connect()
    with cell.refused():
        action(client)
    until(lambda: not client.is_connected, "the connection to be closed")


@rule("subscribe_hook", **SUBSCRIBE_HOOK)
def subscribe_hook_disconnects(cell):
    cell.hook("subscribe", BAN)
    is_banned(cell, lambda client: client.subscribe(cell.room))


@rule("subscribe_hook", **SUBSCRIBE_HOOK, namespace=MEMBERS)
def subscribe_hook_comes_after_rights(cell):
    hook = cell.hook("subscribe", AGREE)
    with cell.refused():
        cell.subscribe()
    assert not hook.calls, "the hook was asked"


@rule("history subscribe_hook", **SUBSCRIBE_HOOK)
def subscribe_hook_guards_history(cell):
    cell.hook("subscribe", DENY, AGREE)
    with cell.refused():
        cell.connect().history(cell.room)
    assert cell.mark() in json.dumps(cell.connect().history(cell.room))


@rule("subscribe_hook publish session", **SUBSCRIBE_HOOK, namespace={"publish_roles": ["member"]})
def subscribe_hook_allows_publishing(cell):
    cell.hook("subscribe", AGREE, result(allow=["pub"]))
    with cell.refused():
        cell.subscribe().publish(cell.room, {})
    cell.subscribe().publish(cell.room, {})


@rule("subscribe_hook presence", **SUBSCRIBE_HOOK, namespace={"presence": True})
def subscribe_hook_describes_or_hides_member(cell):
    cell.hook("subscribe", result(override={"presence": {"value": False}}), result(info={"rank": 2}))
    cell.subscribe(cell.user("hidden"))
    ann = cell.subscribe().visitor

    def members():
        return {one["user"]: one for one in cell.site.api("presence", channel=cell.room)["presence"].values()}

    until(lambda: ann.name in members(), "the member")
    assert {name: one.get("chan_info") for name, one in members().items()} == {ann.name: {"rank": 2}}, members()


@rule("sdk", **SUBSCRIBE_HOOK)
def subscribe_hook_exchanges_data(cell):
    hook = cell.hook("subscribe", result(data={"unread": 3}))
    assert cell.connect().subscribe(cell.room, data={"tab": 1})["data"] == {"unread": 3}
    assert hook.calls[0]["data"] == {"tab": 1}


# The publish hook


@rule("publish publish_hook", covers="publish_url", **PUBLISH_HOOK)
def publish_hook_decides(cell):
    hook = cell.hook("publish", DENY, AGREE)
    with cell.refused():
        cell.publish(data={"text": "first"})
    cell.publish(data={"text": "second"})
    assert ["second" in json.dumps(one) for one in cell.stored()] == [True], cell.stored()
    asked = [(call["user"], call["channel"], call["transport"]) for call in hook.calls]
    assert asked == 2 * [(cell.user().name, cell.room, cell.way.transport)], asked


@rule("publish publish_hook", **PUBLISH_HOOK)
def publish_hook_failure_is_temporary(cell):
    for answer in (BUSY, OUTAGE):
        cell.hook("publish", answer)
        with cell.refused(temporary=True):
            cell.publish()
    assert not cell.stored()


@rule("publish publish_hook", **PUBLISH_HOOK)
def publish_hook_disconnects(cell):
    cell.hook("publish", BAN)
    is_banned(cell, lambda client: client.publish(cell.room, {}))
    assert not cell.stored()


@rule("publish publish_hook", **PUBLISH_HOOK)
def publish_hook_replaces_data(cell):
    cell.hook("publish", result(data={"text": "***"}))
    cell.publish()
    applies([one["data"] for one in cell.stored()] == [{"text": "***"}], f"stored {cell.stored()}")


@rule("publish publish_hook", **PUBLISH_HOOK)
def publish_hook_replaces_tags(cell):
    cell.hook("publish", result(tags={"checked": "yes"}))
    cell.publish()
    applies([one.get("tags", {}).get("checked") for one in cell.stored()] == ["yes"], f"stored {cell.stored()}")


@rule("publish publish_hook", **PUBLISH_HOOK)
def publish_hook_sets_idempotency_key(cell):
    cell.hook("publish", result(idempotency_key="once"))
    cell.publish().publish(cell.room, {"text": "hello"})
    applies(len(cell.stored()) == 1, "stored twice")


@rule("publish publish_hook", **PUBLISH_HOOK, namespace={"max_message_size": "1KiB"})
def publish_hook_cannot_exceed_room(cell):
    for answer in (result(data="x" * 2000), result(key_mode="if_new")):
        cell.hook("publish", answer)
        with cell.refused():
            cell.publish()
    assert not cell.stored()


@rule("sdk", covers="rpc_url")
def rpc_hook_answers(cell):
    hook, client = cell.hook("rpc", result(data=3), DENY, OUTAGE, BAN), cell.connect()
    assert client.call("rpc", method="add", data=[1, 2]) == {"data": 3}
    for temporary in (False, True, False):
        with cell.refused(temporary):
            client.call("rpc", method="add", data=[])
    assert not client.is_connected and hook.calls[0]["user"] == client.visitor.name
