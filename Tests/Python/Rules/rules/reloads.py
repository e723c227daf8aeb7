"""A reload reaches the clients that are connected, and only those whom it concerns."""

from ..cells import AGREE, HOOK
from . import DENY, MEMBERS, applies, rule

# Each reload rereads the namespaces of all cells, so these have nodes of their own.
OWN_NODES = {"admin_log_level": "notice"}


@rule("subscribe", nodes=OWN_NODES)
def reload_leaves_others_alone(cell):
    client = cell.subscribe()
    for changes in ({"publish_roles": ["member"]}, {"compression": True, "publish_burst": 500}, {}):
        cell.reload(**changes)
        assert cell.hears(client), f"lost the room through {changes}: {client.end}"


@rule("subscribe namespace_rights", nodes=OWN_NODES)
def reload_withdraws_reading(cell):
    client = cell.subscribe()
    member = cell.has("token") and cell.subscribe(cell.user("bob", roles=["member"]))
    cell.reload(**MEMBERS)
    applies(not cell.hears(client), "still receives messages")
    assert not client.end.temporary, f"is told to try again: {client.end}"
    assert not member or cell.hears(member), "a member lost the room"
    with cell.refused():
        cell.subscribe()
    cell.reload()
    assert cell.hears(cell.subscribe())


@rule("publish namespace_rights", nodes=OWN_NODES)
def reload_withdraws_publishing(cell):
    client = cell.publish()
    cell.reload(publish_roles=["member"])
    with cell.refused():
        client.publish(cell.room, {})
    cell.reload()
    client.publish(cell.room, {})


@rule("subscribe token", nodes=OWN_NODES)
def reload_keeps_grants_of_tokens(cell):
    client = cell.subscribe(cell.user(caps=[{"channels": [cell.room], "allow": ["sub"]}]))
    cell.reload(**MEMBERS)
    assert cell.hears(client)


@rule("subscribe subscribe_hook", nodes=OWN_NODES)
def reload_adds_subscribe_hook(cell):
    client = cell.subscribe()
    cell.hook("subscribe", DENY, AGREE)
    cell.reload(subscribe_url=HOOK + "subscribe")
    applies(not cell.hears(client), "keeps the room without the hook's consent")
    with cell.refused():
        cell.subscribe()
    assert cell.hears(cell.subscribe())


@rule("publish publish_hook", nodes=OWN_NODES)
def reload_adds_and_removes_publish_hook(cell):
    client = cell.publish()
    cell.hook("publish", DENY)
    cell.reload(publish_url=HOOK + "publish")
    with cell.refused():
        client.publish(cell.room, {})
    cell.reload()
    client.publish(cell.room, {})
