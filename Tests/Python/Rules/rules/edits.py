"""A change to a message passes the rules of a publish, and clients may only change their own messages."""

from typing import Any

from ..cells import AGREE, Cell
from ..ways import Centrifugo, ServerAPI
from . import AUDITED, DENY, GUESTS, MEMBERS, PUBLISH_HOOK, result, rule

EDITABLE = {"editable": True, "client_edits": True}


def change(client: Centrifugo, kind: str, **fields: Any) -> None:
    """Changes the first message of the cell's room."""
    client.call("rpc", method=f"vencejo.message_{kind}", data={"channel": client.cell.room, "offset": 1, **fields})


def folded(cell: Cell) -> list[Any]:
    history = cell.site.api("history", channel=cell.room, limit=-1, folded=True)
    return [one["data"] for one in history["publications"]]


@rule("sdk own_log", namespace=EDITABLE | GUESTS)
def clients_change_only_own_messages(cell: Cell) -> None:
    ann = cell.publish(data="a")
    for other in (cell.user("bob"), cell.guest()):
        with cell.refused(code=103):
            change(cell.connect(other), "remove")
    change(ann, "append", data="b")
    assert folded(cell) == ["ab"]


@rule("own_log", only=Centrifugo, namespace={"editable": True})
def changes_need_client_edits(cell: Cell) -> None:
    ann = cell.publish(data="a")
    with cell.refused(code=103):
        change(ann, "edit", data="b")


@rule("own_log", only=Centrifugo, namespace=EDITABLE | MEMBERS | {"max_message_size": "1KiB"})
def changes_need_role_and_fit_room(cell: Cell) -> None:
    ann = cell.publish(cell.user(roles=["member"]), data="a")
    with cell.refused(code=103):
        change(cell.connect(), "edit", data="b")
    with cell.refused(code=107):
        change(ann, "edit", data="x" * 2000)
    assert folded(cell) == ["a"]


@rule("own_log", only=Centrifugo, **PUBLISH_HOOK, namespace=EDITABLE)
def publish_hook_decides_on_changes(cell: Cell) -> None:
    hook = cell.hook("publish", AGREE, DENY)
    ann = cell.publish(data="a")
    with cell.refused():
        change(ann, "edit", data="b")
    assert hook.calls[1]["change"] == {"kind": "edit", "message": 1} and folded(cell) == ["a"]


@rule("own_log", only=Centrifugo, **PUBLISH_HOOK, namespace=EDITABLE)
def only_hooks_and_backends_replace_tags(cell: Cell) -> None:
    def tags() -> dict[str, str]:
        return cell.site.api("history", channel=cell.room, offset=1, folded=True)["publications"][0]["tags"]

    cell.hook("publish", result(tags={"t": "first"}), result(tags={"t": "ignored"}), result(new_tags={"t": "new"}))
    ann = cell.publish(data="a")
    with cell.refused(code=103):
        change(ann, "edit", data="b", new_tags={})
    change(ann, "edit", data="b")
    assert tags() == {"t": "first"}
    change(ann, "append", data="c")
    assert tags() == {"t": "new"}


@rule("own_log", only=Centrifugo, namespace=EDITABLE)
def locked_messages_refuse_their_senders(cell: Cell) -> None:
    ann = cell.publish(data="a")
    cell.site.api("message_edit", channel=cell.room, offset=1, data="[hidden]", new_tags={"vencejo.locked": "true"})
    with cell.refused(code=103):
        change(ann, "edit", data="b")
    assert folded(cell) == ["[hidden]"]


@rule("own_log", only=ServerAPI, namespace=EDITABLE | AUDITED)
def changes_are_audited_and_limited_to_rooms_of_key(cell: Cell) -> None:
    client = cell.publish(data="a")
    for kind, fields in (("append", {"data": "b"}), ("edit", {"data": "c"}), ("remove", {})):
        known = len(cell.audited("rooms"))
        client.call(f"message_{kind}", channel=cell.room, offset=1, **fields)
        events = [(line["event"], line.get("operation")) for line in cell.audited("rooms")[known:]]
        assert events == [("publish", f"message_{kind}")], f"{kind} is audited as {events}"
        with cell.refused(code=403):
            client.call(f"message_{kind}", channel="elsewhere", offset=1, **fields)
