"""The caching examples of the manual, against a cluster with docs/examples/cache.toml.

    cache_invalidation.py PORT PORT PORT

Prints "good" at the end; anything else is a failure, with its reason.
"""

import runpy
import sys
from types import SimpleNamespace

import redis
from redis.cache import CacheConfig

from ..harness.checkout import ROOT
from ..harness.waiting import until_equal

example = SimpleNamespace(**runpy.run_path(str(ROOT / "docs/examples/cache_patterns.py")))
ports = [int(port) for port in sys.argv[1:]]


def connect(node, **options):
    return redis.Redis(host="127.0.0.1", port=ports[node], decode_responses=True, **options)


def call(client, line):
    try:
        return client.execute_command(*line.split())
    except redis.ResponseError as error:
        return str(error)


def eventually(client, line, wanted):
    read = (lambda: client.get(line[4:])) if line.startswith("GET ") else (lambda: call(client, line))
    until_equal(read, wanted, seconds=30, pause=0.005, what=line)


def fails(kind, function, *arguments):
    try:
        function(*arguments)
    except kind:
        return True
    return False


writer, other_database = connect(0), connect(1, db=3)
cached = connect(2, protocol=3, cache_config=CacheConfig())
eventually(writer, "INVALIDATE catalogs", 0)

for key, bystander, (shortest, longest), event in [
    ("catalog:1", "catalogue", (360, 1440), "PUBLISH releases 1"),
    ("aggregate:calls:09", "aggregate:fines:09", (15, 60), "PUBLISH updates:calls 1"),
    ("profile:1", "profile:10", (5, 15), "HSET user:1 name Ana"),
    ("nearby:north:1", "nearby:south:1", (2, 5), "PUBLISH movements:north 1"),
    ("nearby:north:2", "nearby:south:2", (2, 5), "GEOADD positions:north 1 2 car"),
    ("memberships:1", "memberships:2", (30, 120), "PUBLISH roles:1 1"),
    ("profile:21", "profile:31", (5, 15), "INVALIDATE profiles MATCH profile:2*"),
]:
    for requested in (10**7, None):
        writer.set(key, "old", ex=requested)
        assert shortest * 60 <= writer.ttl(key) <= longest * 60, key
    writer.set(bystander, "kept")
    assert cached.get(key) == "old", key
    call(writer, event)
    eventually(cached, f"GET {key}", None)
    assert writer.get(bystander) == "kept", event

# NOLOOP hides a client's own writes, but not what they invalidate.
tracker = redis.Connection(host="127.0.0.1", port=ports[0], protocol=2, socket_timeout=30)
tracker.send_command("CLIENT", "ID")
quiet = connect(0, protocol=2, single_connection_client=True)
quiet.client_tracking_on(clientid=tracker.read_response(), noloop=True)
tracker.send_command("SUBSCRIBE", "__redis__:invalidate")
tracker.read_response()
writer.set("profile:{5}", "old")
quiet.get("profile:{5}")
quiet.set("user:{5}", "new")
assert tracker.read_response()[2] in ([b"profile:{5}"], None)

for number in range(20):
    for client in (writer, other_database):
        client.set(f"catalog:a:{number}", 1)
call(writer, "ACL SETUSER tenant on >secret +@all -select ~catalog:a:* %R~* ~catalog:?")
tenant = connect(0, username="tenant", password="secret")
for client, line, wanted in [
    (tenant, "INVALIDATE catalogs", "no permissions"),
    (tenant, "INVALIDATE catalogs MATCH catalog:a*", "no permissions"),
    (tenant, "INVALIDATE catalogs MATCH catalog:a:* ALLDBS", "no permissions"),
    (writer, "INVALIDATE nothing", "no [[key_category]]"),
    (writer, "INVALIDATE catalogs MATCH", "syntax error"),
    (writer, "INVALIDATE catalogs MATCH user:*", "must begin with"),
    (writer, "INVALIDATE catalogs MATCH catalog:?", "only wildcard"),
]:
    assert wanted in str(call(client, line)), line
assert call(tenant, "INVALIDATE catalogs MATCH catalog:a:*") == 20
assert call(writer, "INVALIDATE catalog: ALLDBS") == 20 and other_database.dbsize() == 0


def unavailable(_key, _value):
    raise OSError("the database is down")


database = {}
example.write_through(writer, database.__setitem__, "profile:7", "a")
assert writer.get("profile:7") == database["profile:7"] == "a"
assert fails(OSError, example.write_through, writer, unavailable, "profile:7", "b") and not writer.exists("profile:7")

for value in "cd":
    example.write_behind(writer, "writes:{8}", "profile:{8}", value)
assert fails(OSError, example.drain, writer, unavailable, "writes:{8}") and writer.get("profile:{8}") == "d"
example.drain(writer, database.__setitem__, "writes:{8}")
assert database["profile:{8}"] == "d" and writer.xlen("writes:{8}") == 0

example.warm_up(writer, database.items(), 60)
assert writer.get("profile:7") == "a"
assert fails(ValueError, example.warm_up, writer, [("profile:7", "other")], 60)
assert fails(TimeoutError, example.warm_up, writer, database.items(), 0)
print("good")
