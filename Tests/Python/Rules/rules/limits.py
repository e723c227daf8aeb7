"""Limits and quotas. Unless a request can never pass, its client is told to try again."""

from contextlib import suppress

from ..cells import until
from ..ways import EventSource, Refusal
from . import AUDITED, LOGIN, ONE_PER_SECOND, PER_ADDRESS, PER_USER, QUOTAS, rule


@rule("publish", covers="messageSize", namespace={"max_message_size": "1KiB"})
def message_size_is_limited(cell):
    client = cell.publish()
    with cell.refused():
        client.publish(cell.room, {"text": "x" * 2000})
    assert len(cell.stored()) == 1


def is_throttled(cell, visitor):
    client = cell.connect(visitor)
    with cell.refused(temporary=True):
        cell.flood(lambda: client.publish(cell.room, {}))


def is_full(cell, first, second):
    """The second client is refused, and gets in once the first has left."""

    def enters():
        with suppress(Refusal):
            return cell.subscribe(second())

    client = cell.subscribe(first)
    with cell.refused(temporary=True):
        cell.subscribe(second())
    assert cell.hears(client), f"the first client was closed: {client.end}"
    cell.hang_up()
    until(enters, "the free place")


@rule("publish", covers="publishRate", namespace=ONE_PER_SECOND)
def publish_rate_per_connection(cell):
    is_throttled(cell, cell.user("ann"))
    cell.publish(cell.user("bob"))


@rule("publish", covers="userRate", nodes=PER_USER)
def publish_rate_per_user(cell):
    is_throttled(cell, cell.user("ann"))
    cell.publish(cell.user("bob"))


@rule("publish", covers="addressRate", nodes=PER_ADDRESS)
def publish_rate_per_address(cell):
    is_throttled(cell, cell.user())
    cell.publish(cell.user())


@rule("publish quotas", covers="userQuota", nodes=QUOTAS)
def publish_quota_per_user(cell):
    is_throttled(cell, cell.user("ann"))
    cell.publish(cell.user("bob"))


@rule("publish quotas", covers="namespaceQuota", namespace={"cluster_publish_rate": 1})
def publish_quota_per_namespace(cell):
    is_throttled(cell, cell.user())


@rule("subscribe", nodes=PER_USER)
def connections_per_user(cell):
    is_full(cell, cell.user(), cell.user)


@rule("subscribe", nodes=PER_ADDRESS)
def connections_per_address(cell):
    ann = cell.user("ann")
    is_full(cell, ann, lambda: cell.user("bob", headers=ann.headers))


@rule("token", role={"connections": 1})
def connections_per_role(cell):
    is_full(cell, cell.user("ann", roles=[cell.id]), lambda: cell.user("bob", roles=[cell.id]))


@rule("subscribe quotas", nodes=QUOTAS)
def connection_quota_per_user(cell):
    is_full(cell, cell.user(), cell.user)


@rule("subscribe quotas", namespace={"cluster_connections": 1})
def connection_quota_per_namespace(cell):
    is_full(cell, cell.user("ann"), lambda: cell.user("bob"))


@rule("subscribe", nodes=PER_USER)
def new_connections_per_address(cell):
    headers, names = cell.user().headers, iter(range(1000))
    with cell.refused(temporary=True):
        cell.flood(lambda: cell.subscribe(cell.user(str(next(names)), headers=headers)))


@rule("subscribe several_rooms", covers="roomLimit", nodes=PER_ADDRESS, namespace=AUDITED)
def rooms_per_connection(cell):
    def join(number):
        client, rooms = cell.connect(), [cell.room_named(str(index)) for index in range(number)]
        for group in [rooms] if cell.way is EventSource else zip(rooms):
            client.subscribe(*group)

    join(2)
    with cell.refused():
        join(3)
    served = [line for line in cell.audited("rooms") if line["what"] == cell.room_named("2") and "refused" not in line]
    assert not served, f"the refused subscription is audited as served: {served}"


@rule("publish own_log", nodes=LOGIN)
def rooms_per_user(cell):
    client = cell.connect()
    # The limit is per partition.
    with cell.refused():
        for index in range(20):
            client.publish(cell.room_named(str(index)), {})
