"""Runs examples/fastapi, which has fixed ports.

Usage: fastapi_example.py VENCEJO stages|side_by_side
"""

import asyncio
import os
import re
import shutil
import site
import subprocess
import sys
from pathlib import Path

import aiohttp

from ..harness.balancer import HAPROXY
from ..harness.checkout import ROOT
from ..harness.cluster import Cluster, main
from ..harness.manual import blocks
from ..harness.processes import listens
from ..harness.waiting import until_async

EXAMPLE = ROOT / "examples/fastapi"


def programs(cluster):
    """A PATH with the nodes' program, HAProxy and this Python."""
    return f"{cluster.folder}:{Path(HAPROXY).parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"


def rows(text):
    """The table of results: for each stage, its numbers by column."""
    header, *lines = re.findall(r"(?m)^(?:Stage|\d\. .*?)  +(.*)", text)
    return [dict(zip(re.split("  +", header), map(int, line.split()), strict=True)) for line in lines]


def stages(cluster):
    """Runs the README's command in a copy. Its pip finds the tests' packages installed, and downloads nothing."""
    project, temporary = cluster.folder / "project", cluster.folder / "tmp"
    shutil.copytree(EXAMPLE, project, ignore=shutil.ignore_patterns(".*"))
    temporary.mkdir()
    variables = {"PATH": programs(cluster), "TMPDIR": str(temporary), "PIP_NO_INDEX": "1"}
    variables["PYTHONPATH"] = os.pathsep.join(filter(None, [*site.getsitepackages(), os.environ.get("PYTHONPATH")]))
    (command,) = blocks(project / "README.md", "sh")
    done = subprocess.run(
        command, shell=True, cwd=project, env=cluster.environment | variables, capture_output=True, text=True
    )
    print(done.stderr, done.stdout)
    assert done.returncode == 0
    on_redis, on_port, on_rooms = rows(done.stdout)
    assert on_redis.keys() == rows((project / "README.md").read_text())[0].keys()
    assert on_redis["Missed"] + on_redis["Failed"] > 0, "the drill must notice a loss"
    assert on_port["Missed"] + on_port["Failed"] < on_port["Sent"] / 2
    assert on_rooms["Reconnects"] > 0, "the killed node must have had clients"
    assert (on_rooms["Failed"], on_rooms["Missed"], on_rooms["Repeated"]) == (0, 0, 0)
    assert not list(temporary.iterdir()) and not any(map(listens, range(7100, 7150)))


def side_by_side(cluster):
    """As the migration guide says, pages and workers from before and after the move to rooms share their messages."""
    (namespace,) = blocks(ROOT / "docs/getting-started/coming-from-redis.md", "toml")
    assert namespace in (EXAMPLE / "cluster.toml").read_text()
    os.environ["PATH"] = programs(cluster)
    sys.path.insert(0, str(EXAMPLE))
    from clients import Listener, listen_to_room, listen_to_worker, say
    from drill import roll_call
    from servers import WORKER_PORTS, Servers

    servers = cluster.enter_context(Servers())
    servers.start_vencejo()
    servers.start_workers("redis_app", WORKER_PORTS[:1])
    servers.start_workers("rooms_app", WORKER_PORTS[1:2])
    old, new = (Listener(user, "lobby", WORKER_PORTS[user]) for user in (0, 1))

    async def chat():
        async with aiohttp.ClientSession() as http, asyncio.TaskGroup() as group:
            tasks = [group.create_task(listen_to_worker(http, old)), group.create_task(listen_to_room(http, new))]
            await roll_call(http, [old, new], "hello")
            assert await say(http, old.worker, "lobby", old.user, "from an old worker")
            assert await say(http, new.worker, "lobby", new.user, "from a new worker")

            async def have_arrived():
                return all(page.arrivals["from a new worker"] for page in (old, new))

            await until_async(have_arrived)
            assert [len(page.arrivals["from an old worker"]) for page in (old, new)] == [1, 1]
            for task in tasks:
                task.cancel()

    asyncio.run(chat())


main({sys.argv[2]: ({"stages": stages, "side_by_side": side_by_side}[sys.argv[2]], Cluster)})
