"""Drills of `vencejo import` and `export` against real servers: no key is lost, and the result is compared.

Usage: [SERVER=redis-server] moves.py VENCEJO [DRILL…]
"""

import json
import os
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import redis
from redis.crc import key_slot

from ..harness.cluster import PROGRAM, Cluster, main
from ..harness.processes import halt
from ..harness.waiting import until

SERVER = os.environ.get("SERVER", "redis-server")
NODE, OLD = 6379, 7379
SHARES = [(0, 5000), (5001, 11000), (11001, 16383)]
LIBRARY = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)"


class Client:
    """Calls return plain replies."""

    def __init__(self, cluster, port, **options):
        self.redis = redis.Redis(cluster.host, port, protocol=2, socket_timeout=30, **options)
        self.redis.response_callbacks.clear()

    def __call__(self, *words):
        return self.redis.execute_command(*words)

    def many(self, commands):
        pipeline = self.redis.pipeline(transaction=False)
        for words in commands:
            pipeline.execute_command(*words)
        return pipeline.execute()

    def strings(self):
        keys = self("KEYS", "*")
        return dict(zip(keys, self.many(("GET", key) for key in keys)))


def start_server(cluster, port=OLD, *options, **login):
    folder = cluster.folder / str(port)
    folder.mkdir(exist_ok=True)
    common = ["--bind", cluster.host, "--protected-mode", "no", "--save", "", "--repl-diskless-sync-delay", "0"]
    process = cluster.spawn(SERVER, "--port", str(port), "--dir", folder, *common, *options)
    client = Client(cluster, port, **login)
    until(lambda: client("PING"), ignoring=[redis.RedisError])
    client.process, client.port = process, port
    return client


class Move:
    """A running import or export."""

    def __init__(self, cluster, *arguments):
        self.process = cluster.spawn(PROGRAM, *arguments, "--json", stdout=subprocess.PIPE)
        self.lines = []
        self.reader = threading.Thread(target=lambda: self.lines.extend(map(json.loads, self.process.stdout)))
        self.reader.start()

    def await_state(self, state="ready"):
        until(lambda: any(line.get(state) for line in self.lines), lambda: self.lines[-1:])
        return self

    def result(self):
        status = self.process.wait(60)
        self.reader.join()
        assert (status == 0) == self.lines[-1]["complete"], self.lines[-1]
        return self.lines[-1]

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        return self.result()

    def finish(self):
        """Returns the comparison."""
        result = self.stop()
        assert result["complete"], result
        return result["comparison"]


def importing(cluster, port=OLD, login="", options=()):
    return Move(cluster, "import", f"redis://{login}{cluster.host}:{port}", *options)


@contextmanager
def repeating(work, pause):
    stop = threading.Event()

    def repeat():
        while not stop.wait(pause):
            work()

    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        worker.result()


def renewed_keys(cluster):
    """Sessions live for less time than the snapshot takes, and than the import later stalls."""
    cluster.serve()
    old, node = start_server(cluster, OLD, "--rdb-key-save-delay", "30000"), Client(cluster, NODE)
    sessions = [f"session:{n}" for n in range(50)]
    old.many(("SET", key, "ann", "PX", 1500) for key in [*sessions, "abandoned"])
    with repeating(lambda: old.many(("PEXPIRE", key, 1500) for key in sessions), 0.05):
        move = importing(cluster).await_state()
        move.process.send_signal(signal.SIGSTOP)
        time.sleep(1.6)
        move.process.send_signal(signal.SIGCONT)
    renewed = [key for key in sessions if old("PEXPIREAT", key, 4102444800000)]
    move.finish()
    assert renewed and {key.decode() for key in node("KEYS", "*")} == set(renewed)
    assert {node("PEXPIRETIME", key) for key in renewed} == {4102444800000}


def busy_source(cluster):
    """Keys expire and are written during the comparison, which neither fails nor hides the writers."""
    cluster.serve()
    old = start_server(cluster)
    old.many(("SET", f"cache:{n}", n, "PX", 10 * n + 1) for n in range(3000))
    old.many([("PFADD", "visitors", *range(50)), ("XGROUP", "CREATE", "jobs", "g", 0, "MKSTREAM")])

    def work():
        old.many([("INCR", "n"), ("XADD", "jobs", "*", "f", 1)])
        old("XREADGROUP", "GROUP", "g", "c", "STREAMS", "jobs", ">")

    with repeating(work, 0.002):
        result = importing(cluster).await_state().stop()
    assert result["late_writes"] > 0 and not result["complete"] and not result["comparison"]["differences"], result
    move = Move(cluster, "import", f"redis://{cluster.host}:{OLD}", "--replace", "--until-idle", "1")
    result = move.result()
    assert result["complete"] and result["late_writes"] == 0 and result["comparison"]["sampled"] > 100, result


def lost_terminal(cluster):
    """The import ends properly when its terminal closes, although nobody reads its output any more."""
    cluster.serve()
    start_server(cluster)("SET", "session", "ann", "EX", 900)
    process = cluster.spawn(PROGRAM, "import", f"redis://{cluster.host}:{OLD}", stdout=subprocess.PIPE)
    assert any(b"caught up" in line for line in process.stdout)
    process.stdout.close()
    process.send_signal(signal.SIGHUP)
    assert process.wait(60) == 0 and 0 < Client(cluster, NODE)("TTL", "session") <= 900


def unfinished_import(cluster):
    """No export passes on the expiry times that an import holds back."""
    cluster.serve()
    start_server(cluster)("SET", "session", "ann", "EX", 900)
    halt(importing(cluster).await_state().process)
    for arguments in ["dump.rdb"], ["--follow", f"redis://{cluster.host}:{OLD}", "--replace"]:
        assert "has not finished" in Move(cluster, "export", *arguments).result()["error"]


def used_copy(cluster):
    """An import that cannot resume keeps what applications have written since, and lets its keys expire."""
    cluster.serve()
    old, node = start_server(cluster, OLD, "--repl-backlog-size", "16384"), Client(cluster, NODE)
    old("SET", "session", "ann", "EX", 900)
    halt(importing(cluster).await_state().process)
    old.many([("SET", "noise", "x" * 50_000)] * 40)
    node("SET", "order", 1)
    for _ in range(2):
        assert "--replace" in cluster.run("vencejo", "import", f"redis://{cluster.host}:{OLD}", check=False)
        assert node("GET", "order") and 0 < node("TTL", "session") <= 900


def files_of_a_cluster(cluster):
    cluster.serve()
    shards, backup = RedisCluster(cluster), cluster.folder / "backup"
    backup.mkdir()
    for master in shards.masters:
        master("SAVE")
        (cluster.folder / f"{master.port}/dump.rdb").rename(backup / f"{master.port}.rdb")
    assert Move(cluster, "import", backup).result()["complete"]
    shards.expect_in(Client(cluster, NODE))


def part_of_an_aof(cluster):
    cluster.serve()
    start_server(cluster, OLD, "--appendonly", "yes")("SET", "a", 1)
    (part,) = cluster.folder.rglob("*.incr.aof")
    assert "name its directory" in cluster.run("vencejo", "import", part, check=False)


def changed_target(cluster):
    cluster.serve()
    old, node = start_server(cluster), Client(cluster, NODE)
    old.many([("MSET", "a", 1, "b", 2, "c", 3), ("SET", "d", 4, "EX", 9000)])
    move = importing(cluster).await_state()
    node.many([("DEL", "a"), ("SET", "b", "other"), ("PERSIST", "d"), ("SET", "e", 5)])
    result = move.stop()
    found = {row["key"]: row["kind"] for row in result["comparison"]["differences"]}
    assert not result["complete"] and found == {"a": "missing", "b": "value", "d": "deadline", "e": "extra"}, result


def unaskable_source(cluster):
    cluster.serve()
    old = start_server(cluster, OLD, "--appendonly", "yes")
    old.many([("MSET", "a", 1, "b", 2), ("SAVE",)])
    old("ACL", "SETUSER", "mover", "on", ">word", "+psync", "+replconf", "+ping", "+info")
    said = cluster.run(PROGRAM, "import", f"redis://mover:word@{cluster.host}:{OLD}", "--until-idle", "0")
    assert "2 keys on both sides" in said and "not checked: values and deadlines" in said, said
    said = cluster.run(PROGRAM, "import", f"{OLD}/dump.rdb", "--replace")
    assert "values and deadlines of 2 keys" in said and "not checked: what the old server" in said, said
    said = cluster.run(PROGRAM, "import", f"{OLD}/appendonlydir", "--replace")
    assert "not checked: counts, values and deadlines" in said, said


def database_in_url(cluster):
    cluster.serve()
    old, node = start_server(cluster), Client(cluster, NODE)
    old("SET", "theirs", 1)
    node("SET", "ours", 1)
    server, ours = f"redis://{cluster.host}:{OLD}", f"{cluster.host}:{NODE}"
    for arguments in (
        ("export", "--follow", server + "/2", "--replace"),
        ("export", "--follow", server + "/0", "--replace"),
        ("export", "out.rdb", "--from", ours + "/2"),
        ("import", server + "?db=2", "--replace"),
        ("import", server, "--to", ours + "/2", "--replace"),
    ):
        assert "names database" in cluster.run(PROGRAM, *arguments, check=False), arguments
    assert (old("KEYS", "*"), node("KEYS", "*")) == ([b"theirs"], [b"ours"])


def expiring_export(cluster):
    """Ten keys expire each second, for longer than this waits."""
    cluster.serve()
    old, node = start_server(cluster), Client(cluster, NODE)
    node.many(("SET", f"session:{n}", n, "PX", 100 * n) for n in range(1, 1200))
    move = Move(cluster, "export", "--follow", f"redis://{cluster.host}:{OLD}").await_state("equal")
    node("SET", "last", "write")
    assert move.finish()["sampled"] > 100 and old("GET", "last") == b"write"
    with repeating(lambda: node.many([("INCR", "session:1199"), ("LPUSH", time.time(), 1)]), 0.005):
        result = Move(cluster, "export", "out.rdb").result()
    assert result["complete"] and result["comparison"]["sampled"] > 100, result


class RedisCluster:
    """Three masters with 300 strings, and perhaps a replica of the first."""

    def __init__(self, cluster, *options, replicas=0, **login):
        options = ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000", *options]
        options += ["--bind-source-addr", cluster.host, "--cluster-announce-ip", cluster.host]
        self.servers = [start_server(cluster, OLD + n, *options, **login) for n in range(3 + replicas)]
        self.masters = self.servers[:3]
        for epoch, (master, share) in enumerate(zip(self.masters, SHARES), 1):
            master.many([("CLUSTER", "ADDSLOTSRANGE", *share), ("CLUSTER", "SET-CONFIG-EPOCH", epoch)])
        for server in self.servers[1:]:
            server("CLUSTER", "MEET", cluster.host, OLD)
        for server in self.servers:
            until(lambda server=server: b"cluster_state:ok" in server("CLUSTER", "INFO"))
        for replica in self.servers[3:]:
            replica("CLUSTER", "REPLICATE", self.masters[0]("CLUSTER", "MYID"))
            until(lambda replica=replica: b"master_link_status:up" in replica("INFO", "replication"))
        self.count()

    def master(self, key):
        slot = key_slot(key.encode())
        return next(master for master, (_, last) in zip(self.masters, SHARES) if slot <= last)

    def count(self):
        """A write that shows if it is applied twice, or not at all."""
        for key in (f"n:{n}" for n in range(300)):
            self.master(key)("INCR", key)

    def expect_in(self, node):
        wanted = {key: value for master in self.masters for key, value in master.strings().items()}
        found = node.strings()
        assert found == wanted, [(key, found.get(key)) for key in found | wanted if found.get(key) != wanted.get(key)]


def whole_cluster(cluster):
    cluster.serve()
    shards, node = RedisCluster(cluster, "--requirepass", "word", password="word"), Client(cluster, NODE)
    move = importing(cluster, OLD + 1, ":word@").await_state()
    shards.masters[0]("FLUSHALL")
    for master in shards.masters:
        master("FUNCTION", "LOAD", LIBRARY)
    shards.master("after")("SET", "after", 1, "PXAT", 4102444800000)
    comparison = move.finish()
    shards.expect_in(node)
    assert comparison["sampled"] == node("DBSIZE") > 150 and not comparison["not_checked"], comparison
    assert len(move.lines[-1]["masters"]) == 3 and node("FCALL", "seven", 0) == 7
    assert node("PEXPIRETIME", "after") == 4102444800000


def snapshots(server):
    return int(server("INFO", "stats").split(b"sync_full:")[1].split()[0])


def resumed_cluster(cluster):
    """After a kill, two masters resume. The third has lost its backlog, and one of its keys."""
    cluster.serve(keys_partitions=2)
    shards, node = RedisCluster(cluster, "--repl-backlog-size", "16384"), Client(cluster, NODE)
    halt(importing(cluster).await_state().process)
    shards.count()
    third = shards.masters[2]
    key = third("RANDOMKEY")
    third.many([("SET", key, "x" * 50_000)] * 40 + [("DEL", key)])
    importing(cluster, options=["--replace"]).await_state().finish()
    shards.expect_in(node)
    assert [snapshots(master) for master in shards.masters] == [1, 1, 2]


def cluster_failover(cluster):
    """The import is given the address of a replica, which later takes over from its dead master."""
    cluster.serve()
    shards, node = RedisCluster(cluster, replicas=1), Client(cluster, NODE)
    replica = shards.servers[3]
    move = importing(cluster, replica.port).await_state()
    shards.count()
    until(lambda: replica("DBSIZE") == shards.masters[0]("DBSIZE"))
    halt(shards.masters[0].process)
    shards.masters[0] = replica
    until(lambda: replica("ROLE")[0] == b"master")
    for master in shards.masters:
        until(lambda master=master: master("CLUSTER", "SLOTS") and b"cluster_state:ok" in master("CLUSTER", "INFO"))
    shards.count()
    until(lambda: b"connected_slaves:1" in replica("INFO", "replication"))
    move.finish()
    shards.expect_in(node)


def lost_node(cluster):
    cluster.serve(nodes=3)
    shards = RedisCluster(cluster)
    move = importing(cluster).await_state()
    with repeating(shards.count, 0.01):
        time.sleep(0.5)
        halt(cluster.nodes[0])
        time.sleep(1)
    move.finish()
    shards.expect_in(Client(cluster, NODE + 1))


def moving_slots(cluster):
    cluster.serve()
    shards, node = RedisCluster(cluster), Client(cluster, NODE)
    giver, taker = shards.masters[:2]
    slot, name = key_slot(giver("RANDOMKEY")), taker("CLUSTER", "MYID")
    move = importing(cluster).await_state()
    taker("CLUSTER", "SETSLOT", slot, "IMPORTING", giver("CLUSTER", "MYID"))
    giver("CLUSTER", "SETSLOT", slot, "MIGRATING", name)
    giver("MIGRATE", cluster.host, taker.port, "", 0, 9000, "KEYS", *giver("CLUSTER", "GETKEYSINSLOT", slot, 999))
    assert "slots of the Redis Cluster are moving" in move.result()["error"]
    said = cluster.run(PROGRAM, "import", f"redis://{cluster.host}:{OLD}", check=False)
    assert f"slot {slot} is open" in said, said

    def assign(slot):
        for master in taker, giver, shards.masters[2]:
            master("CLUSTER", "SETSLOT", slot, "NODE", name)

    assign(slot)
    importing(cluster, options=["--replace"]).await_state().finish()
    shards.expect_in(node)
    # A slot without keys moves without a trace in the replication streams.
    node("FLUSHALL")
    move = importing(cluster).await_state()
    empty = next(number for number in range(99) if number != slot and not giver("CLUSTER", "COUNTKEYSINSLOT", number))
    taker("CLUSTER", "SETSLOT", empty, "IMPORTING", giver("CLUSTER", "MYID"))
    assign(empty)
    assert "other slots" in move.result()["error"]


if __name__ == "__main__":
    drills = [renewed_keys, busy_source, changed_target, unaskable_source, database_in_url, expiring_export]
    drills += [lost_terminal, unfinished_import, used_copy, files_of_a_cluster, part_of_an_aof]
    drills += [whole_cluster, resumed_cluster, cluster_failover, lost_node, moving_slots]
    main({drill.__name__: (drill, Cluster) for drill in drills})
