"""Containers without an engine: a bridge, a name server, and processes in namespaces with a read-only root.

Run under `unshare --net --pid --mount-proc --kill-child`, so that nothing outlives the script or leaves the machine.
"""

import itertools
import os
import re
import shlex
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path

from ..harness import waiting
from ..harness.processes import halt, spawn

GATEWAY = "192.0.2.1"
USER = 10001
# A small cluster, whose rooms fit into one page of history.
SMALL = {"VENCEJO_CLUSTER_PARTITIONS": "8", "VENCEJO_CLUSTER_THREADS": "2", "VENCEJO_LOG_WAL_FILE_SIZE": "4MiB"}
SMALL["VENCEJO_LIMITS_HISTORY_PAGE"] = "10000"

records = {}
failures = []
numbers = itertools.count(2)
began = time.monotonic()


def shell(command):
    result = subprocess.run(command, shell=True, capture_output=True, text=True)
    assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
    return result.stdout


def step(text):
    print(f"{time.monotonic() - began:4.0f} s  {text}", flush=True)


def until(condition, what):
    """Gives up early if a thread has failed."""

    def holds():
        value = condition()
        assert value or not failures, failures[0]
        return value

    return waiting.until(holds, what, seconds=240, pause=0.5)


def background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def request(host, port, method, path, body=None, headers=None, tls=False):
    """Returns the status and the body, or status 0 if there is no answer."""
    options = {"context": ssl._create_unverified_context()} if tls else {}
    connection = (HTTPSConnection if tls else HTTPConnection)(host, port, timeout=10, **options)
    try:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()
    except (OSError, HTTPException):
        return 0, b""
    finally:
        connection.close()


def serve_names():
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((GATEWAY, 53))
    while True:
        query, sender = server.recvfrom(512)
        labels, end = [], 12
        while query[end]:
            labels.append(query[end + 1 : end + 1 + query[end]].decode())
            end += 1 + query[end]
        known, kind = records.get(".".join(labels), []), query[end + 2]
        family = socket.AF_INET6 if kind == 28 else socket.AF_INET
        found = [socket.inet_pton(family, text) for text in known if (":" in text) == (kind == 28)]
        head = query[:2] + struct.pack(">5H", 0x8180 if known else 0x8183, 1, len(found), 0, 0) + query[12 : end + 5]
        server.sendto(head + b"".join(struct.pack(">3HIH", 0xC00C, kind, 1, 0, len(a)) + a for a in found), sender)


def volume(name, files=None):
    path = Path("volumes", name).resolve()
    path.mkdir(parents=True, exist_ok=True)
    os.chown(path, USER, USER)
    for file, content in (files or {}).items():
        (path / file).write_bytes(content)
    return path


class Container:
    """Has addresses of its own, and runs its command as an unprivileged process 1."""

    def __init__(self, name):
        number = next(numbers)
        self.ipv4, self.ipv6 = f"192.0.2.{number}", f"2001:db8::{number}"
        self.log = Path(f"{number:03}-{name}.log")
        self.root = Path(f"root{number}").resolve()
        self.network = spawn(["unshare", "-n", "sh", "-c", "echo; exec sleep 1d"], stdout=subprocess.PIPE)
        self.network.stdout.readline()
        self.enter = f"nsenter --target {self.network.pid} --net"
        shell(f"ip link add c{number} master switch up type veth peer name eth0 netns {self.network.pid}")
        shell(
            f"{self.enter} sh -ec 'ip link set lo up; ip link set eth0 up; ip address add {self.ipv4}/24 dev eth0;"
            f"ip address add {self.ipv6}/64 dev eth0 nodad'"
        )

    def start(self, command, environment, mounts, directory="/"):
        self.environment = {"PATH": "/app:/usr/sbin:/usr/bin", **environment}
        runtime = re.findall(r"(/\S+)/libswiftCore", shell("ldd app/vencejo"))
        system = {path: path for path in ["/usr", "/bin", "/lib", "/lib64", "/dev", *runtime] if os.path.exists(path)}
        mounts = {**system, "/app": Path("app").resolve(), **mounts}
        for path in [*mounts, "/proc", "/etc"]:
            (self.root / path[1:]).mkdir(parents=True, exist_ok=True)
        (self.root / "etc/resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        script = [
            'read -r pid _ </proc/self/stat; echo "$pid"',
            f"mount --bind -o ro {self.root} {self.root}",
            f"mount -t proc proc {self.root}/proc",
            *(f"mount --rbind {source} {self.root}{path}" for path, source in mounts.items()),
            f"exec chroot --userspec {USER}:{USER} {self.root} env -C {directory} {shlex.join(command)} >&2",
        ]
        isolated = [*self.enter.split(), "unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", "\n".join(script)]
        self.process = spawn(isolated, self.log, env=self.environment, stdout=subprocess.PIPE)
        self.pid = int(self.process.stdout.readline())

    def run(self, *command):
        enter = f"nsenter --target {self.pid} --net --mount --pid --root --wd --setuid {USER} --setgid {USER}".split()
        return subprocess.run(
            [*enter, *command], env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def stop(self, signal):
        with suppress(ProcessLookupError):
            os.kill(self.pid, signal)
        return self.process.wait()

    def remove(self):
        halt(self.network)


def main(drill):
    """Runs `drill` with the binary in the first argument. After a failure, its directory is kept."""
    assert os.getpid() == 1, __doc__
    threading.excepthook = lambda event: failures.append("".join(traceback.format_exception(event.exc_value)))
    os.umask(0o022)
    directory = Path(tempfile.mkdtemp(prefix="vencejo-drill-"))
    (directory / "app").mkdir()
    shutil.copy(sys.argv[1], directory / "app/vencejo")
    os.chdir(directory)
    shell("ip link set lo up && ip link add switch address 02:00:00:00:00:01 up type bridge")
    shell(f"ip address add {GATEWAY}/24 dev switch && ip address add 2001:db8::1/64 dev switch nodad")
    background(serve_names)
    step(f"logs are in {directory}")
    drill()
    assert not failures, failures[0]
    shutil.rmtree(directory, ignore_errors=True)
    print("passed")
