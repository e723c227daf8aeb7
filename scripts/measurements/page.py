"""Replaces what stands between `<!-- measured: BLOCK -->` and `<!-- end -->`. The rest of the page is prose."""

import re
from pathlib import Path

from blocks import BLOCKS, PEERS, SOURCES
from tables import Report

TOLERATED_STEAL = 0.05


def conditions(reports: dict[str, Report]) -> str:
    """Lists every value that occurs, so that results of different machines or versions cannot pass for one run."""
    machines = dict.fromkeys(f"Vencejo {report['version']} on {report['machine']}" for report in reports.values())
    parameters = [entry for report in reports.values() for entry in report["parameters"]]
    peers = {f"{PEERS[entry['name']]} {entry['value']}" for entry in parameters if entry["name"] in PEERS}
    return f"- {'; '.join(machines)}\n- Peers: {', '.join(sorted(peers, key=str.lower)) or 'none'}"


def disturbances(report: Report) -> list[str]:
    steal = report["steal"]
    return [f"Disturbed: the hypervisor took {steal:.0%} of the CPU time."] if steal > TOLERATED_STEAL else []


def block(name: str, reports: dict[str, Report]) -> str:
    if name == "conditions":
        return conditions(reports)
    found = [reports[source] for source in SOURCES.get(name, [name]) if source in reports]
    if not found:
        return "Not measured."
    commands = "\n".join(["```sh", *(report["command"] for report in found), "```"])
    return "\n\n".join([commands, BLOCKS[name](*found), *(note for report in found for note in disturbances(report))])


def write_page(source: Path, target: Path, reports: dict[str, Report]) -> None:
    def replace(match: re.Match[str]) -> str:
        return f"<!-- measured: {match[1]} -->\n\n{block(match[1], reports)}\n\n<!-- end -->"

    target.write_text(re.sub(r"<!-- measured: (\w+) -->.*?<!-- end -->", replace, source.read_text(), flags=re.DOTALL))
