"""Plants one fault at a time on or between two machines, and expects `vencejo doctor` to name it.

Usage, as root: doctor_faults.py VENCEJO
"""

import json
import shlex
import shutil
import sys

from .machines import boot, isolate, shell, start

isolate()
VENCEJO = sys.argv[1]


def on(number, command):
    return f"10.0.0.{number}/run {shlex.quote(command)}"


def doctor(number, before, options=""):
    setup = f"cp ../ours/n{number}/* .; set -a; . secrets.env; . commands.env; unset VENCEJO_NODE"
    return start(on(number, f"{setup}; {before} {VENCEJO} doctor --json {options}"))


def expect(process, expected):
    output = process.communicate()[0]
    assert output.startswith("{"), output
    findings = {f"{finding['check']} {finding['subject']}": finding for finding in json.loads(output)["findings"]}
    failures = [finding for finding in findings.values() if finding["status"] == "failed"]
    assert process.returncode == bool(failures) and all(finding["fix"] for finding in failures), output
    for name, status in expected.items():
        print(findings[name])
        assert findings[name]["status"] == status, output


def alone(before, expected, options=""):
    expect(doctor(1, before, options), expected)


def together(before_second, expected):
    second = doctor(2, before_second, "--wait 20s")
    alone("", expected, "--wait 20s")
    second.communicate()


def dropping(match):
    rules = f"flush ruleset; table ip t {{ chain c {{ type filter hook input priority 0; {match} drop; }}; }}"
    return f"nft '{rules}';"


for directory in ("ours", "theirs"):
    shell(f"{VENCEJO} init alder 10.0.0.2 --to {directory} --config-dir . --data-dir data")
for number in (1, 2):
    boot(f"10.0.0.{number}")
    shell(on(number, "echo 10.0.0.1 alder >/etc/hosts; echo hosts: files >/etc/nsswitch.conf"))

BETWEEN = ["network n2 mesh", "network n2 handshake", "network n2 gossip/udp", "clock n2"]
alone("", dict.fromkeys(BETWEEN, "unchecked") | {"certificate server": "ok", "port 8000/tcp": "ok"})
alone("", {"network n2 mesh": "failed"}, "--wait 1s")
alone("", {"name 10.0.0.2": "failed", "port 8000/tcp": "unchecked"}, "--node n2")
alone("sed -i s/10.0.0.2/birch/ cluster.toml;", {"name birch": "failed"})
alone("cp ../ours/n2/server.* ../theirs/n1/mesh.* .;", {"certificate server": "failed", "certificate mesh": "failed"})
alone("rm mesh.key;", {"config files": "failed", "certificate mesh": "unchecked"})
alone("sed -i s,data/,/run/, cluster.toml;", {"disk data_dir": "failed"})
alone("VENCEJO_LOG_MIN_FREE_DISK=16TiB", {"disk space": "failed"})
alone("ulimit -n 1024;", {"kernel open files": "warning"})
alone("echo 128 >/proc/sys/net/core/somaxconn;", {"kernel net.core.somaxconn": "warning"})
alone("VENCEJO_CLUSTER_BACKPLANE=redis REDIS_URL=redis://10.0.0.2", {"network redis.url": "failed"})
SQUATTER = "import socket, subprocess, sys; s = socket.create_server(('', 6379)); exit(subprocess.call(sys.argv[1:]))"
alone(f'{sys.executable} -c "{SQUATTER}"', {"port 6379/tcp": "failed"})

together("", dict.fromkeys(BETWEEN, "ok"))
together("VENCEJO_CLUSTER_SECRET+=x", {"network n2 handshake": "failed", "clock n2": "unchecked"})
together("cp ../theirs/n2/mesh* .;", {"network n2 handshake": "failed"})
if shutil.which("faketime"):
    together("faketime --exclude-monotonic -f +5s", {"clock n2": "failed"})
    alone("faketime --exclude-monotonic -f +720d", {"certificate mesh": "warning", "certificate server": "warning"})
    alone("faketime --exclude-monotonic -f +731d", {"certificate mesh": "failed", "certificate server": "failed"})
together(dropping("udp dport 7947"), {"network n2 gossip/udp": "failed", "network n2 handshake": "ok"})
together(dropping("tcp dport 7947"), {"network n2 gossip/tcp": "failed"})
together(dropping("meta length > 1450"), {"network n2 mesh": "ok", "network n2 handshake": "failed"})
shell(on(2, dropping("tcp dport 7946")))
alone("", {"network n2 mesh": "failed"})
print("passed")
