"""Replaces what stands between `<!-- measured: BLOCK -->` and `<!-- end -->`. The rest of the page is prose."""

import re

from blocks import BLOCKS, PEERS, SOURCES
from sections import SECTIONS
from tables import Report

TOLERATED_STEAL = 0.05
MARKED = re.compile(r"<!-- measured: (\w+) -->(.*?)<!-- end -->", re.DOTALL)


def machines(reports: list[Report]) -> list[str]:
    return list(dict.fromkeys(f"Vencejo {report['version']} on {report['machine']}" for report in reports))


def peers(reports: list[Report]) -> list[str]:
    parameters = [entry for report in reports for entry in report["parameters"] if entry["name"] in PEERS]
    return sorted({f"{PEERS[entry['name']]} {entry['value']}" for entry in parameters}, key=str.lower)


def disturbances(report: Report) -> list[str]:
    steal = report["steal"]
    return [f"Disturbed: the hypervisor took {steal:.0%} of the CPU time."] if steal > TOLERATED_STEAL else []


def conditions(page: str, reports: list[Report]) -> str:
    """Lists every value that occurs, so that results of different machines or versions cannot pass for one run."""
    if len(reports) < len(SECTIONS):
        return dict(MARKED.findall(page))["conditions"].strip()
    return f"- {'; '.join(machines(reports))}\n- Peers: {', '.join(peers(reports)) or 'none'}"


def block(name: str, found: list[Report], usual: str) -> str:
    """Names its own conditions if they are not the `usual` ones of the page."""
    commands = "\n".join(["```sh", *(report["command"] for report in found), "```"])
    notes = [note for report in found for note in disturbances(report)]
    if unusual := [condition for condition in machines(found) + peers(found) if condition not in usual]:
        notes.append(f"Measured with {' and '.join(unusual)}.")
    return "\n\n".join([commands, BLOCKS[name](*found), *notes])


def rewrite(pages: list[str], reports: dict[str, Report]) -> list[str]:
    """The first page has the conditions. A block stays as it is unless all its sections have a report."""
    usual = conditions(pages[0], list(reports.values()))

    def replace(match: re.Match[str]) -> str:
        name, sources = match[1], SOURCES.get(match[1], [match[1]])
        if name == "conditions":
            text = usual
        elif all(source in reports for source in sources):
            text = block(name, [reports[source] for source in sources], usual)
        else:
            return match[0]
        return f"<!-- measured: {name} -->\n\n{text}\n\n<!-- end -->"

    return [MARKED.sub(replace, page) for page in pages]
