"""A page of the manual, whose code blocks can be run against nodes."""

import importlib.util
import json
import os
import re
import shutil
import sys
import textwrap
from collections.abc import Callable
from functools import partial
from pathlib import Path
from subprocess import Popen
from typing import Any

from .checkout import ROOT
from .cluster import API_KEY, Cluster, SkippedError
from .waiting import until as wait

PRELUDE = """
import assert from "node:assert/strict"
const until = async (test) => { while (!(await test())) await new Promise((resolve) => setTimeout(resolve, 10)) }
const connect = (options) => {
  const made = new Centrifuge("ws://localhost:8000/connection/websocket", options)
  made.connect()
  return made
}
"""
EXAMPLES = {}


def example(name: str) -> Callable[[Callable], Callable]:
    """Adds a function to `EXAMPLES`, as a test of the page with this path below docs."""
    def register(function: Callable) -> Callable:
        EXAMPLES[function.__name__] = function, lambda: Page(name)
        return function

    return register


def require(*modules: str) -> None:
    """Skips the test unless the modules are installed."""
    if not all(map(importlib.util.find_spec, modules)):
        raise SkippedError("needs " + " and ".join(modules))


until = partial(wait, seconds=90, pause=0.1)


def blocks(path: Path, language: str) -> list[str]:
    """A page's code blocks in one language."""
    found = re.findall(r"(?ms)^ *```(\w*)\n(.*?)^ *```", path.read_text())
    return [textwrap.dedent(text) for kind, text in found if kind == language]


def resembles(shown: Any, real: Any) -> bool:
    """Whether a response has everything that the page shows. Epochs, times and what contains … may differ."""
    if type(shown) is not type(real):
        return False
    if isinstance(shown, list):
        return len(shown) == len(real) and all(map(resembles, shown, real))
    if not isinstance(shown, dict):
        return shown == real or "…" in str(shown)
    return all(
        any(resembles(value, other) for other in real.values())
        if "…" in name
        else name in real and (name.endswith(("epoch", "_at_ms")) or resembles(value, real[name]))
        for name, value in shown.items()
    )


class Page(Cluster):
    def __init__(self, name: str) -> None:
        super().__init__()
        self.path = ROOT / "docs" / name

    def block(self, language: str, fragment: str = "") -> str:
        """The first block in a language that contains the fragment."""
        found = [text for text in blocks(self.path, language) if fragment in text]
        assert found, f"{self.path} has no {language} block with {fragment!r}"
        return found[0]

    def shell(self, text: str, check: bool = True) -> str:
        return self.run("bash", "-ec", self.localize(text).replace("Key: …", f"Key: {API_KEY}"), check=check)

    def background(self, command: str) -> Popen:
        """Starts a command that does not exit by itself. Its output goes to the log."""
        return self.spawn("bash", "-c", "exec " + self.localize(command).rstrip("& \n"))

    def await_health(self) -> None:
        until(lambda: self.shell("vencejo status >/dev/null 2>&1 && echo healthy", check=False))

    def console(self, text: str) -> None:
        """Runs the commands after `$`, and compares their output with the lines below them."""
        for step in re.split(r"(?m)^\$ ", text)[1:]:
            command, _, shown = step.partition("\n")
            real = self.shell(command, check=False)
            is_same = resembles(json.loads(shown), json.loads(real)) if shown.startswith("{") else shown == real
            assert is_same, f"{command}\nthe page shows {shown}\nbut it prints {real}"

    def python(self, text: str, before: str = "", after: str = "") -> str:
        return self.run(sys.executable, "-c", self.localize(f"{before}\n{text}\n{after}"))

    def javascript(self, text: str, before: str = "const client = connect()", after: str = "") -> str:
        """Runs a module in Node.js, with `Centrifuge`, `connect(options)`, `assert` and `await until(test)`."""
        sdk = os.environ.get("VENCEJO_CENTRIFUGE_JS")
        if not sdk or not shutil.which("node"):
            raise SkippedError("needs Node.js and VENCEJO_CENTRIFUGE_JS")
        load = f'(0, eval)((await import("node:fs")).readFileSync({json.dumps(sdk)}, "utf8"))'
        text = re.sub(r'import .* from "centrifuge"', "", text)
        module = ";\n".join([load, PRELUDE, before, text, after, "process.exit()"])
        (self.folder / "package.json").write_text('{"type":"module"}')
        (self.folder / "example.js").write_text(self.localize(module))
        return self.run("node", "--no-warnings", "--experimental-websocket", "example.js")
