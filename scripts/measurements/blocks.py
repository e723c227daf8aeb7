"""The generated blocks of the page. Each turns the report of a section into tables."""

from collections.abc import Callable

from tables import Report, detail, measurements, table

PEERS = {"redis": "Redis", "valkey": "Valkey", "nats": "nats-server"}
FAULTY = "faulty=lost, duplicated or reordered"
P50, P99 = (f"{name}={name}, ms" for name in ("p50", "p99"))

Block = Callable[[Report], list[str]]


def peers(report: Report) -> list[str]:
    rows = [row | {"peer": PEERS.get(row["peer"], row["peer"])} for row in detail(report, "Peers")]
    return [table(rows, "work", "unit", "vencejo=Vencejo", "peer", "its value", "ratio")]


def crowd(report: Report) -> list[str]:
    figures = [
        ("failed handshakes", "handshakes", "failed"),
        ("deliveries per second", "messages", "rate"),
        ("delivery p95, ms", "messages", "p95"),
        ("delivery p99, ms", "messages", "p99"),
        ("memory of all nodes, MiB", "messages", "MiB"),
        ("from `kill -9` until all have resumed, ms", "reconnect storm", "silenceMilliseconds"),
        ("lost or duplicated", "", "faulty"),
    ]
    rows = []
    for name, scenario, key in figures:
        if values := [line[key] for line in measurements(report, scenario) if key in line]:
            rows.append({"figure": name, "value": sum(values) if key == "faulty" else max(values)})
    return [table(rows, "figure", "value")]


def ramp(report: Report) -> list[str]:
    shown = ("highest load within objectives", "bottleneck")
    rows = [row for row in detail(report, "Operating limit") if row["finding"] in shown]
    return [table(rows, "finding", "remarks=result")]


def faults(report: Report) -> list[str]:
    """One row per fault, with the worst times and the total counts of its victims."""
    lines, silences = measurements(report), detail(report, "Longest silence")
    rows = []
    for fault in dict.fromkeys(line["scenario"] for line in lines if "behind" not in line["target"]):
        pauses = [row for row in silences if row["fault"] == fault]
        row = {key: max(float(pause[key]) for pause in pauses) for key in ("publishers p50 ms", "p99 ms")}
        faulty = sum(line["faulty"] for line in lines if line["scenario"] == fault)
        rows.append(row | {"fault": fault, "faulty": faulty})
    balanced = (
        "publishes at ready nodes again ms=publishes again, ms",
        "victim's subscribers again ms=subscribers again, ms",
    )
    return [
        table(rows, "fault", "publishers p50 ms=pause p50, ms", "p99 ms=p99, ms", FAULTY),
        table(detail(report, "Behind a balancer"), "fault", "balancer", *balanced, "lost"),
        "\n".join(f"- Not run: {line['scenario']}" for line in report["measurements"] if "notRun" in line),
    ]


def memory(report: Report) -> list[str]:
    rows: dict[str, dict[str, str]] = {}
    for line in detail(report, "Growth"):
        rows.setdefault(line["data set"], line)[line["server"]] = line["RSS MiB"]
    servers = ["vencejo=Vencejo, MiB", "used_memory MiB=its `used_memory`", "redis=Redis", "valkey=Valkey"]
    return [table(list(rows.values()), "data set", "keys", *servers)]


def compare(report: Report) -> list[str]:
    rows = measurements(report, "guaranteed publish, acknowledged")
    pauses = {line["target"]: line["silenceMilliseconds"] for line in measurements(report, "kill")}
    rows = [row | {"pause": pauses.get(row["target"], "")} for row in rows]
    return [table(rows, "target=system", "rate=publishes per second", P50, P99, "pause=pause after `kill -9`, ms")]


def regions(report: Report) -> list[str]:
    return [table(measurements(report), "scenario", "target=case", P50, P99)]


BLOCKS: dict[str, Block] = {
    **dict.fromkeys(("publish", "fanout", "connections", "commands"), peers),
    **{make.__name__: make for make in (crowd, ramp, faults, memory, compare, regions)},
}
