"""Clients that read from replicas, while one is drained and restarted. Usage: replica_reads.py VENCEJO"""

import re
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import redis
from redis.cluster import LoadBalancingStrategy

from ..harness.cluster import Cluster, main
from ..harness.processes import halt
from ..harness.waiting import until

CLUSTER_PORT, SENTINEL_PORT = 7101, 26379


def drain_and_restart(cluster):
    def add_port(match):
        return f"{match[0]}cluster_port = {CLUSTER_PORT + int(match[1]) - 1}\n"

    text = re.sub(r'(?m)^id = "n(\d)"\n', add_port, cluster.base.read_text())
    cluster.base = cluster.folder / "base.toml"
    cluster.base.write_text(text)
    cluster.serve(nodes=3, keys_replica_read_lag="100ms", drain_delay="0s")

    def offered(asked):
        """The indexes of the master and its replicas."""
        with redis.Redis(cluster.host, CLUSTER_PORT + asked, protocol=2) as node:
            return [row[1] - CLUSTER_PORT for slots in node.execute_command("CLUSTER", "SLOTS") for row in slots[2:]]

    until(lambda: all(len(offered(index)) == 3 for index in range(3)))
    owner, replica, other = offered(0)
    sentinel = redis.Sentinel([(cluster.host, SENTINEL_PORT + owner)])
    strategy = LoadBalancingStrategy.ROUND_ROBIN_REPLICAS
    stop, reads = threading.Event(), []

    def await_offer(*replicas):
        until(lambda: sorted(offered(owner)[1:]) == sorted(replicas), lambda: offered(owner))
        until(lambda: {port - 6379 for _, port in sentinel.discover_slaves("mymaster")} == set(replicas))
        known = len(reads)
        until(lambda: len(reads) > known + 20 or reader.done() and reader.result())

    def read():
        while not stop.wait(0.01):
            reads.append(busy.get("key"))

    busy = redis.RedisCluster(cluster.host, CLUSTER_PORT + owner, load_balancing_strategy=strategy)
    idle = redis.RedisCluster(cluster.host, CLUSTER_PORT + owner, load_balancing_strategy=strategy)
    busy.set("key", "value")
    until(lambda: all(busy.get("key") for _ in range(4)))
    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(read)
        try:
            cluster.run("vencejo", "drain", f"n{replica + 1}")
            await_offer(other)
            # This client still has the topology from before the drain.
            assert [idle.get("key") for _ in range(4)] == [b"value"] * 4
            halt(cluster.nodes[replica], signal.SIGTERM)
            cluster.restart_node(replica)
            await_offer(replica, other)
        finally:
            stop.set()
        reader.result()
    assert set(reads) == {b"value"}


main({"drain_and_restart": (drain_and_restart, Cluster)})
