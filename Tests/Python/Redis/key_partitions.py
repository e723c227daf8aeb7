"""Restores keys from 1 partition into 4, and from 4 into 2, and compares every key.

Usage: key_partitions.py VENCEJO
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from urllib.request import urlopen

import redis

from ..harness.processes import free_ports, running
from ..harness.waiting import until

VENCEJO = os.path.abspath(sys.argv[1])
FLAG = "--change-key-partitions"
GATEWAY, ADMIN, RESP = free_ports(3)
DATABASES = [0, 7, 15]
LATER = 4_000_000_000_000
LIBRARY = "#!lua name=shop\nredis.register_function('add', function(keys) return redis.call('incr', keys[1]) end)"
READS = {
    "list": [["LRANGE", 0, -1]],
    "set": [["SORT_RO", "ALPHA"]],
    "zset": [["ZRANGE", 0, -1, "WITHSCORES"]],
    "hash": [["HMGET", "a", "b"], ["HPEXPIRETIME", "FIELDS", 2, "a", "b"]],
    "stream": [["XRANGE", "-", "+"], ["XPENDING", "workers"]],
}


def configure(partitions: int, data: str) -> None:
    Path("cluster.toml").write_text(f"""
        cluster = {{ partitions = 2, threads = 1, busy_polling = false }}
        keys.partitions = {partitions}
        log.wal_file_size = "4MiB"
        [[node]]
        id = "n1"
        data_dir = "{data}"
        gateway_port = {GATEWAY}
        admin_port = {ADMIN}
        resp_port = {RESP}
        """)


def run(*words: str, status: int = 0) -> str:
    result = subprocess.run([VENCEJO, *words], check=False, capture_output=True, text=True, timeout=60)
    assert result.returncode == status, result.stderr
    return result.stderr


def connect(database: int = 0) -> redis.Redis:
    return redis.Redis("127.0.0.1", RESP, database, socket_timeout=30, decode_responses=True)


@contextmanager
def node() -> Iterator[redis.Redis]:
    with running([VENCEJO, "serve", "--node", "n1"], "log"):
        # A new cluster answers commands before it has reached the feature level of backups.
        until(lambda: urlopen(f"http://127.0.0.1:{ADMIN}/health/ready"), Path("log").read_text, ignoring=[OSError])
        yield connect()


def fill(database: int) -> None:
    pipe = connect(database).pipeline(transaction=False)
    for n in range(12):
        pipe.set(f"lock:{n}", database, pxat=LATER + n).set(f"fence:{n}", n)
        pipe.rpush(f"list:{n}", *range(1 + 20 * n)).sadd(f"set:{n}", *(f"m{m}" for m in range(1 + 20 * n)))
        pipe.zadd(f"zset:{n}", {f"m{m}": m / 3 for m in range(1 + 20 * n)})
        pipe.hset(f"hash:{n}", mapping={"a": n, "b": database})
        pipe.execute_command("HPEXPIREAT", f"hash:{n}", LATER + n, "FIELDS", 1, "a")
        pipe.xadd(f"stream:{n}", {"n": n}).xadd(f"stream:{n}", {"n": -n})
        pipe.xgroup_create(f"stream:{n}", "workers", 0).xreadgroup("workers", "ann", {f"stream:{n}": ">"}, count=1)
    pipe.execute()


def contents(database: int) -> dict[str, object]:
    client = connect(database)
    keys = sorted(client.scan_iter(count=1000))
    pipe = client.pipeline(transaction=False)
    for key in keys:
        pipe.execute_command("PEXPIRETIME", key)
        for name, *arguments in READS.get(key.split(":")[0], [["GET"]]):
            pipe.execute_command(name, key, *arguments)
    return {"keys": keys, "replies": pipe.execute(), "count": client.dbsize()}


def main() -> None:
    configure(1, "data1")
    with node() as client:
        for database in DATABASES:
            fill(database)
        script = client.script_load("return redis.call('incr', KEYS[1])")
        client.function_load(LIBRARY)
        client.execute_command("ACL", "SETUSER", "default", "-flushall")
        user = client.execute_command("ACL", "LIST")
        before = [contents(database) for database in DATABASES]
        run("backup", "--to", "backups1")
    for step, (old, new) in enumerate([(1, 4), (4, 2)]):
        configure(new, f"data{new}")
        restore = ["restore", f"backups{old}", "--node", "n1"]
        assert FLAG in run(*restore, status=1)
        text = run(*restore, FLAG)
        assert "standby" in text and "share a slot" in text, text
        with node() as client:
            assert [contents(database) for database in DATABASES] == before
            assert client.execute_command("ACL", "LIST") == user
            for n in range(12):
                assert client.evalsha(script, 1, f"fence:{n}") == n + 2 * step + 1
                assert client.fcall("add", 1, f"fence:{n}") == n + 2 * step + 2
            before = [contents(database) for database in DATABASES]
            run("backup", "--to", f"backups{new}")


with tempfile.TemporaryDirectory() as folder, chdir(folder):
    main()
print("passed")
