"""Runs two nodes that know each other by name, each in a network namespace, with an unreliable name server.

Usage: unshare --net --mount python run.py Membership/host_names.py VENCEJO (slow | moved)
"""

import os
import socket
import struct
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack
from pathlib import Path

from ..harness import waiting
from ..harness.processes import running

VENCEJO = os.path.abspath(sys.argv[1])
records = {}
delays = {}


def shell(command):
    subprocess.run(command, shell=True, check=True)


def until(condition, what):
    waiting.until(condition, lambda: f"{what}\n{log(1)[-1500:]}\n{log(2)[-1500:]}", seconds=90, pause=0.3)


def answer_queries(server):
    while True:
        query, sender = server.recvfrom(512)
        end = query.index(0, 12)
        name, kind = query[13 : 13 + query[12]].decode(), query[end + 2]
        family = socket.AF_INET6 if kind == 28 else socket.AF_INET
        found = [socket.inet_pton(family, text) for text in records.get(name, []) if (":" in text) == (kind == 28)]
        reply = query[:2] + struct.pack(">5H", 0x8180 if name in records else 0x8183, 1, len(found), 0, 0)
        reply += query[12 : end + 5] + b"".join(struct.pack(">3HIH", 0xC00C, kind, 1, 0, len(a)) + a for a in found)
        timer = threading.Timer(delays.get(name, 0), server.sendto, (reply, sender))
        timer.daemon = True
        timer.start()


def spawn(command, **options):
    return stack.enter_context(running(command, **options))


def machine(number, hosts=""):
    """Returns the prefix of commands that run on a machine with the addresses 192.0.2.N and 2001:db8::N."""
    holder = spawn(["unshare", "--net", "--mount", "sh", "-c", "echo; exec sleep 600"], stdout=subprocess.PIPE)
    holder.stdout.readline()
    there = f"nsenter --target {holder.pid} --net --mount --wd"
    Path(f"hosts{number}").write_text(hosts)
    shell(f"ip link add m{number} master switch up type veth peer name eth0 netns {holder.pid}")
    for command in [
        "ip link set lo up",
        "ip link set eth0 up",
        f"ip address add 192.0.2.{number}/24 dev eth0",
        f"ip address add 2001:db8::{number}/64 dev eth0 nodad",
        f"mount --bind hosts{number} /etc/hosts",
        "mount --bind resolv.conf /etc/resolv.conf",
    ]:
        shell(f"{there} {command}")
    return there.split()


def configure(bind):
    text = '[cluster]\nsecret = "only for the test of names"\npartitions = 2\nthreads = 1\n'
    text += '[log]\nwal_file_size = "4MiB"\n[auth]\nallow_anonymous_on_public = true\n'
    for number, name in [(1, "alder"), (2, "birch")]:
        text += f'[[node]]\nid = "n{number}"\nhost = "{name}.test"\nbind = "{bind}"\ndata_dir = "n{number}"\n'
        text += "gateway_port = 8000\nresp_port = 0\nmesh_port = 7946\nadmin_port = 9000\n"
    Path("cluster.toml").write_text(text)


def serve(there, number):
    return spawn([*there, VENCEJO, "serve", "--node", f"n{number}"], log=f"log{number}")


def log(number):
    return Path(f"log{number}").read_text()


def status(there):
    return subprocess.run([*there, VENCEJO, "status"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def slow():
    """One name is a loopback address at home. The other takes longer than a connect timeout, and has a dead address."""
    records.update(alder=["192.0.2.1"], birch=["192.0.2.3", "192.0.2.2"])
    delays["birch"] = 3.2
    one, two = machine(1, "127.0.1.1 alder.test\n"), machine(2)
    configure("")
    first, _ = serve(one, 1), serve(two, 2)
    until(lambda: "node is up" in log(2) and status(two).returncode == 0, "the cluster")
    assert "127.0.1.1, so it uses 192.0.2.1" in log(1), log(1)
    first.kill()
    failure = "alder.test:7946: Connection refused at 192.0.2.1"
    until(lambda: failure in log(2) and f"n2 cannot reach n1: {failure}" in status(two).stdout, "the reason")


def moved():
    """Over IPv6, a name is first unknown, then has an old address, and at last the right one."""
    records.update(alder=["2001:db8::1"])
    one, two = machine(1), machine(2)
    configure("::")
    serve(one, 1)
    serve(two, 2)
    until(lambda: "n1 cannot reach n2: birch.test:7946: unknown host" in status(one).stdout, "the reason")
    until(lambda: "waiting for this node's name" in log(2), "n2 to wait")
    records["birch"] = ["2001:db8::9"]
    until(lambda: "node is up" in log(2) and status(two).returncode == 0, "the cluster")
    records["birch"] = ["2001:db8::2"]
    events = [*one, VENCEJO, "events", "--kind", "gossip"]
    until(lambda: "n2 ([2001:db8::2]:7947)" in subprocess.check_output(events, text=True), "the new address")


with ExitStack() as stack:
    assert os.readlink("/proc/self/ns/net") != os.readlink(f"/proc/{os.getppid()}/ns/net"), __doc__
    os.chdir(stack.enter_context(tempfile.TemporaryDirectory()))
    shell("ip link add switch up type bridge && ip address add 192.0.2.53/24 dev switch")
    Path("resolv.conf").write_text("nameserver 192.0.2.53\noptions timeout:20\n")
    name_server = socket.socket(type=socket.SOCK_DGRAM)
    name_server.bind(("192.0.2.53", 53))
    threading.Thread(target=answer_queries, args=(name_server,), daemon=True).start()
    {"slow": slow, "moved": moved}[sys.argv[2]]()
    print("passed")
