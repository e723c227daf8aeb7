"""Decides whether a soak has passed."""

from statistics import mean, median

MIB = 1 << 20
# A figure may grow from the middle third to the last by the share or by the amount, whichever is more. The disk is a
# sawtooth, because logs are cut every two minutes.
BOUNDS = {"memory": (0.02, MIB), "descriptors": (0.05, 4), "disk": (0.1, 2 * MIB)}
CLOCKS = ("uptime", "timestamp")
Sample = dict[str, dict[str, float]]


def nodes(samples: list[Sample]) -> list[str]:
    return sorted({node for one in samples for node in one})


def values(parts: list[list[Sample]], node: str, name: str) -> list[list[float]]:
    return [[one[node][name] for one in part if name in one[node]] or [0] for part in parts]


def growing_gauges(samples: list[Sample]) -> list[str]:
    """Those whose median has risen from each quarter of the samples to the next."""
    quarters = [samples[len(samples) * index // 4 : len(samples) * (index + 1) // 4] for index in range(4)]
    found = []
    for node in nodes(samples):
        for name in sorted({name for one in samples for name in one[node]} - set(BOUNDS)):
            a, b, c, d = map(median, values(quarters, node, name))
            if a < b < c < d and not any(word in name for word in CLOCKS):
                found.append(f"{node} {name}: {a:g}, {b:g}, {c:g}, {d:g}")
    return found


def judge(
    thirds: list[list[Sample]],
    workloads: dict[str, dict[str, int]],
    stalled: list[str],
    exited: list[str],
    must_level: bool,
) -> dict:
    """The first third is the warm-up. The soak injects no faults, so every round must succeed."""
    failures = [f"{node} has exited" for node in exited] + [f"{name} has no recent success" for name in stalled]
    failures += [f"{one['errors']} rounds of {name} have failed" for name, one in workloads.items() if one["errors"]]
    if must_level and not all(thirds):
        failures.append("a third of the run has no samples")
    figures, samples = [], thirds[1] + thirds[2]
    for node in nodes(samples):
        for name, (share, amount) in BOUNDS.items():
            # Descriptors alternate between a few values, and a median would jump from one to the next.
            middle, last = map(mean, values(thirds[1:], node, name))
            growth = last / middle - 1 if middle else 0
            figures.append({"node": node, "figure": name, "middle": middle, "last": last, "growth": growth})
            if must_level and last - middle > max(share * middle, amount):
                failures.append(f"{name} of {node} has grown by {growth:.1%}")
    growing = growing_gauges(samples) if must_level else []
    return {"workloads": workloads, "figures": figures, "growing_gauges": growing, "failures": failures}
