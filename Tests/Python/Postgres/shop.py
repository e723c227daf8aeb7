"""A cluster with a PostgreSQL outbox, its database, and writers whose transactions can be checked afterwards."""

import json
import math
import random
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import count
from typing import Any

import psycopg
from psycopg.types.json import Jsonb

from ..harness.database import PASSWORD, Database
from ..harness.processes import halt
from ..harness.region import Region, until

FAILED = "failed-rows"
MIGRATED = "$outbox-migrated:vencejo_outbox"
ROOMS = [f"orders:{number}" for number in range(8)]


def publish(connection: psycopg.Connection, room: str, data: Any) -> None:
    connection.execute("SELECT vencejo_publish(%s, %s)", [room, Jsonb(data)])


def same(found: Any, expected: Any) -> None:
    assert found == expected, f"expected {str(expected)[:1000]}\nbut found {str(found)[:1000]}"


def messages(region: Region, room: str) -> list[Any]:
    """The data of a room's whole history."""
    found: list[Any] = []
    while True:
        since = {"offset": len(found), "epoch": region.history(room)[0]} if found else None
        result = until(lambda: region.api("history", room, limit=-1, since=since).get("result"), f"history of {room}")
        page = result.get("publications", [])
        same([each["offset"] for each in page], list(range(len(found) + 1, len(found) + len(page) + 1)))
        found += [each["data"] for each in page]
        if len(found) >= result.get("offset", 0):
            return found
        assert page, f"the history of {room} ends after {len(found)} of {result['offset']} messages"


def metric(region: Region, name: str, node: int = 0) -> float:
    text = region.http(9000 + 10 * node, "/metrics")[1]
    return sum(map(float, re.findall(rf"(?m)^postgres_outbox_{name}\b\S* (\S+)$", text)))


def subscribe(region: Region, room: str) -> Iterator[Any]:
    """The data of what is published from now on."""
    socket = region.socket()

    def lines() -> Iterator[dict]:
        while True:
            for line in map(json.loads, socket.recv(60).splitlines()):
                if not line:
                    socket.send("{}")
                yield line

    incoming = lines()
    for command in {"id": 1, "connect": {}}, {"id": 2, "subscribe": {"channel": room}}:
        socket.send(json.dumps(command))
        reply = next(line for line in incoming if "id" in line)
        assert "error" not in reply, reply
    return (line["push"]["pub"]["data"] for line in incoming if "pub" in line.get("push", {}))


class Shop(Region):
    """When a drill fails, this prints the end of every log."""

    def __init__(self) -> None:
        super().__init__()
        self.table = "vencejo_outbox"
        self.database = self.enter_context(Database(self.host))
        self.sql = self.database.sql
        self.sql(f"CREATE ROLE vencejo LOGIN PASSWORD '{PASSWORD}'")

    def __exit__(self, *failure: Any) -> bool:
        if failure[0]:
            logs = {"the nodes": self.log(), "PostgreSQL": self.database.log()}
            print(*(f"--- {name} at {self.host}\n{text[-3000:]}" for name, text in logs.items()), sep="\n")
        return super().__exit__(*failure)

    def create_table(self, *options: str) -> None:
        self.sql(self.run("vencejo", "postgres", "schema", *options))
        self.grant()

    def grant(self) -> None:
        self.sql(f"GRANT SELECT, DELETE ON {self.table} TO vencejo")

    def add_outbox(self, **settings: Any) -> None:
        settings = {"url": self.database.url(), "failed_room": FAILED} | settings
        self.tables += "[[postgres_outbox]]\n" + "".join(f"{k} = {json.dumps(v)}\n" for k, v in settings.items())

    def open(self, size: int = 1, **settings: Any) -> None:
        self.size = size
        self.create_table()
        self.add_outbox(**settings)
        self.start()
        self.reader()

    def reader(self) -> int:
        """Waits until exactly one of the running nodes reads, and returns its index."""

        def readers() -> list[int]:
            found = [n for n, node in self.nodes.items() if node.poll() is None and metric(self, "reading", n)]
            return found if len(found) == 1 else []

        return until(readers, "one node that reads the outbox")[0]

    def kill_node(self, index: int) -> None:
        halt(self.nodes[index])

    def insert(self, *rows: tuple[str, Any]) -> None:
        """Inserts methods and payloads in one transaction."""
        statement = f"INSERT INTO {self.table} (method, payload) VALUES (%s, %s)"
        with self.database.connect() as connection, connection.transaction():
            for method, payload in rows:
                connection.execute(statement, [method, Jsonb(payload)])

    def commit(self, room: str, *data: Any) -> None:
        self.insert(*[("publish", {"channel": room, "data": each}) for each in data])

    def waiting(self) -> int:
        return self.sql(f"SELECT count(*) FROM {self.table}")[0][0]

    def await_empty(self, seconds: float = 60) -> None:
        first = f"SELECT id, method, left(payload::text, 100) FROM {self.table} ORDER BY id LIMIT 3"
        until(lambda: not self.waiting(), lambda: f"{self.waiting()} rows to go, from {self.sql(first)}", seconds)

    def await_left(self, *ids: int, seconds: float = 60) -> None:
        """Waits until only these rows are in the table."""

        def left() -> list[int]:
            return [row[0] for row in self.sql(f"SELECT id FROM {self.table} ORDER BY id")]

        until(lambda: left() == list(ids), lambda: f"only the rows {ids}, not {left()}", seconds)

    def await_messages(self, room: str, expected: list[Any]) -> None:
        until(lambda: len(messages(self, room)) >= len(expected), lambda: f"{expected}: {messages(self, room)}")
        same(messages(self, room), expected)

    def warm_up(self) -> None:
        """Waits until the reader has reached every partition."""
        self.insert(("broadcast", {"channels": [f"warm:{number}" for number in range(32)], "data": 1}))
        self.await_empty()

    def refuse_deletes(self) -> Callable[[], Any]:
        """Keeps published rows in the table, until the result is called.

        A lock would not do: PostgreSQL finishes a waiting DELETE although its client has died.
        """
        self.warm_up()
        self.sql(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not now'; END $$;"
            f"CREATE TRIGGER refuse BEFORE DELETE ON {self.table} FOR EACH ROW EXECUTE FUNCTION refuse()"
        )
        return lambda: self.sql(f"DROP TRIGGER refuse ON {self.table}")


@dataclass
class Transaction:
    rooms: list[str]
    began: float
    # It stays infinite if the writer has not seen the commit succeed.
    ended: float = math.inf


class Writers(ExitStack):
    """They write until the block ends. The table `ledger` tells which transactions were committed."""

    def __init__(self, database: Database, writers: int, pause: float) -> None:
        super().__init__()
        self.database, self.pause = database, pause
        self.transactions: dict[int, Transaction] = {}
        self.numbers, self.is_over = count(), threading.Event()
        database.sql("CREATE TABLE ledger (number int PRIMARY KEY)")
        pool = self.enter_context(ThreadPoolExecutor(writers))
        for seed in range(writers):
            self.callback(pool.submit(self.write, random.Random(seed)).result)
        self.callback(self.is_over.set)

    def rows(self) -> int:
        return sum(len(each.rooms) for each in list(self.transactions.values()) if each.ended < math.inf)

    def await_rows(self, rows: int) -> None:
        until(lambda: self.rows() >= rows, lambda: f"{rows} committed rows, after {self.rows()}", 600)

    def write(self, dice: random.Random) -> None:
        while not self.is_over.wait(0.1):
            with suppress(psycopg.OperationalError), self.database.connect() as connection:
                while not self.is_over.wait(self.pause):
                    self.transact(connection, dice)

    def transact(self, connection: psycopg.Connection, dice: random.Random) -> None:
        """One in ten is rolled back, and one in a hundred commits long after rows with higher ids."""
        number, rooms = next(self.numbers), dice.choices(ROOMS, k=dice.randint(1, 20))
        transaction = self.transactions[number] = Transaction(rooms, time.monotonic())
        connection.execute("BEGIN")
        connection.execute("INSERT INTO ledger VALUES (%s)", [number])
        for index, room in enumerate(rooms):
            publish(connection, room, [number, index])
            if index == 0 and dice.random() < 0.01:
                self.is_over.wait(dice.uniform(0.2, 3))
        if dice.random() < 0.1:
            connection.execute("ROLLBACK")
        else:
            connection.execute("COMMIT")
            transaction.ended = time.monotonic()

    def check(self, region: Region) -> None:
        """Every committed row is there once and in order, and no other."""
        committed = {number for (number,) in self.database.sql("SELECT number FROM ledger")}
        for room in ROOMS:
            found = [tuple(each) for each in messages(region, room)]
            expected = Counter((n, i) for n in committed for i, r in enumerate(self.transactions[n].rooms) if r == room)
            missing, extra = list(expected - Counter(found)), list(Counter(found) - expected)
            assert not missing, f"{room} lacks {len(missing)} rows (transaction, index): {missing[:10]}"
            assert not extra, f"{room} has {len(extra)} rows twice or uncommitted: {extra[:10]}"
            last_index, latest = {}, found[0][0]
            for offset, (number, index) in enumerate(found, 1):
                place, transaction = f"{room}, offset {offset}: transaction {number}", self.transactions[number]
                assert index > last_index.get(number, -1), f"{place} has row {index} after row {last_index[number]}"
                assert transaction.ended > self.transactions[latest].began, f"{place} ended before {latest} began"
                last_index[number] = index
                latest = max(latest, number, key=lambda each: self.transactions[each].began)
        same(messages(region, FAILED), [])
