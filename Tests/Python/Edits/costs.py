"""Measures a node's CPU time for reading a finished answer, and for ten times the appends. Cases take turns.

Usage: costs.py VENCEJO [ROUNDS]
"""

import http.client
import json
import socket
import statistics
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from ..harness.cluster import API_KEY, Cluster

ROUNDS = int(sys.argv[2]) if sys.argv[2:] else 5
PIECE, APPENDS, READS = "word ", 2000, 500
NAMESPACE = '[[namespace]]\nprefix = "answer:"\neditable = true\nanonymous_subscribe = true'


def call(method: str, room: str, **fields: Any) -> Any:
    link.request("POST", f"/api/{method}", json.dumps({"channel": room, **fields}).encode(), {"X-API-Key": API_KEY})
    return json.load(link.getresponse())["result"]


def write(count: int, room: str = "answer:long") -> None:
    offset = call("publish", room, data="")["offset"]
    for _ in range(count):
        call("message_append", room, offset=offset, data=PIECE)


def read(room: str, folded: bool) -> None:
    for _ in range(READS):
        assert call("history", room, limit=1, folded=folded)["publications"][0]["data"] == PIECE * APPENDS


def subscribe(query: str) -> None:
    for _ in range(READS):
        with socket.create_connection((node.host, 8000), timeout=60) as page:
            page.sendall(f"GET /sse?{query} HTTP/1.0\r\n\r\n".encode())
            assert any((PIECE * APPENDS).encode() in line for line in page.makefile("rb"))


def milliseconds(work: Callable[[], None]) -> float:
    def used() -> int:
        threads = Path(f"/proc/{node.nodes[0].pid}").glob("task/*/schedstat")
        return sum(int(path.read_text().split()[0]) for path in threads)

    before = used()
    work()
    return (used() - before) / 1e6


def compare(name: str, base: Callable[[], None], other: Callable[[], None], goal: int) -> None:
    pairs = [(milliseconds(base), milliseconds(other)) for _ in range(ROUNDS)]
    ratios = sorted(second / first for first, second in pairs)
    first, second = map(statistics.median, zip(*pairs))
    print(
        f"{name}: {first:.0f} and {second:.0f} ms, ratio {statistics.median(ratios):.2f}"
        f" ({ratios[0]:.2f} to {ratios[-1]:.2f}), goal {goal}"
    )


with Cluster() as node:
    # A node that polls would count its waiting as work.
    node.serve(NAMESPACE, auth_api_key=API_KEY, cluster_busy_polling="false")
    link = http.client.HTTPConnection(node.host, 8000, timeout=60)
    write(APPENDS, "answer:1")
    call("publish", "plain", data=PIECE * APPENDS)
    reads = f"{READS} reads of a message and of an answer"
    compare(f"{reads}, by history", partial(read, "plain", False), partial(read, "answer:1", True), 2)
    queries = "room=plain&last_event_id=0", "room=answer:1&folded=true"
    compare(f"{reads}, by /sse", *(partial(subscribe, query) for query in queries), 2)
    compare(f"{APPENDS} and {10 * APPENDS} appends", partial(write, APPENDS), partial(write, 10 * APPENDS), 10)
