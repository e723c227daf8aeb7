"""Access ends when a token, a hook or the backend says so, unless a refresh hook extends it."""

import time

from ..cells import AGREE, until
from . import LOGIN, OUTAGE, SUBSCRIBE_HOOK, applies, future, past, result, rule


def refuses_token(cell, **claims):
    with cell.refused():
        cell.subscribe(cell.user(**claims))
    if hasattr(cell.way, "publish"):
        with cell.refused():
            cell.publish(cell.user(**claims))


def expires(cell, enter):
    """`enter` gets a time, and returns a client whose access lasts until then."""
    client, end = cell.briefly(lambda end: (enter(end), end))
    assert cell.hears(client) or time.time() >= end, f"ended early: {client.end}"
    client.await_end()
    assert time.time() >= end - 1, f"ended early: {client.end}"
    assert client.end.temporary is not False, f"gives up instead of renewing its access: {client.end}"


@rule("token")
def past_exp_is_refused(cell):
    refuses_token(cell, exp=past())


@rule("token")
def past_expire_at_is_refused(cell):
    refuses_token(cell, expire_at=past())
    refuses_token(cell, expire_at=past(), exp=future())


@rule("token")
def future_nbf_is_refused(cell):
    refuses_token(cell, nbf=future())


@rule("sdk")
def expired_subscription_token_is_refused(cell):
    client = cell.connect()
    for claim in ("exp", "expire_at"):
        with cell.refused():
            client.subscribe(cell.room, token=cell.user(channel=cell.room, **{claim: past()}).token)
    client.subscribe(cell.room, token=cell.user(channel=cell.room, expire_at=future()).token)


@rule("connect_hook", nodes=LOGIN)
def past_expire_at_of_connect_hook_is_refused(cell):
    cell.hook("connect", result(user=cell.user().name, expire_at=past()))
    cell.hook("refresh", result(expire_at=future()))
    with cell.refused(temporary=None):
        cell.subscribe(cell.guest())


@rule("subscribe_hook", covers="expired", **SUBSCRIBE_HOOK)
def past_expire_at_of_subscribe_hook_is_refused(cell):
    cell.hook("subscribe", result(expire_at=past()))
    with cell.refused(temporary=None):
        cell.subscribe()


@rule("token", waits=True)
def exp_ends_connection(cell):
    expires(cell, lambda end: cell.subscribe(cell.user(exp=end)))


@rule("token", waits=True)
def expire_at_ends_connection(cell):
    expires(cell, lambda end: cell.subscribe(cell.user(expire_at=end, exp=future())))


@rule("connect_hook", nodes=LOGIN, waits=True)
def expire_at_of_connect_hook_ends_connection(cell):
    def enter(end):
        cell.hook("connect", result(user=cell.user().name, expire_at=end))
        return cell.subscribe(cell.guest())

    cell.hook("refresh", result(expired=True))
    expires(cell, enter)


def subscribe_until(cell, end):
    cell.hook("subscribe", result(expire_at=end))
    return cell.subscribe()


@rule("subscribe_hook", **SUBSCRIBE_HOOK, waits=True)
def expire_at_of_subscribe_hook_ends_subscription(cell):
    expires(cell, lambda end: subscribe_until(cell, end))


@rule("subscribe_hook token", **SUBSCRIBE_HOOK, waits=True)
def token_expires_during_subscribe_hook(cell):
    end = int(time.time()) + 3
    cell.hook("subscribe", lambda: until(lambda: time.time() > end and AGREE, "the token to expire"))
    # Where clients can send a new token, they have some time for that.
    with cell.refused(temporary=None):
        raise cell.subscribe(cell.user(exp=end)).await_end()


@rule("subscribe connection_api", waits=True)
def backend_expires_connection(cell):
    client = cell.subscribe()
    assert cell.site.api("refresh", user=client.visitor.name, expired=True)["num_clients"] == 1
    client.await_end()


def is_extended(cell, name, enter):
    """The hook extends access once. Asked again, it checks that the client is still served, and declines."""
    clients, heard = [], []

    def check():
        heard.append(cell.hears(until(lambda: clients, "the client")[0]))
        return result(expired=True)

    def attempt(end):
        cell.hook(name, lambda: result(expire_at=int(time.time()) + 15), check)
        return enter(end)

    clients.append(cell.briefly(attempt))
    clients[0].await_end()
    applies(cell.hooks[name].calls, "the hook was not asked")
    assert heard == [True], f"was not extended: {clients[0].end}"


@rule("token", covers="refresh_url", nodes=LOGIN, waits=True)
def refresh_hook_extends_connection(cell):
    is_extended(cell, "refresh", lambda end: cell.subscribe(cell.user(exp=end)))


@rule("subscribe_hook", covers="sub_refresh_url", hooks=["subscribe_url", "sub_refresh_url"], waits=True)
def sub_refresh_hook_extends_subscription(cell):
    is_extended(cell, "sub_refresh", lambda end: subscribe_until(cell, end))


@rule("token session", nodes=LOGIN, waits=True)
def refresh_hook_outage_keeps_connection(cell):
    hook = cell.hook("refresh", OUTAGE)
    client = cell.briefly(lambda end: cell.subscribe(cell.user(exp=end)))
    hook.await_answers()
    assert cell.hears(client) and cell.hears(client), f"was closed: {client.end}"
