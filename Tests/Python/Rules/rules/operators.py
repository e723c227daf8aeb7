"""Operators who read and publish on the admin port. With a grant they count as backends, and without one as nobody."""

import json
from urllib.parse import quote

from ..cells import ADMIN, Cell
from ..ways import ServerAPI
from . import AUDITED, rule
from .audit import is_audited

GRANTED = {"admin_read_messages": "no_password", "admin_publish_messages": "no_password"}


def call(cell: Cell, route: str, data: object = None, prefix: str = "", **headers: str) -> tuple[int, str]:
    return cell.site.request(ADMIN, f"{prefix}/room/{route}?room={quote(cell.room)}", data, headers)


@rule(only=ServerAPI)
def operators_need_grant(cell: Cell) -> None:
    for route in ("history", "watch", "poll", "consumers", "publish"):
        for prefix in ("", "/nodes/n1", "/nodes/n2"):
            assert call(cell, route, {"text": "hello"}, prefix)[0] == 403, f"{prefix} {route}"
    assert not cell.stored()


@rule(only=ServerAPI, nodes=GRANTED, namespace=AUDITED | {"max_message_size": "8KiB"})
def operators_meet_rules_of_backends(cell: Cell) -> None:
    message = {"text": "x" * 5000}
    assert call(cell, "publish", message)[0] == 200
    status, answer = call(cell, "history")
    assert status == 200 and [one["data"] for one in json.loads(answer)["result"]["publications"]] == [message], answer
    for event in ("publish", "read"):
        is_audited(cell, event, True)
    assert call(cell, "publish", {"text": "x" * 9000})[0] == 413
    assert call(cell, "publish", message, Origin="https://app.example.org")[0] == 403
    assert call(cell, "publish", {}, "/nodes/n2")[0] == 400
    assert len(cell.stored()) == 1


@rule(only=ServerAPI, nodes=GRANTED, namespace=AUDITED)
def audit_records_watch(cell: Cell) -> None:
    assert call(cell, "watch", {})[0] == 200
    is_audited(cell, "read", True)
