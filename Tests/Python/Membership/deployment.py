"""Restarts, adds and removes nodes behind the HAProxy sample, and checks that no client is harmed.

Celery, RQ, Sidekiq and a pattern subscriber use its Redis port. SDK subscribers, a named consumer, an event stream and
backends that never retry use its HTTP port.
"""

import argparse
import logging
import os
import shutil
import subprocess
import sys
import time
from collections import Counter

from ..harness.balancer import haproxy_sample
from ..harness.waiting import until
from . import deployment_clients as clients
from .changing_cluster import PATIENCE, changing_cluster

# A busy machine causes no elections.
TIMERS = {
    "raft.heartbeat_ms": 500, "raft.election_ms": 3000, "raft.control_election_ms": 3000,
    "liveness.keepalive_ms": 500, "liveness.suspect_ms": 2500,
}  # fmt: skip
# Of each broken promise, for each client.
EXAMPLES = 3


class Drill:
    def __init__(self, cluster):
        self.cluster, self.record, self.began = cluster, clients.Record(cluster), time.monotonic()
        record = self.record
        self.backends = [clients.Backend(record, "keep-alive", True), clients.Backend(record, "one-shot", False)]
        self.subscribers = [clients.SDKSubscriber(record, f"SDK subscriber {number}") for number in (1, 2, 3)]
        self.subscribers += [clients.Consumer(record, "consumer"), clients.EventStream(record, "event stream")]
        self.subscribers += [clients.PatternSubscriber(record, "pattern subscriber")]
        self.queues = [clients.CeleryQueue(record, "Celery"), clients.RQQueue(record, "RQ")]
        self.queues += [clients.SidekiqQueue(record, "Sidekiq")]
        self.receivers = self.subscribers + self.queues

    def step(self, name):
        self.record.step = name
        violations = sum(map(len, list(self.record.broken.values())))
        print(f"{time.monotonic() - self.began:4.0f} s  {name}; {violations} violations so far", flush=True)

    def start(self, haproxy):
        self.step("the start")
        cluster = self.cluster
        cluster.size = 3
        cluster.settings = {name: value for name, value in cluster.settings.items() if not name.startswith("region.")}
        cluster.settings |= TIMERS | {"resp.password": clients.REDIS_PASSWORD}
        cluster.start()
        cluster.await_status()
        self.start_balancer(haproxy)
        for client in self.receivers:
            client.thread.start()
        for subscriber in self.subscribers:
            until(subscriber.is_subscribed, subscriber.name, PATIENCE)
        for queue in self.queues:
            until(queue.done, lambda: f"{queue.name}: {queue.summary()}: {cluster.last_lines(queue.name, 9)}", PATIENCE)
        for backend in self.backends:
            backend.thread.start()
        self.await_traffic()

    def start_balancer(self, haproxy):
        cluster, host = self.cluster, self.cluster.host
        # It also lists the node that joins later.
        (cluster.folder / "haproxy.cfg").write_text(haproxy_sample(host, 4))
        variables = {"PLAIN_PORT": str(clients.WEB_BALANCER), "REDIS_BIND": f"{host}:{clients.REDIS_BALANCER}"}
        cluster.launch("haproxy", haproxy, "-db", "-f", "haproxy.cfg", env=cluster.environment | variables)

        def log():
            return str(cluster.last_lines("haproxy", 50))

        # HAProxy takes every server to be up until its first check.
        until(lambda: "nodes/n4 is DOWN" in log() and "redis/n4 is DOWN" in log(), log)

    def await_traffic(self):
        """Waits until every client has received something new, from each of its rooms."""
        before = {client: client.progress() for client in self.receivers}

        def stalled():
            return [c for c in self.receivers if any(now == then for now, then in zip(c.progress(), before[c]))]

        until(lambda: not stalled(), lambda: f"traffic at {[client.name for client in stalled()]}", PATIENCE, 0.2)

    def await_exit(self, index):
        name = f"n{index + 1}"
        if code := self.cluster.nodes.pop(index).wait(3 * PATIENCE):
            self.record.breaks(clients.NODES_STOP, name, f"exited with {code}: {self.cluster.last_lines(name, 3)}")

    def rolling_restart(self, number):
        for index in sorted(self.cluster.nodes):
            self.step(f"round {number}, restart of n{index + 1}")
            self.cluster.nodes[index].terminate()
            self.await_exit(index)
            self.cluster.start_node(index)
            self.cluster.await_status()
        self.await_traffic()

    def replace_node(self):
        self.step("the join of n4")
        self.cluster.join()
        self.cluster.await_ready(3)
        self.cluster.await_status()
        self.await_traffic()
        self.step("the leave of n1")
        self.cluster.run("vencejo", "leave", "n1")
        self.await_exit(0)
        self.cluster.await_status()
        self.await_traffic()

    def settle(self):
        """Stops sending, and waits for what is missing for as long as anything still arrives."""
        self.step("the end")
        self.record.stops_sending.set()
        for backend in self.backends:
            if backend.thread.is_alive():
                backend.thread.join()
        before, deadline = None, float("inf")
        while time.monotonic() < deadline and any(client.missing() for client in self.receivers):
            progress = [client.progress() for client in self.receivers]
            if progress != before:
                before, deadline = progress, time.monotonic() + PATIENCE / 3
            time.sleep(0.2)

    def verdict(self):
        """Prints it, and returns whether all promises were kept."""
        for client in self.receivers:
            client.judge()
        for client in self.backends + self.receivers:
            print(f"{client.name}: {client.summary()}")
        for promise in clients.PROMISES:
            examples = self.record.broken.get(promise, [])
            print(f"BROKEN ({len(examples)}):" if examples else "kept:", promise)
            shown = Counter()
            for who, example in examples:
                shown[who] += 1
                if shown[who] <= EXAMPLES:
                    print(f"    {who}: {example}")
        return not self.record.broken

    def stop(self):
        self.record.stops_sending.set()
        self.record.stops.set()
        for queue in self.queues:
            if queue.thread.is_alive():
                queue.thread.join(PATIENCE)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("vencejo")
    parser.add_argument("haproxy")
    parser.add_argument("--rounds", type=int, default=10, help="rolling restarts of all nodes (default: 10)")
    parser.add_argument("--only-restarts", action="store_true", help="no join and no leave")
    parser.add_argument("--logs", metavar="DIR", help="keep the logs of all processes here")
    options = parser.parse_args()
    # The SDK logs every failed attempt to reconnect.
    logging.disable(logging.ERROR)

    with changing_cluster() as cluster:
        drill, is_complete = Drill(cluster), False
        try:
            drill.start(os.path.abspath(shutil.which(options.haproxy) or options.haproxy))
            for number in range(1, options.rounds + 1):
                drill.rolling_restart(number)
            if not options.only_restarts:
                drill.replace_node()
            is_complete = True
        except (AssertionError, subprocess.TimeoutExpired) as error:
            print(f"STOPPED in {drill.record.step}: {error}")
        drill.settle()
        has_passed = drill.verdict() and is_complete
        drill.stop()
        if options.logs:
            os.makedirs(options.logs, exist_ok=True)
            for log in cluster.folder.glob("*.log"):
                shutil.copy(log, options.logs)
    print("passed" if has_passed else "FAILED", flush=True)
    sys.exit(not has_passed)


if __name__ == "__main__":
    main()
