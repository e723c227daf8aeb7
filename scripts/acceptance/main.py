"""Checks acceptance criteria. Exits with 0 if all passed, 1 if one failed, and 3 if one could not be checked."""

import argparse
import contextlib
import hashlib
import json
import signal
import subprocess
import sys
import time
from pathlib import Path

from checks import FAILED, PASSED, UNCHECKED, BenchCheck, NoRegression, summarize, worst
from criteria import PHASES, STAGES, Criterion
from evidence import ROOT, Benchmark, Evidence, Missing, read_objectives
from page import render

GATES = STAGES | PHASES
BUILDS = {
    "vencejo": ("release/vencejo", "compile_release --product vencejo"),
    "bench": ("release/bench", "compile_release --product bench"),
    "tests": ("optimized/debug/vencejoPackageTests.xctest", "compile_optimized --build-tests"),
}


def absolute(path: str) -> Path:
    return Path(path).resolve()


def baseline(path: str) -> dict:
    try:
        return json.loads(Path(path).read_text())["benchmarks"]
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise argparse.ArgumentTypeError(f"{path} is not the report.json of a stage: {error}") from None


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check-acceptance", description=__doc__)
    add = parser.add_argument
    add("stages", nargs="+", choices=GATES)
    add("--config", type=absolute, default=ROOT / "cluster.toml", help="the file whose [slo] applies")
    add("--output", type=absolute, default=ROOT / ".build/stages", help="the report's folder (.build/stages)")
    add("--baseline", type=baseline, help="the report.json of an earlier run on this machine")
    add("--margin", type=float, default=25, help="percent by which a figure may exceed the baseline (25)")
    add("--soak", type=int, default=1200, help="seconds of the soak (1200)")
    add("--sbom", type=absolute, help="the SBOM to scan for vulnerabilities")
    add("--small", action="store_true", help="rehearse with little load; accepts nothing, so exits with 3 at best")
    for name, (path, _) in BUILDS.items():
        add(f"--{name}", type=absolute, help=f"use this program instead of building .build/{path}")
    options = parser.parse_args()
    if not 0 <= options.margin <= 1000 or options.soak < 1:
        parser.error("--margin must be 0 to 1000, and --soak at least 1")
    for name in (*BUILDS, "config", "sbom"):
        if (path := getattr(options, name)) and not path.is_file():
            parser.error(f"--{name}: there is no file {path}")
    return options


def build(options: argparse.Namespace) -> None:
    for name, (path, command) in BUILDS.items():
        if not getattr(options, name):
            if subprocess.call(["bash", "-ec", f"source scripts/setup.sh; prepare_build; {command}"], cwd=ROOT) != 0:
                sys.exit(f"cannot build {path}")
            setattr(options, name, ROOT / ".build" / path)


def benchmarks(criteria: list[Criterion]) -> list[Benchmark]:
    checks = (check for criterion in criteria for check in criterion.checks)
    return list(dict.fromkeys(check.benchmark for check in checks if isinstance(check, BenchCheck)))


def run_stage(name: str, evidence: Evidence, options: argparse.Namespace) -> dict:
    criteria, results = list(GATES[name]), []
    if options.baseline is not None:
        compared = [each for each in benchmarks(criteria) if each.is_comparable]
        checks = [NoRegression(each, options.baseline.get(each.name), options.margin) for each in compared]
        criteria.append(Criterion(f"No figure is more than {options.margin:g} % worse than the baseline", *checks))
    for criterion in criteria:
        checks = [check.result(evidence) for check in criterion.checks]
        verdict = worst(check["verdict"] for check in checks)
        results.append({"criterion": criterion.text, "verdict": verdict, "checks": checks})
        print(f"{verdict:12}{name}: {criterion.text}", flush=True)
        for check in checks:
            if check["verdict"] != PASSED:
                print(f"{'':14}{check['check']}: {check['finding']}", flush=True)
    verdicts = [result["verdict"] for result in results] + ([UNCHECKED] if options.small else [])
    return {"stage": name, "verdict": worst(verdicts), "criteria": results}


def main() -> int:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    options.output.mkdir(parents=True, exist_ok=True)
    page, data = options.output / "index.html", options.output / "report.json"
    for stale in (page, data):
        stale.unlink(missing_ok=True)
    build(options)
    evidence = Evidence(options, read_objectives(options.vencejo, options.config))
    version = subprocess.check_output([options.vencejo, "--version"], text=True).strip()
    facts = {
        "Started": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()),
        "Program": f"vencejo {version}, SHA-256 {hashlib.sha256(options.vencejo.read_bytes()).hexdigest()[:16]}",
        "Size": "small: a rehearsal, which accepts no stage" if options.small else "full",
        "Objectives": ", ".join(f"{name} {value}" for name, value in evidence.objectives.items()),
        "Baseline": "none: regressions were not checked" if options.baseline is None else "compared in each stage",
    }
    stages = [run_stage(name, evidence, options) for name in dict.fromkeys(options.stages)]
    summaries = {}
    for name, run in evidence.runs.items():
        with contextlib.suppress(Missing):
            summaries[name] = summarize(run)
            facts.setdefault("Machine", summaries[name]["machine"])
    verdict = worst(stage["verdict"] for stage in stages)
    report = {"verdict": verdict, "facts": facts, "stages": stages, "benchmarks": summaries}
    data.write_text(json.dumps(report, indent=2) + "\n")
    page.write_text(render(report), encoding="utf-8")
    print(f"{verdict}{' (a rehearsal)' if options.small else ''}: {page}")
    return {PASSED: 0, FAILED: 1, UNCHECKED: 3}[verdict]


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted: no report was written")
