"""Long replies under a limit on the nodes' memory. Usage: long_replies.py VENCEJO [quick | drill | alone | cluster]"""

import time
from concurrent.futures import ThreadPoolExecutor

import redis

from ..harness.cluster import Cluster, main
from ..harness.waiting import until

MIB = 1 << 20
# A reply may have 64 MiB, and those that wait in a node 192 MiB.
LARGE = [f"--as={1024 * MIB}"]
# A reply may have 31 MiB, and those that wait in a node 93 MiB.
SMALL = [f"--as={400 * MIB}", f"--stack={MIB}"]


class Limited(Cluster):
    def __init__(self, limits=LARGE):
        super().__init__()
        self.wrapper = ["prlimit", *limits]

    def client(self, index):
        return redis.Redis(self.host, 6379 + index, socket_timeout=60, retry=None)

    def send(self, index, commands):
        """Returns a connection on which the commands were sent, and nothing was read."""
        connection = redis.Connection(host=self.host, port=6379 + index, socket_timeout=60)
        self.callback(connection.disconnect)
        connection.send_packed_command([b"".join(connection.pack_commands(commands))])
        return connection

    def await_limits(self):
        """The limits are in the log once the cluster has agreed on its feature level."""
        script = "return #redis.call('mget', unpack(ARGV))"
        self.client(0).set("probe", b"x" * MIB)
        until(lambda: "too long" in str(outcome(self.client(0).eval, script, 0, *["probe"] * 70)), "limits in the log")


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except redis.ResponseError as error:
        return error


def shown(reply):
    """Strings by their lengths, and errors by their first words."""
    if isinstance(reply, list):
        return [shown(element) for element in reply]
    return len(reply) if isinstance(reply, bytes) else str(reply)[:14] if isinstance(reply, Exception) else reply


def read(connection, count):
    return [shown(outcome(connection.read_response)) for _ in range(count)]


def quick(cluster):
    cluster.serve()
    cluster.await_limits()
    client, size = cluster.client(0), 10 * MIB
    client.set("big", b"x" * size)
    assert shown(outcome(client.mget, ["big"] * 200)) == "reply too long"
    assert "free memory" in str(outcome(client.setrange, "huge", 500 * MIB, "x"))

    # The replies to this pipeline would not fit into the node. They are built as the client reads them.
    late = cluster.send(0, [("GET", "big")] * 150)
    assert read(late, 2) == [size] * 2
    assert client.info("commandstats")["cmdstat_get"]["calls"] < 10
    late.disconnect()

    # Each write runs once and in its place, although the batch is cut.
    mixed = cluster.send(0, [("INCR", "n"), ("GET", "big")] * 9 + [("PING",)])
    assert read(mixed, 19) == [reply for number in range(1, 10) for reply in (number, size)] + [4]
    cluster.check_running()


def drill(cluster):
    cluster.serve(nodes=3)
    cluster.await_limits()
    client, size = cluster.client(0), 20 * MIB
    client.set("big", b"x" * size)
    client.hset("hash", "f", b"x" * 2 * MIB)
    client.rpush("names", *["big"] * 100)
    too_long = [
        ("MGET", *["big"] * 100),
        ("HMGET", "hash", *["f"] * 1000),
        ("HRANDFIELD", "hash", -1000, "WITHVALUES"),
        ("SORT", "names", "BY", "nosort", "GET", "*"),
        ("EVAL", "return redis.call('mget', unpack(ARGV))", 0, *["big"] * 100),
    ]
    for node in range(3):
        for command in too_long:
            assert read(cluster.send(node, [command]), 1) == ["reply too long"], command[0]
        transaction = cluster.send(node, [("MULTI",), ("INCR", "n"), *[("GET", "big")] * 100, ("EXEC",)])
        assert read(transaction, 103)[-1] == [node + 1] + [size] * 3 + ["reply too long"] * 97

    with ThreadPoolExecutor(12) as pool:
        script = ("EVAL", "return redis.call('get', KEYS[1])", 1, "big")
        for commands in [[("GET", "big")] * 4, [script]]:
            connections = [cluster.send(number % 3, commands) for number in range(12)]
            time.sleep(1)
            assert list(pool.map(read, connections, [len(commands)] * 12)) == [[size] * len(commands)] * 12

    # Clients that never read make way for one that does.
    for node in range(3):
        stalled = [cluster.send(node, [("GET", "big")] * 40) for _ in range(16)]
        time.sleep(2)
        until(lambda node=node: shown(outcome(cluster.client(node).get, "big")) == size, "a reply", seconds=60)
        until(lambda node=node: cluster.log().count("has stopped reading") > node, "a disconnection")
        for connection in stalled:
            connection.disconnect()

    growth = "local s = string.rep('x', 30000000) for i = 1, 100 do redis.call('set', 'grown:' .. i, s) end"
    assert "free memory" in str(outcome(client.eval, growth, 0))
    time.sleep(2)
    cluster.check_running()


def logged_pipelines(cluster, nodes):
    """Pipelines that write are logged, so every replica builds their replies: 240 MiB in each round."""
    cluster.serve(nodes=nodes)
    cluster.await_limits()
    client = cluster.client(0)
    for key in range(60):
        client.set(key, b"x" * MIB)

    def renew(number, node, transaction):
        def attempt():
            pipeline = cluster.client(node).pipeline(transaction=transaction)
            for key in range(number * 5, number * 5 + 20):
                pipeline.get(key % 60).expire(key % 60, 3600)
            return shown(pipeline.incr("rounds").execute()[:-1])

        # While the waiting replies take so small a node's reserve, it refuses the INCR.
        return until(attempt, "memory for a write", pause=0.5, ignoring=[redis.exceptions.OutOfMemoryError])

    rounds = [(node, transaction) for node in range(nodes) for transaction in (False, True)]
    with ThreadPoolExecutor(12) as pool:
        for node, transaction in rounds:
            assert list(pool.map(renew, range(12), [node] * 12, [transaction] * 12)) == [[MIB, True] * 20] * 12
    assert "has stopped reading" not in cluster.log()

    # Clients that never read hold up the writes of others only until they are disconnected.
    for node in range(nodes):
        stalled = [cluster.send(node, [("GET", 0), ("EXPIRE", 0, 3600)] * 20) for _ in range(12)]
        assert renew(0, node, True) == [MIB, True] * 20
        for connection in stalled:
            connection.disconnect()
    cluster.check_running()

    for node in range(nodes):
        cluster.nodes[node].kill()
        cluster.nodes[node].wait()
        cluster.restart_node(node)
        assert int(cluster.client(node).get("rounds")) == 12 * len(rounds) + nodes
    cluster.check_running()


main(
    {
        "quick": (quick, Limited),
        "drill": (drill, Limited),
        "alone": (lambda cluster: logged_pipelines(cluster, nodes=1), lambda: Limited(SMALL)),
        "cluster": (lambda cluster: logged_pipelines(cluster, nodes=3), lambda: Limited(SMALL)),
    }
)
