"""Nodes, clients and a Prometheus with the shipped rules. Needs its own network and mount namespaces and directory."""

import json
import os
import shlex
import shutil
import socket
import subprocess
import threading
import time
from contextlib import ExitStack, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlencode

from ..harness import waiting
from ..harness.checkout import DEPLOY
from ..harness.clients import exchange
from ..harness.cluster import Cluster

HERE = Path(__file__).resolve().parent
GATEWAY, ADMIN, PROMETHEUS = 8000, 9000, 9090
BACKEND = "http://127.0.0.1:7000/"
# Relaxed timers keep many unoptimized clusters stable on a small machine.
SETTINGS = {
    "cluster.partitions": 4, "cluster.threads": 1, "cluster.busy_polling": False, "cluster.io_uring": False,
    "cluster.secret": "a secret that is only good for drills", "auth.api_key": "the key of the drills",
    "auth.webhook_secret": "whsec_" + "ZHJpbGxz" * 4, "log.wal_file_size": "4MiB", "drain.budget": "10s",
    "raft.tick_ms": 50, "raft.heartbeat_ms": 500, "raft.election_ms": 3000, "raft.control_election_ms": 3000,
    "liveness.keepalive_ms": 500, "liveness.suspect_ms": 2500,
}


def namespace(prefix, delivery="guaranteed"):
    access = "anonymous_subscribe = true\nanonymous_publish = true\n"
    return f'[[namespace]]\nprefix = "{prefix}"\nclass = "{delivery}"\n{access}'


def port(base, node):
    return base + 10 * (node - 1)


def http(number, path, body=None):
    link = HTTPConnection("127.0.0.1", number, timeout=30)
    return json.loads(exchange(link, path, body, {"X-API-Key": SETTINGS["auth.api_key"]})[1])


until = partial(waiting.until, seconds=120, pause=0.5, ignoring=[OSError, HTTPException, json.JSONDecodeError])


class Client:
    """A client of /ws that only reads when it is told to."""

    def __init__(self, user="ann", room="lobby", node=1, path="/ws", **headers):
        self.socket = socket.create_connection(("127.0.0.1", port(GATEWAY, node)), timeout=30)
        fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self.socket.sendall(
            f"GET {path}?user={user}&room={room} HTTP/1.1\r\nHost: 127.0.0.1\r\n{fields}Upgrade: websocket\r\n"
            f"Connection: Upgrade\r\nSec-WebSocket-Key: {'A' * 22}==\r\nSec-WebSocket-Version: 13\r\n\r\n".encode()
        )
        if b" 101 " not in self.read():
            raise ConnectionRefusedError

    def read(self):
        if data := self.socket.recv(1 << 20):
            return data
        raise ConnectionResetError

    def send(self, times=1, **message):
        payload = json.dumps(message).encode()
        assert len(payload) < 126
        self.socket.sendall((bytes([0x81, 0x80 | len(payload), 0, 0, 0, 0]) + payload) * times)

    def listen(self):
        """Reads and answers pings until the node closes the connection. A spurious pong does no harm."""
        with self.socket, suppress(OSError):
            while True:
                if 0x89 in self.read():
                    self.send(type="pong")


class Lab(ExitStack):
    def __init__(self, vencejo, prometheus):
        super().__init__()
        self.vencejo, self.prometheus = vencejo, prometheus
        self.site = self.enter_context(Cluster(vencejo, "127.0.0.1", Path.cwd()))
        self.site.has_own_logs = True
        # The running nodes, by their numbers.
        self.nodes = {}
        # The nodes that do not have 127.0.0.1.
        self.hosts = {}

    def spawn(self, name, command, **options):
        return self.site.spawn(*command, log=f"{name}.log", **options)

    def run(self, command, check=True):
        words = [self.vencejo if word == "vencejo" else word for word in shlex.split(command)]
        result = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
        assert result.returncode == 0 or not check, f"{command}: {result.stdout}"
        return result.stdout

    def configure(self, count, settings=None, tables="", first=1):
        settings = SETTINGS | {"cluster.replication_factor": count} | (settings or {})
        numbers = range(first, first + count)
        nodes = {node - 1: {"zone": f"z{node}", "host": self.hosts.get(node, self.site.host)} for node in numbers}
        tables = "\n".join([namespace(""), namespace("ticker", "best_effort"), tables])
        self.site.write_settings(settings, nodes, tables)

    def start(self, node, fault=None, **environment):
        if fault:
            compiler = shutil.which("cc") or "clang"
            subprocess.run([compiler, "-shared", "-fPIC", "-o", "faults.so", HERE / "faults.c", "-ldl"], check=True)
            libraries = os.path.abspath("faults.so") + " " + os.environ.get("LD_PRELOAD", "")
            environment |= {"LD_PRELOAD": libraries, "DRILL_FAULT": fault}
        self.nodes[node] = self.site.start_node(node - 1, **environment)

    def stop(self, node, gently=False):
        process = self.nodes.pop(node)
        (process.terminate if gently else process.kill)()
        process.wait(120)

    def wait_for(self, node, check="ready"):
        def is_healthy():
            assert self.nodes[node].poll() is None, f"n{node} has exited"
            return self.admin(f"/health/{check}", node)["status"] == "ok"

        until(is_healthy, f"/health/{check} of n{node}")

    def wait_for_replicas(self):
        until(lambda: all(self.admin("/status", node)["health"]["healthy"] for node in self.nodes), "all replicas")

    def cluster(self, count=1, settings=None, tables="", fault=None):
        """Starts nodes, the last one with the fault, and Prometheus."""
        self.configure(count, settings, tables)
        for node in range(1, count + 1):
            self.start(node, fault if node == count else None)
        for node in self.nodes:
            self.wait_for(node)
        self.monitor()

    def cluster_with_standby(self):
        """Starts n1 as a monitored primary, and n2 with standby.toml. Returns the standby's process."""
        self.certificate(days=90)
        link = {
            "region.secret": "the secret of both regions", "region.address": "ws://127.0.0.1",
            "region.tls_ca": "tls.pem", "region.tls_certificate": "tls.pem", "region.tls_key": "key.pem",
        }
        self.configure(1, link | {"region.peers": ["127.0.0.1:7950"], "region.initial_role": "standby"}, first=2)
        Path("cluster.toml").rename("standby.toml")
        standby = self.site.start_node("n2", "--config", "standby.toml")
        self.cluster(1, link | {"region.peers": ["127.0.0.1:7960"]})
        until(lambda: "Lag:" in self.run("vencejo region status", check=False), "the first copy")
        return standby

    def monitor(self, interval="10s"):
        shipped = (DEPLOY / "prometheus/prometheus.yml").read_text().partition("- targets:")[0]
        shipped = shipped.replace("[rules.yml]", "[rules.yml, rules-extra.yml]")
        targets = json.dumps([f"127.0.0.1:{port(ADMIN, node)}" for node in self.nodes])
        Path("prometheus.yml").write_text(f"{shipped.replace('10s', interval)}- targets: {targets}\n")
        shutil.copy(DEPLOY / "prometheus/rules.yml", ".")
        shutil.copy(DEPLOY / "prometheus/rules-extra.yml", ".")
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=series"]
        self.spawn("prometheus", [self.prometheus, *options, f"--web.listen-address=127.0.0.1:{PROMETHEUS}"])
        until(lambda: len(self.query("up == 1")) == len(self.nodes), "the first scrapes")

    def query(self, expression):
        answer = http(PROMETHEUS, "/api/v1/query?" + urlencode({"query": expression}))
        assert answer.get("errorType") != "bad_data", f"{expression}: {answer}"
        return answer.get("data", {}).get("result", [])

    def firing(self, name):
        alerts = http(PROMETHEUS, "/api/v1/alerts")["data"]["alerts"]
        return [a for a in alerts if a["state"] == "firing" and a["labels"]["alertname"] == "Vencejo" + name]

    def ever_raised(self):
        """The conditions that Prometheus or a node has reported so far."""
        default, extra = http(PROMETHEUS, "/api/v1/rules")["data"]["groups"]
        for rule in default["rules"] + extra["rules"]:
            assert rule["health"] == "ok", rule
        alerts = self.query('count_over_time(ALERTS{alertstate="firing"}[7d])')
        names = {alert["metric"]["alertname"].removeprefix("Vencejo") for alert in alerts}
        for node in self.nodes:
            events = self.admin("/events?kind=condition", node)["events"]
            names |= {event["text"].split()[0].rstrip(":") for event in events}
        return names

    def admin(self, path, node=1):
        return http(port(ADMIN, node), path)

    def publish(self, room="lobby", size=20, node=1, **options):
        body = {"channel": room, "data": os.urandom(size // 2).hex(), **options}
        return http(port(GATEWAY, node), "/api/publish", body)

    def every(self, seconds, action):
        def repeat():
            while True:
                with suppress(OSError, HTTPException):
                    action()
                time.sleep(seconds)

        threading.Thread(target=repeat, daemon=True).start()

    def listeners(self, count=1, **options):
        clients = [Client(**options) for _ in range(count)]
        for client in clients:
            threading.Thread(target=client.listen, daemon=True).start()
        return clients

    def backend(self, status=200, delay=0, answer=b'{"result":{"user":"ann"}}'):
        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                time.sleep(delay)
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(answer)

        self.every(0, ThreadingHTTPServer(("127.0.0.1", 7000), Handler).serve_forever)

    def certificate(self, days):
        """Returns the settings for a certificate that was just issued."""
        self.run(f"openssl req -x509 -newkey ed25519 -nodes -subj /CN=drill -days {days} -keyout key.pem -out tls.pem")
        return {"tls.certificates": ["tls.pem"], "tls.keys": ["key.pem"]}

    def redis_server(self, number=6500):
        return self.spawn("redis", ["redis-server", "--bind", "127.0.0.1", "--port", str(number), "--save", ""])
