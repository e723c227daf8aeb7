"""A PostgreSQL and a PgBouncer of a drill's own, on the loopback address of its cluster."""

import atexit
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import threading
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Any

import psycopg

from .checkout import ROOT
from .cluster import SkippedError
from .processes import running
from .waiting import until

PASSWORD = "a-password-of-the-tests-only"
PORT, BOUNCER_PORT = 5432, 6432
SERVERS = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"), key=lambda path: float(path.parts[-3]))
SERVERS += [Path(folder, "postgres") for folder in [os.environ.get("DRILL_POSTGRES")] if folder]
BOUNCERS = [path for top in (Path("/"), ROOT / ".build/pgbouncer") if (path := top / "usr/sbin/pgbouncer").exists()]
# Both servers refuse to run as root.
NOBODY = pwd.getpwnam("nobody") if os.geteuid() == 0 else None
AS_OWNER = {"user": NOBODY.pw_uid, "group": NOBODY.pw_gid, "extra_groups": []} if NOBODY else {}
TEMPLATE_LOCK = threading.Lock()
for variable in [name for name in os.environ if name.startswith("PG")]:
    del os.environ[variable]


def program(name: str) -> Path:
    if not SERVERS:
        raise SkippedError("needs PostgreSQL")
    return SERVERS[-1].with_name(name)


def new_folder() -> Path:
    """TMPDIR may be closed to other users."""
    folder = Path(tempfile.mkdtemp(prefix="vencejo-postgres-", dir="/tmp" if NOBODY else None))
    if NOBODY:
        os.chown(folder, NOBODY.pw_uid, NOBODY.pw_gid)
    return folder


@cache
def template() -> Path:
    """An empty data directory, which is quicker to copy than to make."""
    initdb, folder = program("initdb"), new_folder()
    atexit.register(shutil.rmtree, folder)
    command = [initdb, "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=postgres", "data"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, **AS_OWNER)
    assert done.returncode == 0, done.stdout + done.stderr
    rules = "host all postgres 127.0.0.0/8 trust\nhost all all 127.0.0.0/8 scram-sha-256\n"
    (folder / "data/pg_hba.conf").write_text(rules)
    return folder / "data"


class Database(ExitStack):
    """A running server with the database `shop`. Only the role `postgres` needs no password."""

    def __init__(self, host: str) -> None:
        super().__init__()
        with TEMPLATE_LOCK:
            empty = template()
        self.host, self.folder = host, new_folder()
        self.callback(shutil.rmtree, self.folder)
        try:
            subprocess.run(["cp", "-a", empty, "data"], cwd=self.folder, check=True, **AS_OWNER)
            self.start()
            with self.connect(dbname="postgres") as connection:
                connection.execute("ALTER DATABASE template1 RENAME TO shop")
        except BaseException:
            self.close()
            raise

    def spawn(self, *command: Any, **options: Any) -> subprocess.Popen:
        return self.enter_context(running(command, self.folder / "log", signal.SIGQUIT, cwd=self.folder, **options))

    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")

    def await_connection(self, process: subprocess.Popen, **options: Any) -> None:
        def accepts() -> bool:
            assert process.poll() is None, f"{process.args[0]} has exited:\n{self.log()[-2000:]}"
            self.connect(**options).close()
            return True

        until(accepts, lambda: f"{process.args[0]}:\n{self.log()[-2000:]}", ignoring=[psycopg.OperationalError])

    def start(self) -> None:
        options = ["-D", "data", "-h", self.host, "-p", str(PORT), "-k", "", "-c", "shared_buffers=32MB"]
        self.server = self.spawn(program("postgres"), *options, **AS_OWNER)
        self.await_connection(self.server, dbname="postgres")

    def stop(self, mode: str = "fast") -> None:
        """The modes are those of pg_ctl. After `immediate`, the server recovers as from a crash."""
        self.server.send_signal({"fast": signal.SIGINT, "immediate": signal.SIGQUIT}[mode])
        self.server.wait(120)

    def start_bouncer(self) -> None:
        """In transaction mode, and such that no transaction finds anything that an earlier one left in its session."""
        if not BOUNCERS:
            raise SkippedError("needs PgBouncer")
        (self.folder / "users").write_text(f'"vencejo" "{PASSWORD}"\n')
        lines = [
            "[databases]", f"shop = host={self.host} port={PORT}", "[pgbouncer]", f"listen_addr = {self.host}",
            f"listen_port = {BOUNCER_PORT}", "unix_socket_dir =", "auth_type = scram-sha-256", "auth_file = users",
            "pool_mode = transaction", "server_reset_query_always = 1", "user = nobody" if NOBODY else "",
        ]
        (self.folder / "pgbouncer.ini").write_text("\n".join(lines))
        for name in "users", "pgbouncer.ini":
            (self.folder / name).chmod(0o644)
        bouncer = self.spawn(BOUNCERS[0], "pgbouncer.ini")
        self.await_connection(bouncer, user="vencejo", password=PASSWORD, port=BOUNCER_PORT)

    def url(self, password: str = PASSWORD, port: int = PORT) -> str:
        return f"postgresql://vencejo:{password}@{self.host}:{port}/shop"

    def connect(self, **options: Any) -> psycopg.Connection:
        defaults = {"host": self.host, "port": PORT, "user": "postgres", "dbname": "shop", "connect_timeout": 30}
        return psycopg.connect(autocommit=True, **defaults | options)

    def sql(self, text: str, *values: Any) -> list[tuple]:
        with self.connect() as connection:
            cursor = connection.execute(text, values or None)
            return [] if cursor.description is None else cursor.fetchall()
