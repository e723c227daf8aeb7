"""Cases beside the table, each of which concerns one way in."""

from contextlib import suppress

from cells import AGREE
from rules import AUDITED, DENY, GUESTS, ONE_PER_SECOND, PER_ADDRESS, PER_USER, PUBLISH_HOOK, QUOTAS, applies, rule
from rules.audit import is_audited
from ways import DurableStream, PusherAPI, Redis, ServerAPI


def share_connection(cell, visitors):
    """A proxy with keep-alive sends the requests of many clients over one connection."""
    proxy = cell.connect()
    for visitor in visitors:
        proxy.append(cell.room, [1], visitor)
    with cell.refused(temporary=True):
        cell.flood(lambda: proxy.append(cell.room, [1], visitors[0]))


@rule(only=DurableStream, namespace=ONE_PER_SECOND)
def users_behind_proxy_have_own_publish_rate(cell):
    office = cell.user().headers
    share_connection(cell, [cell.user(str(number), headers=office) for number in range(10)])


@rule(only=DurableStream, namespace=ONE_PER_SECOND | GUESTS)
def guests_behind_proxy_have_own_publish_rate(cell):
    share_connection(cell, [cell.guest() for _ in range(10)])


def is_too_large(cell):
    """A batch that can never pass gets 413, and uses up nothing."""
    client = cell.connect(cell.user(roles=[cell.id]))
    with cell.refused(code=413):
        client.append(cell.room, [1, 2, 3])
    client.append(cell.room, [1])


@rule(only=DurableStream, namespace=ONE_PER_SECOND)
def batch_above_publish_burst(cell):
    is_too_large(cell)


@rule(only=DurableStream, nodes=PER_USER)
def batch_above_rate_per_user(cell):
    is_too_large(cell)


@rule(only=DurableStream, nodes=PER_ADDRESS)
def batch_above_rate_per_address(cell):
    is_too_large(cell)


@rule(only=DurableStream, role={"publishes_per_user": 1})
def batch_above_rate_of_role(cell):
    is_too_large(cell)


@rule("quotas", only=DurableStream, nodes=QUOTAS)
def batch_above_quota_per_user(cell):
    is_too_large(cell)


@rule("quotas", only=DurableStream, namespace={"cluster_publish_rate": 1})
def batch_above_quota_per_namespace(cell):
    is_too_large(cell)


@rule(only=PusherAPI, namespace=ONE_PER_SECOND)
def batch_of_events_above_publish_burst(cell):
    is_too_large(cell)


@rule(only=DurableStream)
def revocation_while_body_arrives(cell):
    ann = cell.user()

    def body():
        yield b"["
        cell.revoke(ann)
        yield b"{}]"

    link = cell.connect().http()
    with suppress(ConnectionError):
        headers = {"Content-Type": "application/json", "Content-Length": "4", **ann.headers_with_token}
        link.request("POST", "/streams/" + cell.room, body(), headers)
        applies(link.getresponse().status == 401, "was not refused")
    assert not cell.stored()


@rule("own_log", only=DurableStream, covers="backendOnly", nodes={"gateway_protect_streams": "true"})
def protected_streams_are_left_to_backends(cell):
    client = cell.publish()
    for method, header in (("POST", {"Stream-Closed": "true"}), ("POST", {"Stream-Seq": "z"}), ("DELETE", {})):
        with cell.refused(code=403):
            body = [1] if method == "POST" else None
            client.request("/streams/" + cell.room, body, client.visitor.headers_with_token | header, method)
    client.publish(cell.room, {})


@rule("own_log", only=ServerAPI, namespace=AUDITED)
def audit_records_true_action_of_api_calls(cell):
    client = cell.connect()
    client.publish(cell.room, {})
    for method, event, parameters in (
        ("publish", ("publish", None), {"data": 1, "delay_ms": 3_600_000, "schedule_id": "later"}),
        ("scheduled", ("read", "scheduled"), {}),
        ("unschedule", ("publish", "unschedule"), {"schedule_id": "later"}),
        ("message_erase", ("publish", "message_erase"), {"offset": 1}),
        ("history_remove", ("publish", "remove"), {}),
    ):
        known = len(cell.audited("rooms"))
        client.call(method, channel=cell.room, **parameters)
        events = [(line["event"], line.get("operation")) for line in cell.audited("rooms")[known:]]
        assert events == [event], f"{method} is audited as {events}"


@rule(only=DurableStream, **PUBLISH_HOOK, namespace=AUDITED)
def refused_batch_is_not_audited_as_published(cell):
    cell.hook("publish", AGREE, DENY)
    with cell.refused():
        cell.connect().append(cell.room, [1, 2])
    is_audited(cell, "publish", False)


@rule(only=Redis, namespace=AUDITED)
def audit_records_what_acl_denies(cell):
    client = cell.connect()
    cell.site.acl("SETUSER", client.visitor.name, "resetchannels")
    for action in (lambda: client.subscribe(cell.room), lambda: client.publish(cell.room, {})):
        with cell.refused():
            action()
    assert all("refused" in line for line in cell.audited("rooms")), cell.audited("rooms")
    assert any(line["via"] == "redis" and line["refused"] for line in cell.audited("denials")), "no denial is recorded"
