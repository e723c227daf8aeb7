"""A standalone node on free loopback ports."""

import contextlib
import http.client
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

OPEN_ROOMS = 'prefix = "", anonymous_subscribe = true, anonymous_publish = true'


class Node(NamedTuple):
    port: int


def is_ready(admin_port: int) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", admin_port, timeout=5)) as connection:
        try:
            connection.request("GET", "/health/ready")
            return connection.getresponse().status == 200
        except OSError:
            return False


@contextlib.contextmanager
def local_node(program: str, settings: str) -> Iterator[Node]:
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2)]
        port, admin = (listener.getsockname()[1] for listener in listeners)
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("w+") as log:
        Path(directory, "cluster.toml").write_text(f"""
            cluster = {{ mode = "standalone", partitions = 4, threads = 1 }}
            {settings}
            [[node]]
            id = "a"
            host = "127.0.0.1"
            data_dir = "data"
            gateway_port = {port}
            admin_port = {admin}
            resp_port = 0
            """)
        process = subprocess.Popen([program, "serve", "--node", "a"], cwd=directory, stdout=log, stderr=log)
        try:
            deadline = time.monotonic() + 60
            while not is_ready(admin):
                if process.poll() is not None or time.monotonic() > deadline:
                    log.seek(0)
                    raise RuntimeError(f"the node did not start:\n{log.read()}")
                time.sleep(0.1)
            yield Node(port)
        finally:
            process.kill()
            process.wait()
