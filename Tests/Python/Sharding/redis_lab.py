"""Redis servers and nodes in Redis mode, as child processes on the loopback interface."""

import asyncio
import json
import os
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import redis

from ..harness.cluster import Cluster
from ..harness.processes import TIED, halt, spawn
from ..harness.waiting import until_async

# The rules of docs/redis/redis-mode.md.
ACL = (
    "vencejo on >secret ~chat_system:* &chat_system* &chat_system:* +@pubsub +@stream +@connection +@transaction "
    "+set +mget +pexpire +pttl +scan +wait +role +info +config|get +cluster|slots +cluster|info +cluster|nodes"
)
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("VENCEJO_")}


def low_ports() -> Iterator[int]:
    """Free ports below those of outgoing connections, which could take the port of a server that is down."""
    for port in range(7000 + os.getpid() % 40 * 100, 12000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        yield port


PORTS = low_ports()


async def until(condition: Callable[[], object], what: str) -> None:
    """The condition may block, so it runs in a thread."""
    await until_async(lambda: asyncio.to_thread(condition), what, pause=0.1, ignoring=[redis.RedisError, OSError])


def launch(arguments: list[str], log: Path) -> subprocess.Popen[bytes]:
    return spawn([*TIED, *arguments], log, env=ENVIRONMENT)


class Server:
    def __init__(self, program: str, root: Path, clustered: bool) -> None:
        self.port, self.bus = next(PORTS), next(PORTS)
        self.address = f"127.0.0.1:{self.port}"
        self.directory = root / f"redis-{self.port}"
        self.directory.mkdir()
        options = f"--port {self.port} --bind 127.0.0.1 --repl-diskless-sync-delay 0 --user {ACL}"
        if clustered:
            options += f" --cluster-enabled yes --cluster-port {self.bus} --cluster-node-timeout 3000"
            options += " --cluster-allow-replica-migration no"
        self.arguments = [program, "--dir", str(self.directory), "--save", "", *options.split()]
        self.start()

    def start(self) -> None:
        self.process = launch(self.arguments, self.directory / "redis.log")

    def kill(self) -> None:
        halt(self.process)

    def __call__(self, *words: str | int) -> Any:
        connection = redis.Connection(host="127.0.0.1", port=self.port, decode_responses=True, protocol=2)
        try:
            connection.send_command(*words)
            return connection.read_response()
        finally:
            connection.disconnect()


class RedisCluster:
    def __init__(self, program: str, root: Path) -> None:
        self.program, self.root = program, root
        self.servers: list[Server] = []

    async def add_shard(self, *slots: int) -> tuple[Server, Server]:
        """Adds a master, with a range of slots if one is given, and its replica."""
        master, replica = (Server(self.program, self.root, clustered=True) for _ in range(2))
        await until(lambda: master("PING") and replica("PING"), "Redis starts")
        if slots:
            master("CLUSTER", "ADDSLOTSRANGE", *slots)
        for server in (master, replica):
            for other in self.servers:
                server("CLUSTER", "MEET", "127.0.0.1", other.port, other.bus)
            self.servers.append(server)
        await until(lambda: replica("CLUSTER", "REPLICATE", master("CLUSTER", "MYID")), "the replica meets its master")
        return master, replica

    async def settle(self) -> None:
        def is_ready(server: Server) -> bool:
            nodes = server("CLUSTER", "NODES")
            is_complete = nodes.count("slave") >= len(self.servers) // 2 and "fail" not in nodes
            is_synced = "master_link_status:down" not in server("INFO", "replication")
            return is_complete and is_synced and "cluster_state:ok" in server("CLUSTER", "INFO")

        await until(lambda: all(map(is_ready, self.servers)), "the cluster is complete")

    def owner(self, slot: int) -> Server:
        port = next(row[2][1] for row in self.servers[0]("CLUSTER", "SLOTS") if row[0] <= slot <= row[1])
        return next(server for server in self.servers if server.port == port)


class Nodes(Cluster):
    """Two nodes in Redis mode, in a folder of their own below `root`."""

    def __init__(self, program: str, root: Path, topology: str, servers: list[Server], extra: str = "") -> None:
        self.gateways = [next(PORTS), next(PORTS)]
        folder = root / f"nodes-{self.gateways[0]}"
        folder.mkdir()
        super().__init__(os.path.abspath(program), "127.0.0.1", folder)
        self.wrapper, self.has_own_logs, self.file = TIED, True, folder / "cluster.toml"
        text = f"""
            cluster = {{ backplane = "redis", threads = 1, replication_factor = 1, secret = "{"s" * 32}" }}
            [redis]
            url = "redis://vencejo:secret@{servers[0].address}"
            topology = "{topology}"
            servers = {json.dumps([server.address for server in servers[1:]])}
            retry_max = "500ms"
            {extra}
        """
        for prefix, kind in (("", "guaranteed"), ("best:", "best_effort"), ("ws_broadcast", "best_effort")):
            text += f'[[namespace]]\nprefix = "{prefix}"\nclass = "{kind}"\npublish_rate = 0\n'
            text += "anonymous_subscribe = true\nanonymous_publish = true\n"
        for index, gateway in enumerate(self.gateways):
            text += f'[[node]]\nid = "n{index}"\nhost = "127.0.0.1"\ndata_dir = "{root}/{gateway}"\n'
            text += f"gateway_port = {gateway}\nresp_port = 0\n"
            text += "".join(f"{kind}_port = {next(PORTS)}\n" for kind in ("admin", "mesh", "gossip"))
        self.file.write_text(text)
        for name in "n0", "n1":
            self.start_node(name, "--config", self.file)

    def command(self, *words: str) -> subprocess.CompletedProcess[str]:
        arguments = [self.program, *words, "--config", str(self.file)]
        return subprocess.run(arguments, capture_output=True, text=True, env=ENVIRONMENT, timeout=60, check=False)

    async def report(self, code: int, text: str = "") -> None:
        """Waits until `vencejo status` exits with `code` and prints `text`."""
        wanted = f"status {code}: {text}"
        await until(lambda: (s := self.command("status")).returncode == code and text in s.stdout, wanted)
