"""Measures what each security control adds to a stored message, in alternating rounds, and reports as bench does.

One client publishes batches to a room and reads them back. It may limit the rate, so compare the node's CPU time.
"""

import argparse
import contextlib
import json
import os
import platform
import secrets
import socket
import ssl
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from local_node import OPEN_ROOMS, Node, local_node

BATCH = 32


class Client:
    def __init__(self, port: int, certificate: str | None, token: str):
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if certificate:
            context = ssl.create_default_context(cafile=certificate)
            self._socket = context.wrap_socket(self._socket, server_hostname="localhost")
        self._input = self._socket.makefile("rb")
        self._socket.sendall(
            b"GET /connection/websocket HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
        )
        if b" 101 " not in (status := self._input.readline()):
            raise RuntimeError(f"the upgrade was refused: {status!r}")
        while self._input.readline().strip():
            pass
        self.exchange(frame({"id": 1, "connect": {"token": token}}), 1)
        self.exchange(frame({"id": 2, "subscribe": {"channel": "costs"}}), 1)

    def exchange(self, frames: bytes, replies: int) -> None:
        self._socket.sendall(frames)
        while replies > 0:
            kind, length = self._input.read(2)
            if length >= 126:
                length = int.from_bytes(self._input.read(2 if length == 126 else 8), "big")
            payload = self._input.read(length)
            if kind != 0x81 or b'"error"' in payload:
                raise RuntimeError(f"the node answered {payload[:200]!r}")
            if payload == b"{}":
                self._socket.sendall(frame({}))
            else:
                replies -= len(payload.splitlines())

    def close(self) -> None:
        self._input.close()
        self._socket.close()


def frame(command: dict) -> bytes:
    text = json.dumps(command).encode()
    length = bytes([0x80 | len(text)]) if len(text) < 126 else b"\xfe" + len(text).to_bytes(2, "big")
    return b"\x81" + length + bytes(4) + text


def configurations(certificate: str, key: str) -> dict[str, str]:
    def rooms(rules: str = OPEN_ROOMS) -> str:
        return f'namespace = [{{ {rules}, class = "retained" }}]\n'

    return {
        "none": rooms(),
        "TLS": rooms() + f'tls = {{ certificates = ["{certificate}"], keys = ["{key}"] }}',
        "tokens": rooms('prefix = ""') + f'auth.token_secret = "{secrets.token_hex(24)}"',
        "rate limits": rooms(f"{OPEN_ROOMS}, publish_rate = 1000000, publish_burst = 1000000")
        + "limits.publishes_per_address = 1000000",
        "audit": rooms() + 'admin.audit_log = "audit.log"',
    }


def play_round(node: Node, client: Client, seconds: float) -> tuple[float, list[float]]:
    """Returns the node's CPU microseconds per message, and the milliseconds that each batch took."""
    batch = b"".join(frame({"id": 3 + n, "publish": {"channel": "costs", "data": "x" * 128}}) for n in range(BATCH))
    client.exchange(batch, 2 * BATCH)  # warms up
    before, end, times = node.cpu_seconds(), time.monotonic() + seconds, []
    while (start := time.monotonic()) < end or not times:
        client.exchange(batch, 2 * BATCH)
        times.append((time.monotonic() - start) * 1000)
    # The audit log is written later.
    time.sleep(0.3)
    return (node.cpu_seconds() - before) * 1e6 / BATCH / len(times), times


def measure(vencejo: str, count: int, seconds: float) -> dict[str, list]:
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        certificate, key = f"{folder}/node.crt", f"{folder}/node.key"
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=localhost"
        subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
        settings = configurations(certificate, key)
        nodes = {name: stack.enter_context(local_node(vencejo, text)) for name, text in settings.items()}
        token = subprocess.check_output([vencejo, "token", "--user", "ann"], cwd=nodes["tokens"].directory).decode()
        rounds = {name: [] for name in nodes}
        for name, node in list(nodes.items()) * count:
            client = Client(node.port, certificate if name == "TLS" else None, token.strip() * (name == "tokens"))
            with contextlib.closing(client):
                rounds[name].append(play_round(node, client, seconds))
        if not any(b'"publish"' in log.read_bytes() for log in nodes["audit"].directory.rglob("audit.log.rooms*")):
            raise RuntimeError("the audit log has recorded no publish")
        return rounds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name, kind in (("vencejo", os.path.abspath), ("json", Path), ("rounds", int), ("seconds", float)):
        parser.add_argument(f"--{name}", type=kind, required=True)
    options = parser.parse_args()
    lines, rows = [], []
    for name, rounds in measure(options.vencejo, options.rounds, options.seconds).items():
        cpu = statistics.median(cost for cost, _ in rounds)
        times = sorted(each for _, batches in rounds for each in batches)
        rate, p95 = BATCH * 1000 / statistics.mean(times), times[int(0.95 * len(times))]
        latency = {"count": len(times), "p95": p95}
        lines.append({"scenario": name, "target": "vencejo", "cpuMicroseconds": cpu, "rate": rate, "latency": latency})
        rows.append([name, f"{rate:.0f}", f"{p95:.2f}", f"{cpu:.2f}", f"{cpu / lines[0]['cpuMicroseconds']:.2f}"])
    columns = ["control", "messages/s", "p95 ms", "CPU us", "CPU on / off"]
    for row in (columns, *rows):
        print("".join(cell.rjust(14) for cell in row))
    report = {
        "machine": f"{os.cpu_count()} x {platform.machine()}, Linux {platform.release()}",
        "measurements": lines,
        "details": [{"title": "Cost", "columns": columns, "rows": rows}],
        "breaches": [],
    }
    options.json.write_text(json.dumps(report, indent=2) + "\n")


if __name__ == "__main__":
    main()
