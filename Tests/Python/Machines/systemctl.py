"""Stands in for `systemctl start`, `restart` and `enable --now`: runs an installed unit's commands as systemd would.

It honours the user, the environment, the directories and the type, but no sandboxing. Logs go to /run/UNIT.log.
"""

import os
import shlex
import socket
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

name = sys.argv[-1] if "." in sys.argv[-1] else sys.argv[-1] + ".service"
template, _, instance = name.removesuffix(".service").partition("@")
text = Path("/usr/lib/systemd/system", f"{template}@.service" if instance else name).read_text()
unit = defaultdict(list)
for line in text.replace("\\\n", "").replace("%i", instance).splitlines():
    key, _, value = line.partition("=")
    unit[key].append(value)

assignments = shlex.split(" ".join(unit["Environment"]))
for path in (Path(value.lstrip("-")) for value in unit["EnvironmentFile"]):
    assignments += shlex.split(path.read_text(), comments=True) if path.exists() else []
environment = dict(assignment.split("=", 1) for assignment in assignments)
notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
notifications.bind(f"\0{name}")
notifications.settimeout(120)
environment["NOTIFY_SOCKET"] = f"@{name}"
os.chdir((unit["WorkingDirectory"] or ["/"])[-1])


def spawn(command, **options):
    user = "root" if command.startswith("+") else (unit["User"] or ["root"])[-1]
    arguments = ["/bin/sh", "-c", "exec " + command.lstrip("+")]
    return subprocess.Popen(arguments, env=environment, user=user, group=user, extra_groups=[], **options)


is_oneshot = unit["Type"] == ["oneshot"]
for command in unit["ExecStartPre"] + (unit["ExecStart"] if is_oneshot else []):
    assert spawn(command).wait() == 0, command
for command in [] if is_oneshot else unit["ExecStart"]:
    log = Path(f"/run/{name}.log")
    with log.open("a") as file:
        Path(f"/run/{name}.pid").write_text(str(spawn(command, stdout=file, stderr=file).pid))
    state = []
    while unit["Type"] == ["notify"] and "READY=1" not in state:
        try:
            state = notifications.recv(4096).decode().splitlines()
        except TimeoutError:
            sys.exit(log.read_text())
        print(name, *state)
