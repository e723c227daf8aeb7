"""Upgrades a cluster from 0.6.0 node by node as the changelog says, while a user and a Redis backend keep working.

Usage: VENCEJO_PREVIOUS=PROGRAM_OF_0.6.0 changed_defaults.py VENCEJO [init] [chart] [newcomer]
"""

import itertools
import json
import os
import re
import secrets
import ssl
import subprocess
import textwrap
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import jwt
import redis
from websockets.sync.client import connect

from ..harness.checkout import DEPLOY
from ..harness.clients import exchange
from ..harness.cluster import PROGRAM, Cluster, SkippedError, main
from ..harness.waiting import until

NODES = range(3)
PORTS = {"gateway": 8000, "resp": 6379, "mesh": 7946, "admin": 9000}
SMALL = {"VENCEJO_CLUSTER_PARTITIONS": "4", "VENCEJO_CLUSTER_THREADS": "1", "VENCEJO_CLUSTER_BUSY_POLLING": "false"}
SMALL |= {"VENCEJO_LOG_WAL_FILE_SIZE": "4MiB", "VENCEJO_LOG_MIN_FREE_DISK": "0", "VENCEJO_DRAIN_DELAY": "0s"}
SMALL |= {"VENCEJO_LIMITS_HISTORY_PAGE": "10000"}
# The default of the value `config` in the chart of 0.6.0.
EARLIER_CHART = '[[namespace]]\nprefix = ""\nanonymous_subscribe = false\nanonymous_publish = false\n'
TRUSTING = ssl._create_unverified_context()


def previous():
    for program in filter(None, os.environ.get("VENCEJO_PREVIOUS", "").split(":")):
        if subprocess.check_output([program, "--version"], text=True).strip() == "0.6.0":
            return program
    raise SkippedError("VENCEJO_PREVIOUS does not name version 0.6.0")


def port(kind, node):
    return PORTS[kind] + 10 * node


class Upgrade(Cluster):
    """Three nodes with a file each, behind a balancer that takes a node out before it stops."""

    def __init__(self):
        super().__init__()
        self.tls, self.claims, self.has_rpc = False, {}, False
        self.serving, self.balancer = set(), threading.Lock()
        self.rounds, self.published = 0, {"chat": [], "jobs": []}
        self.environment |= SMALL | {"VENCEJO_ADMIN_HOST": self.host}
        for node in NODES:
            table = f"VENCEJO_NODE_{node}_"
            self.environment |= {table + "ID": f"n{node + 1}", table + "HOST": self.host}
            self.environment |= {table + "DATA_DIR": f"data/n{node + 1}"}
            self.environment |= {f"{table}{kind.upper()}_PORT": str(port(kind, node)) for kind in PORTS}

    def file(self, node):
        return self.folder / f"n{node + 1}.toml"

    def ask(self, kind, node, path, body=None, headers=None):
        address = self.host, port(kind, node)
        link = HTTPSConnection(*address, timeout=30, context=TRUSTING) if self.tls else HTTPConnection(*address, 30)
        return exchange(link, path, body, headers)

    def status(self, node):
        password = {"Authorization": "Bearer " + self.environment["VENCEJO_ADMIN_PASSWORD"]}
        return json.loads(self.ask("admin", node, "/status", headers=password)[1])

    def start(self, program, nodes):
        self.install(program)
        for node in nodes:
            self.start_node(node, "--config", self.file(node))

        def is_healthy():
            self.check_running()
            checks = itertools.product(NODES, ["/health/ready", "/health/cluster"])
            return all(self.ask("admin", node, path)[0] == 200 for node, path in checks)

        until(is_healthy, lambda: f"a healthy cluster:\n{self.log()[-3000:]}", 120, 0.2, [OSError, HTTPException])
        with self.balancer:
            self.serving |= set(nodes)

    def stop(self, node):
        with self.balancer:
            self.serving.remove(node)
        assert self.stop_node(node, 90) == 0

    def replace(self, node, program):
        self.stop(node)
        self.start(program, [node])
        self.await_rounds()

    def await_rounds(self):
        wanted = self.rounds + 2 * len(NODES)
        until(lambda: self.rounds >= wanted or self.clients.done() and not self.clients.result(), "the clients", 120)

    def use(self, node):
        """A user joins a room and publishes. A Redis backend publishes to another one, which has no subscriber."""
        token = jwt.encode({"sub": "ann"} | self.claims, self.environment["VENCEJO_AUTH_TOKEN_SECRET"])
        url = f"{'wss' if self.tls else 'ws'}://{self.host}:{port('gateway', node)}/connection/websocket"
        commands = [{"connect": {"token": token}}, {"subscribe": {"channel": "chat"}}]
        commands += [] if self.claims else [{"publish": {"channel": "chat", "data": self.rounds}}]
        commands += [{"rpc": {"method": "ping", "data": {}}}] if self.has_rpc else []
        with connect(url, ssl=TRUSTING if self.tls else None, open_timeout=30) as link:
            replies = (json.loads(line) for frame in iter(lambda: link.recv(60), None) for line in frame.splitlines())
            for number, command in enumerate(commands, 1):
                link.send(json.dumps({"id": number} | command))
                reply = next(reply for reply in replies if reply.get("id") == number)
                assert "error" not in reply, (node, command, reply)
                if "publish" in command:
                    self.published["chat"].append(self.rounds)
        options = {"password": self.environment["VENCEJO_RESP_PASSWORD"], "ssl": self.tls, "ssl_cert_reqs": "none"}
        with redis.Redis(self.host, port("resp", node), socket_timeout=60, **options) as backend:
            backend.publish("jobs", self.rounds)
        self.published["jobs"].append(self.rounds)

    @contextmanager
    def traffic(self):
        done = threading.Event()

        def work():
            while not done.is_set():
                with self.balancer:
                    self.use(sorted(self.serving)[self.rounds % len(self.serving)])
                self.rounds += 1
                time.sleep(0.05)

        with ThreadPoolExecutor(1) as pool:
            self.clients = pool.submit(work)
            try:
                self.await_rounds()
                yield
                until(lambda: all(self.status(node)["featureLevel"] == 7 for node in NODES), "feature level 7", 120)
                self.await_rounds()
            finally:
                done.set()
            self.clients.result()
        key = {"X-API-Key": self.environment["VENCEJO_AUTH_API_KEY"]}
        for room, numbers in self.published.items():
            history = json.loads(self.ask("gateway", 0, "/api/history", {"channel": room, "limit": -1}, key)[1])
            assert [each["data"] for each in history["result"].get("publications", [])] == numbers, room
        print(f"{self.rounds} rounds of both clients, none refused")


def init(cluster):
    """The files that `vencejo init` wrote rely on no changed default."""
    earlier, hosts = previous(), ["a.invalid", "b.invalid", "c.invalid"]
    cluster.run(earlier, "init", *hosts, "--to", "made")
    lines = (cluster.folder / "made/n1/secrets.env").read_text().split()
    cluster.environment |= dict(line.split("=", 1) for line in lines)
    cluster.tls, cluster.claims = True, {"caps": [{"channels": ["chat"], "allow": ["sub"]}]}
    for node in NODES:
        folder = cluster.folder / f"made/n{node + 1}"
        cluster.file(node).write_text((folder / "cluster.toml").read_text().replace("/etc/vencejo", str(folder)))
    cluster.start(earlier, NODES)
    with cluster.traffic():
        assert "0.7.0" not in cluster.run(PROGRAM, "config", "check", "--config", cluster.file(0))
        for node in NODES:
            cluster.replace(node, PROGRAM)


def rpc_backend(cluster):
    """Returns the keys that the backend receives."""
    keys = set()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            keys.add(self.headers["X-API-Key"])
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(b'{"result": {"data": {}}}')

    cluster.run_backend(ThreadingHTTPServer((cluster.host, 7000), Handler))
    cluster.environment["VENCEJO_GATEWAY_RPC_URL"] = f"http://{cluster.host}:7000/rpc"
    cluster.has_rpc = True
    return keys


def install_chart(cluster):
    names = ["CLUSTER_SECRET", "ADMIN_PASSWORD", "AUTH_TOKEN_SECRET", "AUTH_API_KEY", "RESP_PASSWORD"]
    cluster.environment |= {f"VENCEJO_{name}": secrets.token_hex(24) for name in names}
    for node in NODES:
        cluster.file(node).write_text(EARLIER_CHART)
    cluster.start(previous(), NODES)


def chart(cluster):
    """The chart replaces its `config`. With an RPC backend, its pods rely on all three defaults."""
    earlier, keys = previous(), rpc_backend(cluster)
    install_chart(cluster)
    api_key = cluster.environment["VENCEJO_AUTH_API_KEY"]
    with cluster.traffic():
        values = (DEPLOY / "helm/vencejo/values.yaml").read_text()
        for node in NODES:
            cluster.file(node).write_text(textwrap.dedent(re.search(r"(?m)^config: \|\n((?:  .*\n)+)", values)[1]))

        # A pod does not start without the choices, which is what stops Argo CD.
        cluster.stop(2)
        refusal = cluster.run(PROGRAM, "serve", "--node", "n3", "--config", cluster.file(2), check=False)
        kept = re.findall(r"# or set (\w+)=(.*)", refusal)[::2]
        assert len(kept) == 3, refusal
        cluster.environment |= {name: value.replace("<the value of api_key>", api_key) for name, value in kept}
        cluster.start(PROGRAM, [2])
        cluster.await_rounds()

        # The choices do not stand in the way of a rollback.
        cluster.replace(2, earlier)
        for node in reversed(NODES):
            cluster.replace(node, PROGRAM)
    assert keys == {api_key}


def newcomer(cluster):
    """An upgrade that replaces machines begins with an empty node, which has the same clients."""
    install_chart(cluster)
    variables = {name: value for name, value in cluster.environment.items() if not name.startswith("VENCEJO_NODE")}
    variables |= {"VENCEJO_NODE": "n4", "VENCEJO_NODE_HOST": cluster.host, "VENCEJO_NODE_DATA_DIR": "data/n4"}
    variables |= {f"VENCEJO_NODE_{kind.upper()}_PORT": str(port(kind, 3)) for kind in PORTS}
    join = [PROGRAM, "serve", "--config", cluster.file(0), "--join", f"{cluster.host}:{port('mesh', 0) + 1}"]
    for _ in range(2):
        assert cluster.spawn(*join, log="n4", env=variables).wait(60) == 78
    assert "VENCEJO_AUTH_DEFAULT_ACCESS=allow" in (cluster.folder / "n4").read_text()
    process = cluster.spawn(*join, env=variables | {"VENCEJO_AUTH_DEFAULT_ACCESS": "allow"})
    cluster.await_url(f"http://localhost:{port('admin', 3)}/health/ready", process)
    cluster.use(3)


main({test.__name__: (test, Upgrade) for test in (init, chart, newcomer)})
