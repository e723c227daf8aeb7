"""Fills three nodes under `ulimit -v` with rooms, and then with keys, until they refuse more.

Each time, they must serve what they have, survive a restart, and take writes again after a deletion.

Usage: full_memory.py VENCEJO [MEBIBYTES]   without a limit, the nodes get little more than they need to start
"""

import re
import resource
import socket
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from harness.nodes import API_KEY, PROGRAM, Starter
from harness.processes import halt
from harness.waiting import until

IS_SMALL = len(sys.argv) < 3
NODES, BATCH = range(3), 2000
# Long names and values fill a small limit sooner.
PADDING, VALUE = ("x" * 200, "v" * 2000) if IS_SMALL else ("", "v" * 100)


def room(number: int) -> str:
    return f"user:{number:08}{PADDING}"


def publish(number: int) -> list[str]:
    return ["PUBLISH", room(number), '"hello"']


def set_key(number: int) -> list[str]:
    return ["SET", f"key:{number}", VALUE]


class Cluster(Starter):
    limit = (1024 if IS_SMALL else int(sys.argv[2])) << 20

    def start_node(self, index: int) -> None:
        self.nodes[index] = self.spawn("prlimit", f"--as={self.limit}", PROGRAM, "serve", "--node", f"n{index + 1}")

    def size(self, index: int, field: str = "VmSize") -> int:
        return int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{self.nodes[index].pid}/status").read_text())[1]) << 10

    def tighten(self) -> None:
        """What a node needs to start depends on the build."""
        self.limit = max(map(self.size, NODES)) + (80 << 20)
        for node in self.nodes.values():
            resource.prlimit(node.pid, resource.RLIMIT_AS, (self.limit, self.limit))

    def ask(self, commands: Sequence[Sequence[str]], node: int = 0) -> list[str]:
        """Sends a pipeline of commands whose replies have one line each."""
        text = "".join(
            f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words) for words in commands
        )
        with socket.create_connection((self.host, 6379 + node), 60) as link, link.makefile("rb") as replies:
            link.sendall(text.encode())
            return [replies.readline().decode().strip() for _ in commands]

    def takes(self, command: Sequence[str], node: int = 0) -> bool:
        return self.ask([command], node)[0][:1] in (":", "+")

    def fill(self, command: Callable[[int], list[str]], refused: str) -> list[int]:
        """Writes until the refusal outlasts the freeing of buffers. Returns the numbers that were accepted."""
        accepted, start, last_success = [], 0, time.monotonic()
        while time.monotonic() - last_success < (1.5 if IS_SMALL else 15):
            numbers = range(start, start := start + BATCH)
            replies = self.ask([command(number) for number in numbers])
            errors = {reply for reply in replies if reply[:1] not in (":", "+")}
            assert all(re.match(f"-OOM .*(memory for {refused};|keys would outgrow)", error) for error in errors), errors
            accepted += [number for number, reply in zip(numbers, replies) if reply not in errors]
            if errors:
                time.sleep(0.2)
            if replies[0] not in errors:
                last_success = time.monotonic()
        self.report(f"{refused} are refused after {len(accepted)}")
        return accepted

    def report(self, event: str) -> None:
        assert [node.poll() for node in self.nodes.values()] == [None] * 3, event
        sizes = [f"{self.size(n, 'VmRSS') >> 20}/{self.size(n) >> 20}/{self.size(n, 'VmPeak') >> 20}" for n in NODES]
        print(f"{time.monotonic() - began:.0f} s: {event}; resident/mapped/peak MiB: {' '.join(sizes)}", flush=True)

    def check_service(self, rooms: Sequence[int], keys: int) -> None:
        for node, number in zip(NODES, [rooms[0], rooms[len(rooms) // 2], rooms[-1]]):
            assert self.takes(publish(number), node)
            history = self.call_api("history", channel=room(number), limit=100)["result"]
            assert [message["offset"] for message in history["publications"]] == list(range(1, history["offset"] + 1))
            assert history["offset"] > 1
            assert self.ask([["SUBSCRIBE", room(number)]], node) == ["*3"]
            assert self.ask([["DBSIZE"]], node) == [f":{keys}"]

    def restart_all(self) -> None:
        for node in self.nodes.values():
            halt(node)
        for index in NODES:
            self.start_node(index)
        for index in NODES:
            self.await_ready(index)
        self.report("restarted")

    def await_writes(self, command: Sequence[str]) -> None:
        until(lambda: all(self.takes(command, node) for node in NODES), f"memory for {command[0]}", 120, 0.2)
        self.report(f"{command[0]} is accepted again")


def drill(cluster: Cluster) -> None:
    shipped, cluster.base = cluster.base.read_text(), cluster.folder / "base.toml"
    cluster.base.write_text(shipped.replace("store_redis_publishes = false", "store_redis_publishes = true"))
    # The small nodes size their log cache before their limit is lowered.
    small = {"cluster_partitions": 8, "log_cache_size": "8MiB"}
    sizes = small if IS_SMALL else {"cluster_partitions": 64, "cluster_threads": 2}
    cluster.serve(nodes=3, auth_api_key=API_KEY, **sizes)
    if IS_SMALL:
        cluster.tighten()
    cluster.report("started")

    rooms = cluster.fill(publish, "new rooms")
    assert re.search(r"memory is almost full: [1-9]\d+ rooms take", cluster.log())
    assert cluster.ask([set_key(0)])[0].startswith("-OOM")
    cluster.check_service(rooms, keys=0)
    cluster.restart_all()
    cluster.check_service(rooms, keys=0)

    # Every other room, so that the heap has few empty pages.
    deleted, rooms = rooms[1::2], rooms[::2]
    for start in range(0, len(deleted), 1000):
        calls = [{"history_remove": {"channel": room(number)}} for number in deleted[start : start + 1000]]
        replies = cluster.call_api("batch", commands=calls, parallel=True)["replies"]
        assert not any("error" in reply for reply in replies), replies[:3]
    cluster.await_writes(publish(10**8 - 1))
    cluster.await_writes(set_key(0))

    keys = cluster.fill(set_key, "writes to Redis keys")
    count = len({0, *keys})
    cluster.check_service(rooms, count)
    cluster.restart_all()
    cluster.check_service(rooms, count)

    for start in range(0, len(keys), 2 * BATCH):
        assert cluster.takes(["DEL", *(f"key:{number}" for number in keys[start : start + 2 * BATCH : 2])])
    cluster.await_writes(set_key(0))


began = time.monotonic()
with Cluster() as nodes:
    try:
        drill(nodes)
    except BaseException:
        print(*[line[:250] for line in nodes.log().splitlines() if " info " not in line][-80:], sep="\n")
        raise
print("passed")
