"""The generated blocks of the page. Each turns the reports of some sections into tables and at most one plot."""

from collections.abc import Callable
from typing import NamedTuple

from plots import Bar
from tables import Report, detail, measurements, table

MET = "objectives met"
FAULTY = "faulty=lost, duplicated or reordered"
P50, P95, P99 = (f"{name}={name}, ms" for name in ("p50", "p95", "p99"))


class Plot(NamedTuple):
    title: str
    bars: list[Bar]
    are_ratios: bool = False


Parts = list[str | Plot]


def peers(*reports: Report) -> Parts:
    rows = [row for report in reports for row in detail(report, "Peers")]
    bars = [
        Bar(f"{row['work']} ({row['peer']})", ratio if row["unit"] == "1/s" else 1 / ratio, row["verdict"] == "not met")
        for row in rows
        if (ratio := float(row["ratio"] or 0)) > 0
    ]
    threads = [row for report in reports for row in detail(report, "CPU per thread")]
    return [
        Plot("Times better than the peer, logarithmic. Orange: short of the goal.", bars, are_ratios=True),
        table(rows, "work", "unit", "vencejo=Vencejo", "peer", "its value", "ratio", "goal", "verdict", "kernel %"),
        table(threads, "thread=CPU per thread with 8 shards, % of a core", "n1", "n2", "n3"),
    ]


def profiles(*reports: Report) -> Parts:
    figures = [
        ("handshakes per second", "handshakes", "rate"),
        ("failed handshakes", "handshakes", "failed"),
        ("handshake p95, ms", "handshakes", "p95"),
        ("deliveries per second", "messages", "rate"),
        ("delivery p95, ms", "messages", "p95"),
        ("delivery p99, ms", "messages", "p99"),
        ("memory of all nodes, MiB", "messages", "MiB"),
        ("from `kill -9` until all have resumed, ms", "reconnect storm", "silenceMilliseconds"),
        ("delivery p95 after that, ms", "after the storm", "p95"),
        ("lost or duplicated", "", "faulty"),
    ]
    rows = [{"connections": name} for name, _, _ in figures]
    for report in reports:
        nodes = next(entry["value"] for entry in report["parameters"] if entry["name"] == "nodes")
        heading = f"{report['measurements'][0]['connections']:,} on {nodes} nodes"
        for row, (_, scenario, key) in zip(rows, figures):
            if values := [line[key] for line in measurements(report, scenario) if key in line]:
                row[heading] = sum(values) if key == "faulty" else max(values)
    return [table(rows, *rows[0])]


def ramp(report: Report) -> Parts:
    bars = [
        Bar(f"{row['connections']:,} connections, {row['target']}", row["p95"], row["remarks"] != MET)
        for row in measurements(report, "messages")
    ]
    return [
        Plot("Delivery p95 in ms, by publish rate. Orange: an objective is missed.", bars),
        table(detail(report, "Operating limit"), "finding", "remarks=result"),
    ]


def sizing(*reports: Report) -> Parts:
    report = next((report for report in reversed(reports) if detail(report, "Sizing")), reports[0])
    rows = [row for row in detail(report, "Sizing") if int(row["connections"]) >= 100_000]
    if not rows:
        return ["No load has met its objectives, so nothing is extrapolated."]
    return [
        table(rows, "connections", "nodes", "limited by", "busy cores", "GiB", "Gbit/s to clients", "basis"),
        table(detail(report, "Inputs of the sizing"), "input", "value", "source"),
    ]


def goals(report: Report) -> str:
    rows = [{"measured": "not measured"} | goal for goal in report["goals"]]
    return table(rows, "name=figure", "measured", "required=goal")


def overload(report: Report) -> Parts:
    rates = detail(report, "Other publishes")
    return [
        Plot("p99 of alerts in ms", [Bar(row["scenario"], row["p99"]) for row in measurements(report)]),
        goals(report),
        table(rates, "phase=other publishes/s", "offered", "accepted", "rejected", "held back by backpressure"),
    ]


def regions(report: Report) -> Parts:
    return [table(measurements(report), "scenario", "target=case", "rate=per second", P50, P99, FAULTY), goals(report)]


def faults(report: Report) -> Parts:
    rows = [a | b for a, b in zip(detail(report, "Longest silence"), detail(report, "What the checker found"))]
    pauses = ["publishers p50 ms=pause p50, ms", "p99 ms=p99, ms", "its clients served s=own clients served after, s"]
    return [table(rows, "fault", *pauses, "acknowledged", "lost", "duplicated", "reordered")]


def memory(report: Report) -> Parts:
    rows: dict[str, dict[str, str]] = {}
    for line in detail(report, "Growth"):
        rows.setdefault(line["data set"], line)[line["server"]] = line["RSS MiB"]
    servers = ["vencejo=Vencejo, MiB", "used_memory MiB=its `used_memory`", "redis=Redis", "valkey=Valkey"]
    return [table(list(rows.values()), "data set", "keys", *servers)]


def replicated(report: Report) -> Parts:
    loads = [entry["title"] for entry in report["details"] if "vencejo" in entry["columns"]]
    rows = [row | {"load": load} for load in loads for row in detail(report, load)]
    return [
        table(rows, "load", "command", "node", "vencejo=Vencejo", "redis=Redis", "/ redis=ratio", "goal", "verdict")
    ]


def lines(*columns: str) -> Callable[[Report], Parts]:
    return lambda report: [table(measurements(report), *columns)]


def details(title: str, *columns: str) -> Callable[[Report], Parts]:
    return lambda report: [table(detail(report, title), *columns)]


FIGURES = details("Figures", "figure", "value", "unit")
RATE = ("rate=per second", P50, P99)

BLOCKS: dict[str, Callable[..., Parts]] = {
    **{make.__name__: make for make in (peers, profiles, ramp, sizing, overload, regions, faults, memory, replicated)},
    "compare": lines("scenario", "target=system", *RATE, "silenceMilliseconds=longest pause, ms", FAULTY),
    "encodings": lines("target=encoding", "bytesPerDelivery=bytes per delivery", "cpuMicroseconds=CPU, µs"),
    "scale": lines("scenario", "target=case", "connections", "rate=messages per second", P95, P99, FAULTY),
    "backup": lines("scenario", *RATE, "remarks"),
    "neighbours": details(
        "Milliseconds", "neighbour=command", "command=duration, ms", "silence=longest pause, ms", "new leaders"
    ),
    "table": FIGURES,
    "presence": FIGURES,
    "schedule": FIGURES,
}
PROFILES = ["10k", "20k", "50k", "100k"]
# Any other block shows the section of its own name.
SOURCES = {"peers": ["sockets", "storage", "cluster"], "profiles": PROFILES, "sizing": PROFILES}
