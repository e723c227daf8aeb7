"""Backs up to S3 and restores from there, with the commands of the manual.

Usage: drills.py PROGRAM WEED [NAME ... | MEGABYTES]

WEED is SeaweedFS's program. With MEGABYTES, it measures the memory that a backup of that size takes instead.
"""

import base64
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from http.client import HTTPConnection

from ..harness.processes import halt
from .store import BUCKET, KEY, REGION, SECRET, Page, Store, until

FOLDER, CHAIN = f"s3://{BUCKET}/vencejo", f"s3://{BUCKET}/chain"
API_KEY = "an-api-key-of-the-tests-only"


def fill(page: Page, megabytes: int) -> None:
    """Publishes what cannot be compressed, to enough rooms for their retention."""

    def publish(room: int) -> None:
        connection = HTTPConnection(page.host, 8000, timeout=120)
        for _ in range(17):
            text = base64.b64encode(os.urandom(48_000)).decode()
            body = f'{{"channel":"big:{room % 256}","data":"{text}"}}'
            connection.request("POST", "/api/publish", body, {"X-API-Key": API_KEY})
            assert "result" in (reply := json.load(connection.getresponse())), reply
        connection.close()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(publish, range(megabytes)))


def in_turn(faults: dict[str, list[str | None]]) -> Callable[[str, str], str | None]:
    """The requests that match a pattern use up its faults."""

    def fault(method: str, target: str) -> str | None:
        due = [left for pattern, left in faults.items() if left and re.search(pattern, f"{method} {target}")]
        return due[0].pop(0) if due else None

    return fault


def mishaps(page: Page, store: Store) -> None:
    """One object with an awkward name goes there and back, while everything that can be retried goes wrong."""
    fill(page, 9)
    name = f"s3://{BUCKET}/a b+ü&%41=?/one.backup"
    faults = {
        "PUT.*partNumber": ["cut request", None, "busy", "throttled"],
        "POST.*uploadId": ["error in 200", "blank 200", "cut answer", "no upload"],
        r"GET.*\.backup$": [None, "cut answer", None, "cut answer"],
    }
    store.fault = in_turn(faults)
    page.run("vencejo", "backup", "--to", name)
    assert "is good" in page.run("vencejo", "backup", "check", name.removesuffix("one.backup"))
    assert not any(faults.values()), faults
    assert "exists" in page.run("vencejo", "backup", "--to", name, check=False)
    assert store.keys(prefix="a b") == [name.split("/", 3)[3]]


def collisions(page: Page, store: Store) -> None:
    """A backup replaces no object that appears during its upload, whether just before its completion or earlier."""
    for number, moment in enumerate(["PUT.*partNumber", "POST.*uploadId"]):
        key = f"twins/{number}.backup"

        def intrude(method: str, target: str, key: str = key, moment: str = moment) -> None:
            if re.search(moment, f"{method} {target}"):
                store.fault = in_turn({})
                store.call("PUT", key, body=b"first")

        store.fault = intrude
        assert "another backup" in page.run("vencejo", "backup", "--to", f"s3://{BUCKET}/{key}", check=False), moment
        assert store.call("GET", key)[2] == b"first", moment


def interruptions(page: Page, store: Store) -> None:
    def begin() -> tuple[subprocess.Popen[bytes], threading.Event]:
        """Starts a backup whose completion waits for the event."""
        arrived, release = threading.Event(), threading.Event()

        def hold(method: str, target: str) -> str | None:
            if method != "POST" or "uploadId" not in target:
                return None
            arrived.set()
            release.wait(60)
            return "busy"

        store.fault = hold
        process = page.spawn("vencejo", "backup", "--to", FOLDER)
        assert arrived.wait(60), page.log()[-2000:]
        store.fault = in_turn({})
        return process, release

    def clean_up() -> list[str]:
        """A run removes leftovers before it finds that it cannot continue this file."""
        page.run("vencejo", "backup", "--to", FOLDER, "--since", "none", check=False)
        return store.keys("uploads=")

    foreign = ["vencejo/foreign.backup"]
    store.call("POST", foreign[0], "uploads=")
    for way in "killed", "silent", "terminated":
        process, release = begin()
        assert len(clean_up()) == 2, "a running upload stays"
        if way == "killed":
            halt(process)
            assert "no *.backup files" in page.run("vencejo", "backup", "check", FOLDER, check=False)
        elif way == "silent":
            store.age = 1000
        else:
            process.terminate()
            assert process.wait(60) == 128 + signal.SIGTERM
        assert (store.keys("uploads=") if way == "terminated" else clean_up()) == foreign, way
        assert not store.keys(prefix="vencejo"), way
        release.set()
        assert process.wait(60) != 0, way
        store.age = 0


def chains(page: Page, store: Store) -> None:
    """The manual's commands, with a wrong clock and lists of one object a page."""
    store.skew = 600
    take, check, drill = page.block("sh", FOLDER).replace(FOLDER, CHAIN).split("\nvencejo ")[1:]
    page.shell("vencejo publish lobby kept")
    page.shell("vencejo " + take)
    moment = datetime.now(UTC).isoformat()
    page.shell("vencejo publish lobby regretted\nvencejo " + take)
    assert [key.endswith("-log.backup") for key in store.keys(prefix="chain")] == [False, True]
    assert page.shell("vencejo " + check).count("is good") == 2
    assert any("continuation-token" in request for request in store.seen)
    assert "matches the backup" in page.shell("vencejo " + drill)
    store.skew = 0

    # An outage is not mistaken for damage.
    store.fault = lambda _, target: "busy" if target.endswith(".backup") else None
    report = page.shell("AWS_MAX_ATTEMPTS=1 vencejo " + take, check=False)
    assert "no backup" in report and "full backup" not in report, report
    store.fault = lambda _, target: "denied" if target.endswith(".backup") else None
    report = page.shell("vencejo " + check, check=False)
    assert "were not checked" in report and "remove" not in report, report
    store.fault = in_turn({})

    page.stop_node(0)
    restore = page.enter_context(Page("operations/restore.md")).block("sh", "--until").replace("/backups", CHAIN)
    page.shell("mv data lost\n" + re.sub(r"(?<=--until )\S+", moment, restore))
    page.serve(auth_api_key=API_KEY)
    history = page.shell("vencejo history lobby")
    assert "kept" in history and "regretted" not in history, history


def increments(page: Page, store: Store) -> None:
    """An increment downloads nothing of the backups before its chain."""
    folder = f"s3://{BUCKET}/many/"
    for _ in range(3):
        page.run("vencejo", "backup", "--to", folder)
        time.sleep(1)
    read = set()
    store.fault = lambda method, target: read.add(target.split("/", 2)[-1]) if method == "GET" else None
    *older, newest = store.keys(prefix="many")
    page.run("vencejo", "backup", "--to", folder, "--since", "last")
    store.fault = in_turn({})
    assert newest in read and not read & set(older), read


def retention(page: Page, store: Store) -> None:
    """With each kind of credentials."""
    (page.folder / ".aws").mkdir()
    (page.folder / ".aws/credentials").write_text(f"[b]\r\naws_access_key_id={KEY}\r\naws_secret_access_key = {SECRET}")
    (page.folder / ".aws/config").write_text(f"[profile b]\nregion = {REGION}\ns3 =\n  region = none\n")
    (page.folder / "token").write_text("a.web+token\n")
    take = f"vencejo backup --to s3://{BUCKET}/kept/ --keep 1"
    unset = "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY; "
    assert "no credentials" in page.shell(unset + take, check=False)
    assert "SignatureDoesNotMatch" in page.shell("AWS_SECRET_ACCESS_KEY=wrong " + take, check=False)
    others = ["kept/deeper/x.backup", "kept/notes", "kept2.backup"]
    for key in others:
        store.call("PUT", key, body=b"other")
    page.shell(unset + "AWS_PROFILE=b " + take)
    (first,) = set(store.keys(prefix="kept")) - set(others)
    store.fault = lambda method, _: time.sleep(1.1) if method == "POST" and len(store.sessions) == 1 else None
    page.shell(unset + "AWS_ROLE_ARN=arn:aws:iam::1:role/r AWS_WEB_IDENTITY_TOKEN_FILE=token " + take)
    store.fault = in_turn({})
    assert len(store.sessions) > 1, "credentials are renewed before they expire"
    left = store.keys(prefix="kept")
    assert len(left) == 4 and first not in left and set(others) < set(left), left


def memory(page: Page, store: Store, megabytes: int) -> None:
    def measure(*arguments: str) -> None:
        began, process = time.monotonic(), page.spawn("vencejo", *arguments)
        # The peak that wait4 reports would include this process's memory at the fork.
        peak = 0
        while process.poll() is None:
            with open(f"/proc/{process.pid}/status") as status:
                peak = max([peak, *(int(size) >> 10 for size in re.findall(r"VmHWM:\s*(\d+)", status.read()))])
            time.sleep(0.02)
        print(f"{' '.join(arguments)}: {peak} MiB, {time.monotonic() - began:.1f} s", flush=True)
        assert process.returncode == 0, page.log()[-2000:]
        assert peak <= 128

    fill(page, megabytes)
    faults = itertools.cycle([None] * 9 + ["cut request"] + [None] * 9 + ["cut answer"])
    store.fault = lambda _method, _target: next(faults)
    measure("backup", "--to", FOLDER)
    (size,) = re.findall(rb"<Size>(\d+)", store.call("GET", query="list-type=2&prefix=vencejo%2F")[2])
    assert int(size) >= megabytes << 20, size
    measure("backup", "check", FOLDER)
    history = re.findall(r"\S{999,}", page.shell("vencejo history big:0"))
    assert history
    page.stop_node(0)
    page.shell("rm -r data")
    measure("restore", FOLDER, "--node", "n1")
    page.serve(auth_api_key=API_KEY)
    until(lambda: re.findall(r"\S{999,}", page.shell("vencejo history big:0")) == history)


def main() -> None:
    with Page("operations/backup.md") as page:
        store = Store(page, os.path.abspath(sys.argv[2]))
        key = base64.b64encode(os.urandom(32)).decode()
        page.environment.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, VENCEJO_BACKUP_KEY=key)
        page.serve(auth_api_key=API_KEY)
        store.await_bucket()
        if "".join(sys.argv[3:]).isdigit():
            return memory(page, store, int(sys.argv[3]))
        every = retention, increments, chains, interruptions, mishaps, collisions
        drills = {drill.__name__: drill for drill in every}
        for name in sys.argv[3:] or drills:
            began = time.monotonic()
            drills[name](page, store)
            print(f"{name}: {time.monotonic() - began:.1f} s", flush=True)


main()
print("passed")
