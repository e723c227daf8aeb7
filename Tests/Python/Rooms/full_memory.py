"""Fills three nodes under `ulimit -v` with rooms, and then with keys, until they refuse more.

Each time, they must serve what they have, survive a restart, and take writes again after a deletion.

Usage: full_memory.py VENCEJO MEBIBYTES
"""

import re
import socket
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from ..harness.cluster import API_KEY, Cluster
from ..harness.waiting import until

NODES, BATCH, VALUE = range(3), 2000, "v" * 100
# One in this many rooms and keys is not deleted. A refusal counts once it has lasted for this many seconds.
KEPT, PATIENCE = 2, 15


def room(number: int) -> str:
    return f"user:{number:08}"


def publish(number: int) -> list[str]:
    return ["PUBLISH", room(number), '"hello"']


def set_key(number: int) -> list[str]:
    return ["SET", f"key:{number}", VALUE]


class Filler(Cluster):
    def size(self, index: int, field: str = "VmSize") -> int:
        return int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{self.nodes[index].pid}/status").read_text())[1]) << 10

    def ask(self, commands: Sequence[Sequence[str]], node: int = 0) -> list[str]:
        """Sends a pipeline of commands whose replies have one line each."""
        text = "".join(
            f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words) for words in commands
        )
        with socket.create_connection((self.host, 6379 + node), 60) as link, link.makefile("rb") as replies:
            link.sendall(text.encode())
            return [replies.readline().decode().strip() for _ in commands]

    def fill(self, command: Callable[[int], list[str]], refused: str) -> list[int]:
        """Writes until the refusal outlasts the freeing of buffers. Returns the numbers that were accepted."""
        accepted, start, last_success = [], 0, time.monotonic()
        while True:
            numbers = range(start, start := start + BATCH)
            try:
                replies = self.ask([command(number) for number in numbers])
            except OSError as error:
                # A node closes the connection of a write that has timed out.
                replies = [repr(error)]
            taken = [number for number, reply in zip(numbers, replies) if reply[:1] in (":", "+")]
            accepted += taken
            if taken:
                last_success = time.monotonic()
                continue
            if f"out of memory for {refused};" in replies[0] and time.monotonic() - last_success > PATIENCE:
                self.report(f"{refused} are refused after {len(accepted)}")
                return accepted
            assert time.monotonic() - last_success < 120, replies[0]
            time.sleep(0.2)

    def retry(self, step: Callable[[], None], seconds: float = 120) -> None:
        """A busy machine causes elections and timeouts, but no node may exit."""

        def passes() -> bool:
            if any(node.poll() is not None for node in self.nodes.values()):
                raise RuntimeError("a node has exited")
            step()
            return True

        until(passes, "a step to pass", seconds, 0.2, ignoring=[AssertionError, KeyError, OSError])

    def remove_history(self, rooms: Sequence[int]) -> None:
        calls = [{"history_remove": {"channel": room(number)}} for number in rooms]
        replies = self.call_api("batch", commands=calls, parallel=True)["replies"]
        assert not any("error" in reply for reply in replies), replies[:3]

    def expect(self, *command: str) -> None:
        for node in NODES:
            reply = self.ask([command], node)[0]
            assert reply[:1] in (":", "+"), reply

    def report(self, event: str) -> None:
        assert [node.poll() for node in self.nodes.values()] == [None] * 3, event
        sizes = [f"{self.size(n, 'VmRSS') >> 20}/{self.size(n) >> 20}/{self.size(n, 'VmPeak') >> 20}" for n in NODES]
        print(f"{time.monotonic() - began:.0f} s: {event}; resident/mapped/peak MiB: {' '.join(sizes)}", flush=True)

    def check_service(self, rooms: Sequence[int], keys: Sequence[int]) -> None:
        for node, number in zip(NODES, [rooms[0], rooms[len(rooms) // 2], rooms[-1]]):
            self.expect(*publish(number))
            history = self.call_api("history", channel=room(number), limit=100)["result"]
            assert [message["offset"] for message in history["publications"]] == list(range(1, history["offset"] + 1))
            assert history["offset"] > 1
            assert self.ask([["SUBSCRIBE", room(number)]], node) == ["*3"]
            sample = [f"key:{key}" for key in keys[:: 1 + len(keys) // 1000]]
            assert self.ask([["EXISTS", "none", *sample]], node) == [f":{len(sample)}"]

    def restart_all(self) -> None:
        self.kill()
        for index in NODES:
            self.start_node(index)
        # Three nodes on two cores replay millions of rooms.
        for index in NODES:
            self.retry(partial(self.await_ready, index), seconds=600)
        self.report("restarted")

    def await_writes(self, command: Sequence[str]) -> None:
        self.retry(partial(self.expect, *command))
        self.report(f"{command[0]} is accepted again")

    def check_through_restart(self, rooms: Sequence[int], keys: Sequence[int]) -> None:
        self.retry(partial(self.check_service, rooms, keys))
        self.restart_all()
        self.retry(partial(self.check_service, rooms, keys))


def drill(cluster: Filler) -> None:
    shipped, cluster.base = cluster.base.read_text(), cluster.folder / "base.toml"
    cluster.base.write_text(shipped.replace("store_redis_publishes = false", "store_redis_publishes = true"))
    cluster.wrapper = ["prlimit", f"--as={int(sys.argv[2]) << 20}"]
    cluster.serve(nodes=3, auth_api_key=API_KEY, cluster_partitions=64, cluster_threads=2)
    cluster.report("started")

    rooms = cluster.fill(publish, "new rooms")
    assert re.search(r"memory is almost full: [1-9]\d+ rooms take", cluster.log())
    cluster.check_through_restart(rooms, keys=[])

    # Evenly spread, so that the heap has few empty pages.
    deleted = [number for number in rooms if number % KEPT]
    for start in range(0, len(deleted), 1000):
        cluster.retry(partial(cluster.remove_history, deleted[start : start + 1000]))
    cluster.await_writes(publish(10**8 - 1))
    cluster.await_writes(set_key(0))

    keys = cluster.fill(set_key, "writes to Redis keys")
    cluster.check_through_restart([number for number in rooms if number % KEPT == 0], keys)

    deleted = [f"key:{number}" for number in keys if number % KEPT]
    for start in range(0, len(deleted), BATCH):
        cluster.retry(partial(cluster.expect, "DEL", *deleted[start : start + BATCH]))
    cluster.await_writes(set_key(0))


began = time.monotonic()
with Filler() as nodes:
    try:
        drill(nodes)
    except BaseException:
        print(*[line[:250] for line in nodes.log().splitlines() if " info " not in line][-80:], sep="\n")
        raise
print("passed")
