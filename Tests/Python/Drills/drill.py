"""Runs drills against real nodes and a real Prometheus with the shipped rules, each in namespaces of its own."""

import argparse
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from ..harness.checkout import DEPLOY, RUNNER
from . import redis_incidents  # noqa: F401 (adds to DRILLS)
from .incidents import DRILLS, ORIGIN, OUTBOX, WEBHOOK
from .lab import Client, Lab, until

FORGED_TOKEN = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJldmUifQ." + "A" * 43
EXPLAINED_BY_EVENTS = {
    "RequestsRefused", "RedisCommandsDenied", "WebhookFailing", "ConsumersLoseMessages", "RedisCommandsFailing",
    "RedisCommandsSlow", "ClientErrorsHigh", "RecoveriesFailing", "FailoversFrequent",
}


def incident(lab, name):
    drill, name = DRILLS[name], name.partition("-")[0]
    drill.provoke(lab)
    start = time.monotonic()
    command = until(lambda: lab.firing(name), "the alert", seconds=420, pause=3)[0]["annotations"]["command"]
    seconds = time.monotonic() - start

    def reported():
        conditions = [found for node in lab.nodes for found in lab.admin("/status", node)["conditions"]]
        summaries = [alert["annotations"]["summary"] for alert in lab.firing(name)]
        return [found["text"] for found in conditions if found["name"] == name and found["text"] in summaries]

    evidence = [(command, drill.cause)]
    if drill.needs_prometheus:
        text = lab.firing(name)[0]["annotations"]["summary"]
    else:
        text = until(reported, "a node to report what the alert says", seconds=60, pause=3)[0]
        evidence += [("vencejo status", re.escape(text)), ("vencejo events", name)]
        if name in EXPLAINED_BY_EVENTS:
            evidence.append(("vencejo status", drill.cause))
        if name == "ShardSaturated":
            evidence.append(("vencejo status", "busiest room is ticker"))
    for line, pattern in evidence:
        output = lab.run(line, check=False)
        assert re.search(pattern, output), f"{line} does not say /{pattern}/:\n{output[:3000]}"
    others = lab.ever_raised() - drill.also - {name}
    assert not others, f"{others} fired too"
    return f"fired after {seconds:.0f} s: {text}"


def apply_load(lab, clients):
    def stay_connected():
        Client(room=random.choice(rooms), node=random.randint(1, 3)).listen()

    rooms = ["lobby", "orders", "chat:1", "chat:2"]
    lab.backend()
    for _ in range(clients):
        lab.every(1, stay_connected)
    lab.every(0.1, lambda: lab.publish(random.choice(rooms), size=200, node=random.randint(1, 3)))
    lab.run("vencejo backup --to-command 'cat > backup'")


def healthy(lab, seconds):
    lab.cluster(3, {"auth.origins": [ORIGIN], "auth.token_secret": "the secret of the drills' own tokens"}, WEBHOOK)
    apply_load(lab, clients=300)
    for headers in {"Origin": "https://stranger.example.org"}, {"Authorization": "Bearer " + FORGED_TOKEN}:
        lab.every(0.1, lambda headers=headers: Client(node=random.randint(1, 3), **headers))
    time.sleep(seconds / 4)
    for node in (1, 2, 3):
        lab.stop(node, gently=True)
        lab.start(node)
        lab.wait_for(node, "socket")
        lab.wait_for_replicas()
    time.sleep(seconds * 3 / 4)
    assert lab.query("sum(active_sessions) == 300 and sum(rate(messages_sent_total[1m])) > 50"), "the load has stopped"
    assert not lab.query("max_over_time(node_failing[7d]) > 0"), "a node has left the balancer"
    # Forged tokens look just like an issuer's new key, which is worth a warning but pages nobody.
    fired = lab.ever_raised() - {"CredentialsRefused"}
    assert not fired, f"{fired} fired"
    return f"nothing fired in {seconds} s"


def expand(template):
    variables = {"$job": "vencejo", "$node": ".*", "$__rate_interval": "5m", "$baseline": "1s"}
    return re.sub(r"\$\w+", lambda name: variables[name[0]], template)


def outage(lab):
    """The overview's headline figures while all is well, without a majority, and without any node."""
    panels = json.loads((DEPLOY / "grafana/overview.json").read_text())["panels"]
    queries = {panel["title"]: panel["targets"][0]["expr"] for panel in panels if panel["type"] == "stat"}

    def figures():
        rows = {title: lab.query(expand(query.replace("$__rate_interval", "5s"))) for title, query in queries.items()}
        return {title: float(found[0]["value"][1]) if found else None for title, found in rows.items()}

    def shows(state, nodes, is_failing):
        def matches():
            found = figures()
            failed = found["Requests that fail"] or 0
            return (found["State"], found["Nodes that answer"], failed > 0.5) == (state, nodes, is_failing)

        until(matches, lambda: f"state {state} with {nodes} nodes: {figures()}")

    lab.configure(3)
    for node in (1, 2, 3):
        lab.start(node)
    lab.monitor("1s")
    for _ in range(4):
        lab.every(0.2, lab.publish)
    for victim, state, is_failing in (3, 2, False), (2, 1, False), (1, 0, True):
        shows(state, victim, is_failing)
        lab.stop(victim)
    shows(0, 0, False)
    return "the overview follows the outage"


def dashboards(lab):
    lab.redis_server()
    settings = {"cluster.replication_factor": 3, "admin.room_metrics": 5, "heartbeat.standard.ping_interval": "1s"}
    settings |= lab.certificate(days=90)
    tables = WEBHOOK + '[[role]]\nname = "anonymous"\nconnections = 1000'
    lab.configure(4, settings | {"cluster.backplane": "redis", "redis.url": "redis://127.0.0.1:6500"})
    lab.start(4)
    lab.wait_for(4)
    lab.configure(3, settings, OUTBOX + tables)
    for node in (1, 2, 3):
        lab.start(node)
    lab.monitor("1s")
    for node in (1, 2, 3):
        lab.wait_for(node, "socket")
    lab.wait_for_replicas()
    assert "probe" not in str(lab.admin("/rooms")), "probes must not create rooms"
    until(lambda: len(lab.query("failovers_total")) == 3, "samples from before the load")
    apply_load(lab, clients=6)
    lab.listeners(user="far", node=2)
    until(lambda: "ping_ms" in str(lab.admin("/clients?user=far")), "the round trip of another node's client")

    owner = int(lab.admin("/status")["partitions"][0]["owner"][1:])
    lab.nodes[owner].send_signal(signal.SIGSTOP)
    checks = lab.admin("/health/socket", owner % 3 + 1)["checks"]
    assert f"n{owner}" in checks["probe"], checks
    lab.stop(owner)

    panels = [panel for path in DEPLOY.glob("grafana/*.json") for panel in json.loads(path.read_text())["panels"]]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    for query in map(expand, queries):
        until(lambda: any(row["value"][1] != "NaN" for row in lab.query(query)), query, seconds=60)
    assert queries
    return f"{len(queries)} queries return data"


def run_here(options, name):
    assert os.getpid() == 1, "a drill needs namespaces of its own"
    lab = Lab(options.vencejo, options.prometheus)
    try:
        lab.run("ip link set lo up")
        others = {"healthy": lambda lab: healthy(lab, options.seconds), "dashboards": dashboards, "outage": outage}
        print(others[name](lab) if name in others else incident(lab, name))
    except Exception:
        traceback.print_exc(limit=-2)
        for log in sorted(Path().glob("n?.log")):
            print(log, *log.read_text().splitlines()[-4:], sep="\n  ")
        sys.exit(1)
    finally:
        lab.close()


def run_isolated(options, name):
    command = ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]
    command += [sys.executable, RUNNER, __file__, name, "--isolated", f"--seconds={options.seconds}"]
    command += ["--vencejo", options.vencejo, "--prometheus", options.prometheus]
    environment = {key: value for key, value in os.environ.items() if not key.startswith(("VENCEJO_", "REDIS_"))}
    with tempfile.TemporaryDirectory(prefix=f"drill-{name}-") as folder:
        result = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    failure = f"FAILED\n{result.stderr}" if result.returncode else ""
    print(f"{name}: {failure}{result.stdout}", end="", flush=True)
    return not failure


def program(name):
    if path := shutil.which(name):
        return os.path.abspath(path)
    raise argparse.ArgumentTypeError(f"{name} was not found")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    choices = [*DRILLS, "incidents", "healthy", "dashboards", "outage"]
    parser.add_argument("names", nargs="+", choices=choices, metavar="NAME", help=", ".join(choices))
    parser.add_argument("--vencejo", type=program, default="vencejo")
    parser.add_argument("--prometheus", type=program, default="prometheus")
    parser.add_argument("--jobs", type=int, default=6, help="how many drills run at the same time")
    parser.add_argument("--seconds", type=int, default=3600, help="length of the healthy run")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.isolated:
        return run_here(options, options.names[0])
    names = [name for given in options.names for name in (DRILLS if given == "incidents" else [given])]
    with ThreadPoolExecutor(options.jobs) as pool:
        results = list(pool.map(lambda name: run_isolated(options, name), names))
    if failed := [name for name, passed in zip(names, results) if not passed]:
        sys.exit("failed: " + " ".join(failed))
    print("passed")


if __name__ == "__main__":
    main()
