"""Who gets in at all."""

from . import GUESTS, HANDSHAKE, rule


@rule("credentials")
def wrong_credentials_are_refused(cell):
    cell.enter(cell.user())
    with cell.refused():
        cell.enter(cell.user(secret="not the secret that the nodes have"))


@rule("token")
def tokens_with_unsupported_restrictions_are_refused(cell):
    options = {"server_tags_filter": {"key": "team", "cmp": "like", "val": "sales"}}
    with cell.refused():
        cell.enter(cell.user(subs={cell.room: options}))


@rule("http", covers="origin")
def foreign_pages_are_refused(cell):
    cell.enter(cell.user(headers={"Origin": "https://app.example.org"}))
    with cell.refused():
        cell.enter(cell.user(headers={"Origin": "https://other.example.org"}))


@rule("guest", nodes=HANDSHAKE, namespace=GUESTS)
def stage_upgrade_refuses_guests(cell):
    with cell.refused():
        cell.subscribe(cell.guest())
