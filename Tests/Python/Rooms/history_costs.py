"""Measures what a node reads from its disk for histories, and what it writes for publishes.

Usage: history_costs.py VENCEJO pages [MEGABYTES]   pages of a quiet room beside a busy one, also after restarts
       history_costs.py VENCEJO crowd [ROOMS]       the last 20 messages of many rooms at once, after a restart
       history_costs.py VENCEJO rollback EARLIER N  a release of feature level N and this one take turns on a directory
       history_costs.py VENCEJO writes [MESSAGES]   prints the bytes written for small messages to 1,000 rooms
"""

import base64
import json
import os
import random
import socket
import sys
import time
from pathlib import Path

from ..harness.cluster import PROGRAM, Cluster
from ..harness.processes import free_ports
from ..harness.waiting import until

KEY = "history-costs-0123456789abcdef"
LARGE = 30_000
# A block ends with the entry that fills its 64 KiB.
BLOCK = (64 << 10) + LARGE + 200
SLACK = 256 << 10


class Meter(Cluster):
    """One node, and what it reads and writes."""

    def __init__(self):
        super().__init__(host="127.0.0.1")
        self.ports = dict(zip(["gateway", "resp", "mesh", "gossip", "admin"], free_ports(5)))

    def start(self, program=PROGRAM, cluster=""):
        self.kill()
        ports = "\n".join(f"{name}_port = {port}" for name, port in self.ports.items())
        (self.folder / "cluster.toml").write_text(f"""
            [cluster]
            name = "history"
            mode = "standalone"
            partitions = 1
            {cluster}
            [[node]]
            id = "n1"
            host = "127.0.0.1"
            data_dir = "{self.folder}/data"
            {ports}
            [auth]
            api_key = "{KEY}"
            [[namespace]]
            prefix = ""
            class = "guaranteed"
            anonymous_publish = true
            retention = {{ bytes = 0, count = 0 }}
            """)
        self.install(program)
        self.start_node(0)
        until(self.is_serving, self.recent_output, 200, 0.1)

    def is_serving(self):
        self.check_running()
        try:
            return "result" in answer(self.ask("history", channel="none", limit=0))
        except (OSError, ValueError):
            return False

    def ask(self, method, **fields):
        body = json.dumps(fields)
        link = socket.create_connection(("127.0.0.1", self.ports["gateway"]), timeout=300)
        head = f"POST /api/{method} HTTP/1.1\r\nHost: node\r\nX-API-Key: {KEY}\r\nConnection: close\r\n"
        link.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        return link

    def publish(self, messages, window=1):
        with socket.create_connection(("127.0.0.1", self.ports["resp"]), timeout=300) as link:
            replies = link.makefile("rb")
            for start in range(0, len(messages), window):
                part = [(room, json.dumps(data)) for room, data in messages[start : start + window]]
                commands = (f"*3\r\n$7\r\nPUBLISH\r\n${len(r)}\r\n{r}\r\n${len(d)}\r\n{d}\r\n" for r, d in part)
                link.sendall("".join(commands).encode())
                assert all(replies.readline().startswith(b":") for _ in part), "a publish has failed"

    def figure(self, name):
        lines = Path(f"/proc/{self.nodes[0].pid}/io").read_text().splitlines()
        return int(dict(line.split(": ") for line in lines)[name])

    def settle(self):
        """Waits until the node has stopped flushing and indexing its log."""

        def is_quiet():
            before = self.figure("rchar") + self.figure("wchar")
            time.sleep(1)
            return self.figure("rchar") + self.figure("wchar") - before < 32 << 10

        until(is_quiet, "the node to stop using its disk", 200, 0.1)


def answer(link):
    with link:
        return json.loads(link.makefile("rb").read().partition(b"\r\n\r\n")[2])


def contents(reply):
    return [one["data"] for one in reply["result"]["publications"]] if "result" in reply else reply


def busy(size):
    return [("busy", base64.b64encode(os.urandom(LARGE * 3 // 4)).decode()) for _ in range(size // LARGE)]


def spread(node, numbers, megabytes):
    for number in numbers:
        node.publish([("quiet", number)] + busy(megabytes * 1_000_000 // len(numbers)))


def check_pages(node, count, when):
    """Reads a page in the middle first, because what joins up with the newest messages is cached."""
    node.settle()
    for name, fields, expected in [
        ("20 in the middle", {"limit": 20, "since": {"offset": 25}}, range(26, 46)),
        ("the last one", {"limit": 1, "reverse": True}, [count]),
        ("the last 20", {"limit": 20, "reverse": True}, range(count, count - 20, -1)),
    ]:
        before = node.figure("rchar")
        found = contents(answer(node.ask("history", channel="quiet", **fields)))
        read = node.figure("rchar") - before
        print(f"{when}, {name}: {read >> 10} KiB read")
        assert found == list(expected), found
        assert read <= len(expected) * BLOCK + SLACK or os.environ.get("ONLY_MEASURE"), "the read is too expensive"


def pages(node, megabytes="80"):
    node.start()
    spread(node, range(1, 61), int(megabytes))
    check_pages(node, 60, "running")
    node.start()
    node.settle()
    print(f"the restart has read {node.figure('rchar') >> 20} MiB")
    check_pages(node, 60, "restarted")


def crowd(node, count="600"):
    rooms = [f"chat:{number}" for number in range(int(count))]
    node.start()
    for number in range(20):
        node.publish([(room, number) for room in rooms], window=100)
        node.publish(busy(2_000_000), window=10)
    node.start()
    node.settle()
    random.shuffle(rooms)
    before, began = node.figure("rchar"), time.monotonic()
    links = [node.ask("history", channel=room, limit=20, reverse=True) for room in rooms]
    wrong = [found for link in links if (found := contents(answer(link))) != list(range(19, -1, -1))]
    read = node.figure("rchar") - before
    print(f"{len(wrong)} of {count} reads failed in {time.monotonic() - began:.1f} s; {read >> 20} MiB read")
    assert not wrong, wrong[0]


def rollback(node, earlier, level):
    pinned = f"highest_feature_level = {level}"
    node.start(earlier, pinned)
    spread(node, range(1, 61), 70)
    node.start(PROGRAM, pinned)
    check_pages(node, 60, "upgraded")
    spread(node, range(61, 81), 70)
    node.start(earlier, pinned)
    spread(node, range(81, 91), 10)
    node.start(PROGRAM)
    check_pages(node, 90, "upgraded again")
    node.start(PROGRAM)
    node.settle()
    print(f"the restart has read {node.figure('rchar') >> 20} MiB")
    assert node.figure("rchar") < 140 << 20, "the index was not saved"
    check_pages(node, 90, "restarted")


def writes(node, count="500000"):
    node.start()
    pick = random.Random(1)
    for _ in range(int(count) // 10_000):
        node.publish([(f"chat:{pick.randrange(1000)}", pick.randbytes(32).hex()) for _ in range(10_000)], window=20)
    node.settle()
    print(f"{node.figure('wchar') / int(count):.1f} bytes written per publish")


with Meter() as server:
    {"pages": pages, "crowd": crowd, "rollback": rollback, "writes": writes}[sys.argv[2]](server, *sys.argv[3:])
print("passed")
