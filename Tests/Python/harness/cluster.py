"""The class that runs nodes for the drills, and `main`, which gives each drill a cluster of its own."""

import json
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import traceback
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from socketserver import BaseServer
from typing import Any

from .checkout import ROOT
from .clients import call_api
from .processes import TIED, halt, running
from .waiting import until

PROGRAM = os.path.abspath(sys.argv[1]) if sys.argv[1:] else ""
API_KEY, SECRET = "an-api-key-of-the-tests-only", "a-token-secret-of-the-tests-only-0123456789"
PORTS = {"gateway": 8000, "admin": 9000, "mesh": 7946, "resp": 6379, "region": 7950}
os.environ["no_proxy"] = "*"


def port(base: int, index: int) -> int:
    """A node's port, given that of the first node."""
    return base + 10 * index


def node_name(node: int | str) -> str:
    return node if isinstance(node, str) else f"n{node + 1}"


class Cluster(ExitStack):
    """A scratch folder with nodes and other processes. Leaving its `with` block ends them, and removes it.

    It has a loopback address of its own, so clusters can run side by side on the usual ports. `serve` starts nodes
    with the shipped cluster.toml. For any other file, call `write_settings` and `start_node`.
    """

    def __init__(self, program: str = PROGRAM, host: str | None = None, folder: Path | None = None) -> None:
        """A folder that is given is not removed."""
        assert program, "the first argument must be the path of vencejo"
        super().__init__()
        self.folder = folder or Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.host = host or "127." + ".".join(str(random.randrange(1, 255)) for _ in range(3))
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("VENCEJO_")}
        self.environment["PATH"] = f"{self.folder}:{os.environ['PATH']}"
        self.nodes, self.base = {}, ROOT / "cluster.toml"
        # A command that nodes run under, such as prlimit.
        self.wrapper: Sequence[str] = ()
        # Whether a node writes to NAME.log instead of the shared log.
        self.has_own_logs = False
        # How many seconds a node may take to answer.
        self.patience: float = 60
        self.install(program)

    def install(self, program: str) -> None:
        """Chooses the program for commands, and for the nodes that start from now on."""
        self.program = program
        (self.folder / "vencejo").unlink(missing_ok=True)
        (self.folder / "vencejo").symlink_to(program)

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

    def write_settings(
        self, settings: Mapping[str, Any], nodes: Mapping[int, Mapping], tables: str = "", file: str = "cluster.toml"
    ) -> None:
        """Writes a file from scratch. `nodes` has, for each index, the keys that differ from the usual ones."""
        lines = [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
        for index, changes in nodes.items():
            node = {"id": node_name(index), "host": self.host, "data_dir": f"data/{node_name(index)}"}
            node |= {f"{name}_port": port(base, index) for name, base in PORTS.items()} | dict(changes)
            lines += ["[[node]]", *(f"{name} = {json.dumps(value)}" for name, value in node.items())]
        (self.folder / file).write_text("\n".join([*lines, tables]))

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

    def start_node(self, node: int | str, *options: str | Path, **variables: str) -> subprocess.Popen:
        """Starts the node with this index or name, and does not wait for it. `nodes` keeps it under the same key."""
        name = node_name(node)
        command = [*self.wrapper, self.program, "serve", "--node", name, *options]
        log = f"{name}.log" if self.has_own_logs else "log"
        self.nodes[node] = self.spawn(*command, log=log, env=self.environment | variables)
        return self.nodes[node]

    def stop_node(self, index: int, seconds: float = 60) -> int:
        """Asks a node to stop, and returns its exit status."""
        self.nodes[index].terminate()
        return self.nodes[index].wait(seconds)

    def signal(self, number: int) -> None:
        for node in self.nodes.values():
            node.send_signal(number)

    def kill(self, erase: bool = False) -> None:
        for node in self.nodes.values():
            halt(node)
        if erase:
            self.run("rm", "-r", "data")

    def check_running(self) -> None:
        for key, node in self.nodes.items():
            assert node.poll() is None, f"{node_name(key)} has exited:\n{self.recent_output()}"

    def await_ready(self, index: int) -> None:
        self.await_url(f"http://localhost:{port(9000, index)}/health/ready", self.nodes[index])

    def await_status(self) -> None:
        """Waits until `vencejo status` exits with 0, as the manual asks before the next change."""

        def is_healthy() -> bool:
            self.check_running()
            return self.launch("status", "vencejo", "status").wait(self.patience) == 0

        def describe() -> str:
            return "a good status:\n" + self.run("vencejo", "status", check=False)

        until(is_healthy, describe, 2 * self.patience, pause=0.5)

    def restart_node(self, index: int) -> None:
        """Starts a node that has exited, and waits until it is ready."""
        self.start_node(index)
        self.await_ready(index)

    def spawn(self, *command: str | Path, log: str = "log", **options: Any) -> subprocess.Popen:
        """Starts a process in the folder, with the nodes' environment. It is killed at the end."""
        options = {"cwd": self.folder, "env": self.environment} | options
        return self.enter_context(running(command, self.folder / log, **options))

    def launch(self, name: str, *command: str | Path, **options: Any) -> subprocess.Popen:
        """Spawns a process that writes to NAME.log and cannot outlive the calling thread."""
        return self.spawn(*TIED, *command, log=f"{name}.log", **options)

    def last_lines(self, name: str, count: int) -> list[str]:
        return (self.folder / f"{name}.log").read_text(errors="replace").strip().splitlines()[-count:]

    def recent_output(self) -> str:
        """The end of what the nodes have printed, for the message of a failure."""
        if not self.has_own_logs:
            return self.log()[-3000:]
        return "\n".join(f"{name}: {line}" for name in map(node_name, self.nodes) for line in self.last_lines(name, 8))

    def log(self) -> str:
        """What the spawned processes have printed."""
        path = self.folder / "log"
        return path.read_text(errors="replace") if path.exists() else ""

    def await_url(self, url: str, process: subprocess.Popen, seconds: float | None = None) -> bytes:
        """Returns the first successful answer, which may be empty. Fails at once if the process exits."""

        def describe() -> str:
            return f"an answer from {url}:\n{self.recent_output()}"

        def answers() -> list[bytes]:
            assert process.poll() is None, f"the process has exited before {describe()}"
            return [urllib.request.urlopen(self.localize(url), timeout=5).read()]

        return until(answers, describe, seconds or self.patience, pause=0.02, ignoring=[OSError])[0]

    def call_api(self, method: str, **parameters: Any) -> Any:
        """The first node's reply to a call of the HTTP API."""
        return call_api(f"{self.host}:8000", method, parameters, {"X-API-Key": API_KEY})

    def websocket(self, path: str = "/connection/websocket", node: int = 0, **options: Any) -> Any:
        """A connection of the `websockets` library, which only the callers of this need. It is closed at the end."""
        from websockets.sync.client import connect

        return self.enter_context(connect(f"ws://{self.host}:{port(8000, node)}{path}", **options))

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
