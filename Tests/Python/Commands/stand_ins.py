"""Scripted admin ports, to see what commands ask and print in states that real nodes reach rarely or slowly."""

import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

VENCEJO = os.path.abspath(sys.argv[1])
SCRATCH = tempfile.TemporaryDirectory()
FAILURES, HELD = [], []


def closed_port():
    """A port that refuses connections, and that no other program can take."""
    HELD.append(held := socket.socket())
    held.bind(("127.0.0.1", 0))
    return held.getsockname()[1]


def serve(handler, address=("127.0.0.1", 0), tls=None):
    server = ThreadingTCPServer(address, handler)
    server.daemon_threads = True
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_address[1]


def member(name, state="up", **fields):
    return dict(name=name, id=name, state=state, host="127.0.0.1", gatewayPort=1, zone="z", owned=0, **fields)


def partition(owner, replicas=(), role="follower"):
    zeros = dict.fromkeys(["id", "term", "commit", "applied", "firstIndex", "lastIndex", "rooms"], 0)
    return dict(zeros, owner=owner, replicas=replicas, role=role, degraded=False, faulty=False)


def report(name, **fields):
    zeros = "uptimeSeconds placementEpoch connections sessions publishesAccepted messagesSent logBytes".split()
    empty = dict.fromkeys(zeros, 0) | dict.fromkeys(["nodes", "partitions", "events", "warnings"], [])
    usual = dict(mode="cluster", version="9", cluster="vencejo", ready=True, reason="", degraded=False)
    return empty | usual | dict(node=name, diskHealthy=True) | fields


class Node:
    """`answers` maps paths to a JSON body, to (status, reason), or to a list of these whose last one repeats."""

    def __init__(self, name, answers=None, address=("127.0.0.1", 0), tls=None, **fields):
        self.name, self.requests, self.login = name, [], None
        self.answers = {"/status": report(name, **fields)} | (answers or {})
        node = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                target = self.path.removeprefix(f"/nodes/{name}")
                body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
                node.login = self.headers["Authorization"]
                if not target.endswith("/status"):
                    node.requests.append(f"{name} {self.command} {target} {body}".strip())
                answer = node.answers.get(target.split("?")[0], (404, "unknown"))
                if isinstance(answer, list):
                    answer = answer.pop(0) if len(answer) > 1 else answer[0]
                status, body = (answer[0], {"error": answer[1]}) if isinstance(answer, tuple) else (200, answer)
                origin = target.split("/")[2] if target.startswith("/nodes/") and status == 200 else node.name
                self.wfile.write(f"HTTP/1.1 {status} X\r\nVencejo-Node: {origin}\r\n\r\n{json.dumps(body)}".encode())

            do_POST = do_GET

        self.port = serve(Handler, address, tls)


class Down:
    def __init__(self, name):
        self.name, self.requests, self.port = name, [], closed_port()


class Scene:
    """A directory with a cluster.toml for these nodes, in which commands run."""

    def __init__(self, *nodes, settings=""):
        self.nodes, self.directory, self.names = nodes, Path(tempfile.mkdtemp(dir=SCRATCH.name)), {}
        text = f'cluster.secret = "a-secret-of-the-tests-only"\ncluster.partitions = 2\n{settings}\n'
        for node in nodes:
            text += f'[[node]]\nid = "{node.name}"\nzone = "z"\ndata_dir = "data/{node.name}"\nresp_port = 0\n'
            ports = {kind: closed_port() for kind in ("gateway", "mesh", "gossip")} | {"admin": node.port}
            text += "".join(f"{kind}_port = {port}\n" for kind, port in ports.items())
            self.names |= {str(port): f"{node.name}-{kind}" for kind, port in ports.items()}
        self.write("cluster.toml", text)

    def write(self, name, text=""):
        (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (self.directory / name).write_text(text)

    def release_ports(self):
        """Lets real nodes listen on the closed ports."""
        for held in HELD:
            if str(held.getsockname()[1]) in self.names:
                held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)

    def run(self, line, status, printed="…", sent="…", **environment):
        """Checks the exit status, the output and the requests. Ports read as `n1-admin`, and … matches anything."""
        for node in self.nodes:
            node.requests.clear()
        options = dict(cwd=self.directory, env=os.environ | environment, text=True, timeout=90)
        done = subprocess.run([VENCEJO, *line.split()], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options)
        output = re.sub(r"(?:127\.0\.0\.1:)?\b(\d{5})\b", lambda m: self.names.get(m[1], m[0]), done.stdout).strip()
        requests = "\n".join(request for node in self.nodes for request in node.requests)
        if done.returncode != status or not matches(output, printed) or not matches(requests, sent):
            FAILURES.append(f"`{line}` sent [{requests}], exited with {done.returncode}, and printed:\n{output}")
        return output


def matches(text, pattern):
    return re.fullmatch(".*".join(map(re.escape, textwrap.dedent(pattern).strip().split("…"))), text, re.DOTALL)


def run_all(scope):
    """Runs the functions whose names start with `test_`. They overlap, because some mostly wait."""
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda test: test(), [test for name, test in scope.items() if name.startswith("test_")]))
    print("\n".join(FAILURES) or "passed")
