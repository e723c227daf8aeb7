"""Tests how scripts/check-acceptance judges evidence, with stand-ins for the programs that it runs."""

import json
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace

from ..harness.checkout import ROOT

sys.path.insert(0, str(ROOT / "scripts/acceptance"))
import checks  # noqa: E402
from checks import FAILED, PASSED, UNCHECKED  # noqa: E402
from criteria import PHASES, STAGES, STEADY  # noqa: E402
from evidence import Run  # noqa: E402


def line(p95: float = 100, count: int = 1, **more) -> dict:
    return {"scenario": "messages", "target": "a", "latency": {"count": count, "p95": p95}} | more


def report(*lines: dict, **more) -> str:
    return json.dumps({"machine": "m", "measurements": lines, "details": [], "breaches": []} | more)


class Checks(unittest.TestCase):
    def expect(self, check: checks.Check, verdict: str, *outputs: str, status: int = 0) -> None:
        for output in outputs:
            run = Run("bench", status, [], output)
            objectives = {"message_p95": "500ms", "recovery": "1m30s", "error_ratio": "1e-03"}
            evidence = SimpleNamespace(benchmark=lambda _: run, test=lambda _: run, objectives=objectives)
            self.assertEqual(check.result(evidence)["verdict"], verdict, output)

    def test_the_worst_line_decides_and_each_must_be_measured(self) -> None:
        check = checks.AtMost(STEADY, "messages", "latency.p95", "message_p95")
        self.expect(check, PASSED, report(line(500), line(900, scenario="other")))
        self.expect(check, FAILED, report(line(), line(501)))
        self.expect(check, UNCHECKED, "", "{", report(), report(line(), line(0, count=0)))

    def test_an_error_ratio_needs_attempts(self) -> None:
        check = checks.AtMost(STEADY, "", "errors", "error_ratio")
        for verdict, attempted in ((PASSED, 1000), (FAILED, 999), (UNCHECKED, 0)):
            self.expect(check, verdict, report(line(attempted=attempted, failed=1)))

    def test_cells_are_compared_with_objectives_or_other_cells(self) -> None:
        for column, limit in (("ready s", "recovery"), ("last", "limit")):
            for verdict, cell in ((PASSED, "90"), (FAILED, "91"), (FAILED, "never"), (UNCHECKED, "")):
                table = {"title": "T", "columns": [column, "limit"], "rows": [[cell, "90"]]}
                self.expect(checks.Column(STEADY, "T", column, limit), verdict, report(details=[table]))
            self.expect(checks.Column(STEADY, "T", column, limit), UNCHECKED, report())

    def test_a_benchmark_must_run_in_full(self) -> None:
        check = checks.Succeeds(STEADY)
        self.expect(check, FAILED, "", report(line()), status=1)
        self.expect(check, FAILED, report(line(), breaches=["1 lost"]))
        self.expect(check, UNCHECKED, "", report(), report(line(), line(notRun="no nft")))

    def test_a_limit_must_be_reached_and_recovered_from(self) -> None:
        for verdict, row in (
            (PASSED, ["back at the first rate", "recovered"]),
            (FAILED, ["back at the first rate", "still misses objectives"]),
            (UNCHECKED, ["first missed", "nothing up to --connections"]),
        ):
            table = {"title": "Operating limit", "rows": [row]}
            self.expect(checks.FindsLimit(STEADY), verdict, report(details=[table]))

    def test_a_skipped_or_missing_test_does_not_pass(self) -> None:
        check = checks.Test("Suite/name")
        self.expect(check, UNCHECKED, "", "<a/>", "<a><testcase/><testcase><skipped/></testcase></a>")
        self.expect(check, FAILED, "<a><testcase><failure/></testcase></a>")
        self.expect(check, FAILED, "<a><testcase/></a>", status=-11)

    def test_a_baseline_must_be_comparable(self) -> None:
        baseline = checks.summarize(Run("bench", 0, [], report(line(1, cpuMicroseconds=10))))
        check = checks.NoRegression(STEADY, baseline, 20)
        same, worse = line(6, cpuMicroseconds=12), line(1, cpuMicroseconds=12.1)
        self.expect(check, PASSED, report(same))
        self.expect(check, FAILED, report(worse), report(line(7, cpuMicroseconds=1)))
        self.expect(check, UNCHECKED, report(line(1)), report(same, machine="other"))
        for other in (None, baseline | {"command": "bench --clients 1"}):
            self.expect(checks.NoRegression(STEADY, other, 20), UNCHECKED, report(same))

    def test_a_baseline_notices_one_slow_node_and_more_memory(self) -> None:
        def nodes(p95: float = 5, memory: int = 100 << 20) -> str:
            lines = [line(5, scenario="broadcast", target=name, residentBytes=memory) for name in ("n1", "n2")]
            return report(*lines, line(p95, scenario="broadcast", target="n3"))

        def against(baseline: str) -> checks.Check:
            return checks.NoRegression(STEADY, checks.summarize(Run("bench", 0, [], baseline)), 20)

        self.expect(against(nodes()), PASSED, nodes())
        self.expect(against(nodes()), FAILED, nodes(p95=450), nodes(memory=200 << 20))
        self.expect(against(nodes(p95=float("nan"))), FAILED, nodes())

    def test_criteria_name_existing_tests_and_ignore_no_breach(self) -> None:
        for stage in (STAGES | PHASES).values():
            listed = [check for criterion in stage for check in criterion.checks]
            for check in listed:
                if isinstance(check, checks.BenchCheck):
                    self.assertIn(checks.Succeeds(check.benchmark), listed)
                elif isinstance(check, checks.Test):
                    suite, name = check.title.split("/")
                    files = (ROOT / "Tests").rglob(f"{suite}.swift")
                    self.assertTrue(any(f"func {name}(" in file.read_text() for file in files), check.title)

    def test_the_exit_status_follows_this_run_only(self) -> None:
        def stage(*options: str, slo: str = "1s", **replaced: str) -> int:
            pings = {"title": "Resources", "columns": ["", "ping p95 ms"], "rows": [["messages", "1"]]}
            good = report(line(scenario="handshakes", attempted=1, failed=0), details=[pings])
            write = """while [ "$1" != {} ]; do shift; done; echo '{}' >"$2" """.format
            programs = {
                "vencejo": f"printf 'slo.%s_p95 = {slo}\\n' handshake ping message",
                "bench": write("--json", good),
                "tests": write("--xunit-output", "<a><testcase/></a>"),
            }
            for name, script in (programs | replaced).items():
                Path(folder, name).write_text(f"#!/bin/sh\n{script}\n")
                Path(folder, name).chmod(0o755)
                options += (f"--{name}", name)
            command = [sys.executable, ROOT / "scripts/acceptance/main.py", "smoke", "--output", ".", *options]
            return subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode

        with tempfile.TemporaryDirectory() as folder:
            self.assertEqual(stage(), 0)
            links = re.findall(r'href="([^#"]+)"', Path(folder, "index.html").read_text())
            self.assertTrue("steady.json" in links and all(Path(folder, link).exists() for link in links))
            self.assertEqual(stage("--baseline", "report.json"), 0)
            self.assertEqual(stage(bench="true"), 3)
            self.assertEqual(stage("--baseline", "report.json"), 3)
            self.assertEqual(stage("--small"), 3)
            self.assertEqual(stage(slo="99ms"), 1)


unittest.main()
