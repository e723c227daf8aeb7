"""Checks every rule on every way in against real nodes, and prints the table.

Usage: table.py PROGRAM [standalone | cluster | redis] [RULE[:WAY] ...]

Rules and ways in may be patterns, as in 'revocation_*:sse' or '*:pusher-*'. A run without any also fails if the
program has a route, a reason for refusals or a hook that the table does not know.
"""

import re
import sys
import threading
import traceback
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from fnmatch import fnmatch
from importlib import import_module
from pathlib import Path

from .cells import ADMIN, HAS_POSTGRES, Cell, NotApplied, Site
from .exemptions import ELSEWHERE, EXEMPT, LACKS, MEANS, MODE_LACKS
from .rules import RULES, SUBJECTS
from .ways import GATEWAY, WAYS, Outbox, Refusal

MODES = ("standalone", "cluster", "redis")
# How many cells run at once, besides those that mostly wait.
TURNS = threading.Semaphore(8)


class Table:
    def __init__(self, mode, patterns):
        self.mode, self.marks, self.notes, self.failures = mode, {}, {}, []
        self.sites = defaultdict(list)
        for rule in RULES:
            for way in [rule.only] if rule.only else WAYS:
                if any(fnmatch(f"{rule.name}:{way.name}", pattern) for pattern in patterns):
                    self.plan(rule, way)

    def plan(self, rule, way):
        lacks = {feature: reason for ways, reason, features in LACKS if way in ways for feature in features.split()}
        exemption = next((reason for ways, reason, names in EXEMPT if way in ways and rule.name in names.split()), None)
        absence = next((lacks[need] for need in rule.needs if need in lacks and (need in MEANS or not exemption)), None)
        ways, features = MODE_LACKS.get(self.mode, ([], ""))
        if way in ways or set(rule.needs) & set(features.split()):
            absence = "Not available in this mode"
        if way is Outbox and not HAS_POSTGRES:
            absence = "This machine lacks PostgreSQL or psycopg"
        if absence:
            self.marks[rule.name, way] = self.note("-", absence)
        else:
            self.marks[rule.name, way] = self.note("x", exemption) if exemption else "ok"
            # Cells that wait have nodes of their own, which start sooner and are less busy.
            self.sites[not rule.waits, tuple(rule.nodes.items())].append(Cell(rule, way, lacks))

    def note(self, sign, reason):
        return self.notes.setdefault(reason, f"{sign}{len(self.notes) + 1}")

    def run(self):
        # Each cell adds a namespace, and its clients to the load of the same nodes.
        sites = [cells[at : at + 120] for _, cells in sorted(self.sites.items()) for at in range(0, len(cells), 120)]
        # Those that wait start first. More nodes at once would starve each other.
        with ThreadPoolExecutor(8 if self.mode == "standalone" else 2) as pool:
            list(pool.map(self.run_site, sites))

    def run_site(self, cells):
        with Site(self.mode, cells) as site, ThreadPoolExecutor(len(cells) if cells[0].rule.waits else 8) as pool:
            try:
                site.start(cells[0].rule.nodes)
            except AssertionError as error:
                return [self.fail(cell, error) for cell in cells]
            list(pool.map(self.run_cell, cells))
            if any(node.poll() is not None for node in site.nodes.values()):
                self.failures.append("a node has exited:\n" + (site.folder / "log").read_text()[-4000:])

    def run_cell(self, cell):
        is_exempt = self.marks[cell.rule.name, cell.way] != "ok"
        try:
            with nullcontext() if cell.rule.waits else TURNS:
                cell.rule.check(cell)
            assert not is_exempt, "the rule holds, although the cell is exempt"
        except Exception as error:
            if not (is_exempt and isinstance(error, NotApplied)):
                cell.failure = cell.failure or error
        cell.hang_up()
        cell.site.release(cell)
        if cell.failure:
            self.fail(cell, cell.failure)

    def fail(self, cell, error):
        frames = [(Path(frame.filename), frame.lineno) for frame in traceback.extract_tb(error.__traceback__)]
        places = " ".join(f"{path.name}:{line}" for path, line in frames if path.parent.name == "rules")
        kind = "" if isinstance(error, AssertionError) else "refused: " if isinstance(error, Refusal) else repr(error)
        self.marks[cell.rule.name, cell.way] = "FAIL"
        self.failures.append(f"{cell.rule.name}:{cell.way.name} ({places}) {kind}{error}"[:800])

    def show(self):
        names = list(dict.fromkeys(name for name, _ in self.marks))
        width = max(map(len, names)) + 2
        for column, way in enumerate(WAYS):
            print(" " * width + "|    " * column + way.name)
        for name in names:
            print((name.ljust(width) + "".join(self.marks.get((name, way), "").ljust(5) for way in WAYS)).rstrip())
        print("\nok: the rule holds. x: exempt, and served regardless. -: nothing that the rule could apply to.")
        for reason, mark in self.notes.items():
            print(f"{mark:>4}  {reason}")


def gaps():
    """What a node says it has, and the table lacks. Also exemptions from rules that do not exist."""
    with Site("standalone", []) as site:
        site.start({})
        routes = re.search(r'the endpoints are ([^"]+)', site.request(GATEWAY, "/nowhere")[1])[1].split(", ")
        metrics = site.request(ADMIN, "/metrics", method="GET")[1]
        reasons = re.findall(r'(?m)^requests_refused_total{.*reason="(\w+)"', metrics)
        hooks = re.findall(r"(?m)^\| `[^`]*\.(\w+_url)`", site.run("vencejo", "config", "settings"))
    assert reasons and hooks, "the node lists no reasons or no hooks"
    covered = {name for rule in RULES for name in rule.covers.split()}
    for name in set(routes) - {route for way in WAYS for route in way.routes} - ELSEWHERE.keys():
        yield f"no way in has the route {name}: add it to ways.py, or give a reason in exemptions.py"
    for name in set(reasons + hooks) - covered - ELSEWHERE.keys():
        yield f"no rule covers {name}: add one to rules/, or give a reason in exemptions.py"
    for name in {name for *_, names in EXEMPT for name in names.split()} - {rule.name for rule in RULES}:
        yield f"exemptions.py names the unknown rule {name}"


def main(arguments):
    for subject in SUBJECTS + [path.stem for path in Path(__file__).parent.glob("rules/[a-z]*.py")]:
        import_module(".rules." + subject, __package__)
    mode = arguments.pop(0) if arguments and arguments[0] in MODES else MODES[0]
    table = Table(mode, [text if ":" in text else text + ":*" for text in arguments or ["*"]])
    if not table.sites:
        sys.exit("No cell that can run matches.\n\n" + __doc__)
    with ThreadPoolExecutor(1) as pool:
        unfilled = pool.submit(list, [] if arguments else gaps())
        table.run()
    table.show()
    failures = sorted(table.failures) + unfilled.result()
    print("", *("FAILED " + failure for failure in failures), sep="\n")
    print(f"{mode}: {sum(map(len, table.sites.values()))} cells, {len(failures)} failures")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main(sys.argv[2:])
