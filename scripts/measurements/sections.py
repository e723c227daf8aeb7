"""What is measured, most important first."""

from typing import NamedTuple


class Section(NamedTuple):
    name: str
    # About how long it takes on two cores.
    seconds: int
    arguments: str
    # Appended for --tiny.
    tiny: str


def peers(name: str, seconds: int, load: str) -> Section:
    return Section(name, seconds, f"peers --seconds 10 --workloads {load}", TINY_PEERS)


def hold(name: str, seconds: int, load: str) -> Section:
    arguments = f"capacity hold --connect-rate 2500 --profile {load}"
    return Section(name, seconds, arguments, "--connections 200 --nodes 3 --publish-rate 20 --seconds 1")


BRIEFLY = "--seconds 0.2 --rounds 1"
TINY_PEERS = "--scale 0.02 --rounds 1 --seconds 0"
TINY_FAULT = "--cells kill --rounds 1 --nodes 3"

SECTIONS = [
    Section("rooms", 330, "peers --workloads rooms --rounds 3 --seconds 2 --no-redis --no-valkey", TINY_PEERS),
    peers("tls", 120, "tls-publish --no-redis --no-valkey"),
    Section("kills", 160, "faults --victims owner --cells kill --rounds 30", TINY_FAULT),
    peers("fanout", 420, "fan-out,tls-fan-out --no-redis --no-valkey"),
    peers("connections", 230, "connections,tls-connections"),
    Section("applications", 280, "redis applications --seconds 0.7", f"{BRIEFLY} --works get,job"),
    Section("controls", 420, "controls --seconds 10 --controls tls,tokens,audit", BRIEFLY),
    Section("faults", 300, "faults --victims owner --cells stop,loss,mtu --balancers haproxy --rounds 5", TINY_FAULT),
    Section(
        "ramp",
        400,
        "capacity ramp --nodes 3 --publish-rate 3000",
        "--connections 200 --publish-rate 20 --max-publish-rate 50 --seconds 1",
    ),
    hold("crowd", 120, "100k --publish-rate 100 --seconds 50"),
    Section(
        "compare",
        300,
        "compare --workloads guaranteed,latency,failover,redis-failover --rounds 5 --seconds 10 --kills 5 --redis-kills 5",
        f"{BRIEFLY} --kills 1 --redis-kills 1",
    ),
    Section(
        "memory",
        100,
        "redis memory --sets hashes,sorted-sets --no-delete --rounds 5",
        "--scale 0.01 --wait 0 --rounds 1",
    ),
    Section(
        "regions", 190, "regions --rounds 5 --seconds 10", "--nodes 1 --partitions 4 --rate 200 --seconds 1 --rounds 1"
    ),
]
# These run only when named, and leave a report but no table.
ON_REQUEST = [
    peers("commands", 340, "commands --commands SET,ZADD"),
    Section("publish", 30, "peers --workloads publish", TINY_PEERS),
    Section("cluster", 160, "peers --workloads idle,shards,crowd", "--scale 0.02 --rounds 1"),
    Section("overload", 45, "overload", "--seconds 2 --publishers 2 --fan-out 2"),
    Section("link", 70, "faults --cells link --nodes 3 --rounds 1", "--quick --balancers nginx"),
    *(hold(profile, 45, f"{profile} --seconds 5") for profile in ("10k", "20k", "50k")),
    Section("replicated", 30, "redis replicated --commands GET,SET --rounds 3 --seconds 0.2", BRIEFLY),
    Section("encodings", 12, "encodings --seconds 0.5", f"{BRIEFLY} --subscribers 10"),
    Section("table", 35, "table --rounds 11", "--keys 1000 --rounds 1"),
    Section("scale", 20, "scale --rounds 3 --seconds 0.5", f"{BRIEFLY} --clients 30 --missed 5"),
    Section("presence", 10, "presence", "--members 200"),
    Section("schedule", 20, "schedule --seconds 10 --kills 1", "--messages 200 --seconds 5"),
    Section("neighbours", 60, "redis neighbours --rounds 1", "--members 1000 --linger 0.1"),
    Section("backup", 45, "backup --fill 64 --seconds 3 --rounds 1", "--fill 1 --seconds 0.5"),
]
