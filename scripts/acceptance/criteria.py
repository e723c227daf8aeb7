"""The acceptance criteria of each stage, and the checks that stand for them."""

from checks import AtMost, Check, Column, FindsLimit, Scan, Succeeds, Test
from evidence import Benchmark


class Criterion:
    def __init__(self, text: str, *checks: Check, phase: str = ""):
        self.text, self.checks, self.phase = text, checks, phase


def tests(names: str) -> list[Test]:
    return [Test(name) for name in names.split()]


SMALL = "--connections 200 --connect-rate 200 --publish-rate 20 --seconds 3 --threads 1"
STEADY = Benchmark("steady", "capacity hold --connections 1000 --nodes 3 --no-kill", SMALL)
PROPAGATION = Benchmark("propagation", "propagation", "--subscribers 30 --seconds 0.3 --rounds 1")
SOAK = Benchmark("soak", "capacity hold --profile 10k --seconds {soak}", SMALL)
PROFILES = [
    Benchmark(size, f"capacity hold --profile {size} --no-kill", f"{SMALL} --nodes 3") for size in ("20k", "50k")
]
SPREADS = [
    Benchmark(f"20k-on-{nodes}", f"capacity hold --profile 20k --nodes {nodes} --seconds 10 --no-kill", SMALL)
    for nodes in (2, 8)
]
LIMITS = [
    Benchmark(
        "ramp", "capacity ramp --nodes 3 --publish-rate 1000 --seconds 3", f"{SMALL} --max-publish-rate 20",
        is_comparable=False,
    ),
    Benchmark(
        "surge", "capacity surge --connections 63000 --nodes 4 --connect-rate 1000",
        "--connections 200 --connect-rate 50 --publish-rate 20", is_comparable=False,
    ),
]
BURST = Benchmark("burst", "idle --no-redis", "--connections 200 --settle 0.5")
RESUBSCRIBE = Benchmark("resubscribe", "resubscribe", "--clients 30 --seconds 3")
SCALE = Benchmark("scale", "scale", "--clients 60 --rooms 6 --missed 10 --publishers 3 --seconds 0.5 --rounds 1")
KILL = Benchmark("kill", "capacity hold --connections 10000 --nodes 3", SMALL)
FAULTS = Benchmark(
    "faults", "faults --cells kill,split,flap --victims owner --threads 2", "--quick --nodes 3 --interval-ms 100"
)
HEARTBEATS = Benchmark(
    "heartbeats", "capacity heartbeats --loss 0 5 --timeouts 10", "--connections 50 --interval 1 --pings 1"
)
OVERLOAD = Benchmark("overload", "overload", "--seconds 4 --publishers 6 --fan-out 3")
ADMISSION = Benchmark("admission", "admission", "--clients 200 --rounds 3")
ADMISSION_SURGE = Benchmark("admission-surge", "admission --in-flight 64", ADMISSION.small)
CONTROLS = Benchmark("controls", "controls --rounds 9 --seconds 2", "--rounds 3 --seconds 0.5")

SMOKE = [
    Criterion(
        "Valid handshakes succeed in time, and invalid ones are refused",
        *tests("UpgradeTests/upgrades UpgradeTests/malformed TokenTests/upgrade"),
        AtMost(STEADY, "handshakes", "errors", 0),
        AtMost(STEADY, "handshakes", "latency.p95", "handshake_p95"),
    ),
    Criterion(
        "Pings are answered in time; a client without a pong is closed and sent nothing more",
        *tests("ProtocolTests/heartbeat ProtocolTests/deadClient"),
        Column(STEADY, "Resources", "ping p95 ms", "ping_p95", row="messages"),
        Succeeds(STEADY),
        phase="before-pilot",
    ),
    Criterion(
        "A broadcast reaches its room on every node: complete, in order and in time",
        Test("ProtocolTests/roomIsolation"),
        Succeeds(PROPAGATION),
        AtMost(PROPAGATION, "", "latency.p95", "message_p95"),
        phase="before-pilot",
    ),
]

LOAD = [
    Criterion(
        "Latency, errors and churn meet their objectives at nominal load, and no node is 20 % above the mean",
        AtMost(SOAK, "messages", "latency.p95", "message_p95"),
        AtMost(SOAK, "messages", "errors", "error_ratio"),
        Column(SOAK, "Stability", "ratio", "send_error_ratio", row="send errors"),
        Column(SOAK, "Stability", "ratio", "churn_ratio", row="churn"),
        Column(SOAK, "Stability", "ratio", 0.2, row="CPU imbalance"),
        Succeeds(SOAK),
        phase="before-pilot",
    ),
    Criterion(
        "Neither the p99 nor memory drifts in a soak of at least ten minutes",
        *(Column(SOAK, "Drift", "last third", "limit", row=row) for row in ("p99 ms", "RssAnon", "worst node")),
        Succeeds(SOAK),
        phase="before-production",
    ),
    Criterion(
        "Clusters of 2, 4 and 8 nodes carry their profiles", *map(Succeeds, [SOAK, *PROFILES]), phase="before-scaling"
    ),
    Criterion("20,000 connections also meet the objectives on 2 and on 8 nodes", *map(Succeeds, SPREADS)),
    Criterion(
        "Rising rates of deliveries and of subscriptions reach a limit, lose nothing, and the cluster recovers",
        *map(FindsLimit, LIMITS),
        *map(Succeeds, LIMITS),
    ),
    Criterion(
        "A controlled burst drops nothing",
        Test("DeliveryTests/burst"),
        AtMost(BURST, "idle after a burst", "errors", 0),
        Succeeds(BURST),
        phase="before-scaling",
    ),
    Criterion(
        "Clients resume in time, at the same node or at another",
        Test("ProtocolTests/recovery"),
        AtMost(SCALE, "resume", "latency.max", "client_recovery"),
        Succeeds(SCALE),
        phase="before-pilot",
    ),
    Criterion(
        "Resubscribing replays what was missed, once and in order", Succeeds(RESUBSCRIBE), phase="before-production"
    ),
    Criterion(
        "Each alert, such as for send errors, churn or imbalance, fires on metrics that exist",
        *tests("ConditionTests/metrics ConditionTests/tracker"),
        phase="before-pilot",
    ),
    Criterion("The dashboards are up to date", Test("ConditionTests/dashboards"), phase="before-scaling"),
]

CHAOS = [
    Criterion(
        "The clients of a killed node resume in time, with nothing lost",
        AtMost(KILL, "reconnect storm", "silenceMilliseconds", "client_recovery"),
        AtMost(KILL, "after the storm", "latency.p95", "message_p95"),
        Succeeds(KILL),
        phase="before-production",
    ),
    Criterion(
        "The cluster keeps serving through a crash, a split and a flapping link, and recovers in time",
        AtMost(FAULTS, "", "silenceMilliseconds", "client_recovery"),
        Column(FAULTS, "Longest silence", "victim ready s", "cluster_recovery"),
        Succeeds(FAULTS),
        phase="before-production",
    ),
    Criterion(
        "Retries back off, and succeed once a link stops flapping",
        Test("ReconnectTests/backoff"),
        AtMost(FAULTS, "link down and up", "errors", "error_ratio"),
        Column(FAULTS, "Longest silence", "its clients served s", "client_recovery", row="link down and up"),
    ),
    Criterion(
        "Jitter and packet loss close no live client, and dead ones are detected within 30 s",
        AtMost(HEARTBEATS, "live clients", "errors", 0),
        AtMost(HEARTBEATS, "detection", "latency.max", 30_000),
        Succeeds(HEARTBEATS),
    ),
    Criterion(
        "Overload degrades service gracefully, and critical messages go first",
        *tests("DeliveryTests/priorities DeliveryTests/stalledStored DeliveryTests/backedUp UpgradeTests/ceiling"),
        *tests("PriorityPathTests/inFlightBudget SheddingTests/publishes SheddingTests/fanOut"),
        *tests("SheddingTests/loweredSize"),
        AtMost(OVERLOAD, "alerts, flood at low priority", "errors", 0),
        Succeeds(OVERLOAD),
    ),
    Criterion("Clients without WebSockets fall back to HTTP", Test("FallbackTests/wire"), phase="before-production"),
]

SECURITY = [
    Criterion("Authentication", *tests("TokenTests/refused TokenTests/upgrade UpgradeTests/apiKey")),
    Criterion(
        "Authorization",
        *tests("AccessTests/everyReadPath PolicyTests/roles RedisUserTests/users"),
        phase="before-production",
    ),
    Criterion("Validation of input and output", *tests("ProtocolTests/fuzz BoundaryTests/depth TokenTests/speaker")),
    Criterion("Origin checks", *tests("HTTPTests/origins EmulationTests/foreignPages")),
    Criterion("Rate limits", *tests("PolicyTests/publishRate QuotaTests/upgrades QuotaTests/publications")),
    Criterion(
        "Size limits, and binary and compressed frames",
        *tests("PolicyTests/messageSize EncodingTests/bomb EncodingTests/binary"),
        phase="before-scaling",
    ),
    Criterion("TLS", *tests("ClientTLSTests/clients AccessControlTests/publicListeners"), phase="before-production"),
    Criterion("Protection from denial of service", *tests("UpgradeTests/slowHead FloodTests/floods")),
    Criterion("No Swift package or runtime has a known vulnerability, and no system library lacks a fix", Scan()),
    Criterion(
        "Refusing a forged token costs at most half as much as admitting a client, and 85 % in a surge",
        Column(ADMISSION, "CPU for refusing", "median", 0.5),
        # In a surge, admissions share their turns, and most of what is left is the same for both: the kernel opens
        # and closes a socket, and the node parses a request and checks a signature. Medians range from 0.5 to 0.8.
        Column(ADMISSION_SURGE, "CPU for refusing", "median", 0.85),
        *map(Succeeds, (ADMISSION, ADMISSION_SURGE)),
    ),
    Criterion(
        "No security control more than doubles the CPU time of a message",
        *(Column(CONTROLS, "Cost", "CPU on / off", 2, row=row) for row in ("TLS", "tokens", "rate limits", "audit")),
        AtMost(CONTROLS, "", "latency.p95", "message_p95"),
        Succeeds(CONTROLS),
    ),
]

STAGES = {"smoke": SMOKE, "load": LOAD, "chaos": CHAOS, "security": SECURITY}
PHASES = {
    phase: [criterion for stage in STAGES.values() for criterion in stage if criterion.phase == phase]
    for phase in ("before-pilot", "before-scaling", "before-production")
}
