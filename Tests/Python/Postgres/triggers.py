"""The outbox's drills with triggers of the application on the table. `drills.py` runs them."""

from harness.region import until
from shop import FAILED, MIGRATED, Shop, messages, same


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
    with shop.database.connect() as holder:
        holder.execute("BEGIN; SELECT FROM sent FOR UPDATE")
        shop.commit("orders", 1)
        holder.execute(
            """DO $$ BEGIN
                FOR attempt IN 1..3000 LOOP
                    EXIT WHEN EXISTS (SELECT FROM pg_locks WHERE NOT granted);
                    PERFORM pg_sleep(0.01);
                END LOOP;
            END $$;
            SELECT pg_sleep(0.7); COMMIT"""
        )
    shop.await_empty()
    same((messages(shop, "orders"), shop.sql("SELECT total FROM sent")), ([1], [(1,)]))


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
