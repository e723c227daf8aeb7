"""Replaces what stands between `<!-- measured: BLOCK -->` and `<!-- end -->`. The rest of the page is prose."""

import re
from pathlib import Path

from blocks import BLOCKS, PEERS, SOURCES
from plots import chart
from sections import SECTIONS
from tables import Report, table

TOLERATED_STEAL = 0.05


def conditions(reports: dict[str, Report]) -> str:
    """Lists every value that occurs, so that results of different machines or versions cannot pass for one run."""
    facts = []
    for report in reports.values():
        facts += [("Machine", report["machine"]), ("Vencejo", report["version"])]
        facts += [(PEERS[entry["name"]], entry["value"]) for entry in report["parameters"] if entry["name"] in PEERS]
    return table([{"part": part, "version": value} for part, value in dict.fromkeys(facts)], "part", "version")


def disturbances(report: Report) -> list[str]:
    steal = report.get("steal", 0)
    return [f"disturbed: the hypervisor took {steal:.0%} of the CPU time"] if steal > TOLERATED_STEAL else []


def misses(reports: dict[str, Report]) -> str:
    """Disturbances and all failures of bench, except the count of the goals whose verdicts are in a table."""
    return "\n".join(
        f"- `{name}`: {breach.splitlines()[0]}"
        for name, report in reports.items()
        for breach in report["breaches"] + disturbances(report)
        if not breach.endswith("goals are not met")
    )


def block(name: str, reports: dict[str, Report], directory: Path) -> str:
    if name == "conditions":
        return conditions(reports)
    sources = SOURCES.get(name, [name])
    found = {source: reports[source] for source in sources if source in reports}
    planned = {section.name: f"bench {section.arguments}  # no result in this run" for section in SECTIONS}
    commands = [found[source]["command"] if source in found else planned[source] for source in sources]
    parts = []
    image = directory / "plots" / f"{name}.svg"
    image.unlink(missing_ok=True)
    for part in BLOCKS[name](*found.values()) if found else []:
        if isinstance(part, str):
            parts.append(part)
        elif part.bars:
            image.parent.mkdir(exist_ok=True)
            image.write_text(chart(*part))
            parts.append(f"![{part.title}](plots/{image.name})")
    # The sizing is derived from runs that the page has already listed.
    if name != "sizing":
        parts = ["\n".join(["```sh", *commands, "```"]), *parts, misses(found)]
    return "\n\n".join(filter(None, parts))


def write_page(source: Path, target: Path, reports: dict[str, Report]) -> None:
    def replace(match: re.Match[str]) -> str:
        return f"<!-- measured: {match[1]} -->\n\n{block(match[1], reports, target.parent)}\n\n<!-- end -->"

    target.write_text(re.sub(r"<!-- measured: (\w+) -->.*?<!-- end -->", replace, source.read_text(), flags=re.DOTALL))
