"""The kinds of checks. Each turns evidence into a verdict, and none passes without evidence."""

import math
import re
import statistics
from collections.abc import Iterable
from dataclasses import dataclass
from xml.etree import ElementTree

from evidence import Benchmark, Evidence, Missing, Run

PASSED, UNCHECKED, FAILED = "passed", "not checked", "failed"
MILLISECONDS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000}
# The figures that are compared with a baseline, and the absolute increase that is noise whatever the margin.
NOISE = {
    "cpuMicroseconds": 0, "bytesPerConnection": 64, "residentBytes": 8 << 20, "latency.p95": 5,
    "silenceMilliseconds": 250,
}
NAMES = {
    "cpuMicroseconds": "CPU µs per operation", "bytesPerConnection": "bytes per connection", "latency.p95": "p95 ms",
    "latency.max": "max ms", "silenceMilliseconds": "interruption ms", "errors": "error ratio",
    "residentBytes": "resident bytes",
}


def worst(verdicts: Iterable[str]) -> str:
    return max(verdicts, key=[PASSED, UNCHECKED, FAILED].index, default=UNCHECKED)


def figure(line: dict, name: str) -> float | None:
    """A figure in one line of a bench report. bench writes zeros for a latency without samples."""
    if name == "errors":
        return line["failed"] / line["attempted"] if line.get("attempted") else None
    if name.startswith("latency."):
        return line["latency"][name.removeprefix("latency.")] if line.get("latency", {}).get("count") else None
    return line.get(name)


def show(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def bound(values: list, limit: float | str, objectives: dict[str, str]) -> tuple[bool, str]:
    """Compares the highest value with a number, or with the named objective, whose times are in milliseconds."""
    if not values or None in values:
        raise Missing("not measured")
    source = ""
    if isinstance(limit, str):
        parts = re.findall(r"([\d.]+)(ms|s|m|h)", objectives[limit])
        source = f" (slo.{limit})"
        limit = sum(float(count) * MILLISECONDS[unit] for count, unit in parts) if parts else float(objectives[limit])
    return all(value <= limit for value in values), f"{show(max(values))}; limit {show(limit)}{source}"


class Check:
    title: str

    def gather(self, evidence: Evidence) -> Run:
        raise NotImplementedError

    def judge(self, run: Run, objectives: dict[str, str]) -> tuple[bool, str]:
        raise NotImplementedError

    def result(self, evidence: Evidence) -> dict:
        source = {"command": "", "evidence": []}
        try:
            run = self.gather(evidence)
            source = {"command": run.command, "evidence": run.files}
            holds, finding = self.judge(run, evidence.objectives)
            verdict = PASSED if holds else FAILED
        except Missing as reason:
            verdict, finding = UNCHECKED, str(reason)
        return {"check": self.title, "verdict": verdict, "finding": finding, **source}


@dataclass
class Test(Check):
    title: str  # Suite/function

    def gather(self, evidence: Evidence) -> Run:
        return evidence.test(self.title)

    def judge(self, run: Run, objectives: dict[str, str]) -> tuple[bool, str]:
        no_match = 69
        if run.status not in (0, no_match):
            return False, f"exit status {run.status}"
        try:
            results = ElementTree.fromstring(run.output)
        except ElementTree.ParseError:
            raise Missing("the test wrote no result") from None
        if results.find(".//testcase") is None:
            raise Missing("there is no such test")
        if (skip := results.find(".//skipped")) is not None:
            raise Missing(f"skipped: {skip.text or 'see the log'}")
        issues = len(results.findall(".//failure"))
        return issues == 0, f"ran with {issues} issues"


class Scan(Check):
    title = "OSV scan of the SBOM"

    def gather(self, evidence: Evidence) -> Run:
        return evidence.scan()

    def judge(self, run: Run, objectives: dict[str, str]) -> tuple[bool, str]:
        return run.status == 0, f"exit status {run.status}"


@dataclass
class BenchCheck(Check):
    benchmark: Benchmark

    def gather(self, evidence: Evidence) -> Run:
        return evidence.benchmark(self.benchmark)


class Succeeds(BenchCheck):
    """All parts of the benchmark ran, met its own targets, and lost, duplicated and reordered nothing."""

    @property
    def title(self) -> str:
        return f"{self.benchmark.name}: the benchmark's own checks"

    def judge(self, run: Run, objectives: dict[str, str]) -> tuple[bool, str]:
        breaches = run.report()["breaches"] if run.output else []
        if run.status != 0 or breaches:
            return False, "; ".join(breaches) or f"exit status {run.status}"
        # These two lines are outside the criteria: a peer, and a case that bench scale only lists.
        lines = [line for line in run.report()["measurements"] if line["target"] not in ("redis", "standby region")]
        skipped = [f"{line['scenario']}: {line['notRun']}" for line in lines if "notRun" in line]
        if skipped or not (lines or run.report()["details"]):
            raise Missing("; ".join(skipped) or "the report is empty")
        return True, "no breaches"


@dataclass
class AtMost(BenchCheck):
    """Bounds a figure in every line whose scenario starts with the given words."""

    scenario: str
    name: str
    limit: float | str

    @property
    def title(self) -> str:
        return f"{self.benchmark.name}, {self.scenario or 'all cases'}: {NAMES[self.name]}"

    def judge(self, run: Run, objectives: dict[str, str]) -> tuple[bool, str]:
        lines = [line for line in run.report()["measurements"] if line["scenario"].startswith(self.scenario)]
        return bound([figure(line, self.name) for line in lines], self.limit, objectives)


@dataclass
class Column(BenchCheck):
    """Bounds a column of a table, in the rows that start with `row`. The limit may name another column."""

    table: str
    column: str
    limit: float | str
    row: str = ""

    @property
    def title(self) -> str:
        return f"{self.benchmark.name}, {self.row or self.table}: {re.sub(' s$', ' ms', self.column)}"

    def judge(self, run: Run, objectives: dict[str, str]) -> tuple[bool, str]:
        rows = [
            dict(zip(table["columns"], row))
            for table in run.report()["details"] if table["title"].startswith(self.table)
            for row in table["rows"] if row[0].startswith(self.row)
        ]
        limit = min((float(row[self.limit]) for row in rows if self.limit in row), default=self.limit)
        return bound([self._number(row.get(self.column, "")) for row in rows], limit, objectives)

    def _number(self, cell: str) -> float | None:
        try:
            return float(cell) * (1000 if self.column.endswith(" s") else 1)
        except ValueError:
            return math.inf if cell == "never" else None


class FindsLimit(BenchCheck):
    """A rising load has broken an objective, and the cluster has recovered afterwards."""

    @property
    def title(self) -> str:
        return f"{self.benchmark.name}: the operating limit"

    def judge(self, run: Run, objectives: dict[str, str]) -> tuple[bool, str]:
        tables = [table for table in run.report()["details"] if table["title"] == "Operating limit"]
        findings = dict(row for table in tables for row in table["rows"])
        if (afterwards := findings.get("back at the first rate")) is None:
            raise Missing("the load reached no limit")
        return afterwards == "recovered", "\n".join(f"{name}: {text}" for name, text in findings.items())


def summarize(run: Run) -> dict:
    """What a later run is compared with: each figure of each case, as the median of a steady load's windows."""
    report, values = run.report(), {}
    for line in report["measurements"]:
        case = line["scenario"] if line["scenario"] == "messages" else f"{line['scenario']}, {line['target']}"
        for name in NOISE:
            if (value := figure(line, name)) is not None:
                values.setdefault(f"{case}: {name}", []).append(value)
    figures = {key: statistics.median(found) for key, found in values.items()}
    return {"machine": report["machine"], "command": run.command, "figures": figures}


@dataclass
class NoRegression(BenchCheck):
    baseline: dict | None
    margin: float  # percent

    @property
    def title(self) -> str:
        return self.benchmark.name

    def judge(self, run: Run, objectives: dict[str, str]) -> tuple[bool, str]:
        now = summarize(run)
        if not self.baseline or not self.baseline["figures"]:
            raise Missing("the baseline has no figures for this benchmark")
        for key in ("machine", "command"):
            if self.baseline[key] != now[key]:
                raise Missing(f"the baseline has another {key}: {self.baseline[key]}")
        if gone := self.baseline["figures"].keys() - now["figures"].keys():
            raise Missing(f"no longer measured: {', '.join(sorted(gone))}")
        within, beyond = [], []
        for key, before in self.baseline["figures"].items():
            (scenario, name), value = key.rsplit(": ", 1), now["figures"][key]
            is_within = value - before <= max(before * self.margin / 100, NOISE[name])
            (within if is_within else beyond).append(f"{scenario}, {NAMES[name]}: {show(before)} → {show(value)}")
        return not beyond, "\n".join(beyond or within)
