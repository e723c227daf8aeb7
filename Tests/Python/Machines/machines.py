"""Disposable machines on a private network. Each has its own processes, and its own changes to /etc, /usr and /var."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from ..harness import waiting
from ..harness.checkout import RUNNER
from ..harness.processes import TIED, spawn


def isolate():
    """Reruns the script as process 1 of new namespaces, in a scratch directory, so that nothing outlives it."""
    if os.getpid() == 1:
        shell("ip link set lo up && ip link add switch up type bridge && ip address add 10.0.0.4/24 dev switch")
        return
    with tempfile.TemporaryDirectory(dir="/tmp") as scratch:
        command = [*UNSHARE, sys.executable, "-Bu", RUNNER, *map(os.path.abspath, sys.argv)]
        environment = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8"}
        sys.exit(subprocess.run(command, cwd=scratch, env=environment, check=False).returncode)


UNSHARE = [*TIED, "unshare", "--net", "--pid", "--kill-child", "--mount-proc"]


def start(command):
    return spawn(["bash", "-ec", command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def shell(command, status=0):
    process = start(command)
    output = process.communicate()[0]
    assert process.returncode == status, f"{command} exited with {process.returncode}:\n{output}"
    return output


def until(command):
    """Repeats a command until it succeeds, and returns its output, which may be empty."""
    return waiting.until(lambda: [shell(command)], command, seconds=120, pause=1, ignoring=[AssertionError])[0]


def private_system(home):
    """Returns the commands that divert all changes to the system into `home`."""
    return f"""
        for top in etc usr var; do
            mkdir -p {home}/.$top/upper {home}/.$top/work
            mount -t overlay -o lowerdir=/$top,upperdir={home}/.$top/upper,workdir={home}/.$top/work overlay /$top
        done
        mount -t tmpfs tmpfs /run
    """


def boot(address):
    """Starts a machine. Its home directory is ./ADDRESS, and `ADDRESS/run COMMAND` runs a shell command on it."""
    home = Path(address).absolute()
    script = private_system(home) + "echo up; sleep infinity & wait"
    holder = spawn([*UNSHARE, "bash", "-ec", script], stdout=subprocess.PIPE)
    assert holder.stdout.readline() == b"up\n"
    enter = f"nsenter --target {holder.pid} --net --mount --pid=/proc/{holder.pid}/ns/pid_for_children"
    (home / "run").write_text(f'#!/bin/sh\nexec {enter} bash -c "cd {home}; $*"\n')
    (home / "run").chmod(0o755)
    shell(f"ip link add m{holder.pid} master switch up type veth peer name eth0 netns {holder.pid}")
    shell(f"{home}/run 'ip link set lo up && ip link set eth0 up && ip address add {address}/24 dev eth0'")
