"""Keeps a light load on all features of three nodes and a standby, and checks that their resources level off.

Everything that expires does so within minutes. A run of less than half an hour only checks that all workloads succeed.
"""

import argparse
import json
import signal
import sys
import threading
import time
import traceback
from collections import Counter
from contextlib import suppress
from pathlib import Path

from .soak_site import NODES, Site
from .soak_verdict import MIB, Sample, judge
from .soak_workloads import WORKLOADS, Round, Workload

SAMPLE_SECONDS, LEVELLING_MINUTES = 30, 30


class Load:
    """Repeats each workload in a thread of its own."""

    def __init__(self, site: Site, seconds: float) -> None:
        self.site, self.seconds, self.start = site, seconds, time.monotonic()
        self.successes, self.errors = Counter[str](), Counter[str]()
        self.last_success: dict[str, float] = {}
        self.is_over = threading.Event()
        self.workloads = [one for one in WORKLOADS if site.database or one.name != "postgres_outbox"]
        for index, workload in enumerate(self.workloads):
            threading.Thread(target=self.repeat, args=(workload, index / 3), daemon=True).start()

    def elapsed(self) -> float:
        return time.monotonic() - self.start

    def repeat(self, workload: Workload, pause: float) -> None:
        name = workload.name
        while not self.is_over.wait(pause):
            began = self.elapsed()
            try:
                with Round(self.site, name, self.successes[name] + self.errors[name]) as this:
                    workload.run(this)
                self.successes[name] += 1
                self.last_success[name] = self.elapsed()
            except Exception:
                self.errors[name] += 1
                if self.errors[name].bit_count() == 1 and not self.is_over.is_set():
                    say(f"{self.elapsed():.0f} s: error {self.errors[name]} of {name}: {traceback.format_exc():.2000}")
            pause = max(0.1, min(workload.period, self.seconds / 4) - (self.elapsed() - began))

    def counts(self) -> dict[str, dict[str, int]]:
        names = (workload.name for workload in self.workloads)
        return {name: {"successes": self.successes[name], "errors": self.errors[name]} for name in names}

    def stalled(self, since: float) -> list[str]:
        return [one.name for one in self.workloads if self.last_success.get(one.name, -1) < since]


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def measure(site: Site, node: str) -> dict[str, float]:
    process = Path(f"/proc/{site.nodes[node].pid}")
    figures = {
        "memory": 1024 * int((process / "status").read_text().partition("RssAnon:")[2].split()[0]),
        "descriptors": len(list((process / "fd").iterdir())),
        "disk": 0,
    }
    with suppress(FileNotFoundError):
        for path in (site.folder / node).rglob("*"):
            with suppress(FileNotFoundError):
                figures["disk"] += path.stat().st_size
    with suppress(Exception):
        lines = site.admin("/metrics", node, "GET").splitlines()
        gauges = {line.split()[2] for line in lines if line.startswith("# TYPE") and line.endswith(" gauge")}
        series = (line.rpartition(" ") for line in lines if not line.startswith("#"))
        figures["series"] = len(lines)
        figures |= {name: float(value) for name, _, value in series if name.partition("{")[0] in gauges}
    return figures


def watch(site: Site, load: Load, file: Path | None) -> list[list[Sample]]:
    """Returns the samples of each third of the run, which ends early if a node exits."""
    thirds: list[list[Sample]] = [[], [], []]
    while (left := load.seconds - load.elapsed()) > 0:
        time.sleep(min(SAMPLE_SECONDS, load.seconds / 6, left))
        if site.exited():
            break
        now, sample = load.elapsed(), {node: measure(site, node) for node in NODES}
        thirds[min(2, int(3 * now / load.seconds))].append(sample)
        if file:
            line = {"seconds": round(now), "successes": dict(load.successes), "errors": dict(load.errors)}
            with file.open("a") as output:
                print(json.dumps(line | {"nodes": sample}), file=output)
        nodes = (f"{n} {s['memory'] / MIB:.1f}/{s['descriptors']}/{s['disk'] / MIB:.0f}" for n, s in sample.items())
        counts = f"{sum(dict(load.successes).values())} rounds, {sum(dict(load.errors).values())} errors"
        say(f"{now / 60:.1f} min: {counts}; MiB of memory/descriptors/MiB of disk: {', '.join(nodes)}")
    return thirds


def show(report: dict) -> None:
    print(f"{'Workload':24}{'Successes':>10}{'Errors':>8}")
    for name, counts in report["workloads"].items():
        print(f"{name:24}{counts['successes']:10}{counts['errors']:8}")
    print(f"\n{'Node':9}{'Figure':15}{'Middle third':>14}{'Last third':>12}{'Growth':>9}")
    for row in report["figures"]:
        unit, name = (1, row["figure"]) if row["figure"] == "descriptors" else (MIB, row["figure"] + ", MiB")
        print(f"{row['node']:9}{name:15}{row['middle'] / unit:14.1f}{row['last'] / unit:12.1f}{row['growth']:+9.1%}")
    print("\nGauges that kept growing:", *report["growing_gauges"] or ["none"], sep="\n  ")
    print(*["FAILED: " + failure for failure in report["failures"]] or ["passed"], sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the vencejo executable; must be the first argument")
    parser.add_argument("--minutes", type=float, default=120)
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    parser.add_argument("--samples", type=Path, metavar="FILE", help="append each sample as a line of JSON")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with Site() as site:
        site.start()
        say(f"The nodes run in {site.folder}" + ("" if site.database else "; skipped the outbox: needs PostgreSQL"))
        load = Load(site, 60 * options.minutes)
        site.callback(load.is_over.set)
        thirds = watch(site, load, options.samples)
        is_long = options.minutes >= LEVELLING_MINUTES
        stalled = load.stalled(since=load.seconds * 2 / 3 if is_long else 0)
        report = judge(thirds, load.counts(), stalled, site.exited(), must_level=is_long)
        if report["failures"]:
            say((site.folder / "log").read_text(errors="replace")[-4000:])
    print(json.dumps(report)) if options.json else show(report)
    sys.exit(bool(report["failures"]))


if __name__ == "__main__":
    main()
