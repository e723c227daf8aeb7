"""Measures by how much a node's resident memory grows for each room with one short message.

Usage: room_memory.py VENCEJO [NODES [ROOMS]]

It compares a quarter of the rooms with all of them, after publishing and after a restart. With three nodes, each is the
owner of a third of the rooms and a follower for the others.
"""

import re
import socket
import sys
import time
from pathlib import Path

from ..harness.cluster import API_KEY, Cluster
from ..harness.processes import halt
from ..harness.waiting import until

BYTES_MAX = 300
WINDOW = 500


def publish(cluster: Cluster, numbers: range) -> None:
    with socket.create_connection((cluster.host, 6379), timeout=120) as link:
        replies = link.makefile("rb")
        for start in range(0, len(numbers), WINDOW):
            part = numbers[start : start + WINDOW]
            link.sendall(b"".join(b'*3\r\n$7\r\nPUBLISH\r\n$13\r\nuser:%08d\r\n$7\r\n"hello"\r\n' % n for n in part))
            for _ in part:
                reply = replies.readline()
                assert reply.startswith(b":"), reply


def history(cluster: Cluster, number: int) -> list:
    return cluster.call_api("history", channel=f"user:{number:08d}", limit=10).get("result", {}).get("publications", [])


def restart(cluster: Cluster) -> None:
    for process in cluster.nodes.values():
        halt(process)
    for index in cluster.nodes:
        cluster.start_node(index)
    for index in cluster.nodes:
        cluster.await_ready(index)


def figures(cluster: Cluster, name: str) -> list[int]:
    texts = [Path(f"/proc/{process.pid}/status").read_text() for process in cluster.nodes.values()]
    return [int(re.search(rf"{name}:\s+(\d+)", text)[1]) << 10 for text in texts]


def settled(cluster: Cluster) -> list[int]:
    """Waits until the nodes have returned their spare memory. Leaves out the program's pages, which come and go."""
    lowest, steady = figures(cluster, "RssAnon"), 0
    while steady < 12:
        time.sleep(1)
        now = figures(cluster, "RssAnon")
        steady = 0 if sum(now) < sum(lowest) - (1 << 20) else steady + 1
        lowest = list(map(min, lowest, now))
    return lowest


def measure(nodes: int, rooms: int) -> dict[str, list[int]]:
    with Cluster() as cluster:
        cluster.serve(
            '[[namespace]]\nprefix = "user:"\nanonymous_publish = true\nstore_redis_publishes = true',
            nodes=nodes,
            auth_api_key=API_KEY,
            cluster_partitions=16,
            log_cache_size="8MiB",
        )
        publish(cluster, range(rooms))
        sizes = {"after publishing": settled(cluster), "peak while publishing": figures(cluster, "VmHWM")}
        restart(cluster)
        # Each partition has replayed its log once it answers.
        for number in [*range(100), rooms - 1]:
            until(lambda number=number: len(history(cluster, number)) == 1, f"the message of room {number}")
        sizes |= {"after a restart": settled(cluster), "peak of a restart": figures(cluster, "VmHWM")}
    print(f"{rooms} rooms, in MiB:", {name: [size >> 20 for size in sizes[name]] for name in sizes}, flush=True)
    return sizes


def main(nodes: int = 3, rooms: int = 400_000) -> None:
    few, many = measure(nodes, rooms // 4), measure(nodes, rooms)
    growth = {name: [(b - a) // (rooms - rooms // 4) for a, b in zip(few[name], many[name])] for name in few}
    for name, sizes in growth.items():
        print(f"{name}: {sizes} bytes per room")
    for name, sizes in growth.items():
        assert max(sizes) <= (BYTES_MAX if name.startswith("after") else BYTES_MAX * 3 // 2), name
    print("passed")


main(*map(int, sys.argv[2:]))
