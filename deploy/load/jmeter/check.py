#!/usr/bin/env python3
"""Judges a run of vencejo.jmx, because JMeter exits with 0 even if every sample fails.

usage: check.py RESULTS.csv
"""

import csv
import math
import os
import sys
from collections import Counter, defaultdict

MESSAGES = ("MESSAGE_P95_MS", 500)
ROUNDS = {"connections": ("PING_P95_MS", 30), "flood": MESSAGES, "resubscribe": MESSAGES}
LIMITS = {"handshake": ("HANDSHAKE_P95_MS", 250), **ROUNDS}


def problems(path: str) -> list[str]:
    times, failures = defaultdict(list), Counter()
    with open(path, newline="") as file:
        for sample in csv.DictReader(file):
            times[sample["label"]].append(int(sample["elapsed"]))
            if sample["success"] != "true":
                failures[sample["responseMessage"]] += 1
    found = [f"{count} x {message}" for message, count in failures.most_common(10)]
    for label in sorted(times.keys() & LIMITS):
        p95 = sorted(times[label])[math.ceil(0.95 * len(times[label])) - 1]
        print(f"{label}: {len(times[label])} samples, p95 {p95} ms")
        if p95 > float(os.environ.get(*LIMITS[label])):
            found.append(f"{label}: the p95 exceeds {LIMITS[label][0]}")
    if not times.keys() & ROUNDS or len(times["close"]) != len(times["handshake"]):
        found.append("not all clients completed the scenario")
    return found


if __name__ == "__main__":
    sys.exit(__doc__ if len(sys.argv) != 2 else "\n".join(problems(sys.argv[1])) or 0)
