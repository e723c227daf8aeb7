"""The outbox's drills that change the table while rows are waiting. `drills.py` runs them."""

import json
import re

from ..harness.region import until
from .shop import FAILED, MIGRATED, Shop, Writers, messages, metric, same

PRECISE = "2026-01-01 10:00:00.123456"
MIGRATIONS = [
    "SET TIME ZONE 'Asia/Kathmandu'; ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamp",
    "SET TIME ZONE 'America/St_Johns'; ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamptz",
    "ALTER TABLE vencejo_outbox ALTER payload TYPE json, ALTER method TYPE varchar(40), ALTER id TYPE integer",
    "VACUUM FULL vencejo_outbox",
    "ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamptz(0)",
    "ALTER TABLE vencejo_outbox ALTER payload TYPE jsonb, ALTER created_at TYPE timestamptz, ALTER id TYPE bigint",
]


def migrated_rows(shop: Shop) -> None:
    """Each migration meets a row that is published, but not deleted."""
    shop.open()
    for number, migration in enumerate(MIGRATIONS):
        allow_deletes = shop.refuse_deletes()
        shop.commit("orders", number)
        shop.await_messages("orders", list(range(number + 1)))
        shop.sql(migration)
        allow_deletes()
        shop.sql("DROP FUNCTION refuse")
        shop.await_empty()
    same(messages(shop, "orders"), list(range(len(MIGRATIONS))))
    same(messages(shop, FAILED), [])


def reused_id_after_a_migration(shop: Shop) -> None:
    """The new row's time could be that of the old one in another zone. Only its payload tells them apart."""
    row = """(1, 'publish', '{"channel":"orders","data":%d}', 0, '2026-01-01 %s')"""
    insert = "INSERT INTO vencejo_outbox VALUES " + row
    shop.open()
    allow_deletes = shop.refuse_deletes()
    shop.sql(insert % (1, "10:00"))
    shop.await_messages("orders", [1])
    migration = "ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamp, ALTER payload TYPE json"
    shop.sql(f"TRUNCATE vencejo_outbox; {migration}; {insert % (2, '10:15')}")
    allow_deletes()
    shop.await_empty()
    same(messages(shop, "orders"), [1, 2])


def restarted_identity_in_a_migration(shop: Shop) -> None:
    """The new row has the old one's id and payload, and a time that could be the old one's in another zone."""
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"orders","data":1}', 0, '%s')"""
    restart = "TRUNCATE vencejo_outbox RESTART IDENTITY"
    shop.open()
    allow_deletes = shop.refuse_deletes()
    shop.sql(f"{restart}; {insert % '2026-01-01 10:00'}")
    shop.await_messages("orders", [1])
    shop.sql(f"{restart}; {insert % '2026-01-01 11:00'}; GRANT SELECT (created_at) ON vencejo_outbox TO vencejo")
    shop.await_messages("orders", [1, 1])
    shop.sql(f"TRUNCATE vencejo_outbox; {MIGRATIONS[0]}")
    shop.sql(f"{restart}; {insert % '2026-01-01 10:15'}")
    shop.await_messages("orders", [1, 1, 1])
    rewrites = "ALTER TABLE vencejo_outbox SET UNLOGGED; ALTER TABLE vencejo_outbox SET LOGGED"
    shop.sql(f"{MIGRATIONS[1]}; {rewrites}; ALTER SEQUENCE vencejo_outbox_id_seq AS integer")
    allow_deletes()
    shop.await_empty()
    same(messages(shop, "orders"), [1, 1, 1])


def ambiguous_rows(shop: Shop) -> None:
    """A new row that is inserted before a migration, a time zone after the old one, may as well be the old one."""
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"orders","data":%d}', 0, '%s')"""
    restart = "TRUNCATE vencejo_outbox RESTART IDENTITY"
    shop.open()
    for number, column in enumerate(("timestamp", "timestamptz"), start=1):
        allow_deletes = shop.refuse_deletes()
        shop.sql(f"{restart}; {insert % (number, '2026-01-01 10:00:00.5')}")
        shop.await_messages("orders", list(range(1, number + 1)))
        changes_reader = number == 2
        if changes_reader:
            shop.kill()
        migration = f"ALTER TABLE vencejo_outbox ALTER created_at TYPE {column} USING created_at + interval '2 hours'"
        shop.sql(f"{restart}; {insert % (number, '2026-01-01 11:00:00.5')}; {migration}")
        allow_deletes()
        shop.sql("DROP FUNCTION refuse")
        if changes_reader:
            shop.start()
        shop.await_empty()
    same(messages(shop, "orders"), [1, 2])
    records = messages(shop, FAILED)
    same([json.loads(record["payload"])["data"] for record in records], [1, 2])
    assert all("may be published already" in record["reason"] for record in records), records
    shop.run("vencejo", "erase", "--room", "orders", "--offset", "2")
    same([bool(record) for record in messages(shop, FAILED)], [True, False])


def shifted_whole_seconds(shop: Shop) -> None:
    """A migration that keeps the column's type moves a time in whole seconds."""
    shop.open()
    allow_deletes = shop.refuse_deletes()
    shop.sql("""INSERT INTO vencejo_outbox VALUES (1, 'publish', '{"channel":"orders","data":1}', 0, '2026-01-01')""")
    shop.await_messages("orders", [1])
    shop.sql("ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamptz USING created_at + interval '2 hours'")
    allow_deletes()
    shop.await_empty()
    same((messages(shop, "orders"), len(messages(shop, FAILED))), ([1], 1))


def change_while_stopped(shop: Shop, number: int, insert: str, statements: list[str]) -> None:
    """Has `insert` publish the message `number`, and runs the statements before the next reader can delete its row."""
    allow_deletes = shop.refuse_deletes()
    shop.sql(insert)
    shop.await_messages("orders", list(range(number + 1)))
    shop.kill()
    for statement in statements:
        shop.sql(statement)
    allow_deletes()
    shop.sql("DROP FUNCTION refuse")
    shop.start()
    shop.await_empty()


def rewritten_sequence(shop: Shop) -> None:
    """Commands that give the sequence a new file, as a restart does, repeat no row whose time is in whole seconds."""
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"orders","data":%d}', 0, '%s')"""
    logged = "ALTER TABLE vencejo_outbox SET UNLOGGED; ALTER TABLE vencejo_outbox SET LOGGED"
    sequence = "ALTER SEQUENCE vencejo_outbox_id_seq CACHE 1"
    shift = "ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamptz USING created_at + interval '2 hours'"
    histories = [[logged, shift], [shift, logged], [f"{shift}; {sequence}"], [shift, MIGRATIONS[3], sequence]]
    histories.append([shift, f"CLUSTER vencejo_outbox USING vencejo_outbox_pkey; {sequence}"])
    shop.open()
    for number, statements in enumerate(histories):
        row = f"TRUNCATE vencejo_outbox RESTART IDENTITY; {insert % (number, '2026-01-01 10:00')}"
        change_while_stopped(shop, number, row, statements)
    same(messages(shop, "orders"), list(range(len(histories))))
    same(len(messages(shop, FAILED)), len(histories))


def reused_id_after_setval(shop: Shop) -> None:
    """Nothing tells this new row from the old one after a migration. It is recorded, and erased with the old one."""
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"orders","data":%d}', 0, '%s')"""
    reuse = "SELECT setval('vencejo_outbox_id_seq', max(id) - 1) FROM vencejo_outbox; DELETE FROM vencejo_outbox"
    shop.open()
    for number, column in enumerate(("timestamp", "timestamptz"), start=1):
        shop.refuse_deletes()
        shop.sql(insert % (number, PRECISE))
        shop.await_messages("orders", list(range(1, number + 1)))
        changes_reader = number == 2
        if changes_reader:
            shop.kill()
        migration = f"ALTER TABLE vencejo_outbox ALTER created_at TYPE {column}"
        new_row = insert % (number, "2026-01-01 11:00:00.123456")
        shop.sql(f"DROP TRIGGER refuse ON vencejo_outbox; DROP FUNCTION refuse; {reuse}; {new_row}; {migration}")
        if changes_reader:
            shop.start()
        shop.await_empty()
    same(messages(shop, "orders"), [1, 2])
    same([json.loads(record["payload"])["data"] for record in messages(shop, MIGRATED)], [1, 2])
    same(messages(shop, FAILED), [])
    same(metric(shop, "failed_rows_total"), 0)
    shop.run("vencejo", "erase", "--room", "orders", "--offset", "1")
    same([bool(record) for record in messages(shop, MIGRATED)], [False, True])
    shop.run("vencejo", "erase", "--room", "orders", "--offset", "2")
    same([bool(record) for record in messages(shop, MIGRATED)], [False, False])


def copied_rows(shop: Shop) -> None:
    """After a migration, a published row is written again while the sequence looks restarted."""
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"orders","data":%d}', 0, '%s')"""
    shift = "ALTER TABLE vencejo_outbox ALTER created_at TYPE timestamptz USING created_at + interval '2 hours'"
    logged = "ALTER TABLE vencejo_outbox SET UNLOGGED; ALTER TABLE vencejo_outbox SET LOGGED"
    backfill = "UPDATE vencejo_outbox SET partition = 1"
    copy = """CREATE TEMPORARY TABLE copy AS TABLE vencejo_outbox; TRUNCATE vencejo_outbox RESTART IDENTITY;
        INSERT INTO vencejo_outbox TABLE copy; DROP TABLE copy"""
    histories = [(PRECISE, [logged, shift, backfill]), ("2026-01-01", [logged, shift, backfill])]
    histories += [(PRECISE, [shift, copy]), (PRECISE, [copy])]
    shop.open()
    for number, (created_at, statements) in enumerate(histories):
        change_while_stopped(shop, number, insert % (number, created_at), statements)
    same(messages(shop, "orders"), list(range(len(histories))))
    same([len(messages(shop, room)) for room in (FAILED, MIGRATED)], [3, 1])


def backfill_after_a_migration(shop: Shop) -> None:
    """An UPDATE makes the row newer than the migration, as an INSERT would."""
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"orders","data":%d}', 0, '%s')"""
    shop.open()
    changes = ["ALTER SEQUENCE vencejo_outbox_id_seq AS bigint", "ALTER TABLE vencejo_outbox SET UNLOGGED"]
    for number, change in enumerate(changes):
        allow_deletes = shop.refuse_deletes()
        shop.sql(insert % (number, PRECISE))
        shop.await_messages("orders", list(range(number + 1)))
        shop.sql(f"{change}; {MIGRATIONS[number]}; UPDATE vencejo_outbox SET partition = 1")
        allow_deletes()
        shop.sql("DROP FUNCTION refuse")
        shop.await_empty()
    same((messages(shop, "orders"), messages(shop, FAILED), len(messages(shop, MIGRATED))), ([0, 1], [], 2))


def shifted_time_behind_a_view(shop: Shop) -> None:
    """The view has to be created again, but ends up with the types that it had."""
    create_view = "CREATE VIEW waiting AS SELECT * FROM vencejo_outbox; GRANT SELECT, DELETE ON waiting TO vencejo"
    shop.create_table()
    shop.sql(create_view)
    shop.add_outbox(table="waiting", name="vencejo_outbox")
    shop.start()
    allow_deletes = shop.refuse_deletes()
    shop.sql("""INSERT INTO vencejo_outbox VALUES (9, 'publish', '{"channel":"orders","data":1}', 0, '%s')""" % PRECISE)
    shop.await_messages("orders", [1])
    shop.sql(f"DROP VIEW waiting; {MIGRATIONS[0]}; {MIGRATIONS[1]}; {create_view}")
    allow_deletes()
    shop.await_empty()
    same((messages(shop, "orders"), messages(shop, FAILED), len(messages(shop, MIGRATED))), ([1], [], 1))


def restarted_identity_within_a_second(shop: Shop) -> None:
    """Each row has exactly the bytes of the one before."""
    row = """(DEFAULT, 'publish', '{"channel":"orders","data":1}', 0, '2026-01-01')"""
    shop.open()
    shop.warm_up()
    for count in range(1, 6):
        shop.sql(f"TRUNCATE vencejo_outbox RESTART IDENTITY; INSERT INTO vencejo_outbox VALUES {row}")
        shop.await_messages("orders", [1] * count)


def identical_rows(shop: Shop, table: str = "vencejo_outbox") -> None:
    """A row that awaits its deletion is replaced by a new one with the same bytes, which must not vanish unseen."""
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"%s","data":1}', 0, '2026-01-01')"""
    truncate = "TRUNCATE vencejo_outbox RESTART IDENTITY"
    # Each has the messages and records that it leads to.
    resets = [
        (truncate, (2, 0)),
        ("DELETE FROM vencejo_outbox; ALTER SEQUENCE vencejo_outbox_id_seq RESTART", (1, 1)),
        ("TRUNCATE vencejo_outbox; SELECT setval('vencejo_outbox_id_seq', 1, false)", (1, 1)),
    ]
    setval = ("DELETE FROM vencejo_outbox; SELECT setval('vencejo_outbox_id_seq', 1, false)", (1, 1))
    cases = [(*reset, changes_reader) for reset in resets for changes_reader in (False, True)] + [(*setval, True)]
    if table == "vencejo_outbox":
        shop.open()
        cases.append((*setval, False))
    for number, (reset, expected, changes_reader) in enumerate(cases):
        room, records = f"room:{number}", len(messages(shop, MIGRATED))
        shop.refuse_deletes()
        shop.sql(f"{truncate}; {insert % room}")
        shop.await_messages(room, [1])
        if changes_reader:
            shop.kill()
        shop.sql(f"DROP FUNCTION refuse CASCADE; {reset}; {insert % room}")
        if changes_reader:
            shop.start()
        shop.await_empty()
        same((number, (len(messages(shop, room)), len(messages(shop, MIGRATED)) - records)), (number, expected))


def identical_rows_behind_a_view(shop: Shop) -> None:
    shop.create_table()
    shop.sql("CREATE VIEW waiting AS SELECT * FROM vencejo_outbox; GRANT SELECT, DELETE ON waiting TO vencejo")
    shop.add_outbox(table="waiting", name="vencejo_outbox")
    shop.start()
    identical_rows(shop, "waiting")


def restarted_identity_in_partitions(shop: Shop) -> None:
    shop.sql(
        """CREATE TABLE vencejo_outbox (id bigserial PRIMARY KEY, method text, payload jsonb, created_at timestamptz)
            PARTITION BY HASH (id);
        CREATE TABLE part PARTITION OF vencejo_outbox FOR VALUES WITH (MODULUS 1, REMAINDER 0)"""
    )
    shop.grant()
    shop.add_outbox()
    shop.start()
    row = """(DEFAULT, 'publish', '{"channel":"orders","data":1}', '2026-01-01')"""
    insert = f"TRUNCATE vencejo_outbox RESTART IDENTITY; INSERT INTO vencejo_outbox VALUES {row}"
    shop.refuse_deletes()
    shop.sql(insert)
    shop.await_messages("orders", [1])
    # Lock the table before its partition, as the reader's DELETE does. CASCADE would start at the partition.
    shop.sql(f"LOCK vencejo_outbox; DROP FUNCTION refuse CASCADE; {insert}")
    shop.await_messages("orders", [1, 1])


def advised_migration(shop: Shop) -> None:
    """The conversion that doctor prints repeats no row and fails none, whatever the session's time zone."""
    shop.open()
    shop.sql(MIGRATIONS[0])
    advice = re.search(r"Make it a timestamptz: (.*'UTC')", shop.run("vencejo", "doctor", "--node", "n1", check=False))
    assert advice
    allow_deletes = shop.refuse_deletes()
    shop.commit("orders", 1)
    shop.await_messages("orders", [1])
    shop.kill()
    shop.sql(f"SET TIME ZONE 'America/St_Johns'; ALTER TABLE vencejo_outbox {advice[1]}")
    allow_deletes()
    shop.start()
    shop.await_empty()
    same((messages(shop, "orders"), messages(shop, FAILED), len(messages(shop, MIGRATED))), ([1], [], 1))
    until(lambda: "skips rows that it has already published" in shop.log(), "the log line")


def failed_rows_in_a_migration(shop: Shop) -> None:
    """A row that is too deep for a fingerprint is recorded once. One that is too large stays, for each reader."""
    shop.open()
    shop.sql("ALTER TABLE vencejo_outbox ALTER payload TYPE json")
    allow_deletes = shop.refuse_deletes()
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"a",  "data":%s}');"""
    shop.sql(insert % json.dumps("x" * 2_000_000) + insert % ("[" * 200 + "]" * 200))
    until(lambda: len(messages(shop, FAILED)) == 2, "the failed rows")
    shop.kill()
    shop.sql("ALTER TABLE vencejo_outbox ALTER payload TYPE jsonb")
    allow_deletes()
    shop.start()
    until(lambda: len(messages(shop, FAILED)) >= 3 and shop.waiting() == 1, "the next reader")
    same([record["truncated"] for record in messages(shop, FAILED)], [True, False, True])


def view(shop: Shop) -> None:
    """A view has no system columns."""
    shop.create_table()
    shop.sql("CREATE VIEW waiting AS SELECT * FROM vencejo_outbox; GRANT SELECT, DELETE ON waiting TO vencejo")
    shop.add_outbox(table="waiting")
    shop.start()
    shop.commit("orders", 1, 2)
    shop.await_empty()
    same(messages(shop, "orders"), [1, 2])


def restarted_identity_behind_a_view(shop: Shop) -> None:
    """Only the sequence shows that the row is new. A later migration, with new options for it, repeats nothing."""
    insert = """INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{"channel":"orders","data":1}', 0, '%s')"""
    restart = "TRUNCATE vencejo_outbox RESTART IDENTITY"
    create_view = "CREATE VIEW waiting AS SELECT * FROM vencejo_outbox; GRANT SELECT, DELETE ON waiting TO vencejo"
    shop.create_table()
    shop.sql(create_view)
    shop.add_outbox(table="waiting")
    shop.start()
    allow_deletes = shop.refuse_deletes()
    shop.sql(f"{restart}; {insert % '2026-01-01 10:00'}")
    shop.await_messages("orders", [1])
    shop.sql(f"DROP VIEW waiting; {MIGRATIONS[0]}; {create_view}")
    shop.sql(f"{restart}; {insert % '2026-01-01 11:00'}")
    shop.await_messages("orders", [1, 1])
    shop.sql(f"DROP VIEW waiting; {MIGRATIONS[1]}; {create_view}; ALTER SEQUENCE vencejo_outbox_id_seq AS integer")
    allow_deletes()
    shop.await_empty()
    same(messages(shop, "orders"), [1, 1])


def renamed_columns(shop: Shop) -> None:
    """A row waits while a column is missing, and does not count as a bad one."""
    shop.open()
    for number, column in enumerate(["payload", "method", "created_at"]):
        errors = metric(shop, "errors_total")
        payload = json.dumps({"channel": "a", "data": number})
        insert = f"INSERT INTO vencejo_outbox VALUES (DEFAULT, 'publish', '{payload}')"
        shop.sql(f"ALTER TABLE vencejo_outbox RENAME {column} TO other; {insert}")
        until(lambda errors=errors: metric(shop, "errors_total") > errors, "the error")
        shop.sql(f"ALTER TABLE vencejo_outbox RENAME other TO {column}")
        shop.await_empty()
    same([messages(shop, "a"), messages(shop, FAILED)], [[0, 1, 2], []])


def migration_with_an_archive(shop: Shop) -> None:
    """A migration in the manual's order waits for a DELETE whose trigger has yet to lock the archive."""
    shop.open()
    shop.sql("""
        CREATE TABLE archive (LIKE vencejo_outbox);
        CREATE FUNCTION archive() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql AS $$ BEGIN
            FOR attempt IN 1..200 LOOP
                EXIT WHEN EXISTS (SELECT FROM pg_locks WHERE NOT granted);
                PERFORM pg_sleep(0.01);
            END LOOP;
            INSERT INTO archive SELECT OLD.*;
            RETURN OLD;
        END $$;
        CREATE TRIGGER archive BEFORE DELETE ON vencejo_outbox FOR EACH ROW EXECUTE FUNCTION archive()
    """)
    with shop.database.connect() as migration, migration.transaction():
        shop.commit("orders", 1)
        until(lambda: shop.sql("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), "the trigger")
        migration.execute("ALTER TABLE vencejo_outbox ALTER payload TYPE json")
        migration.execute("ALTER TABLE archive ALTER payload TYPE json")
    shop.await_empty()
    same((messages(shop, "orders"), shop.sql("SELECT count(*) FROM archive")), ([1], [(1,)]))


def migrations_under_traffic(shop: Shop) -> None:
    shop.open(size=3)
    with Writers(shop.database, writers=8, pause=0.02) as writers:
        for migration in MIGRATIONS * 2:
            writers.await_rows(writers.rows() + 500)
            shop.sql(migration)
            # A time in whole seconds that moves by a zone would give a failed row, so such rows leave first.
            if migration is MIGRATIONS[-1]:
                whole = "SELECT FROM vencejo_outbox WHERE created_at = date_trunc('second', created_at)"
                until(lambda query=whole: not shop.database.sql(query), "rows in whole seconds to leave")
    shop.await_empty()
    writers.check(shop)
    same(sum(metric(shop, "shared", node) for node in range(3)), 0)


DRILLS = [
    migrated_rows,
    reused_id_after_a_migration,
    restarted_identity_in_a_migration,
    ambiguous_rows,
    shifted_whole_seconds,
    rewritten_sequence,
    reused_id_after_setval,
    copied_rows,
    backfill_after_a_migration,
    shifted_time_behind_a_view,
    restarted_identity_within_a_second,
    identical_rows,
    identical_rows_behind_a_view,
    restarted_identity_in_partitions,
    advised_migration,
    failed_rows_in_a_migration,
    view,
    restarted_identity_behind_a_view,
    renamed_columns,
    migration_with_an_archive,
    migrations_under_traffic,
]
