"""The outbox's drills with triggers of the application on the table. `drills.py` runs them."""

import threading
from concurrent.futures import ThreadPoolExecutor

from ..harness.region import until
from .shop import FAILED, MIGRATED, Shop, messages, same


def updating_trigger(shop: Shop) -> None:
    """Every deletion leaves a new version of the row in the table. That is an error, not an endless migration."""
    shop.open()
    shop.sql(
        """CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            UPDATE vencejo_outbox SET partition = partition + 1 WHERE id = OLD.id;
            RETURN NULL;
        END $$;
        CREATE TRIGGER keep BEFORE DELETE ON vencejo_outbox FOR EACH ROW EXECUTE FUNCTION keep()"""
    )
    shop.commit("orders", 1)
    until(lambda: "a rule or a trigger keeps it" in shop.log(), "the error")
    until(lambda: shop.sql("SELECT FROM vencejo_outbox WHERE partition > 2"), "further deletions")
    shop.sql("DROP FUNCTION keep CASCADE")
    shop.await_empty()
    same((messages(shop, "orders"), len(messages(shop, MIGRATED)), len(messages(shop, FAILED))), ([1], 0, 0))


def deferred_trigger(shop: Shop) -> None:
    """The row is put back only when its deletion commits."""
    shop.open()
    shop.sql(
        """CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            INSERT INTO vencejo_outbox SELECT OLD.*;
            RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER keep AFTER DELETE ON vencejo_outbox DEFERRABLE INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION keep()"""
    )
    shop.commit("orders", 1)
    until(lambda: "a rule or a trigger keeps it" in shop.log(), "the error")
    shop.sql("DROP FUNCTION keep CASCADE")
    shop.await_empty()
    same((messages(shop, "orders"), len(messages(shop, MIGRATED))), ([1], 0))


def deferred_foreign_keys(shop: Shop) -> None:
    """The application's triggers break deferred foreign keys for a moment, while a row is being deleted."""
    shop.open()
    shop.sql(
        """CREATE TABLE notes (outbox_id bigint REFERENCES vencejo_outbox DEFERRABLE INITIALLY DEFERRED);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            IF TG_OP = 'INSERT' THEN INSERT INTO notes VALUES (NEW.id);
            ELSE DELETE FROM notes WHERE outbox_id = OLD.id; END IF;
            RETURN NULL;
        END $$;
        CREATE TRIGGER note AFTER INSERT OR DELETE ON vencejo_outbox FOR EACH ROW EXECUTE FUNCTION note()"""
    )
    shop.commit("orders", 1)
    shop.await_empty()
    assert "foreign key" not in shop.log()
    shop.sql(
        """CREATE TABLE archive (id bigint PRIMARY KEY);
        CREATE TABLE archived_notes (id bigint REFERENCES archive DEFERRABLE INITIALLY DEFERRED);
        CREATE FUNCTION archive() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            INSERT INTO archived_notes VALUES (OLD.id);
            INSERT INTO archive VALUES (OLD.id);
            RETURN NULL;
        EXCEPTION WHEN OTHERS THEN RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER archive AFTER DELETE ON vencejo_outbox DEFERRABLE INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION archive()"""
    )
    shop.commit("orders", 2)
    shop.await_empty()
    same((messages(shop, "orders"), shop.sql("SELECT count(*) FROM archive")), ([1, 2], [(1,)]))


def cause_lock_timeout(shop: Shop) -> None:
    """For the next minute, the reader looks for locked rows before it deletes."""
    with shop.database.connect() as holder, holder.transaction():
        holder.execute("LOCK vencejo_outbox")
        until(lambda: "lock timeout" in shop.log(), "the timeout")


def role_without_plpgsql(shop: Shop) -> None:
    """The reader cannot look for locked rows, so it goes on with plain deletions."""
    shop.open()
    shop.sql("REVOKE USAGE ON LANGUAGE plpgsql FROM public")
    cause_lock_timeout(shop)
    shop.commit("orders", 1)
    shop.await_empty(30)
    same(messages(shop, "orders"), [1])


def trigger_that_waits(shop: Shop) -> None:
    """The trigger would swallow a lock timeout, and so lose its effect."""
    shop.open()
    shop.sql(
        """CREATE TABLE sent AS SELECT 0 AS total;
        CREATE FUNCTION tally() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            UPDATE sent SET total = total + 1;
            RETURN NULL;
        EXCEPTION WHEN OTHERS THEN RETURN NULL;
        END $$;
        CREATE TRIGGER tally AFTER DELETE ON vencejo_outbox FOR EACH ROW EXECUTE FUNCTION tally()"""
    )

    def commit_while_the_trigger_must_wait(number: int) -> None:
        with shop.database.connect() as holder:
            holder.execute("BEGIN; SELECT FROM sent FOR UPDATE")
            shop.commit("orders", number)
            holder.execute(
                """DO $$ BEGIN
                    FOR attempt IN 1..1000 LOOP
                        EXIT WHEN EXISTS (SELECT FROM pg_locks WHERE NOT granted);
                        PERFORM pg_sleep(0.01);
                    END LOOP;
                END $$;
                SELECT pg_sleep(0.7); COMMIT"""
            )
        shop.await_empty()
        same(shop.sql("SELECT total FROM sent"), [(number,)])

    commit_while_the_trigger_must_wait(1)
    cause_lock_timeout(shop)
    commit_while_the_trigger_must_wait(2)
    same(messages(shop, "orders"), [1, 2])


def deferred_trigger_that_waits(shop: Shop) -> None:
    """Only the first row's trigger needs the lock, and only when its deletion commits."""
    shop.open()
    shop.sql(
        """CREATE TABLE sent AS SELECT 1 AS id, 0 AS total;
        CREATE FUNCTION tally() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            UPDATE sent SET total = total + 1 WHERE id = OLD.id;
            RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER tally AFTER DELETE ON vencejo_outbox DEFERRABLE INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION tally()"""
    )
    with shop.database.connect() as holder, holder.transaction():
        holder.execute("SELECT FROM sent FOR UPDATE")
        shop.commit("orders", 1, 2)
        shop.await_messages("orders", [1, 2])
        shop.commit("orders", 3)
        until(lambda: shop.waiting() == 1, "the other rows to go")
    shop.await_empty()
    same((messages(shop, "orders"), shop.sql("SELECT total FROM sent")), ([1, 2, 3], [(1,)]))


def trigger_on_a_busy_row(shop: Shop, hold: float = 0.01, within: float = 30) -> None:
    """Transactions queue for the lock that the trigger needs, so it is never free."""
    shop.open()
    shop.sql(
        """CREATE TABLE sent AS SELECT 0 AS total;
        CREATE FUNCTION tally() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            LOCK sent;
            UPDATE sent SET total = total + 1;
            RETURN NULL;
        END $$;
        CREATE TRIGGER tally AFTER DELETE ON vencejo_outbox FOR EACH ROW EXECUTE FUNCTION tally()"""
    )
    cause_lock_timeout(shop)
    done = threading.Event()

    def keep_busy() -> None:
        with shop.database.connect() as worker:
            while not done.is_set():
                worker.execute(f"BEGIN; LOCK sent; SELECT pg_sleep({hold}); COMMIT")

    with ThreadPoolExecutor() as pool:
        try:
            workers = [pool.submit(keep_busy) for _ in range(4)]
            until(lambda: len(shop.sql("SELECT FROM pg_locks WHERE NOT granted")) == 3, "the queue")
            shop.commit("orders", 1, 2, 3)
            shop.await_empty(within)
        finally:
            done.set()
    for worker in workers:
        worker.result()
    same((messages(shop, "orders"), shop.sql("SELECT total FROM sent")), ([1, 2, 3], [(3,)]))


def trigger_on_a_very_busy_row(shop: Shop) -> None:
    """The queue is too long for a dry run, so the rows leave once the reader has returned to plain deletions."""
    trigger_on_a_busy_row(shop, hold=0.2, within=120)


def insert_trigger_with_a_search_path(shop: Shop) -> None:
    """The trigger finds its table through the application's search path, also within `vencejo_publish`."""
    shop.open()
    shop.sql(
        """CREATE SCHEMA app; CREATE TABLE app.seen (id bigint); CREATE TABLE public.seen (id bigint);
        CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO seen VALUES (NEW.id);
            RETURN NULL;
        END $$;
        CREATE TRIGGER see AFTER INSERT ON vencejo_outbox FOR EACH ROW EXECUTE FUNCTION see()"""
    )
    with shop.database.connect(options="-c search_path=app,public") as application:
        application.execute("SELECT vencejo_publish('orders', '1')")
    shop.await_messages("orders", [1])
    same(shop.sql("SELECT id FROM app.seen"), [(1,)])


def table_of_a_tenant(shop: Shop) -> None:
    """`vencejo_publish` prefers the table on the caller's search path, and otherwise uses that of its own schema."""
    schema = shop.run("vencejo", "postgres", "schema")
    odd = '"it\'s $function$ $$"'
    shop.sql(f"CREATE SCHEMA {odd}; SET LOCAL search_path = {odd}; {schema}")
    shop.sql(f"CREATE SCHEMA tenant; CREATE TABLE tenant.vencejo_outbox (LIKE {odd}.vencejo_outbox INCLUDING ALL)")
    for number, path in enumerate([f"tenant, {odd}", "''"]):
        shop.sql(f"SET LOCAL search_path = {path}; SELECT {odd}.vencejo_publish('orders', '{number}')")
    shop.sql(f"ALTER SCHEMA {odd} RENAME TO renamed")
    shop.sql("SET LOCAL search_path = renamed; SELECT vencejo_publish('orders', '2')")
    same(shop.sql("SELECT payload->'data' FROM tenant.vencejo_outbox"), [(0,)])
    same(shop.sql("SELECT payload->'data' FROM renamed.vencejo_outbox ORDER BY id"), [(1,), (2,)])


def kept_rows_under_traffic(shop: Shop) -> None:
    """Each row survives its first deletion. It is deleted again although further rows keep arriving."""
    shop.open()
    shop.sql(
        """CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            INSERT INTO vencejo_outbox VALUES (OLD.id, OLD.method, OLD.payload, 1, OLD.created_at);
            RETURN NULL;
        END $$;
        CREATE TRIGGER keep AFTER DELETE ON vencejo_outbox FOR EACH ROW WHEN (OLD.partition = 0)
            EXECUTE FUNCTION keep()"""
    )
    sent: list[int] = []

    def has_first_row_left() -> bool:
        sent.append(len(sent))
        shop.commit("orders", sent[-1])
        return not shop.sql("SELECT FROM vencejo_outbox WHERE id = 1")

    until(has_first_row_left, "the first row to leave", 20, pause=0.1)
    shop.await_empty()
    same(messages(shop, "orders"), sent)


DRILLS = [updating_trigger, deferred_trigger, deferred_foreign_keys, trigger_that_waits, kept_rows_under_traffic]
DRILLS += [deferred_trigger_that_waits, trigger_on_a_busy_row, insert_trigger_with_a_search_path, table_of_a_tenant]
DRILLS += [role_without_plpgsql, trigger_on_a_very_busy_row]
