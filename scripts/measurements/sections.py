"""What is measured, most important first."""

from typing import NamedTuple


class Section(NamedTuple):
    name: str
    # About how long it takes on two cores.
    seconds: int
    arguments: str
    # Appended for --tiny.
    tiny: str


TINY_PEERS = "--scale 0.02 --rounds 1"

SECTIONS = [
    Section("publish", 90, "peers --workloads publish", TINY_PEERS),
    Section("fanout", 40, "peers --workloads fan-out", TINY_PEERS),
    Section("connections", 30, "peers --workloads connections", TINY_PEERS),
    Section("commands", 90, "peers --workloads commands --commands GET,INCR,LPUSH", TINY_PEERS),
    Section("faults", 1050, "faults --rounds 1 --threads 2", "--cells kill --victims owner --nodes 3"),
    Section(
        "crowd",
        85,
        "capacity hold --profile 100k --connect-rate 2500 --publish-rate 100 --seconds 15",
        "--connections 200 --nodes 3 --publish-rate 20 --seconds 1",
    ),
    Section(
        "ramp",
        55,
        "capacity ramp --nodes 3 --publish-rate 1000 --connect-rate 2500 --seconds 2",
        "--connections 200 --publish-rate 20 --max-publish-rate 50 --seconds 0.5",
    ),
    Section(
        "compare",
        60,
        "compare --quick --workloads guaranteed,failover --rounds 3 --seconds 1 --kills 3 --redis-kills 1",
        "--seconds 0.2 --rounds 1 --kills 1",
    ),
    Section("memory", 90, "redis memory --no-delete", "--scale 0.001 --wait 0"),
    Section("regions", 80, "regions --rounds 1 --seconds 4", "--nodes 1 --partitions 4 --rate 200 --seconds 1"),
]
ALIASES = {"sockets": ["connections", "fanout"], "storage": ["publish", "commands"], "100k": ["crowd"]}
