"""redis-py's client-side cache at every node of a cluster.

    redis_caching.py PORT PORT PORT

Prints "good" at the end; anything else is a failure, with its reason.
"""

import random
import sys
import threading
import time

import redis
from redis.cache import CacheConfig

ports = [int(port) for port in sys.argv[1:]]


def cached(port):
    return redis.Redis(port=port, protocol=3, decode_responses=True, cache_config=CacheConfig())


def check(got, wanted, what):
    if got != wanted:
        sys.exit(f"{what}: got {got!r}, wanted {wanted!r}")


def eventually(read, wanted, what, seconds=10):
    end = time.monotonic() + seconds
    while (got := read()) != wanted:
        if time.monotonic() > end:
            sys.exit(f"{what}: got {got!r} for {seconds} s, wanted {wanted!r}")
        time.sleep(0.001)


readers = [cached(port) for port in ports]
writers = [redis.Redis(port=port, decode_responses=True) for port in ports]


def calls(port):
    """The number of GETs that the node has seen."""
    return redis.Redis(port=port).info("commandstats").get("cmdstat_get", {"calls": 0})["calls"]


changes = {
    "SET": (lambda writer: writer.set("k", "new"), "new"),
    "a script": (lambda writer: writer.eval("return redis.call('append', KEYS[1], '!')", 1, "k"), "old!"),
    "DEL": (lambda writer: writer.delete("k"), None),
    "expiry": (lambda writer: writer.pexpire("k", 1), None),
    "FLUSHDB": (lambda writer: writer.flushdb(), None),
    "FLUSHALL": (lambda writer: writer.flushall(), None),
}
for writer in writers:
    for name, (change, wanted) in changes.items():
        writer.set("k", "old")
        for reader in readers:
            eventually(lambda: reader.get("k"), "old", "the value before " + name)
        change(writer)
        for reader in readers:
            eventually(lambda: reader.get("k"), wanted, "the value after " + name)

# Until a key changes, its readers do not ask the node again.
writers[0].set("k", "kept")
for port, reader in zip(ports, readers):
    eventually(lambda: reader.get("k"), "kept", "the value")
    time.sleep(0.1)
    check(reader.get("k"), "kept", "the value")
    before = calls(port)
    for _ in range(100):
        check(reader.get("k"), "kept", "the copy")
    check(calls(port), before, "GETs that the node has seen")

# However reads and writes interleave, no cached value stays stale.
end = time.monotonic() + 3
failures = []


def write(writer):
    while time.monotonic() < end:
        writer.incr(f"n{random.randrange(5)}")


def read(reader):
    seen = {}
    while time.monotonic() < end:
        key = f"n{random.randrange(5)}"
        value = int(reader.get(key) or 0)
        if value < seen.get(key, 0):
            failures.append(f"{key} went from {seen[key]} back to {value}")
        seen[key] = value


threads = [threading.Thread(target=write, args=(writer,), daemon=True) for writer in writers]
threads += [threading.Thread(target=read, args=(reader,), daemon=True) for reader in readers]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
check(failures, [], "values that went back")
for number in range(5):
    wanted = writers[0].get(f"n{number}")
    for reader in readers:
        eventually(lambda: reader.get(f"n{number}"), wanted, "the last value")
print("good", flush=True)
