"""Checks that the files which Vencejo ships or writes are safe for a backend that uses the Redis port.

Usage: unshare --net --pid --mount-proc --kill-child \\
    python run.py Orchestrators/defaults_drill.py VENCEJO init|chart|compose [--tasks N]
The chart needs `helm` in the PATH, or in the folder that --tools names.
"""

import argparse
import asyncio
import json
import os
import subprocess
import sys
import uuid

import redis

from ..harness.checkout import RUNNER
from . import defaults_clusters
from .defaults_user import DENIED, GRANTED, MESSAGE, REACHED, UNAVAILABLE, User
from .sandbox import main, step, until

RESULTS = "celery-task-meta-"
WORKERS, BATCH = 32, 25
# How often memory is measured in each half of the tasks.
SAMPLES = 10
# What a node's resident memory may grow by: for each task, a fraction of a room's size, and what it gives back from
# time to time.
BYTES_PER_TASK, NOISE = 100, 24 << 20


class Listener:
    """Hears what is published in all channels."""

    def __init__(self, cluster):
        self.link = redis.from_url(cluster.redis_url(2), socket_timeout=60)
        self.subscription = self.link.pubsub()

    def __enter__(self):
        self.subscription.psubscribe("*")
        assert self.subscription.get_message(timeout=60)
        return self

    def __exit__(self, *_):
        self.subscription.close()

    def messages(self):
        """Those since the last call, as pairs of a channel and a payload."""
        messages = iter(lambda: self.subscription.get_message(timeout=2), None)
        return [(message["channel"].decode(), message["data"]) for message in messages]


def run_backend(cluster):
    """Returns the last message in each channel that the libraries have used."""
    with Listener(cluster) as listener:
        environment = os.environ | {"REDIS_URL": cluster.redis_url(0)}
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "timeout": 600}
        command = [sys.executable, RUNNER, "Orchestrators/defaults_backend.py"]
        backend = subprocess.run(command, env=environment, **options)
        assert backend.returncode == 0, backend.stdout
        channels = dict(listener.messages())
    for expected in RESULTS, "/0.celeryev/", "/0.celery.pidbox", "rq:pubsub:", "socketio":
        assert any(name.startswith(expected) for name in channels), f"no {expected} among {sorted(channels)}"
    return channels


async def finish_tasks(cluster, count, result):
    """Sends what Celery does for a task's result, from the caller's subscription to its `forget()`.

    Real workers would need an hour. As the results are deleted, whatever stays in memory is not their keys.
    """
    pack = redis.Connection().pack_commands

    async def open_link(host):
        reader, writer = await asyncio.open_connection(host, 6379, ssl=cluster.tls, limit=1 << 20)

        async def send(commands):
            writer.writelines(pack([*commands, ("PING", "over")]))
            replies = await asyncio.wait_for(reader.readuntil(b"\r\nover\r\n"), 120)
            assert not replies.startswith(b"-") and b"\r\n-" not in replies, replies[:2000]
            return replies

        await send([("AUTH", cluster.secret("RESP_PASSWORD"))])
        return send, writer

    async def work(number):
        (worker, first), (caller, second) = [await open_link(cluster.hosts[(number + n) % 3]) for n in (0, 1)]
        for size in batches:
            names = [RESULTS + str(uuid.uuid4()) for _ in range(size)]
            await caller([("SUBSCRIBE", *names)])
            for_each = [[("MULTI",), ("SETEX", n, 86400, result), ("PUBLISH", n, result), ("EXEC",)] for n in names]
            replies = await worker([command for commands in for_each for command in commands] + [("DEL", *names)])
            assert f":{size}\r\n$4\r\nover".encode() in replies, replies[-200:]
            await caller([("UNSUBSCRIBE",)])
        first.close()
        second.close()

    batches = (min(BATCH, count - start) for start in range(0, count, BATCH))
    await asyncio.gather(*map(work, range(WORKERS)))


def leftovers(cluster, tasks, result):
    """The first half of the tasks fills the nodes' buffers and caches, so the second must need no more memory.

    Memory rises and falls, so this compares the peaks of the halves.
    """
    sizes = []
    for _ in range(2 * SAMPLES):
        asyncio.run(finish_tasks(cluster, tasks // (2 * SAMPLES), result))
        sizes.append(max(cluster.metric("process_resident_memory_bytes")))
        step(f"{len(sizes)} of {2 * SAMPLES}: {sizes[-1] / 2**20:.0f} MiB")
    growth, rooms = max(sizes[SAMPLES:]) - max(sizes[:SAMPLES]), max(cluster.metric("rooms"))
    step(f"{rooms:.0f} rooms, and {growth / 2**20:.1f} MiB more for the second half")
    if rooms:
        yield f"the backend has left {rooms:.0f} rooms"
    if growth > tasks // 2 * BYTES_PER_TASK + NOISE:
        yield f"each task has left {growth / (tasks // 2):.0f} bytes"


def control(cluster, user):
    """Each attempt succeeds where the token grants the room, so that a refusal elsewhere means something."""
    with Listener(cluster) as listener:
        outcomes = user.attempts(GRANTED)
        heard = [payload for _, payload in listener.messages() if MESSAGE["from"].encode() in payload]
    # Without a namespace for it, no room has presence.
    expected = {attempt: UNAVAILABLE if "presence" in attempt[1] else REACHED for attempt in outcomes}
    assert outcomes == expected, {attempt: got for attempt, got in outcomes.items() if got != expected[attempt]}
    assert len(heard) == sum("publish" in action for _, action in outcomes), heard
    until(lambda: all(cluster.metric("rooms")), "the granted room to be counted")


def leaks(cluster, user, channels):
    with Listener(cluster) as listener:
        for channel in channels:
            outcomes = user.attempts(channel)
            if wrong := {attempt: got for attempt, got in outcomes.items() if got not in (DENIED, UNAVAILABLE)}:
                yield f"in {channel}, {len(wrong)} of {len(outcomes)} attempts were not refused: {str(wrong)[:200]}"
        if heard := {channel for channel, _ in listener.messages()}:
            yield f"the backend has heard the user in {sorted(heard)}"


def other_doors(cluster, user):
    """Her token is no password for the backends' and operators' ways in."""

    def http_api(key):
        with user.request("/api/history", {"channel": GRANTED}, {"X-API-Key": key}) as response:
            return response.status == 200

    def admin_port(password):
        with user.request("/status", headers={"Authorization": "Bearer " + password}, port=9000) as response:
            return response.status == 200

    def redis_port(password):
        try:
            return redis.from_url(cluster.redis_url(1).replace(cluster.secret("RESP_PASSWORD"), password)).ping()
        except redis.AuthenticationError:
            return False

    for door, secret in (http_api, "AUTH_API_KEY"), (admin_port, "ADMIN_PASSWORD"), (redis_port, "RESP_PASSWORD"):
        assert door(cluster.secret(secret)), door.__name__
        if door(user.token):
            yield f"the user's token opens the {door.__name__}"


def drill():
    with getattr(defaults_clusters, OPTIONS.files)() as cluster:
        if cluster.authority:
            os.environ["SSL_CERT_FILE"] = cluster.authority
        step("Celery, RQ, BullMQ and python-socketio")
        channels = run_backend(cluster)
        results = [name for name in channels if name.startswith(RESULTS)]
        assert json.loads(channels[results[0]])["status"] == "SUCCESS"
        step(f"{OPTIONS.tasks} tasks")
        problems = list(leftovers(cluster, OPTIONS.tasks, channels[results[0]]))
        step("a user with a token")
        user = User(cluster)
        control(cluster, user)
        # BullMQ has its events in a stream, which keyspace notifications would reveal.
        others = ["bull:shop:events", "__keyspace@0__:bull:shop:events"]
        problems += leaks(cluster, user, sorted(set(channels) - set(results[1:])) + others)
        problems += other_doors(cluster, user)
        assert not problems, "\n" + "\n".join(problems)


parser = argparse.ArgumentParser(usage=__doc__)
parser.add_argument("program")
parser.add_argument("files", choices=["init", "chart", "compose"])
parser.add_argument("--tasks", type=int, default=200_000)
parser.add_argument("--tools")
OPTIONS = parser.parse_args()
os.environ.update(no_proxy="*", NO_PROXY="*")
if OPTIONS.tools:
    os.environ["PATH"] = f"{os.path.abspath(OPTIONS.tools)}:{os.environ['PATH']}"
main(drill)
