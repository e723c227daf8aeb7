"""What is measured, most important first."""

from typing import NamedTuple


class Section(NamedTuple):
    name: str
    # About how long it takes on two cores.
    seconds: int
    arguments: str
    # Appended for --tiny.
    tiny: str


def hold(profile: str, seconds: int, load: str) -> Section:
    arguments = f"capacity hold --profile {profile} --connect-rate 2500 {load}"
    return Section(profile, seconds, arguments, "--connections 200 --nodes 3 --publish-rate 20 --seconds 1")


TINY_PEERS = "--scale 0.02 --rounds 1"
BRIEFLY = "--seconds 0.2 --rounds 1"

SECTIONS = [
    Section("sockets", 60, "peers --workloads connections,fan-out", TINY_PEERS),
    Section("storage", 120, "peers --workloads publish,commands", TINY_PEERS),
    Section("cluster", 160, "peers --workloads idle,shards,crowd", TINY_PEERS),
    hold("100k", 85, "--publish-rate 100 --seconds 15"),
    Section("overload", 45, "overload", "--seconds 2 --publishers 2 --fan-out 2"),
    Section("regions", 80, "regions --rounds 1 --seconds 4", "--nodes 1 --partitions 4 --rate 200 --seconds 1"),
    Section("faults", 1050, "faults --rounds 1", "--cells kill --victims owner --nodes 3"),
    Section("link", 70, "faults --cells link --nodes 3 --rounds 1", "--quick --balancers nginx"),
    hold("10k", 10, "--seconds 5"),
    hold("20k", 25, "--seconds 5"),
    hold("50k", 45, "--seconds 5"),
    Section(
        "ramp",
        45,
        "capacity ramp --nodes 3 --publish-rate 1000 --connect-rate 2500 --seconds 2",
        "--connections 200 --publish-rate 20 --max-publish-rate 50 --seconds 0.5",
    ),
    Section(
        "compare",
        60,
        "compare --quick --workloads guaranteed,failover --rounds 3 --seconds 1 --kills 3 --redis-kills 1",
        f"{BRIEFLY} --kills 1",
    ),
    Section("memory", 90, "redis memory --no-delete", "--scale 0.001 --wait 0"),
    Section("replicated", 30, "redis replicated --commands GET,SET --rounds 3 --seconds 0.2", BRIEFLY),
    Section("encodings", 12, "encodings --seconds 0.5", f"{BRIEFLY} --subscribers 10"),
    Section("table", 35, "table --rounds 11", "--keys 1000 --rounds 1"),
    Section("scale", 20, "scale --rounds 3 --seconds 0.5", f"{BRIEFLY} --clients 30 --missed 5"),
    Section("presence", 10, "presence", "--members 200"),
    Section("schedule", 20, "schedule --seconds 10 --kills 1", "--messages 200 --seconds 5"),
    Section("neighbours", 60, "redis neighbours --rounds 1", "--members 1000 --linger 0.1"),
    Section("backup", 45, "backup --fill 64 --seconds 3 --rounds 1", "--fill 1 --seconds 0.5"),
]
