"""Runs nodes with the shipped cluster.toml. Each cluster has a loopback address of its own, and the usual ports."""

import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import traceback
import urllib.request
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from socketserver import BaseServer
from typing import Any

from .checkout import ROOT
from .clients import call_api
from .processes import running
from .waiting import until

PROGRAM = os.path.abspath(sys.argv[1])
API_KEY, SECRET = "an-api-key-of-the-tests-only", "a-token-secret-of-the-tests-only-0123456789"
os.environ["no_proxy"] = "*"


class Cluster(ExitStack):
    """A scratch folder with nodes and other processes. Leaving its `with` block ends them, and removes it."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.host = "127." + ".".join(str(random.randrange(1, 255)) for _ in range(3))
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("VENCEJO_")}
        self.environment["PATH"] = f"{self.folder}:{os.environ['PATH']}"
        self.nodes, self.base = {}, ROOT / "cluster.toml"
        (self.folder / "vencejo").symlink_to(PROGRAM)

    def localize(self, text: str) -> str:
        """Points the loopback addresses in a text at this cluster."""
        return re.sub(r"localhost|127\.0\.0\.1", self.host, text).replace("redis-cli", f"redis-cli -h {self.host}")

    def initialize(self) -> None:
        """Replaces the shipped file with that of `vencejo init`, for its first node alone and with optional TLS."""
        files, hosts = self.folder / "vencejo-cluster/n1", ["a.invalid", "b.invalid", "c.invalid"]
        self.run("vencejo", "init", *hosts, "--config-dir", files, "--data-dir", self.folder / "data")
        self.base = files / "cluster.toml"
        text = re.sub(r'\[\[node]]\nid = "n[23]"\n(.+\n)+', "", self.base.read_text())
        self.base.write_text(text.replace(hosts[0], "localhost"))
        self.environment.update(line.split("=", 1) for line in (files / "secrets.env").read_text().split())
        self.environment.update(VENCEJO_TLS_REQUIRED="false", VENCEJO_ADMIN_TLS="false")

    def remove_demo_rooms(self) -> None:
        """Does what the shipped file asks for in production."""
        text = re.sub(r'\[\[namespace]]\nprefix = "demo:"\n(.+\n)+', "", self.base.read_text())
        self.base = self.folder / "base.toml"
        self.base.write_text(text)

    def configure(self, *additions: str) -> None:
        """Adds TOML to the file as a reader would: a table that the file has already gets the new keys."""
        text = self.base.read_text()
        for table in re.split(r"(?m)^(?=\[)", "\n".join(additions)):
            header = table.partition("\n")[0] + "\n"
            is_known = re.fullmatch(r"\[\w+\]\n", header) and "\n" + header in text
            text = text.replace("\n" + header, f"\n{table}\n", 1) if is_known else f"{text}\n{table}"
        (self.folder / "cluster.toml").write_text(self.localize(text))

    def serve(self, *additions: str, nodes: int = 1, **settings: object) -> None:
        """Starts a standalone node or all three. Settings are named as in `auth_api_key="…"`."""
        self.configure(*additions)
        small = {"cluster_threads": 1, "cluster_partitions": 2, "log_min_free_disk": 0, "admin_host": self.host}
        settings = {"cluster_mode": "standalone" if nodes == 1 else "cluster", **small, **settings}
        self.environment.update({"VENCEJO_" + name.upper(): str(value) for name, value in settings.items()})
        for index in range(nodes):
            self.start_node(index)
        for index in range(nodes):
            self.await_ready(index)

    def start_node(self, index: int) -> None:
        self.nodes[index] = self.spawn(PROGRAM, "serve", "--node", f"n{index + 1}")

    def await_ready(self, index: int) -> None:
        self.await_url(f"http://localhost:{9000 + 10 * index}/health/ready", self.nodes[index])

    def restart_node(self, index: int) -> None:
        """Starts a node that has exited, and waits until it is ready."""
        self.start_node(index)
        self.await_ready(index)

    def spawn(self, *command: str | Path, log: str = "log", **options: Any) -> subprocess.Popen:
        """Starts a process in the folder, with the nodes' environment. It is killed at the end."""
        options = {"cwd": self.folder, "env": self.environment} | options
        return self.enter_context(running(command, self.folder / log, **options))

    def log(self) -> str:
        """What the spawned processes have printed."""
        path = self.folder / "log"
        return path.read_text(errors="replace") if path.exists() else ""

    def await_url(self, url: str, process: subprocess.Popen, seconds: float = 60) -> bytes:
        """Returns the first successful answer, which may be empty. Fails at once if the process exits."""

        def describe() -> str:
            return f"an answer from {url}:\n{self.log()[-2000:]}"

        def answers() -> list[bytes]:
            assert process.poll() is None, f"the process has exited before {describe()}"
            return [urllib.request.urlopen(self.localize(url), timeout=5).read()]

        return until(answers, describe, seconds, pause=0.02, ignoring=[OSError])[0]

    def call_api(self, method: str, **parameters: Any) -> Any:
        """The first node's reply to a call of the HTTP API."""
        return call_api(f"{self.host}:8000", method, parameters, {"X-API-Key": API_KEY})

    def websocket(self, path: str = "/connection/websocket", node: int = 0, **options: Any) -> Any:
        """A connection of the `websockets` library, which only the callers of this need. It is closed at the end."""
        from websockets.sync.client import connect

        return self.enter_context(connect(f"ws://{self.host}:{8000 + 10 * node}{path}", **options))

    def run_backend(self, server: BaseServer) -> None:
        """Lets the server answer requests until the end."""
        self.enter_context(server)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.callback(server.shutdown)

    def run(self, *command: str | Path, check: bool = True, timeout: float = 90) -> str:
        """Returns the command's output, followed by its errors."""
        done = subprocess.run(
            command, cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=timeout, check=False
        )
        assert done.returncode == 0 or not check, f"{command}:\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr


class SkippedError(Exception):
    """Something that a test needs is not installed."""


def main(tests: Mapping[str, tuple[Callable, Callable[[], Cluster]]]) -> None:
    """Runs the tests that the command line names, or all. Each is a function and a factory for its Cluster."""

    def passes(name: str) -> bool:
        function, make = tests[name]
        try:
            with make() as cluster:
                function(cluster)
            print("passed", name)
        except SkippedError as reason:
            print("skipped", name, reason)
        except Exception:
            print("FAILED", name, traceback.format_exc())
            return False
        return True

    with ThreadPoolExecutor(3) as pool:
        results = list(pool.map(passes, sys.argv[2:] or tests))
    sys.exit(not all(results))
