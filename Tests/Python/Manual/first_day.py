"""Follows the examples' READMEs, the tutorial and the page on development word for word, with their own ports.

Usage, as root: unshare --net python run.py Manual/first_day.py VENCEJO chat|pytest|node_test|quotes|tutorial|tarball
With SCREENSHOT set to a file, `chat` saves its picture there.
"""

import base64
import json
import os
import re
import shutil
import signal
import site
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from ..harness.checkout import ROOT
from ..harness.chromium import Browser, Tab
from ..harness.cluster import PROGRAM, Cluster, SkippedError, main
from ..harness.manual import blocks, until
from ..harness.processes import listens

EXAMPLES = ROOT / "examples"
TUTORIAL, DEVELOPMENT = ROOT / "docs/web/tutorial.md", ROOT / "docs/getting-started/development.md"
# Seconds for a command that first makes a virtual environment, which compiles all of pip.
INSTALLING = 240


class Laptop(Cluster):
    """An empty project folder. Its pip finds the tests' packages installed, and downloads nothing."""

    def __init__(self):
        super().__init__()
        self.host, self.project, self.temporary = "127.0.0.1", self.folder / "project", self.folder / "tmp"
        self.project.mkdir()
        self.temporary.mkdir()
        self.environment.update(
            HOME=str(self.folder),
            TMPDIR=str(self.temporary),
            PATH=f"{self.folder}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            PYTHONPATH=":".join(site.getsitepackages()),
            PIP_NO_INDEX="1",
            NO_UPDATE_NOTIFIER="1",
        )

    def copy(self, example):
        """Copies an example into the project, and returns the command in its README."""
        shutil.copytree(EXAMPLES / example, self.project, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*"))
        (command,) = blocks(self.project / "README.md", "sh")
        return command

    def shell(self, commands, check=True):
        return self.run("bash", "-ec", f"cd project\n{commands}", check=check, timeout=INSTALLING)

    def terminal(self, commands):
        """Runs commands that go on until Ctrl-C."""
        process = self.spawn("bash", "-ec", commands, cwd=self.project, start_new_session=True)
        self.callback(press, process, signal.SIGKILL)
        return process

    def browser(self):
        if not shutil.which("chromium"):
            raise SkippedError("the rest needs Chromium")
        return Browser(self)

    def await_no_node(self):
        until(lambda: not listens(8000) and not list(self.temporary.glob("vencejo*")), "the node to leave nothing")


def press(terminal, key=signal.SIGINT):
    with suppress(ProcessLookupError):
        os.killpg(terminal.pid, key)
    terminal.wait(60)


class Chat(Tab):
    def __init__(self, browser, query="", state="Connected"):
        if not os.path.isfile(sdk := os.environ.get("VENCEJO_CENTRIFUGE_JS", "")):
            raise SkippedError("the rest needs VENCEJO_CENTRIFUGE_JS")
        # This network does not reach unpkg.
        super().__init__(browser, f"http://localhost:5000/{query}", Path(sdk).read_text())
        self.shows("#state", state)

    def say(self, text):
        self.run(f"document.forms[0].text.value = {json.dumps(text)}; document.forms[0].requestSubmit()")
        until(lambda: self.run("document.forms[0].text.value") == "")


REFUSED = "Not in the room: you are not a member of this room"


def chat(laptop):
    terminal = laptop.terminal(laptop.copy("chat"))
    laptop.await_url("http://localhost:5000", terminal, INSTALLING)

    def join(user):
        token = json.loads(laptop.await_url(f"http://localhost:5000/token?user={user}", terminal))["token"]
        socket = laptop.websocket(f"/ws?token={token}")
        socket.send(json.dumps({"type": "join", "room": "chat:lobby"}))
        return socket, json.loads(socket.recv(30))

    (member, admitted), (_, refused) = join("bob"), join("eve")
    assert (admitted["type"], refused["code"]) == ("joined", 403), (admitted, refused)
    laptop.shell("curl --fail localhost:5000/say -d text=hello")
    assert json.loads(member.recv(30)) == {"user": "ann", "text": "hello"}

    browser = laptop.browser()
    ann, bob = Chat(browser), Chat(browser, "?user=bob")
    lines = [(ann, "Is the release ready?"), (bob, "Almost. The title still says <h1>."), (ann, "Ship it after lunch.")]
    for tab, text in lines:
        tab.say(text)
    for tab in ann, bob:
        tab.shows("#log p", *(f"{'ann' if author is ann else 'bob'} {text}" for author, text in lines))
    if picture := os.environ.get("SCREENSHOT"):
        ann.call("Emulation.setDeviceMetricsOverride", width=600, height=330, deviceScaleFactor=1, mobile=False)
        Path(picture).write_bytes(base64.b64decode(ann.call("Page.captureScreenshot")["data"]))
    Chat(browser, "?user=eve", REFUSED)
    press(terminal)
    laptop.await_no_node()


def pytest(laptop):
    assert "3 passed" in laptop.shell(laptop.copy("pytest"))
    laptop.await_no_node()


def node_test(laptop):
    if subprocess.run("node --experimental-websocket -e WebSocket", shell=True, check=False).returncode:
        raise SkippedError("needs Node.js 20.10")
    command = laptop.copy("node-test")
    if not shutil.which("npm"):
        command = json.loads((laptop.project / "package.json").read_text())["scripts"]["test"]
    assert "pass 3\n" in laptop.shell(command)
    laptop.await_no_node()


def quotes(_):
    quoted = {
        "chat/cluster.toml": blocks(TUTORIAL, "toml")[-1],
        "chat/app.py": "\n\n".join(blocks(TUTORIAL, "python")),
        "chat/index.html": blocks(TUTORIAL, "html")[0],
        "pytest/tests/conftest.py": blocks(DEVELOPMENT, "python")[0],
    }
    for file, text in quoted.items():
        assert text == (EXAMPLES / file).read_text(), f"the manual's quote differs from examples/{file}"


def tutorial(laptop):
    node, backend, publish = blocks(TUTORIAL, "sh")

    def start(parts, *commands):
        """Writes the files as far as the tutorial has come, and starts the node and the backend."""
        (laptop.project / "cluster.toml").write_text(blocks(TUTORIAL, "toml")[parts - 1])
        for language, file in {"python": "app.py", "html": "index.html"}.items():
            (laptop.project / file).write_text("".join(blocks(TUTORIAL, language)[:parts]))
        for command, url in zip(commands, ["http://localhost:9000/health/ready", "http://localhost:5000"]):
            terminal = laptop.terminal(command)
            laptop.await_url(url, terminal, INSTALLING)
            yield terminal

    terminals = list(start(1, node, backend))
    browser = laptop.browser()
    ann, eve = Chat(browser), Chat(browser, "?user=eve")
    ann.run("client.disconnect()")
    laptop.shell(publish)
    eve.shows("#log p", "bob sent while you were away")
    assert ann.texts("#log p") == []
    ann.run("client.connect()")
    ann.shows("#log p", "bob sent while you were away")

    for terminal in terminals:
        press(terminal)
    laptop.await_no_node()
    list(start(2, node.splitlines()[-1], backend.splitlines()[-1]))
    Chat(browser)
    Chat(browser, "?user=eve", REFUSED)


def tarball(laptop):
    laptop.environment["DPKG_DEB_COMPRESSOR_TYPE"] = "none"
    laptop.run(ROOT / "scripts/package", "--program", PROGRAM, "packages")
    laptop.run("sh", "-c", "rm vencejo && tar -xzf packages/*.tar.gz")
    (unpacked,) = laptop.folder.glob("vencejo-*")
    for page in [*unpacked.glob("docs/**/*.md"), *unpacked.glob("examples/**/*.md")]:
        for link in re.findall(r"\]\(([^):#]+)[)#]", page.read_text()):
            if "examples/" in f"{page.relative_to(unpacked)} {link}":
                assert (page.parent / link).exists(), f"{page} links to {link}"

    def count(*texts):
        return len(re.sub(r"(?s)<<'END'.*?\nEND", "", "".join(texts)).splitlines())

    steps = [text.replace("x86_64", os.uname().machine) for text in blocks(DEVELOPMENT, "sh")]
    path, start, publish, test = steps[:4]
    assert count(path, start, publish) <= 5 and count(path, start, publish, test) <= 10
    assert laptop.shell(path + "command -v vencejo").strip() == str(unpacked / "vencejo")
    terminal = laptop.terminal(path + start + "wait")
    for url in "http://localhost:9000/health/ready", "http://localhost:3000":
        laptop.await_url(url, terminal)
    tab = Tab(laptop.browser(), "http://localhost:3000")
    until(lambda: "joined" in "".join(tab.texts("#log")))
    laptop.shell(publish)
    until(lambda: '{"hello":"browser"}' in "".join(tab.texts("#log")))
    assert "3 passed" in laptop.shell(path + test)


if __name__ == "__main__":
    assert len(sys.argv) == 3, __doc__
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    main({test.__name__: (test, Laptop) for test in (chat, pytest, node_test, quotes, tutorial, tarball)})
