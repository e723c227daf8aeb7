"""Runs the benchmarks of docs/reference/measurements.md, and rewrites its tables and one of capacity.md.

Sections that already have a result are skipped, so an interrupted run can be resumed. A table without a
result stays as it is.
"""

import argparse
import json
import subprocess
import sys
import time
from pathlib import Path

from page import disturbances, rewrite
from sections import ON_REQUEST, SECTIONS, Section

ROOT = Path(__file__).resolve().parents[2]
PAGES = [ROOT / "docs/reference/measurements.md", ROOT / "docs/operations/capacity.md"]


def parse_options() -> argparse.Namespace:
    names = [section.name for section in SECTIONS + ON_REQUEST]
    parser = argparse.ArgumentParser(prog="scripts/measure", description=__doc__)
    add = parser.add_argument
    add("sections", nargs="*", help=f"measure only these, even if they have a result: {', '.join(names)}")
    add("--bench", type=Path, default=ROOT / ".build/release/bench", help="by default the release build")
    add("--vencejo", type=Path, help="by default the one next to bench")
    add("--uwebsockets", help="as for `bench peers`; the other peers are taken from the PATH")
    add("--uwebsockets-version", default="of unknown version", help="its version, for the page")
    add("--python", help="as for `bench regions`")
    add("--results", type=Path, default=ROOT / ".build/measurements", help="the directory for reports and logs")
    add("--minutes", type=float, default=120, help="skip what does not fit into this time; 0 only writes the page")
    add("--tiny", action="store_true", help="try each section at a tiny size, and write the page into RESULTS/tiny")
    options = parser.parse_args()
    options.vencejo = options.vencejo or options.bench.with_name("vencejo")
    for name in set(options.sections) - set(names):
        parser.error(f"no section is called {name}: see --help")
    for program in options.bench, options.vencejo:
        if options.minutes > 0 and not program.is_file():
            parser.error(f"there is no {program}: run `swift build -c release`, or name it")
    if options.tiny:
        options.results /= "tiny"
    return options


def cpu_ticks() -> tuple[int, int]:
    """The time that a hypervisor has given to other guests, and all CPU time, since the boot."""
    *others, stolen = map(int, Path("/proc/stat").read_text().split()[1:9])
    return stolen, sum(others) + stolen


def measure(section: Section, options: argparse.Namespace, seconds: float) -> str:
    """Stores the section's report after a missed goal too, but not after an error. Returns the outcome in words."""
    result = options.results / f"{section.name}.json"
    partial, log = result.with_suffix(".partial"), result.with_suffix(".log")
    for stale in result, partial:
        stale.unlink(missing_ok=True)
    # The last value of a repeated option counts.
    shown = f"{section.arguments} {section.tiny if options.tiny else ''}".split()
    command = [options.bench, *shown, "--vencejo", options.vencejo]
    command += ["--json", partial, "--html", result.with_suffix(".html")]
    if shown[0] == "peers" and options.uwebsockets:
        command += ["--uwebsockets", options.uwebsockets]
    if section.name == "applications":
        command += ["--plot", (options.results if options.tiny else ROOT / "docs/pictures") / "redis.svg"]
    if shown[0] == "regions" and options.python:
        command += ["--python", options.python]
    before = cpu_ticks()
    with log.open("w") as output:
        limit = ["timeout", "--foreground", "--kill-after=5", f"{seconds:.0f}"]
        status = subprocess.run(limit + command, stdout=output, stderr=output).returncode
    if not partial.exists() or status not in (0, 1):
        return f"{'TIMED OUT' if status == 124 else 'FAILED'}, see {log}"
    report = json.loads(partial.read_text())
    if errors := [breach for breach in report["breaches"] if not breach.startswith("target missed")]:
        return f"FAILED, see {log}: {errors[0].splitlines()[0]}"
    stolen, total = (now - then for now, then in zip(cpu_ticks(), before, strict=True))
    report["steal"] = stolen / max(1, total)
    if "--uwebsockets" in command:
        report["parameters"].append({"name": "uwebsockets", "value": options.uwebsockets_version})
    report["command"] = " ".join(["bench", *shown])
    report["version"] = subprocess.check_output([options.vencejo, "--version"], text=True).splitlines()[0]
    partial.write_text(json.dumps(report, indent=1))
    partial.rename(result)
    return "; ".join(report["breaches"] + disturbances(report)) or "ok"


def main() -> int:
    options = parse_options()
    options.results.mkdir(parents=True, exist_ok=True)
    files = {section.name: options.results / f"{section.name}.json" for section in SECTIONS}
    wanted = options.sections or [name for name, file in files.items() if not file.exists()]
    deadline = time.monotonic() + options.minutes * 60
    measured: set[str] = set()
    for section in (section for section in SECTIONS + ON_REQUEST if section.name in wanted):
        start = time.monotonic()
        if start + section.seconds > deadline:
            print(f"{section.name}: SKIPPED, its {section.seconds} s do not fit into --minutes", flush=True)
            continue
        outcome = measure(section, options, min(deadline - start, 3 * section.seconds + 60))
        print(f"{section.name}, {time.monotonic() - start:.0f} s: {outcome}", flush=True)
        if (options.results / f"{section.name}.json").exists():
            measured.add(section.name)
    if wanted and files.keys().isdisjoint(wanted):
        return 0 if measured.issuperset(wanted) else 1
    reports = {name: json.loads(file.read_text()) for name, file in files.items() if file.exists()}
    if not reports:
        sys.exit(f"no section of the page has a result in {options.results}, so the page is unchanged")
    for source, text in zip(PAGES, rewrite([page.read_text() for page in PAGES], reports), strict=True):
        target = options.results / source.name if options.tiny else source
        target.write_text(text)
        print(f"wrote {target}")
    if missing := [name for name in files if name not in reports]:
        print(f"unchanged, without a result: {', '.join(missing)}")
    return 0 if measured.issuperset(wanted) else 1


sys.exit(main())
