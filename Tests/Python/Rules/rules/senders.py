"""No client can publish in another's name, whichever way the readers have come in."""

from ..ways import Centrifugo, Plain, PusherPresence, Refusal
from . import applies, rule


def impersonate(cell, witness, room, tags=None):
    """Ann publishes in the name of her boss. Returns what the witness receives, or None if she is refused."""
    grant = [{"channels": [room], "allow": ["sub", "pub"]}]
    reader = cell.subscribe(cell.user("reader", caps=grant), room, witness)
    try:
        cell.connect(cell.user(caps=grant)).publish(room, {"type": "message", "user": "boss", "content": "pay"}, tags)
    except Refusal:
        assert tags, "is refused even without tags"
        return None
    return reader.receive("pay")


@rule("publish")
def ws_readers_see_true_sender(cell):
    message = impersonate(cell, Plain, cell.room)
    applies(message["user"] == cell.user().name, f"arrives as {message}")


@rule("publish own_log")
def sdk_readers_see_true_sender(cell):
    publication = impersonate(cell, Centrifugo, cell.room)["push"]["pub"]
    # What `/ws` clients send has its sender in the payload.
    sender = publication["data"] if cell.way is Plain else publication.get("info", {})
    applies(sender.get("user") == cell.user().name, f"arrives as {publication}")


@rule("publish presence presence_channel", marker="presence-")
def pusher_readers_see_true_sender(cell):
    for tags in (None, {"event": "Refund"}, {"event": "client-said", "pusher_sender": "1.1", "pusher_user": "boss"}):
        cell.hang_up()
        event = impersonate(cell, PusherPresence, cell.room, tags)
        applies(
            not event or event.get("user_id") in (cell.user().name, cell.user().name.removeprefix("shop:")),
            f"with tags {tags}, arrives as {event}",
        )
