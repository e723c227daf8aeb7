"""Users who are revoked or disconnected stay out, at whatever moment that happens."""

import time
from contextlib import suppress
from functools import partial
from urllib.parse import quote

from ..cells import AGREE, until
from ..ways import Refusal
from . import LOGIN, PUBLISH_HOOK, SUBSCRIBE_HOOK, applies, future, result, rule


def while_deciding(cell, name, interruption, action, answer=AGREE):
    """Interrupts while a hook decides about the action. The hook then agrees. Returns the client, unless refused."""
    hook = cell.hook(name, lambda: (interruption(), answer)[1])
    client = None
    with suppress(Refusal):
        client = action()
    assert hook.calls, "the hook was not asked"
    hook.await_answers()
    return client


@rule("user subscribe")
def revocation_closes_connections(cell):
    ann, bob = cell.user("ann"), cell.user("bob")
    hers, his = cell.subscribe(ann), cell.subscribe(bob)
    cell.revoke(ann)
    applies(not cell.hears(hers), "still receives messages")
    assert not hers.end.temporary, f"is told to reconnect: {hers.end}"
    assert cell.hears(his), "another user was closed"


@rule("token")
def revocation_refuses_earlier_tokens(cell):
    ann = cell.user()
    cell.revoke(ann)
    with cell.refused():
        cell.subscribe(ann)
    assert cell.hears(cell.subscribe(cell.user(iat=int(time.time()) + 2)))


@rule("token")
def revocation_covers_postdated_tokens(cell):
    ann = cell.user(iat=future())
    client = cell.subscribe(ann)
    cell.revoke(ann)
    applies(not cell.hears(client), "still receives messages")
    until(lambda: cell.rejects(ann), "the token to be refused")


@rule("connect_hook", nodes=LOGIN)
def revocation_during_connect_hook(cell):
    ann = cell.user()
    answer = result(user=ann.name)
    client = while_deciding(cell, "connect", lambda: cell.revoke(ann), lambda: cell.subscribe(cell.guest()), answer)
    applies(not client, "was admitted")


@rule("subscribe_hook", covers="revoked", **SUBSCRIBE_HOOK)
def revocation_during_subscribe_hook(cell):
    ann = cell.user()
    client = while_deciding(cell, "subscribe", lambda: cell.revoke(ann), lambda: cell.subscribe(ann))
    applies(not client, "was admitted")


@rule("subscribe_hook token", **SUBSCRIBE_HOOK)
def revocation_of_postdated_token_during_hook(cell):
    ann = cell.user(iat=future())
    client = while_deciding(cell, "subscribe", lambda: cell.revoke(ann), lambda: cell.subscribe(ann))
    applies(not client, "was admitted")
    until(lambda: cell.rejects(ann), "the token to be refused")


@rule("publish publish_hook", **PUBLISH_HOOK)
def revocation_during_publish_hook(cell):
    ann = cell.user()
    while_deciding(cell, "publish", lambda: cell.revoke(ann), lambda: cell.publish(ann))
    applies(not cell.stored(), "the message was published")


@rule("publish publish_hook connection_api", **PUBLISH_HOOK)
def backend_disconnects_during_publish_hook(cell):
    ann = cell.user()
    while_deciding(cell, "publish", partial(cell.site.api, "disconnect", user=ann.name), lambda: cell.publish(ann))
    applies(not cell.stored(), "the message was published")


@rule("subscribe connection_api")
def backend_disconnects(cell):
    client = cell.subscribe()
    cell.site.api("disconnect", user=client.visitor.name)
    applies(not cell.hears(client), "still receives messages")
    assert not client.end.temporary, f"is told to reconnect: {client.end}"


@rule("subscribe_hook connection_api", **SUBSCRIBE_HOOK)
def backend_disconnects_during_hook(cell):
    ann = cell.user()
    disconnect = partial(cell.site.api, "disconnect", user=ann.name)
    client = while_deciding(cell, "subscribe", disconnect, lambda: cell.subscribe(ann))
    applies(not client, "was admitted")


@rule("subscribe connection_api")
def backend_unsubscribes(cell):
    client = cell.subscribe()
    cell.site.api("unsubscribe", user=client.visitor.name, channel=cell.room)
    applies(not cell.hears(client), "still receives messages")


@rule("subscribe_hook connection_api", **SUBSCRIBE_HOOK)
def backend_removes_from_room_during_hook(cell):
    ann = cell.user()
    for method in ("unsubscribe", "disconnect"):
        remove = partial(cell.site.api, method, user=ann.name, channel=cell.room)
        client = while_deciding(cell, "subscribe", remove, lambda: cell.subscribe(ann))
        applies(not (client and cell.hears(client)), f"receives messages after {method}")


@rule("token own_log")
def revocation_ends_with_its_period(cell):
    ann = cell.user(iat=1)
    cell.site.command(f"/revoke?user={quote(ann.name)}&for=2s", node=0)
    until(lambda: not cell.rejects(ann), "the revocation to end")
    assert cell.hears(cell.subscribe(ann))
