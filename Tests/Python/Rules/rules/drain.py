"""A draining node sends every client elsewhere. The cells on a node share one drain."""

from ..cells import AGREE
from . import DRAINED, LOGIN, SUBSCRIBE_HOOK, result, rule


@rule("subscribe", nodes=DRAINED, waits=True)
def drain_moves_clients(cell):
    client = cell.subscribe()
    cell.drain()
    assert client.await_end().temporary is not False, f"gives up: {client.end}"


@rule(nodes=DRAINED, waits=True)
def drain_refuses_new_clients(cell):
    cell.drain()
    with cell.refused(temporary=True):
        cell.enter()


def moves_on(cell, name, visitor, answer):
    cell.hook(name, lambda: (cell.drain(), answer)[1])
    with cell.refused(temporary=True):
        client = cell.subscribe(visitor)
        assert cell.drains, "the hook was not asked"
        raise client.await_end()


@rule("subscribe_hook", nodes=DRAINED, **SUBSCRIBE_HOOK, waits=True)
def drain_during_subscribe_hook(cell):
    moves_on(cell, "subscribe", cell.user(), AGREE)


@rule("connect_hook", nodes=DRAINED | LOGIN, waits=True)
def drain_during_connect_hook(cell):
    moves_on(cell, "connect", cell.guest(), result(user=cell.user().name))
