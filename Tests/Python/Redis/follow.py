"""Drills of `vencejo export --follow`, against a real Redis or Valkey.

Usage: [TARGET=redis-server] follow.py VENCEJO [DRILL…]
"""

import json
import os
import random
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from ..harness.cluster import PROGRAM, Cluster, main
from ..harness.processes import halt
from ..harness.waiting import until

SERVER = os.environ.get("TARGET", "redis-server")
TARGET_PORT = 7379
RECORD = b"vencejo:export"
LIBRARY = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)"
TAKE_JOB = """
    local job = redis.call('LPOP', KEYS[1])
    if job then redis.call('ZADD', KEYS[2], ARGV[1], job) redis.call('HINCRBY', 'taken', job % 7, 1) end
"""


def connect(cluster, port, db=0):
    client = redis.Redis(cluster.host, port, db, protocol=2, socket_timeout=30)
    client.response_callbacks.clear()
    return client.execute_command


def start_target(cluster, *options, port=TARGET_PORT):
    server = cluster.spawn(SERVER, "--bind", cluster.host, "--port", str(port), "--protected-mode", "no", *options)
    until(lambda: connect(cluster, port)("PING"), ignoring=[redis.RedisError])
    return server


class Export:
    def __init__(self, cluster, *options):
        command = [PROGRAM, "export", "--follow", f"redis://{cluster.host}:{TARGET_PORT}", "--json", *options]
        self.process = cluster.spawn(*command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.lines = []
        self.reader = threading.Thread(target=lambda: self.lines.extend(map(json.loads, self.process.stdout)))
        self.reader.start()

    def await_equal(self):
        known = len(self.lines) + 1
        until(lambda: any(line.get("equal") for line in self.lines[known:]), lambda: self.lines[-1:])

    def result(self):
        status = self.process.wait(60)
        self.reader.join()
        assert (status == 0) == self.lines[-1]["complete"]
        return self.lines[-1]

    def finish(self):
        self.process.send_signal(signal.SIGINT)
        assert self.result()["complete"], self.lines[-1]


def value(call, key):
    kind = call("TYPE", key)
    if kind == b"hash":
        fields = sorted(call("HKEYS", key))
        return fields, call("HMGET", key, *fields), call("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
    if kind == b"stream":
        return call("XRANGE", key, "-", "+"), call("XPENDING", key, "g")
    queries = {b"string": "GET", b"list": "LRANGE 0 -1", b"set": "SORT ALPHA", b"zset": "ZRANGE 0 -1 WITHSCORES"}
    name, *options = queries[kind].split()
    return call(name, key, *options)


def contents(cluster, port):
    found = {}
    for db in (0, 3):
        call = connect(cluster, port, db)
        found |= {(db, key): (value(call, key), call("PEXPIRETIME", key)) for key in call("KEYS", "*") if key != RECORD}
    return found


def compare(cluster, port=6379):
    ours, theirs = contents(cluster, port), contents(cluster, TARGET_PORT)
    assert ours and ours == theirs, [key for key in ours | theirs if ours.get(key) != theirs.get(key)][:9]


@contextmanager
def working(cluster, port):
    """A job queue, a script, a consumer group and a cache, in two databases."""
    stop = threading.Event()

    def work():
        call, other = connect(cluster, port), connect(cluster, port, 3)
        call("XGROUP", "CREATE", "events", "g", "0", "MKSTREAM")
        while not stop.wait(0.002):
            step = random.randrange(100000)
            with suppress(redis.ConnectionError):
                call("RPUSH", "jobs", step, step + 1)
                call("EVAL", TAKE_JOB, 2, "jobs", "running", step)
                call("XADD", "events", "MAXLEN", 50, "*", "step", step)
                call("XREADGROUP", "GROUP", "g", "c", "STREAMS", "events", ">")
                call("HSETEX", "sessions", "EX", 9000, "FIELDS", 1, step % 50, step)
                other("SET", f"cache:{step % 300}", step, "EX", 9000)
                other("DEL", f"cache:{step * 7 % 300}")

    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(work)
        try:
            yield
        finally:
            stop.set()
        worker.result()


def node_kills(cluster):
    cluster.serve(nodes=3)
    start_target(cluster)
    connect(cluster, 6381)("FUNCTION", "LOAD", LIBRARY)
    export = Export(cluster)
    with working(cluster, 6381):
        for index in (0, 1):
            time.sleep(1.5)
            halt(cluster.nodes[index])
            time.sleep(1.5)
            cluster.start_node(index)
            cluster.await_ready(index)
    stopped = time.monotonic()
    export.await_equal()
    print(f"equal {time.monotonic() - stopped:.1f} s after the last write")
    compare(cluster)
    # A change that only concerns a consumer group.
    node = connect(cluster, 6379)
    node("XACK", "events", "g", node("XPENDING", "events", "g")[2])
    export.finish()
    compare(cluster)
    assert connect(cluster, TARGET_PORT)("FCALL", "seven", 0) == 7


def drained_source(cluster):
    cluster.serve(nodes=3)
    start_target(cluster)
    export = Export(cluster)
    export.await_equal()
    cluster.run("vencejo", "drain", "n1")
    connect(cluster, 6381)("SET", "after", "the drain")
    until(lambda: connect(cluster, TARGET_PORT)("GET", "after"))
    export.finish()


def used_target(cluster):
    cluster.serve()
    start_target(cluster)
    node, target = connect(cluster, 6379), connect(cluster, TARGET_PORT)
    node("MSET", "a", "new", "b", "new")
    target("MSET", "a", "old", "gone", "old")
    assert "--replace" in Export(cluster).result()["error"]
    assert target("GET", "a") == b"old"
    export = Export(cluster, "--replace")
    export.await_equal()
    export.finish()
    compare(cluster)
    # A later run goes on with its own target, and finds what has changed meanwhile.
    node("DEL", "b")
    export = Export(cluster)
    export.await_equal()
    compare(cluster)
    node("FLUSHALL")
    node("SET", "c", 1)
    export.finish()
    compare(cluster)


def applications_went_back(cluster):
    cluster.serve()
    start_target(cluster)
    node, target = connect(cluster, 6379), connect(cluster, TARGET_PORT)
    node("SET", "a", "ours")
    export = Export(cluster)
    export.await_equal()
    target("EVAL", "redis.call('SET', 'a', 'theirs')", 0)
    node("SET", "a", "stale")
    assert "somebody else" in export.result()["error"]
    assert "somebody else" in Export(cluster, "--replace").result()["error"]
    assert target("GET", "a") == b"theirs"


def target_restart(cluster):
    cluster.serve()
    server = start_target(cluster)
    export = Export(cluster)
    with working(cluster, 6379):
        until(lambda: export.lines)
        connect(cluster, TARGET_PORT)("SAVE")
        halt(server)
        start_target(cluster)
    export.await_equal()
    export.finish()
    compare(cluster)


def restart_gently(cluster, server, *commands):
    """Redis runs the commands, saves and exits before the export can look again."""
    pipeline = redis.Redis(cluster.host, TARGET_PORT, protocol=2, retry=Retry(NoBackoff(), 0)).pipeline(False)
    for command in (*commands, ("SHUTDOWN", "SAVE")):
        pipeline.execute_command(*command)
    with suppress(redis.ConnectionError):
        pipeline.execute()
    server.wait()
    return start_target(cluster)


def gentle_restart(cluster):
    cluster.serve()
    server = start_target(cluster)
    node = connect(cluster, 6379)
    for size in (3, 3000):
        node("SADD", f"numbers:{size}", *range(size))
        node("SADD", f"words:{size}", *(f"w{n}" for n in range(size)))
        node("RPUSH", f"list:{size}", *range(size))
        node("HSET", f"hash:{size}", *range(2 * size))
        node("ZADD", f"scores:{size}", *(part for n in range(size) for part in (n / 7 * 1e18, n)))
        node("MSET", f"number:{size}", size, f"text:{size}", "ab" * size)
    export = Export(cluster)
    with working(cluster, 6379):
        time.sleep(1)
        known = len(export.lines)
        until(lambda: any(not line["in_pass"] for line in export.lines[known:]))
        node("HSETEX", "brief", "PX", 150, "FIELDS", 1, "gone", 1)
        node("HSET", "brief", "kept", 1)
        time.sleep(0.1)
        restart_gently(cluster, server)
        time.sleep(1)
    export.await_equal()
    export.finish()
    compare(cluster)


def write_before_restart(cluster):
    cluster.serve()
    server = start_target(cluster)
    connect(cluster, 6379)("MSET", "a", "ours", "b", "ours")
    for command in ("SET", "a", "theirs"), ("SET", "new", 1), ("DEL", "b"), ("EXPIRE", "a", 9000):
        connect(cluster, TARGET_PORT)("FLUSHALL")
        export = Export(cluster)
        export.await_equal()
        server = restart_gently(cluster, server, command)
        assert "somebody else" in export.result()["error"], command
        assert contents(cluster, TARGET_PORT) != contents(cluster, 6379), command


def write_between_restarts(cluster):
    """The target crashes back to a snapshot, takes a write, and restarts again."""
    cluster.serve()
    server = start_target(cluster)
    node = connect(cluster, 6379)
    node("SET", "a", "old")
    export = Export(cluster)
    export.await_equal()
    connect(cluster, TARGET_PORT)("SAVE")
    node("SET", "a", "new")
    until(lambda: connect(cluster, TARGET_PORT)("GET", "a") == b"new")
    export.process.send_signal(signal.SIGSTOP)
    halt(server)
    restart_gently(cluster, start_target(cluster), ("SET", "a", "theirs"))
    export.process.send_signal(signal.SIGCONT)
    assert "somebody else" in export.result()["error"]
    assert connect(cluster, TARGET_PORT)("GET", "a") == b"theirs"


def unwatched_restart(cluster):
    cluster.serve()
    server = start_target(cluster)
    export = Export(cluster)
    export.await_equal()
    export.process.send_signal(signal.SIGSTOP)
    target = connect(cluster, TARGET_PORT)
    target("SET", "theirs", 1)
    target("SAVE")
    halt(server)
    start_target(cluster)
    time.sleep(1)
    export.process.send_signal(signal.SIGCONT)
    assert "somebody else" in export.result()["error"]
    assert connect(cluster, TARGET_PORT)("GET", "theirs") == b"1"


def replicated_target(cluster):
    """Returns a running export, the target's process, and a connection to a replica that has all its keys."""
    cluster.serve()
    server = start_target(cluster, "--repl-diskless-sync-delay", "0")
    start_target(cluster, "--replicaof", cluster.host, str(TARGET_PORT), "--dbfilename", "b.rdb", port=TARGET_PORT + 1)
    replica = connect(cluster, TARGET_PORT + 1)
    until(lambda: b"master_link_status:up" in replica("INFO", "replication"))
    connect(cluster, 6379)("MSET", "a", "ours", "b", "ours")
    export = Export(cluster)
    export.await_equal()
    until(lambda: replica("GET", RECORD) == connect(cluster, TARGET_PORT)("GET", RECORD))
    return export, server, replica


def target_failover(cluster):
    """The address leads to the replica before it is promoted, and the replica lacks the last write."""
    export, server, replica = replicated_target(cluster)
    node = connect(cluster, 6379)
    replica("REPLICAOF", cluster.host, TARGET_PORT + 2)
    node("SET", "a", "not replicated")
    until(lambda: connect(cluster, TARGET_PORT)("GET", "a") == b"not replicated")
    halt(server)
    replica("CONFIG", "SET", "port", TARGET_PORT)
    node("SET", "c", "during the failover")
    time.sleep(1)
    replica("REPLICAOF", "NO", "ONE")
    export.await_equal()
    export.finish()
    compare(cluster)


def write_during_failover(cluster):
    export, server, replica = replicated_target(cluster)
    halt(server)
    replica("REPLICAOF", "NO", "ONE")
    replica("SET", "a", "theirs")
    replica("CONFIG", "SET", "port", TARGET_PORT)
    for error in export.result()["error"], Export(cluster).result()["error"]:
        assert "failed over" in error and "DEL vencejo:export" in error, error
    assert replica("GET", "a") == b"theirs"


def refusing_target(cluster):
    cluster.serve()
    start_target(cluster, "--min-replicas-to-write", "100")
    target = connect(cluster, TARGET_PORT)
    assert "CONFIG SET min-replicas-to-write 0" in Export(cluster).result()["error"]
    target("CONFIG", "SET", "min-replicas-to-write", 0)
    # Only the script asks for the command statistics.
    target("ACL", "SETUSER", "default", "-info", "+info|server", "+info|replication", "+info|keyspace", "+info|stats")
    assert "a script that calls INFO" in Export(cluster).result()["error"]


def boundary_streams(cluster):
    """Servers disagree on how a stream value of these sizes is encoded. It travels both ways."""
    cluster.serve()
    start_target(cluster, "--repl-diskless-sync-delay", "0")
    node, target = connect(cluster, 6379), connect(cluster, TARGET_PORT)
    for size in (16377, 16378, 16379, 2097146):
        node("XADD", size, "1-1", "f", "x" * size, "g", "y")
        node("XADD", size, "2-1", "x" * size, "next")
        node("XGROUP", "CREATE", size, "g", "0")
        node("XREADGROUP", "GROUP", "g", "c", "STREAMS", size, ">")
    export = Export(cluster)
    export.await_equal()
    export.finish()
    compare(cluster)
    assert target("XREVRANGE", 16378, "+", "-") == node("XREVRANGE", 16378, "+", "-")
    assert "would crash on the stream" in cluster.run("vencejo", "export", "file.rdb")
    target("DEL", RECORD)
    node("FLUSHALL")
    cluster.run("vencejo", "import", f"redis://{cluster.host}:{TARGET_PORT}", "--until-idle", "1")
    compare(cluster)


def foreign_library(cluster):
    cluster.serve()
    start_target(cluster)
    export = Export(cluster)
    export.await_equal()
    connect(cluster, TARGET_PORT)("FUNCTION", "LOAD", LIBRARY)
    assert "somebody else" in export.result()["error"]


def library_before_start(cluster):
    cluster.serve()
    start_target(cluster)
    target = connect(cluster, TARGET_PORT)
    target("FUNCTION", "LOAD", LIBRARY)
    assert "--replace" in Export(cluster).result()["error"]
    assert target("FCALL", "seven", 0) == 7


def library_during_outage(cluster):
    cluster.serve()
    start_target(cluster)
    export = Export(cluster)
    export.await_equal()
    halt(cluster.nodes[0])
    time.sleep(1)
    target = connect(cluster, TARGET_PORT)
    target("FUNCTION", "LOAD", LIBRARY)
    assert "somebody else" in export.result()["error"]
    assert target("FCALL", "seven", 0) == 7


def eviction(cluster):
    cluster.serve()
    start_target(cluster)
    connect(cluster, TARGET_PORT)("CONFIG", "SET", "maxmemory", "4mb", "maxmemory-policy", "volatile-lru")
    export = Export(cluster)
    for key in range(80):
        connect(cluster, 6379)("SET", key, os.urandom(100_000), "EX", 9000)
        time.sleep(0.01)
    assert "maxmemory" in export.result()["error"]


def restored_source(cluster):
    cluster.serve()
    start_target(cluster)
    connect(cluster, 6379)("SET", "a", "old")
    cluster.run("vencejo", "backup", "--to", "backup.vjb")
    connect(cluster, 6379)("SET", "a", "new")
    export = Export(cluster)
    export.await_equal()
    halt(cluster.nodes[0])
    (cluster.folder / "data").rename(cluster.folder / "lost")
    cluster.run("vencejo", "restore", "backup.vjb", "--node", "n1")
    cluster.start_node(0)
    assert "restored" in export.result()["error"]
    assert connect(cluster, TARGET_PORT)("GET", "a") == b"new"


def large_key(cluster):
    cluster.serve()
    start_target(cluster)
    node, target = connect(cluster, 6379), connect(cluster, TARGET_PORT)
    for _ in range(100):
        node("RPUSH", "large", *(os.urandom(100) for _ in range(2000)))
    export = Export(cluster)
    export.await_equal()
    waits = []
    for step in range(40):
        node("LSET", "large", 0, step)
        start = time.monotonic()
        node("SET", "small", step)
        until(lambda step=step: target("GET", "small") == b"%d" % step, pause=0.005)
        waits.append(time.monotonic() - start)
    print(f"beside 20 MB that change, a key took {sorted(waits)[20]:.3f} s, at worst {max(waits):.3f} s")
    export.await_equal()
    export.finish()
    compare(cluster)


if __name__ == "__main__":
    drills = [node_kills, used_target, applications_went_back, target_restart, unwatched_restart, foreign_library]
    drills += [library_before_start, library_during_outage, eviction, restored_source, large_key, drained_source]
    drills += [gentle_restart, write_before_restart, write_between_restarts]
    drills += [target_failover, write_during_failover, refusing_target, boundary_streams]
    main({drill.__name__: (drill, Cluster) for drill in drills})
