"""Measures a PostgreSQL outbox on three nodes, side by side with direct publishes and with its writers.

Usage: costs.py VENCEJO [--rows BACKLOG] [--samples COUNT] [--json]
"""

import argparse
import json
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from itertools import islice
from statistics import median

from ..harness.cluster import API_KEY
from ..harness.database import program
from ..harness.waiting import until
from .shop import FAILED, ROOMS, Shop, messages, publish, same, subscribe

WRITERS = 16


def fill(shop: Shop, rows: int) -> float:
    """Rows a second, one in each transaction. No node is running, so the writers have the machine to themselves."""
    script = f"SELECT vencejo_publish('orders:' || floor(random() * {len(ROOMS)}), to_jsonb(repeat('x', 100)))"
    (shop.folder / "writer.sql").write_text(script)
    options = f"-n -M prepared -j 2 -c {WRITERS} -t {rows // WRITERS} -f writer.sql -h {shop.host} -U postgres shop"
    return float(re.search(r"tps = ([\d.]+)", shop.run(program("pgbench"), *options.split()))[1])


def drain(shop: Shop, copies: int) -> float:
    """The seconds from the commit of some copies of the writers' rows until the table is empty."""
    shop.sql("VACUUM vencejo_outbox")
    with shop.database.connect() as connection:
        rows = "SELECT method, payload FROM generate_series(1, %s), written"
        connection.execute(f"INSERT INTO vencejo_outbox (method, payload) {rows}", [copies])
        began, lowest = time.monotonic(), "SELECT min(id) FROM vencejo_outbox"
        until(lambda: connection.execute(lowest).fetchone() == (None,), "an empty table", 900, 0.01)
        return time.monotonic() - began


def latencies(shop: Shop, samples: int) -> list[float]:
    """Median milliseconds to a subscriber: from a direct request, from sending COMMIT, and from its reply."""
    live, times = subscribe(shop, "latency"), []
    with shop.database.connect() as database, closing(HTTPConnection(shop.host, 8000, timeout=30)) as api:
        for number in range(samples):
            time.sleep(0.02)
            body, asked = json.dumps({"channel": "latency", "data": number}).encode(), time.monotonic()
            api.request("POST", "/api/publish", body, {"X-API-Key": API_KEY})
            same(next(live), number)
            direct = time.monotonic() - asked
            api.getresponse().read()
            time.sleep(0.02)
            with database.transaction():
                publish(database, "latency", number)
                sent = time.monotonic()
            committed = time.monotonic()
            same(next(live), number)
            times.append((direct, time.monotonic() - sent, time.monotonic() - committed))
    return [1000 * median(column) for column in zip(*times)]


def polled_latency(shop: Shop, samples: int) -> float:
    """Median milliseconds from the commit to a subscriber without the trigger, at 50 rows a second."""
    shop.create_table("--no-trigger")
    # The reader relies on notifications for this long after the last one.
    time.sleep(11)
    live, commits = subscribe(shop, "polled"), []
    with shop.database.connect() as database, ThreadPoolExecutor(1) as pool:
        arrivals = pool.submit(lambda: [time.monotonic() for _ in islice(live, samples)])
        for number in range(samples):
            time.sleep(random.uniform(0, 0.04))
            publish(database, "polled", number)
            commits.append(time.monotonic())
        return 1000 * median(arrival - commit for arrival, commit in zip(arrivals.result(), commits, strict=True))


def measure(shop: Shop, rows: int, samples: int) -> list[tuple[str, str, float, str]]:
    shop.create_table()
    filled = fill(shop, rows)
    shop.sql("CREATE TABLE written AS TABLE vencejo_outbox; TRUNCATE vencejo_outbox")
    shop.sql("ALTER TABLE vencejo_outbox DISABLE TRIGGER USER")
    unnotified = fill(shop, rows)
    shop.sql("TRUNCATE vencejo_outbox; ALTER TABLE vencejo_outbox ENABLE TRIGGER USER")
    shop.open(size=3)
    direct, sent, committed = latencies(shop, samples)
    small, large = median(drain(shop, 1) for _ in range(3)), drain(shop, 10)
    same(sum(shop.api("history", room)["result"].get("offset", 0) for room in ROOMS), 13 * rows)
    same(messages(shop, FAILED), [])
    shop.sql("VACUUM vencejo_outbox")
    polled = polled_latency(shop, samples)
    return [
        ("direct_ms", "Direct publish to subscriber, p50 in ms", direct, ""),
        ("commit_sent_ms", "COMMIT sent to subscriber, p50 in ms", sent, ""),
        ("committed_ms", "Committed to subscriber, p50 in ms", committed, ""),
        ("added_ms", "Committed to subscriber, above direct, in ms", committed - direct, "at most 5"),
        ("added_polled_ms", "The same without the trigger, at 50 rows/s", polled - direct, "at most 15"),
        ("fill_rate", f"{WRITERS} writers, rows/s", filled, ""),
        ("fill_rate_without_trigger", f"{WRITERS} writers without the trigger, rows/s", unnotified, ""),
        ("drain_rate", f"Backlog of {rows:,}, rows/s", rows / small, ""),
        ("large_drain_rate", f"Backlog of {10 * rows:,}, rows/s", 10 * rows / large, ""),
        ("drain_to_fill", "Drain rate of the larger backlog / fill rate", 10 * rows / large / filled, "at least 1"),
        ("large_to_small", "Time for ten times the backlog / time for one", large / small, "about 10"),
    ]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("vencejo")
    parser.add_argument("--rows", type=int, default=10_000, help="the smaller backlog")
    parser.add_argument("--samples", type=int, default=300, help="messages for each latency")
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    with Shop() as shop:
        figures = measure(shop, max(1, arguments.rows // WRITERS) * WRITERS, arguments.samples)
    if arguments.json:
        print(json.dumps({key: round(value, 2) for key, _, value, _ in figures}))
    else:
        print("| Figure | Measured | Goal |\n|---|---|---|")
        for _, name, value, goal in figures:
            print(f"| {name} | {value:,.{2 if value < 100 else 0}f} | {goal} |")
