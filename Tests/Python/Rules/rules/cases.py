"""Cases beside the table, each of which concerns one way in."""

import json
from contextlib import suppress

from ..cells import AGREE
from ..ways import Centrifugo, DurableStream, EventSource, PusherAPI, PusherPrivate, Redis, ServerAPI
from . import AUDITED, DENY, GUESTS, ONE_PER_SECOND, PER_ADDRESS, PER_USER, PUBLISH_HOOK, QUOTAS, applies, rule
from .audit import is_audited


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


@rule("own_log", only=DurableStream, covers="backendOnly")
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


@rule("own_log", only=DurableStream, namespace=AUDITED)
def audit_records_true_outcome_of_stream_writes(cell):
    client = cell.publish()
    for method, body, headers, code, operation in (
        ("DELETE", None, {}, 403, "remove"),
        ("POST", "text", {"Content-Type": "text/plain"}, 409, None),
    ):
        known = len(cell.audited("rooms"))
        with cell.refused(code=code):
            client.request("/streams/" + cell.room, body, client.visitor.headers_with_token | headers, method)
        lines = [(line.get("operation"), "refused" in line) for line in cell.audited("rooms")[known:]]
        assert lines == [(operation, True)], f"status {code} is audited as {lines}"


@rule(only=DurableStream)
def append_may_begin_with_byte_order_mark(cell):
    client = cell.connect()
    link, headers = client.http(), {"Content-Type": "application/json", **client.visitor.headers_with_token}
    link.request("POST", "/streams/" + cell.room, '[{"n": 1}, {"n": 2}]'.encode("utf-8-sig"), headers)
    assert link.getresponse().status < 300
    assert [one["data"] for one in cell.stored()] == [{"n": 1}, {"n": 2}]


@rule("own_log", only=EventSource, namespace={"editable": True})
def folded_is_read_in_any_letter_case(cell):
    cell.site.api("publish", channel=cell.room, data="first ")
    cell.site.api("message_append", channel=cell.room, offset=1, data="second")
    client = cell.connect()
    headers = {"Last-Event-ID": "0", **client.visitor.headers_with_token}
    lines = client.stream(f"/sse?room={cell.room}&folded=True", headers)
    assert b"first second" in next(line for line in lines if b"first" in line)
    with cell.refused(code=400):
        client.stream(f"/sse?room={cell.room}&folded=maybe", headers)


@rule(only=PusherPrivate)
def only_pushers_java_sdk_gets_plain_errors(cell):
    for name, errors in (("java-client", ["subscription_error", "error"]), ("js", ["subscription_error"])):
        client = cell.connect()
        client.websocket(f"/app/shop?protocol=7&client={name}", client.visitor.headers)
        channel = cell.room.removeprefix("shop:")
        client.send({"event": "pusher:subscribe", "data": {"channel": channel, "auth": "shop:" + "0" * 64}})
        client.send({"event": "pusher:ping", "data": {}})
        expected = ["pusher:" + event for event in ("connection_established", *errors, "pong")]
        assert [json.loads(client.link.recv(30))["event"] for _ in expected] == expected


@rule(only=Centrifugo)
def refreshed_token_replaces_rooms(cell):
    added = cell.room_named("added")
    client = cell.connect(cell.user(channels=[cell.room]))
    client.call("refresh", token=cell.user(channels=[added]).token)
    client.take(lambda frame: "subscribe" in frame.get("push", {}) or "unsubscribe" in frame.get("push", {}))
    assert client.end, "stays in the room that its new token omits"
    client.end = None
    client.take(lambda frame: "subscribe" in frame.get("push", {}))
    cell.site.api("publish", channel=added, data="welcome")
    client.receive("welcome")
