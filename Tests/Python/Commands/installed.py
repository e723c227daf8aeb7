"""Commands on a machine with an installed node. They get a private /etc, /var/lib and network.

Usage, as root: unshare --net --mount python run.py Commands/installed.py VENCEJO test|drill
The drills run real nodes.
"""

import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..harness.processes import running
from ..harness.waiting import until
from . import stand_ins
from .stand_ins import SCRATCH, Node

for kind in "net", "mnt":
    assert os.readlink(f"/proc/self/ns/{kind}") != os.readlink(f"/proc/{os.getppid()}/ns/{kind}"), __doc__
os.chdir(SCRATCH.name)
# The checkout may be below /var/lib, which is about to be covered.
VENCEJO = shutil.copy(stand_ins.VENCEJO, SCRATCH.name)
subprocess.run(check=True, args=["sh", "-ec", """
    ip link set lo up; ip address add 10.0.0.1/32 dev lo
    mkdir etc; cp /etc/passwd /etc/group /etc/ld.so.cache etc; mount --bind etc /etc; chmod 755 /etc
    echo hosts: files >/etc/nsswitch.conf; echo 127.0.0.1 localhost >/etc/hosts
    mount -t tmpfs -o mode=755 tmpfs /var/lib; install -d -o nobody -m 750 /var/lib/vencejo"""])
ETC, HOME = Path("/etc/vencejo"), Path("/var/lib/vencejo")
CONFIG = ETC / "cluster.toml"
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("SSL_CERT")}
# Commands must not find a `vencejo dev` that runs elsewhere on this machine.
ENVIRONMENT["TMPDIR"] = SCRATCH.name


def run(line: str, status: int | None = 0, cwd: Path = Path("."), **variables: str) -> str:
    options = dict(cwd=cwd, env=ENVIRONMENT | variables, text=True, timeout=90)
    done = subprocess.run([VENCEJO, *line.split()], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options)
    assert status in (None, done.returncode), f"`{line}` exited with {done.returncode}:\n{done.stdout}"
    return done.stdout


def install(settings: str = "") -> None:
    """Installs two nodes on loopback, with relative data directories and a unit that runs them as `nobody`."""
    shutil.rmtree(ETC, ignore_errors=True)
    shutil.rmtree(HOME / "data", ignore_errors=True)
    ETC.mkdir()
    ETC.chmod(0o755)
    CONFIG.write_text(f"""{settings}
        cluster.secret = "a-secret-of-the-tests-only"
        cluster.partitions = 2
        log = {{wal_file_size = "4MiB", min_free_disk = 0}}
        node = [{{id = "n1", data_dir = "data/n1", resp_port = 0}},
                {{id = "n2", data_dir = "data/n2", resp_port = 0, gateway_port = 1, mesh_port = 2, admin_port = 4}}]""")
    CONFIG.chmod(0o644)
    (ETC / "commands.env").write_text("VENCEJO_NODE=n1")
    unit = Path("/etc/systemd/system/vencejo@.service")
    unit.parent.mkdir(parents=True, exist_ok=True)
    unit.write_text(f"ExecStart=vencejo serve --config {CONFIG}\nUser=nobody\nWorkingDirectory={HOME}")


@contextmanager
def service(name: str, **variables: str) -> Iterator[socket.socket]:
    """Starts a node as the unit does, and gives the socket that receives its notifications."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0{name}")
        manager.settimeout(60)
        environment = ENVIRONMENT | variables | dict(NOTIFY_SOCKET=f"@{name}")
        with running([VENCEJO, "serve", "--config", CONFIG, "--node", name], cwd=HOME, env=environment):
            assert manager.recv(99).startswith(b"READY=1")
            yield manager


def disk() -> dict[str, str]:
    findings = json.loads(run("doctor --json", None).splitlines()[0])["findings"]
    return next(finding for finding in findings if finding["subject"] == "data_dir")


def test_commands_find_the_installed_files_unless_others_are_named() -> None:
    run("init 10.0.0.1 --to made")
    shutil.copytree("made/n1", ETC)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(ETC / "server.crt", ETC / "server.key")
    node = Node("n1", address=("10.0.0.1", 9000), tls=tls)
    for line, cwd in ("events", Path(".")), ("events", ETC), (f"events --config {CONFIG}", Path(".")):
        run(line, cwd=cwd)
        assert f"VENCEJO_ADMIN_PASSWORD={node.login.split()[1]}\n" in (ETC / "secrets.env").read_text()
    Path("password").write_text(own := "the-password-of-the-shell")
    for variable in dict(VENCEJO_ADMIN_PASSWORD=own), dict(VENCEJO_ADMIN_PASSWORD_FILE="password"):
        run("events", **variable)
        assert node.login == f"Bearer {own}"
    assert "needs --key-file" not in run("backup check none --require-encryption", 1)
    assert run("serve", 78).startswith("cluster.toml: No such file")

    Path("own").mkdir()
    Path("own/cluster.toml").write_text('node = [{id = "n1", data_dir = "data"}]')
    for line, options in [
        ("token", dict(cwd=Path("own"))), ("token", dict(VENCEJO_CONFIG="own/cluster.toml")),
        ("token --config own/cluster.toml", {}), ("token", dict(VENCEJO_NODE_DATA_DIR="data")),
    ]:
        assert "auth.token_secret is empty" in run(line, 78, **options)


def test_installed_secrets_are_optional_and_stay_out_of_the_users_commands() -> None:
    install()
    (HOME / "token").write_text("a-token-secret-that-is-long-enough")
    (ETC / "secrets.env").write_text("VENCEJO_AUTH_TOKEN_SECRET_FILE=token\nVENCEJO_AUTH_API_KEY_FILE=/run/none")
    assert "secrets.env: cannot read the file of VENCEJO_AUTH_API_KEY_FILE" in run("token")
    assert "cannot read" not in run(f"token --config {CONFIG}")
    CONFIG.write_text(CONFIG.read_text().partition(",\n")[0] + "]")
    Path("upload").write_text("#!/bin/sh\ncat >/dev/null; env >seen")
    Path("upload").chmod(0o755)
    with service("n1"):
        # A new cluster refuses backups until it has raised its feature level.
        script = 'until "$0" backup --to-command ./upload; do sleep 0.2; done'
        subprocess.run(["sh", "-c", script, VENCEJO], env=ENVIRONMENT, timeout=90, check=True)
    assert "BACKUP_NAME" in Path("seen").read_text() and "VENCEJO_AUTH" not in Path("seen").read_text()
    (HOME / "token").unlink()


def test_a_backup_has_the_installed_key_however_the_file_is_selected() -> None:
    install()
    CONFIG.write_text(CONFIG.read_text().partition(",\n")[0] + "]")
    (ETC / "secrets.env").write_text(f"VENCEJO_BACKUP_KEY={'k' * 42}0=")
    with service("n1"):
        until(lambda: run(f"backup --to {SCRATCH.name}/named --config {CONFIG}"), ignoring=[AssertionError])
        run(f"backup --to {SCRATCH.name}/variable", VENCEJO_CONFIG=str(CONFIG))
        run(f"backup --to {SCRATCH.name}/directory", cwd=ETC)
    for name in "named", "variable", "directory":
        run(f"backup check {name} --require-encryption")


def test_health_checks_the_installed_node() -> None:
    install()
    assert "no node answers at 127.0.0.1:9000" in run("health", 1)


def test_the_installed_node_comes_before_a_dev_node_from_another_folder() -> None:
    install()
    (project := Path("project")).mkdir()
    with running([VENCEJO, "dev", "--free-ports"], cwd=project, env=ENVIRONMENT):
        assert f"add --config {CONFIG}" in until(lambda: run("token", cwd=project), ignoring=[AssertionError])
        assert "auth.token_secret is empty" in run("token", 78)


def test_the_doctor_knows_why_a_directory_is_not_writable() -> None:
    install()
    (HOME / "data").mkdir(0o750)
    (HOME / "data/n1/wal").mkdir(0o750, parents=True)
    subprocess.run(disk()["fix"], shell=True, check=True)
    assert "cannot write" not in disk()["detail"], "the fix cures what root has left"
    for options, fix in ("ro", "mount it writable"), ("nr_inodes=1", "more inodes"):
        subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", HOME / "data/n1"], check=True)
        assert fix in disk()["fix"]
        subprocess.run(["umount", HOME / "data/n1"], check=True)
    Path("/etc/fstab").write_text(f"# /dev/old {HOME} xfs\n/dev/data {HOME}/data xfs nofail")
    assert disk()["fix"] == f"mount {HOME}/data"
    Path("/etc/fstab").unlink()


def test_an_empty_directory_is_refused_until_the_operator_asks_to_join() -> None:
    install('cluster.id = "01234567-89ab-cdef-0000-000000000010"')
    assert "vencejo join" in run(f"serve --config {CONFIG} --node n1", 1, HOME, NOTIFY_SOCKET="@nobody")
    assert not (HOME / "data").exists() and "vencejo join" in disk()["fix"]
    assert "is the mesh_port" in run("join 127.0.0.1:2", 64)
    assert "n1 will join through 127.0.0.1:3," in run("join")
    assert {path.owner() for path in HOME.rglob("*")} == {"nobody"} and "has no data" not in disk()["detail"]


def drill_a_founder_does_not_say_that_it_stops_and_another_node_joins_it() -> None:
    install()
    both, alone = CONFIG.read_text(), dict(VENCEJO_GOSSIP_DISCOVERY="localhost")
    CONFIG.write_text(both.partition(",\n")[0] + "]")
    with service("n1", **alone) as manager:
        run("bootstrap --nodes 1", **alone)
        assert manager.recv(99).startswith(b"READY=1"), "systemd would kill it"
        CONFIG.write_text(both)
        assert "already belongs to a cluster" in run("join", 1)
        run("join --node n2")
        with service("n2"):
            until(lambda: "n2 belongs to the cluster" in run("events --kind member", None))


for name, test in list(globals().items()):
    if name.startswith(sys.argv[2] + "_"):
        test()
print("passed")
