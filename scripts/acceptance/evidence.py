"""Runs benchmarks, tests and scripts, each at most once, and keeps what they write."""

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
from argparse import Namespace
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class Missing(Exception):
    """There is no evidence, for the given reason."""


@dataclass(frozen=True)
class Benchmark:
    name: str
    arguments: str
    small: str = ""  # further arguments for --small, which override earlier ones
    is_comparable: bool = True  # false if its load varies between runs, so that it has no baseline


@dataclass
class Run:
    command: str
    status: int
    files: list[str]
    output: str  # the machine-readable result; empty if none was written

    def report(self) -> dict:
        try:
            return json.loads(self.output)
        except ValueError:
            raise Missing(f"no report; exit status {self.status}") from None


def read_objectives(vencejo: Path, config: Path) -> dict[str, str]:
    """The effective [slo], as the server reads it from the file and the environment."""
    result = subprocess.run([vencejo, "config", "check", "--print", "--config", config], capture_output=True, text=True)
    objectives = dict(re.findall(r'^slo\.(\w+) = "?([^"\s]+)', result.stdout, re.MULTILINE))
    if result.returncode != 0 or not objectives:
        sys.exit(f"cannot read [slo] from {config}:\n{result.stderr}")
    return objectives


class Evidence:
    def __init__(self, options: Namespace, objectives: dict[str, str]):
        self._options = options
        self.objectives = objectives
        self.runs: dict[str, Run] = {}

    def benchmark(self, benchmark: Benchmark) -> Run:
        options, name = self._options, benchmark.name
        arguments = benchmark.arguments.format(soak=options.soak).split()
        arguments += benchmark.small.split() if options.small else []
        command = [options.bench, *arguments, "--vencejo", options.vencejo]
        command += ["--json", options.output / f"{name}.json", "--html", options.output / f"{name}.html"]
        settings = {f"VENCEJO_SLO_{key.upper()}": value for key, value in self.objectives.items()}
        return self._run(name, shlex.join(["bench", *arguments]), command, settings)

    def test(self, identifier: str) -> Run:
        options, name = self._options, identifier.replace("/", ".")
        command = [options.tests, "--testing-library", "swift-testing", "--no-parallel"]
        command += ["--filter", rf"[./]{identifier}\(", "--xunit-output", options.output / f"{name}.xml"]
        settings = {"VENCEJO_THOROUGH": "1", "VENCEJO_BIN": str(options.vencejo), "NO_COLOR": "1"}
        settings |= {key: value for key, value in os.environ.items() if key == "VENCEJO_PYTHON"}
        return self._run(name, f"swift test --filter {identifier}", command, settings)

    def scan(self) -> Run:
        if not self._options.sbom:
            raise Missing("pass --sbom with the file that scripts/release writes")
        script = "scripts/scan-dependencies"
        return self._run("scan", script, [ROOT / script, self._options.sbom], {})

    def _run(self, name: str, label: str, command: list, settings: dict[str, str]) -> Run:
        if name in self.runs:
            return self.runs[name]
        if not os.access(command[0], os.X_OK):
            raise Missing(f"{command[0]} is not a program")
        print(f"running {label}", file=sys.stderr, flush=True)
        files = [self._options.output / f"{name}.{kind}" for kind in ("html", "json", "xml", "log")]
        for stale in files:
            stale.unlink(missing_ok=True)
        # Other settings belong to the cluster of --config, not to the ones that are started here.
        environment = {key: value for key, value in os.environ.items() if not key.startswith("VENCEJO_")} | settings
        with files[-1].open("w") as log:
            process = subprocess.Popen(command, env=environment, stdout=log, stderr=log, start_new_session=True)
            try:
                status = process.wait(self._options.soak + 3600)
            except subprocess.TimeoutExpired:
                status = 124
                log.write("\ntimed out\n")
            finally:
                stop(process)
        files = [file for file in files if file.exists()]
        output = "".join(file.read_text() for file in files if file.suffix in (".json", ".xml"))
        self.runs[name] = Run(label, status, [file.name for file in files], output)
        return self.runs[name]


def stop(process: subprocess.Popen) -> None:
    """Gives bench the time to remove its servers and namespaces."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        if process.poll() is None:
            os.killpg(process.pid, number)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(20)
