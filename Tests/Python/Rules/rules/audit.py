"""The audit logs have the true action, outcome and user."""

from . import AUDITED, DENY, MEMBERS, PUBLISH_HOOK, SUBSCRIBE_HOOK, applies, rule


def is_audited(cell, event, *outcomes, log="rooms"):
    """The log has these outcomes of the event and no others, under the client's name. True is served, False refused."""
    lines = [line for line in cell.audited(log) if line["event"] == event]
    applies({"refused" not in line for line in lines} == set(outcomes), f"{event} in the log: {cell.audited(log)}")
    for line in lines:
        assert line["what"] == cell.room, line
        assert line.get("user") == cell.user().name if cell.has("user") else line["via"].startswith("api"), line


@rule("subscribe", namespace=AUDITED)
def audit_records_read(cell):
    cell.subscribe()
    is_audited(cell, "read", True)
    is_audited(cell, "publish")


@rule("history", namespace=AUDITED)
def audit_records_history(cell):
    cell.connect().history(cell.room)
    is_audited(cell, "read", True)


@rule("publish", namespace=AUDITED)
def audit_records_publish(cell):
    cell.publish()
    is_audited(cell, "publish", True)


@rule("subscribe namespace_rights", namespace=AUDITED | MEMBERS)
def audit_records_denied_read(cell):
    with cell.refused():
        cell.subscribe()
    for log in ("rooms", "denials"):
        is_audited(cell, "read", False, log=log)


@rule("publish namespace_rights", namespace=AUDITED | MEMBERS)
def audit_records_denied_publish(cell):
    with cell.refused():
        cell.publish()
    for log in ("rooms", "denials"):
        is_audited(cell, "publish", False, log=log)
        is_audited(cell, "read", log=log)


@rule("subscribe_hook", **SUBSCRIBE_HOOK, namespace=AUDITED)
def audit_records_refusal_of_subscribe_hook(cell):
    cell.hook("subscribe", DENY)
    with cell.refused():
        cell.subscribe()
    is_audited(cell, "read", False)


@rule("publish publish_hook", **PUBLISH_HOOK, namespace=AUDITED)
def audit_records_refusal_of_publish_hook(cell):
    cell.hook("publish", DENY)
    with cell.refused():
        cell.publish()
    is_audited(cell, "publish", False)


@rule("publish", namespace=AUDITED | {"max_message_size": "1KiB"})
def audit_records_oversized_message(cell):
    with cell.refused():
        cell.publish(data={"text": "x" * 2000})
    served = [line for line in cell.audited("rooms") if line["event"] == "publish" and "refused" not in line]
    applies(not served, f"audited as published: {served}")
    assert any("refused" in line for line in cell.audited("denials")), "no denial is recorded"


@rule("subscribe quotas", namespace=AUDITED | {"cluster_connections": 1})
def audit_records_full_namespace(cell):
    cell.subscribe(cell.user("bob"))
    with cell.refused(temporary=None):
        cell.subscribe()
    served = [line for line in cell.audited("rooms") if line.get("user") == cell.user().name and "refused" not in line]
    applies(not served, f"audited as served: {served}")
    is_audited(cell, "read", False, log="denials")
