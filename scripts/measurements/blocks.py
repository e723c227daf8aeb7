"""The generated blocks of the page. Each turns the reports of some sections into tables and at most one plot."""

import math
from collections.abc import Callable
from typing import NamedTuple

from plots import Bar
from tables import Report, Row, detail, measurements, table

PEERS = {"redis": "Redis", "valkey": "Valkey", "nats": "nats-server"}
MET = "objectives met"
FAULTY = "faulty=lost, duplicated or reordered"
P50, P95, P99 = (f"{name}={name}, ms" for name in ("p50", "p95", "p99"))


class Plot(NamedTuple):
    title: str
    bars: list[Bar]
    are_ratios: bool = False


Parts = list[str | Plot]


def verdict(is_met: bool) -> str:
    return "met" if is_met else "not met"


def peer_bar(row: Row) -> Bar:
    ratio = float(row["ratio"])
    outcome = row["verdict"].split(" (")[0] or "no goal"
    return Bar(f"{row['work']} ({row['peer']})", ratio if row["unit"] == "1/s" else 1 / ratio, outcome)


def merge_pools(threads: list[Row]) -> list[Row]:
    """Dispatch names its threads after their queues, and Linux truncates these names."""
    pools = [row for row in threads if "qos" in row["thread"]]
    if not pools:
        return threads
    total = {node: sum(float(row[node]) for row in pools) for node in pools[0] if node != "thread"}
    return [row for row in threads if row not in pools] + [{"thread": "Dispatch's thread pool", **total}]


def peers(*reports: Report) -> Parts:
    rows = [row for report in reports for row in detail(report, "Peers")]
    rows = [row | {"peer": PEERS.get(row["peer"], row["peer"])} for row in rows]
    bars = [peer_bar(row) for row in rows if float(row["ratio"] or 0) > 0]
    floors = [row for report in reports for row in detail(report, "A bare send loop")]
    quorum = [row for report in reports for row in detail(report, "A bare quorum write")]
    crowd = [row for report in reports for row in detail(report, "A bare crowd")]
    threads = [row for report in reports for row in detail(report, "CPU per thread")]
    threads = merge_pools([row for row in threads if any(float(row[node]) for node in ("n1", "n2", "n3"))])
    return [
        Plot("Vencejo compared with the best peer (logarithmic scale)", bars, are_ratios=True),
        table(rows, "work", "unit", "vencejo=Vencejo", "peer", "its value", "ratio", "goal", "verdict", "kernel %"),
        table(floors, "messages per write", "us per delivery=CPU per delivery of a bare `send` loop, µs"),
        table(quorum, "latency=a bare quorum write: the same round trips and syncs without a server", "ms"),
        table(crowd, "round=round of a bare crowd: the same publishes without a server", "p95 ms"),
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
        Bar(f"{row['connections']:,} connections, {row['target']}", row["p95"], verdict(row["remarks"] == MET))
        for row in measurements(report, "messages")
    ]
    return [
        Plot("Delivery p95 as connections and publishes per second rise", bars),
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
    outcomes = ("offered", "accepted", "rejected", "held back by backpressure", "unanswered")
    plain, before, during, after = (row["p99"] for row in measurements(report))
    bars = [
        Bar("before the flood", before, "no goal"),
        Bar("during the flood", during, verdict(during <= report["goals"][0]["limit"])),
        Bar("after the flood", after, "no goal"),
        Bar("same flood without priorities", plain, "no goal"),
    ]
    return [
        Plot("p99 latency of critical alerts", bars),
        goals(report),
        table(rates, "phase=other publishes/s", *outcomes),
    ]


def regions(report: Report) -> Parts:
    return [table(measurements(report), "scenario", "target=case", "rate=per second", P50, P99, FAULTY), goals(report)]


def highest(rows: list[Row], key: str) -> str:
    """A word such as "never" is worse than any number."""
    cells = [row[key] for row in rows if row[key] not in ("", "-")]
    return max(cells, key=lambda cell: float(cell) if cell[0].isdigit() else math.inf, default="")


def link(report: Report) -> Parts:
    """The faults behind a balancer."""
    rows = detail(report, "Behind a balancer")
    columns = (
        "ready nodes",
        "publishes at ready nodes again ms=publishes again, ms",
        "other nodes p99 ms=others' pause p99, ms",
        "victim's subscribers again ms=subscribers again, ms",
        "new owners in the second half=late changes of owner",
    )
    return [table(rows, "fault", "balancer", *columns, "lost", "reordered"), not_run(report)]


def not_run(report: Report) -> str:
    skipped = dict.fromkeys((line["scenario"], line["notRun"]) for line in report["measurements"] if "notRun" in line)
    return "\n".join(f"- Not run: {fault} ({reason.splitlines()[0]})" for fault, reason in skipped)


def faults(report: Report) -> Parts:
    """One row per fault, with the worst times and the total counts of its victims."""
    times = ["publishers p50 ms=pause p50, ms", "p99 ms=p99, ms", "its clients served s=own clients served after, s"]
    counts = ["acknowledged", "lost", "duplicated", "reordered"]
    rows = []
    for fault in dict.fromkeys(line["scenario"] for line in measurements(report) if "behind" not in line["target"]):
        pauses, checks = (
            [row for row in detail(report, title) if row["fault"] == fault]
            for title in ("Longest silence", "What the checker found")
        )
        worst = {key: highest(pauses, key) for key in (column.split("=")[0] for column in times)}
        rows.append({"fault": fault} | worst | {key: sum(int(row[key]) for row in checks) for key in counts})
    return [table(rows, "fault", *times, *counts), *link(report)]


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
    "link": link,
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
