"""The generated blocks of the pages. Each turns the reports of its sections into a table."""

import re
import statistics
from collections.abc import Callable

from tables import Report, Row, detail, measurements, number, table

PEERS = {"redis": "Redis", "valkey": "Valkey", "nats": "nats-server", "uwebsockets": "uWebSockets"}
JETSTREAMS = {"JetStream": "unsynced", "JetStream, sync always": "synced"}
# The assumptions of docs/operations/capacity.md.
CPU_ALLOWANCE, CPU_LOAD = 3, 0.7


def spread(middle: str | float, extremes: str) -> str:
    """A median, and its range as bench writes it. Empty if nothing was measured."""
    ends = [number(float(end)) for end in re.findall(r"[\d.]+", extremes)]
    return f"{number(float(middle))} ({'–'.join(ends)})" if ends else ""


def spread_of(values: list[float]) -> str:
    return spread(statistics.median(values), f"{min(values):f} to {max(values):f}") if values else ""


def peers(heading: str, labels: dict[str, str]) -> Callable[[Report], str]:
    """`labels` has the pattern of each row's work, and its name on the page."""

    def make(report: Report) -> str:
        rows = [
            {
                heading: label,
                "Vencejo": spread(row["vencejo"], row["range"]),
                "peer": spread(row["its value"], row["its range"]),
                "ratio": spread(row["ratio"], row["ratio range"]),
                "which": PEERS[row["peer"]] if row["peer"] in ("redis", "valkey") else "",
            }
            for pattern, label in labels.items()
            for row in detail(report, "Peers")
            if re.fullmatch(pattern, row["work"])
        ]
        return table(rows, heading, "Vencejo", "peer", "ratio", "which=faster peer")

    return make


def rooms(report: Report) -> str:
    """The figures with their ratios, and then the lone publish beside the bare disk."""
    rows = detail(report, "Stored rooms")
    for row in rows:
        row["own"] = spread(row["vencejo"], row["range"])
        for peer in JETSTREAMS:
            row[f"ratio to {peer}"] = spread(row[f"ratio to {peer}"], row[f"range to {peer}"])
    summary = detail(report, "Ratios of stored rooms")
    for key, label in ("geometric mean", "geometric mean"), ("worst", "worst ratio"), ("best", "best ratio"):
        rows.append({"figure": f"**{label}**"} | {f"ratio to {line['peer']}": line[key] for line in summary})
    columns = [column for peer, name in JETSTREAMS.items() for column in (f"{peer}={name}", f"ratio to {peer}=ratio")]
    names = {"vencejo": "Vencejo"} | {peer: f"JetStream, {name}" for peer, name in JETSTREAMS.items()}
    lone = [
        {"of": names.get(row["of"], row["of"])}
        | {share: spread(row[f"{share} ms"], row[f"{share} range"]) for share in ("p50", "p99.9")}
        for row in detail(report, "A lone publish")
    ]
    latencies = table(lone, "of=one at a time", "p50=p50, ms", "p99.9=p99.9, ms")
    return f"{table(rows, 'figure', 'own=Vencejo', *columns)}\n\n{latencies}"


def costs(report: Report) -> str:
    rows = detail(report, "Cost of a publish")
    for row in rows:
        rate = float(row["1/s"])
        if row["load"] == "pipelined":
            row["load"] = f"{number(rate)}, saturated"
        row["cpu"] = spread(row["CPU us"], row["CPU range"])
        row["cores"] = f"{rate * float(row['CPU us']) / 1e6 * CPU_ALLOWANCE / CPU_LOAD:.1f}"
        row["MB"] = rate * float(row["disk bytes"]) / 1e6
    cores = f"cores=**Cores:** rate × CPU × {CPU_ALLOWANCE} / {CPU_LOAD}"
    columns = "load=Publishes/s that a node stores", "cpu=CPU for each, µs", cores
    return table(rows, *columns, "disk bytes=Bytes written for each", "MB=Written, MB/s")


def controls(report: Report) -> str:
    rows = detail(report, "Cost")
    for row in rows:
        row["connection"] = spread(row["per connection us"], row["its range"])
        row["message"] = spread(row["CPU us"], row["range"])
    return table(rows, "control", "connection=µs per connection", "message=µs per message")


def faults(*reports: Report) -> str:
    rows, notes = [], []
    for report in reports:
        for line, row in zip(measurements(report), detail(report, "Longest silence"), strict=True):
            pause = spread(row["longest of a round, median ms"], row["range"])
            rows.append(line | {"pause": pause})
        for row in detail(report, "Behind a balancer"):
            pause = number(float(row["victim's subscribers again ms"]))
            fault = f"{row['fault']}, behind {row['balancer']}"
            notes.append(f"{fault}: the victim's own subscribers waited up to {pause} ms.")
        notes += [f"Not run: {line['scenario']}." for line in report["measurements"] if "notRun" in line]
    columns = "scenario=fault", "rounds=times", "pause=pause, ms", "faulty=lost, duplicated or reordered"
    return "\n\n".join([table(rows, *columns), *notes])


def crowd(report: Report) -> str:
    def values(scenario: str, key: str) -> list[float]:
        return [line[key] for line in measurements(report, scenario) if key in line]

    figures = {
        "delivery p95, ms": spread_of(values("messages", "p95")),
        "delivery p99, ms": spread_of(values("messages", "p99")),
        "memory of all nodes, MiB": spread_of(values("messages", "MiB")),
        "until a killed node's clients have resumed, ms": max(values("reconnect storm", "silenceMilliseconds")),
        "lost or duplicated": sum(values("", "faulty")),
    }
    return table([{"figure": name, "value": value} for name, value in figures.items()], "figure", "value")


def describe_miss(miss: str) -> str:
    """Puts a missed latency objective, such as `ping_p95 0.092 > 0.03`, into words."""
    found = re.fullmatch(r"(\w+)_p95 ([\d.]+) > ([\d.]+)", miss)
    if not found:
        return miss
    measured, limit = (number(1000 * float(seconds)) for seconds in found.groups()[1:])
    return f"the p95 of {found[1]} latency was {measured} ms, above the objective of {limit} ms"


def ramp(report: Report) -> str:
    """The highest good step, the one that broke an objective, and the peaks."""
    lines = [line for line in measurements(report, "messages") if line["target"] != "afterwards"]
    peaks = [line for line in lines if line["target"].startswith("peak")]
    rows = [
        line
        | {
            "step": "peak" if line in peaks else "step",
            "publishes": re.search(r"[\d.]+", line["target"])[0],
            "met": "yes" if line["remarks"] == "objectives met" else "no",
        }
        for line in lines[: len(lines) - len(peaks)][-2:] + peaks
    ]
    columns = "step=phase", "connections", "publishes=publishes/s", "p95=p95, ms", "MiB=all nodes, MiB"
    findings = {row["finding"]: row["remarks"] for row in detail(report, "Operating limit")}
    missed = "; ".join(map(describe_miss, findings.get("first missed", "none").split(", ")))
    bottleneck = findings.get("bottleneck", "not reached").split(":")[0]
    note = f"First objective missed: {missed}. Bottleneck: {bottleneck}."
    return f"{table(rows, *columns, 'met=within objectives')}\n\n{note}"


def compare(report: Report) -> str:
    rows = measurements(report, "guaranteed publish, acknowledged")
    for row in rows:
        row["rate"] = spread(row["rate"], re.search(r"rounds ([^/]+)", row["remarks"])[1])
        for line in measurements(report, "guaranteed publish, delivered one at a time"):
            if line["target"] == row["target"]:
                row["latency"] = f"{number(line['p50'])} / {number(line['p99'])}"
        for victim in "a node", "Redis's master":
            kills = [kill for kill in detail(report, "Kills") if kill["killed"] == victim]
            pauses = [float(kill["longest silence ms"]) for kill in kills if kill["target"] == row["target"]]
            row[victim] = spread_of(pauses)
    return table(
        rows,
        "target=system",
        "rate=publishes/s",
        "latency=latency p50 / p99, ms",
        "a node=pause without a node, ms",
        "Redis's master=pause without the master, ms",
    )


def memory(report: Report) -> str:
    rows: dict[str, Row] = {}
    for line in detail(report, "Growth"):
        rows.setdefault(line["data set"], line)[line["server"]] = spread(line["RSS MiB"], line["RSS range"])
    servers = ["vencejo=Vencejo", "used_memory MiB=its `used_memory`", "redis=Redis", "valkey=Valkey"]
    return table(list(rows.values()), "data set=keys", *servers)


def applications(report: Report) -> str:
    stores = ["one node", "three, at the owner", "three, at another node", "with replica reads"]
    return table(detail(report, "Rate"), "work", *stores)


def busiest(report: Report) -> str:
    return table(detail(report, "CPU"), "work", "redis with replicas", "three, at the owner", "three, at another node")


def regions(report: Report) -> str:
    lags = [f"{spread(row['median ms'], row['range'])} ms at {row['lag']}" for row in detail(report, "Lag")]
    return f"A message reaches a subscriber at the standby after {', and '.join(lags)}."


FAN_OUT = {rf"CPU per delivery to \d+, {count} in flight": f"{count}" for count in (1, 4, 64)} | {".*TLS": "4, TLS"}
CONNECTIONS = {"CPU.*close": "CPU, µs", "CPU.*one at a time": "CPU, µs, one at a time", "CPU.*TLS": "CPU, µs, TLS"}
CONNECTIONS |= {"CPU.*subscribe only": "CPU, µs, one at a time, without the close"}
CONNECTIONS |= {"memory.*connection": "memory, KiB", "memory.*TLS": "memory, KiB, TLS"}

BLOCKS: dict[str, Callable[..., str]] = {
    "tls": peers("work", {"quorum publishes of 1 KB.*": "publishes/s"}),
    "fanout": peers("in flight", FAN_OUT),
    "connections": peers("per connection", CONNECTIONS),
    "rooms": rooms,
    "costs": costs,
    **{make.__name__: make for make in (applications, busiest, controls, faults, crowd, ramp, compare, memory, regions)},
}
# Any other block shows the section of its own name.
SOURCES = {"faults": ["kills", "faults"], "costs": ["rooms"], "busiest": ["applications"]}
