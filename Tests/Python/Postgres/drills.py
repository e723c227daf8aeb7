"""Drills for the PostgreSQL outbox. Usage: drills.py VENCEJO [DRILL ...]

DRILL_POSTGRES names the folder with the programs of another PostgreSQL than the system's.
"""

import json
import os
import shutil
import signal
import sys
import time
from functools import partial
from pathlib import Path

from ..harness.cluster import main
from ..harness.database import BOUNCER_PORT, PASSWORD, Database, program
from ..harness.manual import Page
from ..harness.region import Region, until
from . import migrations, triggers
from .shop import FAILED, MIGRATED, Shop, Writers, messages, metric, publish, same, subscribe

# The columns that Centrifugo's consumer expects.
CENTRIFUGO = """
CREATE TABLE centrifugo_outbox (
    id BIGSERIAL PRIMARY KEY,
    method text NOT NULL,
    payload JSONB NOT NULL,
    partition INTEGER NOT NULL default 0,
    created_at TIMESTAMP WITH TIME ZONE DEFAULT now() NOT NULL
)
"""


def manual(page: Page) -> None:
    database = page.enter_context(Database(page.host))
    page.environment |= {"PGHOST": page.host, "PGUSER": "postgres"}
    (page.folder / "psql").symlink_to(program("psql"))
    page.shell(page.block("sh", "postgres schema"))
    page.shell("vencejo postgres schema | psql -v ON_ERROR_STOP=1 shop")
    page.serve(page.block("toml"), nodes=3)
    (page.folder / "order.py").write_text(page.localize(page.block("python", "import psycopg")))
    if os.environ.get("VENCEJO_CENTRIFUGE_JS") and shutil.which("node"):
        page.environment["PYTHON"] = sys.executable
        before = "const client = connect(), shown = [], show = (order) => shown.push(order)"
        after = """await orders.ready();
        (await import("node:child_process")).execFileSync(process.env.PYTHON, ["order.py"])
        await until(() => shown.length); assert.deepEqual(shown, [{ id: 1, item: "tea" }])"""
        page.javascript(page.block("js"), before, after)
    else:
        page.run(sys.executable, "order.py")
    django = """from django.conf import settings
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop"}})
__import__("django").setup()
from django.db import models
class Order(models.Model):
    item = models.TextField()
    class Meta:
        app_label, db_table = "shop", "orders"
"""
    page.python(page.block("python", "django"), before=django)
    page.shell(f"psql -v ON_ERROR_STOP=1 shop <<'END'\n{page.block('sql')}END")
    until(lambda: database.sql("SELECT count(*) FROM vencejo_outbox") == [(0,)], page.log)
    history = page.run("vencejo", "history", "orders")
    assert history.count("tea") == history.count("cake") == history.count("shipped") == 1, history


def transactions(shop: Shop) -> None:
    """Polling is too slow to help here, so this also shows that notifications work."""
    shop.open(poll_interval="1m")
    live = subscribe(shop, "orders")
    with shop.database.connect() as late, shop.database.connect() as undone:
        late.execute("BEGIN")
        publish(late, "orders", "late")
        with undone.transaction(force_rollback=True):
            publish(undone, "orders", "rolled back")
        shop.commit("orders", 1, 2, 3)
        same([next(live) for _ in range(3)], [1, 2, 3])
        shop.await_empty(30)
    same(next(live), "late")
    shop.await_empty(30)
    same(messages(shop, "orders"), [1, 2, 3, "late"])
    until(lambda: metric(shop, "rows_total") == 4, lambda: f"4 rows, not {metric(shop, 'rows_total')}")


def centrifugo(shop: Shop) -> None:
    shop.table = "centrifugo_outbox"
    shop.sql(CENTRIFUGO)
    shop.grant()
    shop.commit("orders", "backlog")
    shop.sql("UPDATE centrifugo_outbox SET partition = 7")
    shop.add_outbox(table=shop.table)
    shop.start()
    live = subscribe(shop, "live")
    shop.insert(
        ("broadcast", {"channels": ["orders", "news", "live"], "data": "to all"}),
        ("publish", {"channel": "orders", "data": "last"}),
        ("map_publish", {"channel": "table", "key": "seat", "data": "taken"}),
    )
    same(next(live), "to all")
    shop.await_empty()
    same(messages(shop, "orders"), ["backlog", "to all", "last"])
    same(messages(shop, "news"), ["to all"])
    assert "taken" in str(state := shop.api("map_read_state", "table", limit=10)), state
    shop.insert(("history_remove", {"channel": "news"}))
    shop.await_empty()
    same(shop.history("news")[1], [])
    same(messages(shop, FAILED), [])


def bad_rows(shop: Shop) -> None:
    shop.open()
    bad = [
        ("frobnicate", {"channel": "orders"}),
        ("publish", "no object"),
        ("publish", {"data": "no channel"}),
        ("publish", {"channel": "orders", "data": 1, "colour": "red"}),
        ("publish", {"channel": "orders", "data": json.loads("[" * 100 + "]" * 100)}),
        ("publish", {"channel": "orders", "data": "ñ" * 100_000}),
        ("publish", {"channel": "orders", "data": "ñ" * 2_000_000}),
    ]
    shop.insert(*[row for n, each in enumerate(bad) for row in (each, ("publish", {"channel": "orders", "data": n}))])
    shop.await_left(13)
    same(messages(shop, "orders"), list(range(len(bad))))
    failed = sorted(messages(shop, FAILED), key=lambda each: each["id"])
    same([(each["id"], each["method"]) for each in failed], [(2 * n + 1, row[0]) for n, row in enumerate(bad)])
    assert all(each["reason"] for each in failed), [each["reason"] for each in failed]
    same([json.loads(each["payload"]) for each in failed[:-1]], [payload for _, payload in bad[:-1]])
    same([failed[0]["truncated"], failed[-1]["truncated"]], [False, True])
    until(lambda: metric(shop, "failed_rows_total") == len(bad), "the count of failed rows")
    # The row that was too large to record is published once it is corrected.
    shop.sql("""UPDATE vencejo_outbox SET payload = jsonb_set(payload, '{data}', '"corrected"')""")
    shop.await_empty()
    same(messages(shop, "orders"), [*range(len(bad)), "corrected"])


def unreadable_row(shop: Shop) -> None:
    """Windows-1252 has bytes that no character of Unicode stands for."""
    with shop.database.connect(dbname="postgres") as connection:
        connection.execute("ALTER DATABASE shop RENAME TO former")
        connection.execute("CREATE DATABASE shop TEMPLATE template0 ENCODING 'WIN1252'")
    shop.open()
    shop.sql("SELECT vencejo_publish('orders', to_jsonb(chr(n))) FROM unnest('{241,129,98}'::int[]) AS n")
    shop.await_left(2)
    same(messages(shop, "orders"), ["ñ", "b"])
    same([each["id"] for each in messages(shop, FAILED)], [2])


def oversized_row(shop: Shop) -> None:
    """The text of this payload would exceed 1 GB, because each control character takes six bytes."""
    shop.open()
    shop.sql("SELECT vencejo_publish('orders', to_jsonb(repeat(chr(1), n))) FROM unnest('{1,180000000,2}'::int[]) AS n")
    shop.await_left(2, seconds=90)
    same(messages(shop, "orders"), ["\x01", "\x01\x01"])
    same([(each["id"], each["truncated"]) for each in messages(shop, FAILED)], [(2, True)])


def locked_row(shop: Shop) -> None:
    """The application's own columns have the names of the reader's variables."""
    shop.create_table()
    shop.sql("ALTER TABLE vencejo_outbox ADD outbox_id int, ADD outbox_ids int, ADD outbox_unlocked int")
    shop.commit("orders", 1, 2)
    with shop.database.connect() as other, other.transaction():
        other.execute("SELECT FROM vencejo_outbox WHERE id = 1 FOR UPDATE")
        shop.open()
        shop.await_messages("orders", [1, 2])
        shop.commit("orders", *range(3, 50))
        until(lambda: shop.waiting() == 1, "the other rows to go")
    shop.await_empty()
    same(messages(shop, "orders"), list(range(1, 50)))


def without_trigger(shop: Shop) -> None:
    """The function also works for a caller without a search path, and jsonb's spaces do not count."""
    shop.sql("CREATE SCHEMA postgres")
    shop.sql(shop.run("vencejo", "postgres", "schema"))
    shop.sql("ALTER ROLE vencejo SUPERUSER; SET ROLE vencejo; SELECT postgres.vencejo_publish('orders', '0')")
    shop.sql("ALTER ROLE vencejo NOSUPERUSER; DROP SCHEMA postgres CASCADE")
    shop.create_table()
    shop.create_table("--no-trigger")
    same(shop.sql("SELECT FROM pg_trigger WHERE tgname = 'vencejo_notify'"), [])
    shop.add_outbox()
    shop.start()
    with shop.database.connect(options="-c search_path=") as connection:
        connection.execute("SELECT public.vencejo_publish('orders', '1')")
    shop.commit("orders", [1] * 30_000)
    shop.await_empty()
    same(messages(shop, "orders"), [1, [1] * 30_000])


def erased_failed_rows(shop: Shop) -> None:
    """The record of a failed row goes with the message that another room has of it, or with its room."""
    shop.open()
    broadcasts = [("broadcast", {"channels": ["orders", "table"], "data": text}) for text in ("private", "public")]
    invalid = {"data": "invalid", "unknown_member": 1}
    to_desk = [("publish", invalid | {"channel": "desk"}), ("broadcast", invalid | {"channels": ["desk"]})]
    shop.insert(*broadcasts, *to_desk)
    until(lambda: len(messages(shop, FAILED)) == 4, "the failed rows")
    shop.await_empty()

    def left_after(*subject: str) -> list[str]:
        shop.run("vencejo", "erase", *subject)
        return [json.loads(row["payload"])["data"] for row in messages(shop, FAILED) if row]

    same(sorted(left_after("--room", "orders", "--offset", "1")), ["invalid", "invalid", "public"])
    same(left_after("--room", "desk", "--all"), ["public"])

    deep = json.loads("[" * 70 + "]" * 70)
    unparsed = [{"channel": "desk", "data": data} for data in ("x" * 1_200_000, "x" * 2_000_000, deep)]
    unparsed += [invalid | {"Channel": "desk"}, invalid | {"channels": ["other", 7, "desk"]}, {"channels": "desk"}]
    shop.insert(*[("publish", row) for row in unparsed], ("batch", {"commands": [{"publish": unparsed[3]}], "x": 1}))
    many = ["desk", *(f"{number:0250}" for number in range(999))]
    shop.insert(("broadcast", {"channels": many, "data": '"}\\' * 700_000}))
    # These only mention the room in their data.
    mention = {"channel": "desk"}
    large = {"a": "x" * 2_000_000} | mention
    shop.insert(*[("publish", {"channel": "other", "data": data, "x": 1}) for data in (mention, large)])
    until(lambda: sum(1 for row in messages(shop, FAILED) if row) == 11, "the failed rows")
    shop.await_left(5, 6, 12, 14)
    shop.sql("DELETE FROM vencejo_outbox")
    shop.run("vencejo", "erase", "--room", "desk", "--all")
    same([row["id"] for row in messages(shop, FAILED) if row], [2, 13, 14])

    # The room of these rows cannot be read, so their records go with any room.
    commands = [{"publish": {"channel": "other", "data": data}} for data in (1, "x" * 2_000_000)]
    misspelled = {"chanel": "desk", "data": 1}
    shop.insert(("publish", misspelled), ("publish", json.dumps(mention)), ("batch", {"commands": commands}))
    shop.insert(("batch", {"commands": [commands[0], {"publish": misspelled}], "x": 1}))
    shop.insert(("batch", {"commands": [commands[0], {"publish": invalid | mention}]}))
    shop.insert(("broadcast", {"channels": [*map(str, range(17_000)), "desk"], "data": 1}))
    shop.await_left(17)
    shop.sql("DELETE FROM vencejo_outbox")
    shop.sql("ALTER TABLE vencejo_outbox ALTER payload TYPE text")
    shop.sql("""INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channels":["other"],"data":x}')""")
    shop.await_empty()
    same(sum(1 for row in messages(shop, FAILED) if row), 10)
    shop.run("vencejo", "erase", "--room", "desk", "--all")
    same([row["id"] for row in messages(shop, FAILED) if row], [2, 13, 14])


def erased_invalid_edit(shop: Shop) -> None:
    shop.open()
    shop.commit("orders", 1, 2)
    shop.insert(*[("message_edit", {"channel": "orders", "offset": at, "data": 3, "x": 1}) for at in (1, 2)])
    shop.insert(("broadcast", {"channels": ["desk", ""], "data": 1}))
    shop.await_empty()
    shop.run("vencejo", "erase", "--room", "orders", "--offset", "2")
    shop.run("vencejo", "erase", "--room", "other", "--all")
    same(sorted(row["id"] for row in messages(shop, FAILED) if row), [3, 5])

    # A json column keeps the members' order, so a large `data` can separate the room from the offset.
    shop.sql("ALTER TABLE vencejo_outbox ALTER payload TYPE json")
    members = [("channel", "orders"), ("data", "x" * 2_000_000), ("offset", 1)]
    for ordered in members, members[::-1]:
        shop.sql("INSERT INTO vencejo_outbox VALUES (DEFAULT, 'message_edit', %s::json)", json.dumps(dict(ordered)))
    until(lambda: len(messages(shop, FAILED)) == 5, "the failed rows")
    shop.run("vencejo", "erase", "--room", "orders", "--offset", "1")
    same([row["id"] for row in messages(shop, FAILED) if row], [5])

    commands = [{"publish": {"channel": "desk", "data": "kept"}}, {"message_edit": dict(members[1:] + members[:1])}]
    shop.insert(("batch", {"commands": commands}))
    until(lambda: len(messages(shop, FAILED)) == 6, "the failed batch")
    excerpt = messages(shop, FAILED)[-1]["payload"]
    assert "kept" in excerpt and "xx" not in excerpt, excerpt[:200]

    # Neither of these is a valid call, but both say which message they were meant to change.
    quoted = {"channel": "orders", "offset": "1", "data": "xx"}
    command = {"method": "message_edit", "params": dict(members)}
    shop.insert(("message_edit", quoted), ("batch", {"commands": [command]}))
    until(lambda: len(messages(shop, FAILED)) == 8, "the invalid edits")
    shop.run("vencejo", "erase", "--room", "orders", "--offset", "1")
    same([row["id"] for row in messages(shop, FAILED) if row and "xx" in row["payload"]], [])


def failed_row_in_a_new_cluster(shop: Shop) -> None:
    shop.create_table()
    shop.insert(("publish", {"channel": "desk", "data": 1, "unknown_member": 1}))
    shop.add_outbox()
    shop.start()
    shop.await_empty()
    shop.run("vencejo", "erase", "--room", "desk", "--all")
    same(messages(shop, FAILED), [None])


def unanswered_statement(shop: Shop) -> None:
    """The trigger stands in for work that outlasts the server's own timeout, unless rows are tried one by one."""
    shop.open()
    shop.sql(
        """CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF current_query() NOT LIKE '%dry run%' THEN PERFORM pg_sleep(60); END IF;
            RETURN OLD;
        EXCEPTION WHEN query_canceled THEN PERFORM pg_sleep(25); RAISE 'too late';
        END $$;
        CREATE TRIGGER hang BEFORE DELETE ON vencejo_outbox FOR EACH ROW EXECUTE FUNCTION hang()"""
    )
    shop.commit("orders", 1)
    shop.await_empty(90)
    assert "has not answered in time" in shop.log()
    same(messages(shop, "orders"), [1])


def reader_without_outbox(shop: Shop) -> None:
    """The node that should read has a file without the outbox."""
    shop.open(size=3)
    reader = shop.reader()
    shop.tables = shop.tables.partition("[[postgres_outbox]]")[0]
    shop.write()
    shop.kill_node(reader)
    shop.restart_node(reader)

    def is_reported() -> bool:
        for partition in range(shop.settings["cluster.partitions"]):
            shop.run("vencejo", "move", str(partition), f"n{reader + 1}", check=False)
        return f"n{reader + 1} should read it" in status()

    status = partial(shop.run, "vencejo", "status", check=False)
    until(is_reported, status, pause=2)
    assert metric(shop, "lag_seconds", (reader + 1) % 3) > 5


def outbox_removed_by_a_reload(shop: Shop) -> None:
    """The reader's node drops the outbox after the others have seen that it has it."""
    shop.open(size=3)
    shop.warm_up()
    reader = shop.reader()
    time.sleep(6)
    shop.tables = shop.tables.partition("[[postgres_outbox]]")[0]
    shop.write()
    shop.nodes[reader].send_signal(signal.SIGHUP)
    status = partial(shop.run, "vencejo", "status", check=False)
    until(lambda: f"n{reader + 1} should read it" in status(), status, 60, pause=2)


def restored_copy(shop: Shop) -> None:
    """A copy leaves the original's rows alone until it is activated."""
    shop.settings["admin.password"] = "an-admin-password-of-the-tests"
    shop.open()
    shop.run("vencejo", "backup", "--to", "all.backup")
    shop.kill(erase=True)
    shop.commit("orders", 1, 2)
    restore = ["vencejo", "restore", "all.backup", "--node", "n1"]
    assert "the table vencejo_outbox" in shop.run(*restore, check=False)
    shop.run(*restore, "--as-copy")
    shop.start()
    shop.publish("other", "the partitions have owners")
    time.sleep(2)
    same(shop.waiting(), 2)
    shop.run("vencejo", "activate")
    shop.await_messages("orders", [1, 2])


def pgbouncer(shop: Shop) -> None:
    shop.database.start_bouncer()
    shop.open(url=shop.database.url(port=BOUNCER_PORT), batch_size=2)
    shop.warm_up()
    errors = metric(shop, "errors_total")
    for first in 0, 5, 10:
        shop.commit("orders", *range(first, first + 5))
        shop.await_empty()
    same(messages(shop, "orders"), list(range(15)))
    same(metric(shop, "errors_total"), errors)


def killed_reader(shop: Shop, outage: bool = False) -> None:
    """The reader dies after it has published rows, and before it has deleted them. They fit into its first page."""
    shop.open(size=3)
    allow_deletes = shop.refuse_deletes()
    shop.insert(*[("broadcast", {"channels": ["orders", "news"], "data": n}) for n in range(12)], ("frobnicate", {}))
    for room in "orders", "news":
        shop.await_messages(room, list(range(12)))
    until(lambda: messages(shop, FAILED), "the failed row")
    reader = shop.reader()
    shop.kill_node(reader)
    if outage:
        shop.kill()
        shop.database.stop("immediate")
        shop.start()
        until(lambda: shop.publish("clock", "tick")["offset"] == 2, "an idempotency key to be forgotten")
        shop.database.start()
    same(shop.waiting(), 13)
    allow_deletes()
    shop.commit("orders", 12)
    shop.await_empty()
    if not outage:
        shop.restart_node(reader)
    same(messages(shop, "orders"), list(range(13)))
    same(messages(shop, "news"), list(range(12)))
    same(len(messages(shop, FAILED)), 1)
    assert FAILED in shop.run("vencejo", "erase", "--room", "orders", "--offset", "1", "--dry-run")


def long_outage(shop: Shop) -> None:
    shop.settings["limits.idempotency_window"] = "2s"
    killed_reader(shop, outage=True)


def quoted_table(shop: Shop) -> None:
    name = """My Shop.Out"box'; DROP TABLE x; --"""
    shop.table = '''"My Shop"."Out""box'; DROP TABLE x; --"'''
    shop.sql('CREATE SCHEMA "My Shop"; GRANT USAGE ON SCHEMA "My Shop" TO vencejo')
    shop.create_table("--table", name)
    shop.add_outbox(table=name, name="odd")
    shop.start()
    shop.commit("orders", 1)
    shop.await_empty()
    same(messages(shop, "orders"), [1])


def wrong_password(shop: Shop) -> None:
    """The node shows its trouble but not its password, and goes on once the password is right."""
    shop.create_table()
    shop.sql("ALTER ROLE vencejo PASSWORD 'another'")
    shop.commit("orders", 1)
    shop.add_outbox()
    shop.start()
    until(lambda: metric(shop, "errors_total") and "password authentication failed" in shop.log(), "the refusal")
    shown = {path: shop.http(9000, path)[1] for path in ("/status", "/metrics", "/events")}
    for command in "status", "config check":
        shown[command] = shop.run("vencejo", *command.split(), check=False)
    shop.sql(f"ALTER ROLE vencejo PASSWORD '{PASSWORD}'")
    shop.await_empty()
    same(messages(shop, "orders"), [1])
    same([name for name, text in (shown | {"log": shop.log()}).items() if PASSWORD in text], [])


def doctor(shop: Shop) -> None:
    def findings() -> list[tuple[str, str]]:
        report = shop.run("vencejo", "doctor", "--node", "n1", "--json", check=False)
        assert PASSWORD not in report, report
        checks = json.JSONDecoder().raw_decode(report)[0]["findings"]
        return [(each["status"], str(each)) for each in checks if each["check"] == "postgres"]

    def expect(status: str, text: str) -> None:
        found = findings()
        assert any(each[0] == status and text in each[1] for each in found), f"no {status} with {text!r}: {found}"

    shop.create_table()
    shop.commit("orders", 1)
    shop.add_outbox()
    shop.write()
    expect("ok", "")
    shop.sql("CREATE ROLE anon; GRANT ALL ON vencejo_outbox TO anon")
    expect("failed", "anon may write")
    shop.sql("ALTER ROLE vencejo BYPASSRLS; ALTER TABLE vencejo_outbox ENABLE ROW LEVEL SECURITY")
    expect("ok", "")
    shop.sql("CREATE POLICY anybody ON vencejo_outbox FOR INSERT WITH CHECK (true)")
    expect("failed", "anon may write")
    shop.sql("DROP POLICY anybody ON vencejo_outbox; ALTER TABLE vencejo_outbox DISABLE ROW LEVEL SECURITY")
    shop.sql("ALTER ROLE vencejo NOBYPASSRLS; REVOKE ALL ON vencejo_outbox FROM anon")
    shop.sql("GRANT INSERT (method, payload) ON vencejo_outbox TO PUBLIC")
    expect("failed", "PUBLIC may write")
    shop.sql("REVOKE ALL ON vencejo_outbox FROM PUBLIC")
    shop.sql("REVOKE USAGE ON LANGUAGE plpgsql FROM public")
    expect("warning", "PL/pgSQL")
    shop.sql("GRANT USAGE ON LANGUAGE plpgsql TO vencejo")
    expect("ok", "")
    shop.sql("ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamp")
    expect("warning", "time zone")
    shop.sql("ALTER TABLE vencejo_outbox RENAME TO base; CREATE VIEW vencejo_outbox AS SELECT * FROM base")
    shop.sql("GRANT SELECT, DELETE ON vencejo_outbox TO vencejo")
    assert "failed" not in dict(findings()) and "is a view" in str(findings()), findings()
    shop.sql("DROP VIEW vencejo_outbox; ALTER TABLE base RENAME TO vencejo_outbox")
    shop.sql("CREATE SEQUENCE shared CACHE 20; ALTER TABLE vencejo_outbox ALTER id DROP IDENTITY IF EXISTS")
    shop.sql("ALTER TABLE vencejo_outbox ALTER id SET DEFAULT nextval('shared')")
    expect("failed", "caches values")
    for flaw in ["TYPE timestamptz(0)", "SET DEFAULT 'now'", "TYPE date"]:
        shop.sql("ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamptz, ALTER created_at SET DEFAULT now()")
        assert "reused id" not in str(findings())
        shop.sql(f"ALTER TABLE vencejo_outbox ALTER created_at {flaw}")
        expect("warning", "reused id")
    shop.sql("ALTER TABLE vencejo_outbox SET UNLOGGED, ALTER payload TYPE bytea USING payload::text::bytea")
    expect("warning", "unlogged")
    expect("failed", "payload")
    shop.add_outbox(name="twin", url=shop.database.url().replace("postgresql:", "postgres:"))
    shop.write()
    expect("failed", "same table")
    shop.sql("ALTER TABLE vencejo_outbox ENABLE ROW LEVEL SECURITY")
    expect("failed", "row-level security policy")
    shop.sql("ALTER ROLE vencejo BYPASSRLS")
    shop.sql("REVOKE DELETE ON vencejo_outbox FROM vencejo")
    expect("failed", "DELETE")
    same(shop.waiting(), 1)
    shop.database.stop()
    expect("failed", "refused")


def unlogged_partition(shop: Shop) -> None:
    shop.sql(
        """CREATE TABLE vencejo_outbox (id bigserial PRIMARY KEY, method text, payload jsonb,
            created_at timestamptz DEFAULT now()) PARTITION BY HASH (id);
        CREATE UNLOGGED TABLE part PARTITION OF vencejo_outbox FOR VALUES WITH (MODULUS 1, REMAINDER 0)"""
    )
    shop.grant()
    shop.add_outbox()
    shop.start()
    shop.commit("orders", 1)
    shop.await_messages("orders", [1])
    assert "is unlogged" in shop.run("vencejo", "doctor", "--node", "n1", check=False)


def redis_mode(region: Region) -> None:
    region.settings = {"cluster.mode": "redis", "redis.url": f"redis://{region.host}:6500"}
    region.tables += f'[[postgres_outbox]]\nurl = "postgresql://vencejo:{PASSWORD}@{region.host}/shop"\n'
    region.write()
    refusal = region.run("vencejo", "serve", "--node", "n1", check=False)
    assert "postgres_outbox" in refusal and "Redis mode" in refusal and PASSWORD not in refusal, refusal


def no_library(region: Region) -> None:
    region.start()
    region.publish("orders", "direct")
    assert "libpq" not in Path(f"/proc/{region.nodes[0].pid}/maps").read_text()


def reused_ids(shop: Shop) -> None:
    """New rows get the ids, and even the payloads, of rows that are published but not deleted."""
    shop.open()
    allow_deletes = shop.refuse_deletes()
    shop.commit("orders", 1, 2, 3)
    shop.await_messages("orders", [1, 2, 3])
    shop.sql("TRUNCATE vencejo_outbox RESTART IDENTITY")
    shop.commit("orders", 1, "new", 3)
    allow_deletes()
    shop.await_empty()
    shop.sql("TRUNCATE vencejo_outbox RESTART IDENTITY")
    shop.commit("orders", 1)
    shop.await_empty()
    same(messages(shop, "orders"), [1, 2, 3, 1, "new", 3, 1])


def faults(shop: Shop) -> None:
    """DRILL_ROWS changes the number of rows."""
    rows = int(os.environ.get("DRILL_ROWS", 100_000))
    plan = ["reader", "fast", "other", "immediate", "reader", "all"] * 2
    shop.open(size=3)
    with Writers(shop.database, writers=16, pause=0.1) as writers:
        for step, fault in enumerate(plan, 1):
            writers.await_rows(rows * step // (len(plan) + 1))
            print(f"{fault}: after {writers.rows()} rows, of which {shop.waiting()} wait", flush=True)
            if fault in ("fast", "immediate"):
                shop.database.stop(fault)
                shop.database.start()
            elif fault == "all":
                shop.kill()
                shop.start()
            else:
                victim = (shop.reader() + (fault == "other")) % shop.size
                shop.kill_node(victim)
                shop.reader()
                shop.restart_node(victim)
        writers.await_rows(rows)
    shop.await_empty(300)
    writers.check(shop)


def pair(east: Shop, **settings: bool) -> Region:
    """Starts a primary and its standby, with the same outbox."""
    west = east.add_standby()
    east.open(**settings)
    west.tables = east.tables
    west.start()
    west.catch_up()
    return west


def standby(east: Shop) -> None:
    """With wait_for_standby, even a forced promotion loses no row."""
    west = pair(east, wait_for_standby=True)
    east.commit("orders", 1)
    east.await_empty()
    west.kill()
    east.commit("orders", 2)
    east.await_messages("orders", [1, 2])
    east.commit("orders", 3)
    east.await_messages("orders", [1, 2, 3])
    time.sleep(2)
    same(east.waiting(), 2)
    west.start()
    east.await_empty()
    west.catch_up()
    same(messages(west, "orders"), [1, 2, 3])

    west.kill()
    east.commit("orders", 4)
    east.await_messages("orders", [1, 2, 3, 4])
    east.kill()
    east.commit("orders", 5)
    west.start()
    time.sleep(3)
    same(east.sql("SELECT query FROM pg_stat_activity WHERE usename = 'vencejo'"), [])
    same((metric(west, "reading"), east.waiting()), (0, 2))
    assert west.promote("--force")["promoted"]
    until(lambda: len(messages(west, "orders")) >= 5, lambda: f"five rows: {messages(west, 'orders')}")
    same(messages(west, "orders"), [1, 2, 3, 4, 5])


def migration_on_a_standby(east: Shop) -> None:
    """A standby that is promoted after a migration recognizes the published row."""
    west = pair(east)
    allow_deletes = east.refuse_deletes()
    east.commit("orders", 1)
    east.await_messages("orders", [1])
    west.catch_up()
    east.kill()
    east.sql(migrations.MIGRATIONS[0])
    allow_deletes()
    assert west.promote("--force")["promoted"]
    east.await_empty()
    same((messages(west, "orders"), messages(west, FAILED), len(messages(west, MIGRATED))), ([1], [], 1))


def switch_over(east: Shop) -> None:
    west = pair(east)
    with Writers(east.database, writers=4, pause=0.1) as writers:
        for region in west, east, west:
            writers.await_rows(writers.rows() + 1000)
            region.catch_up()
            assert region.promote()["promoted"]
            until(lambda: metric(region, "reading"), "the new primary to read")
        writers.await_rows(writers.rows() + 1000)
    east.await_empty(120)
    same(metric(east, "reading"), 0)
    writers.check(west)


if __name__ == "__main__":
    drills = [killed_reader, transactions, centrifugo, bad_rows, pgbouncer, quoted_table, wrong_password, doctor]
    drills += [faults, long_outage, reused_ids, standby, switch_over, unreadable_row, locked_row]
    drills += [without_trigger, reader_without_outbox, oversized_row, unanswered_statement, unlogged_partition]
    drills += [erased_failed_rows, failed_row_in_a_new_cluster, erased_invalid_edit, migration_on_a_standby]
    drills += [restored_copy, outbox_removed_by_a_reload, *migrations.DRILLS, *triggers.DRILLS]
    main(
        {"manual": (manual, lambda: Page("web/postgres-outbox.md"))}
        | {drill.__name__: (drill, Region) for drill in (redis_mode, no_library)}
        | {drill.__name__: (drill, Shop) for drill in drills}
    )
