"""Moves keys between a node and a real Redis 8.8 or Valkey 9.1 in every way, and compares them after each.

Usage: redis_migration.py VENCEJO NODE_PORT SERVER_PROGRAM. It deletes the node's keys.
"""

import contextlib
import json
import signal
import subprocess
import sys
import tempfile
from functools import partial

import redis

from ..harness.processes import free_ports, running
from ..harness.waiting import until

VENCEJO, PORT, SERVER = sys.argv[1:]
NODE = f"127.0.0.1:{PORT}"
IS_VALKEY = b"Valkey" in subprocess.check_output([SERVER, "--version"])
LIBRARY = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)"
LONG = "x" * 9000

# Every type in its compact and its large encoding, and the commands whose propagated forms are new. @ is a key prefix.
COMMON = f"""
    SET @a ex; SET @a 2 IFEQ ex PXAT 4102444800000; SET @long {LONG}; PFADD @hll a b
    MSETEX 2 @m 1 @n 2 NX EX 9000; MSETEX 1 @m 3 XX KEEPTTL; SET @gone 1
    RPUSH @list 1 a; RPUSH @biglist a {LONG}; SADD @ints 1 70000; SADD @set a b; SADD @bigset a {LONG}
    ZADD @z 1.5 a; ZADD @bigz 2 {LONG}; HSET @hash a 1; HSET @bighash a {LONG} b 1; HEXPIRE @bighash 9000 FIELDS 1 b
    HSETEX @h FNX EX 9000 FIELDS 3 a 1 b 2 c 3; HSETEX @h KEEPTTL FIELDS 2 a 5 d 4; HINCRBYFLOAT @h b 1.5
    HGETDEL @h FIELDS 1 c; HGETEX @h PERSIST FIELDS 1 a; HGETEX @h EX 7000 FIELDS 1 d
    HSET @if a 1 b 1 c 1 d 1; HEXPIRE @if 5000 FIELDS 1 a; HEXPIRE @if 9000 NX FIELDS 2 a b
    HEXPIRE @if 7000 GT FIELDS 3 a b d; HEXPIRE @if 8000 LT FIELDS 2 a c
    {"; ".join(f"XADD @s {number}-1 f v" for number in range(1, 10))}
    XGROUP CREATE @s g 0; XREADGROUP GROUP g ann COUNT 8 STREAMS @s >; XGROUP CREATE @empty g 0 MKSTREAM
"""
VALKEY = "DELIFEQ @gone 1; HSETEX @h XX FIELDS 1 e 1"
REDIS = """
    DELEX @gone IFEQ 1; SET @a 3 IFNE 9 KEEPTTL; INCREX @count BYINT 5 EX 9000; HSETEX @h FIELDS 1 e 1 EX 9000
    XACKDEL @s g ACKED IDS 1 1-1; XDELEX @s DELREF IDS 1 2-1; XTRIM @s MAXLEN 6 DELREF; XADD @s ACKED MAXLEN 1 10-1 f v
    XNACK @s g SILENT IDS 1 4-1; XNACK @s g FAIL IDS 1 5-1; XNACK @s g FATAL IDS 1 6-1; XNACK @s g FAIL IDS 1 9-1 FORCE
    XADD @once IDMP p m * f v; XADD @once IDMP p m * f v; XCFGSET @once IDMP-DURATION 500; XADD @once IDMPAUTO p * f w
"""


def connect(port):
    """Returns a function that sends a command and returns its plain reply."""
    connection = redis.Connection(host="127.0.0.1", port=port, protocol=2, socket_timeout=60)

    def call(*words):
        connection.send_command(*words)
        return connection.read_response()

    return call


wait_until = partial(until, pause=0.02, ignoring=[redis.ConnectionError])


@contextlib.contextmanager
def server(folder, *options):
    [port] = free_ports(1)
    address = ["--bind", "127.0.0.1", "--port", str(port)]
    with running([SERVER, *address, "--dir", folder, "--loglevel", "warning", *options]):
        call = connect(port)
        wait_until(lambda: call("DBSIZE") is not None)
        yield call, port


def write(call, prefix):
    for command in (COMMON + (VALKEY if IS_VALKEY else REDIS)).replace("\n", ";").split(";"):
        if command.strip():
            call(*command.replace("@", prefix).split())


def value(call, key):
    kind = call("TYPE", key)
    if kind == b"hash":
        fields = sorted(call("HKEYS", key))
        return fields, call("HMGET", key, *fields), call("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
    if kind == b"stream":
        groups = [group[1] for group in call("XINFO", "GROUPS", key)]
        pending = [row[:2] + row[3:] for group in groups for row in call("XPENDING", key, group, "-", "+", 99)]
        return call("XRANGE", key, "-", "+"), groups, pending
    queries = {b"string": "GET", b"list": "LRANGE 0 -1", b"set": "SORT ALPHA", b"zset": "ZRANGE 0 -1 WITHSCORES"}
    name, *options = queries[kind].split()
    return call(name, key, *options)


def compare(step, source, target, tolerance=0):
    keys = set(source("KEYS", "*"))
    assert keys and keys == set(target("KEYS", "*")), (step, keys ^ set(target("KEYS", "*")))
    for key in keys:
        assert value(source, key) == value(target, key), (step, key, value(source, key), value(target, key))
        assert abs(source("PEXPIRETIME", key) - target("PEXPIRETIME", key)) <= tolerance, (step, key)
    assert target("FCALL", "seven", 0) == 7, step
    print(step, flush=True)


def clear(call):
    call("FLUSHALL")
    call("FUNCTION", "FLUSH")


def import_live(source, port, node):
    clear(node)
    command = [VENCEJO, "import", f"redis://127.0.0.1:{port}", "--to", NODE, "--json"]
    with running(command, stdout=subprocess.PIPE) as job:
        assert any(json.loads(line)["ready"] for line in job.stdout)
        write(source, "live:")
        for name in ("h", "s", "z"):
            source("RESTORE", f"restored:{name}", 9000000, source("DUMP", f"live:{name}"))
        job.send_signal(signal.SIGINT)
        summary = job.communicate(timeout=60)[0]
        assert job.returncode == 0, summary
    compare("live import", source, node)


def import_files(source, folder, node):
    def load(step, name):
        clear(node)
        subprocess.run([VENCEJO, "import", f"{folder}/{name}", "--to", NODE], check=True, timeout=60)
        compare(step, source, node)

    source("SAVE")
    load("RDB file", "dump.rdb")
    load("AOF", "appendonlydir")
    source("CONFIG", "SET", "aof-use-rdb-preamble", "no")
    source("BGREWRITEAOF")
    wait_until(lambda: b"aof_rewrite_in_progress:0" in source("INFO", "persistence"))
    load("rewritten AOF", "appendonlydir")


def migrate(source, node):
    clear(node)
    source("MIGRATE", "127.0.0.1", PORT, "", 0, 60000, "COPY", "KEYS", *source("KEYS", "*"))
    node("FUNCTION", "RESTORE", source("FUNCTION", "DUMP"))
    # MIGRATE sends relative times.
    compare("MIGRATE", source, node, tolerance=60000)


def export(folder, node):
    options = ["--from", NODE, "--format", "valkey" if IS_VALKEY else "redis"]
    subprocess.run([VENCEJO, "export", f"{folder}/export.rdb", *options], check=True, timeout=60)
    with server(folder, "--dbfilename", "export.rdb") as (target, _):
        compare("export", node, target)
        for key in node("KEYS", "*"):
            payload = node("DUMP", key)
            # DUMP writes expiring fields in Redis's format.
            if not (IS_VALKEY and payload[0] == 24):
                target("RESTORE", key, max(0, node("PEXPIRETIME", key)), payload, "REPLACE", "ABSTTL")
        compare("DUMP", node, target)


def main():
    node = connect(int(PORT))
    options = ["--appendonly", "yes", "--appendfsync", "no", "--repl-diskless-sync-delay", "0"]
    with tempfile.TemporaryDirectory() as folder, server(folder, *options) as (source, port):
        source("FUNCTION", "LOAD", LIBRARY)
        write(source, "snapshot:")
        import_live(source, port, node)
        import_files(source, folder, node)
        migrate(source, node)
        export(folder, node)
    print("good")


if __name__ == "__main__":
    main()
