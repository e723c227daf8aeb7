"""Starts Redis, Vencejo, HAProxy and the application's workers, on loopback and in a temporary folder."""

import os
import secrets
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

HERE = Path(__file__).resolve().parent
# As in cluster.toml and haproxy.cfg.
WEB_PORT, REDIS_PORT, NODE_PORTS = 7100, 7110, {"n1": 7101, "n2": 7102, "n3": 7103}
WORKER_PORTS = [7141, 7142, 7143]
PATH = os.environ["PATH"] + ":/usr/sbin"


class SetupError(Exception):
    """The drill cannot run on this machine as it is."""


def require_programs() -> None:
    for name, advice in [
        ("redis-server", "run `sudo apt-get install redis-server`"),
        ("haproxy", "run `sudo apt-get install haproxy`"),
        ("vencejo", "see docs/getting-started/development.md"),
    ]:
        if not shutil.which(name, path=PATH):
            raise SetupError(f"{name} is not on your PATH: {advice}")


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Server:
    """A process that listens on a port, and can be killed and started again."""

    def __init__(self, command: list[str], port: int, folder: Path, environment: dict[str, str]) -> None:
        if listens(port):
            raise SetupError(f"port {port} is in use: stop the program that listens there")
        self.command, self.port, self.folder, self.environment = command, port, folder, environment
        self.log = folder / f"{port}.log"
        self.start()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, cwd=self.folder, env=self.environment, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Servers(ExitStack):
    """Leaving its `with` block ends all processes, and deletes their data."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="fastapi-example-")))
        self.password, self.api_key, self.token_secret = (secrets.token_hex(32) for _ in range(3))
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("VENCEJO_")}
        self.environment |= {"PATH": PATH, "no_proxy": "*"}
        self.running: list[Server] = []

    def start_redis(self) -> Server:
        options = ["--bind", "127.0.0.1", "--port", str(REDIS_PORT), "--appendonly", "yes"]
        redis = self._start(["redis-server", *options, "--requirepass", self.password], REDIS_PORT)
        self._await_ports()
        return redis

    def start_vencejo(self) -> Server:
        """Starts three nodes behind HAProxy, and returns one of them."""
        settings = {
            "VENCEJO_CONFIG": str(HERE / "cluster.toml"),
            "VENCEJO_CLUSTER_SECRET": secrets.token_hex(32),
            "VENCEJO_RESP_PASSWORD": self.password,
            "VENCEJO_AUTH_API_KEY": self.api_key,
            "VENCEJO_AUTH_TOKEN_SECRET": self.token_secret,
        }
        nodes = [self._start(["vencejo", "serve", "--node", name], port, settings) for name, port in NODE_PORTS.items()]
        self._await_ports()
        self._start(["haproxy", "-db", "-f", str(HERE / "haproxy.cfg")], REDIS_PORT)
        self._await_ports()
        return nodes[0]

    def start_workers(self, app: str, ports: list[int]) -> None:
        settings = {
            "REDIS_URL": f"redis://default:{self.password}@127.0.0.1:{REDIS_PORT}",
            "ROOMS_URL": f"http://127.0.0.1:{WEB_PORT}",
            "ROOMS_API_KEY": self.api_key,
            "ROOMS_TOKEN_SECRET": self.token_secret,
        }
        uvicorn = [sys.executable, "-m", "uvicorn", f"{app}:app", "--app-dir", str(HERE), "--no-access-log"]
        for port in ports:
            self._start([*uvicorn, "--port", str(port)], port, settings)
        self._await_ports()

    def _start(self, command: list[str], port: int, settings: dict[str, str] | None = None) -> Server:
        server = Server(command, port, self.folder, self.environment | (settings or {}))
        self.callback(server.kill)
        self.running.append(server)
        return server

    def _await_ports(self) -> None:
        deadline = time.monotonic() + 60
        while waiting := [server for server in self.running if not listens(server.port)]:
            for server in waiting:
                if server.process.poll() is not None or time.monotonic() > deadline:
                    raise SetupError(f"{server.command[0]} has not started:\n{server.log.read_text()[-2000:]}")
            time.sleep(0.05)
