"""A backend that gives Celery, RQ, BullMQ and python-socketio some work, with their defaults. Fails if one does.

Usage: REDIS_URL=… defaults_backend.py
"""

import asyncio
import os
import sys
from signal import SIGTERM

import bullmq
import redis
import rq
import socketio
from aiohttp import web
from celery import Celery
from rq.command import send_shutdown_command

from ..harness.checkout import ROOT
from ..harness.processes import free_ports, running
from ..harness.waiting import until, until_async

URL, JOBS, PATIENCE = os.environ["REDIS_URL"], range(10), 120
app = Celery("shop", broker=URL, backend=URL)


@app.task(name="double")
def double(number):
    return 2 * number


def use_celery():
    worker = [sys.executable, "-m", "celery", "--app", __spec__.name, "worker", "--concurrency", "1"]
    with running(worker, ending=SIGTERM, cwd=ROOT):
        assert [double.delay(number).get(PATIENCE) for number in JOBS] == [2 * number for number in JOBS]
        assert app.control.ping(timeout=PATIENCE, limit=1)


def use_rq():
    link = redis.from_url(URL)
    with running([sys.executable, "-m", "rq.cli", "worker", "--url", URL, "--name", "shop"]) as worker:
        jobs = [rq.Queue(connection=link).enqueue("operator.mul", 2, number) for number in JOBS]
        until(lambda: [job.return_value(refresh=True) for job in jobs] == [2 * n for n in JOBS], "RQ", PATIENCE)
        # RQ sends its commands over Pub/Sub.
        send_shutdown_command(link, "shop")
        assert worker.wait(PATIENCE) == 0


async def use_bullmq():
    done = asyncio.Queue()

    async def process(job, _):
        done.put_nowait(job.data["number"])

    queue, worker = bullmq.Queue("shop", {"connection": URL}), bullmq.Worker("shop", process, {"connection": URL})
    for number in JOBS:
        await queue.add("note", {"number": number})
    assert [await asyncio.wait_for(done.get(), PATIENCE) for _ in JOBS] == [*JOBS]
    await worker.close(force=True)
    await queue.close()


async def use_socketio():
    """A page gets an event that another process has emitted."""
    site, page, events = web.Application(), socketio.AsyncClient(), []
    socketio.AsyncServer(async_mode="aiohttp", client_manager=socketio.AsyncRedisManager(URL)).attach(site)
    runner, (port,) = web.AppRunner(site, shutdown_timeout=0.1), free_ports(1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port).start()
    page.on("invoice", events.append)
    await page.connect(f"http://127.0.0.1:{port}", wait_timeout=PATIENCE)
    emitter = socketio.AsyncRedisManager(URL, write_only=True)

    async def has_arrived():
        await emitter.emit("invoice", {"total": 17})
        return events

    assert (await until_async(has_arrived, "Socket.IO", PATIENCE, pause=0.2))[0] == {"total": 17}
    await page.disconnect()
    await runner.cleanup()


if __name__ == "__main__":
    use_celery()
    use_rq()
    asyncio.run(use_bullmq())
    asyncio.run(use_socketio())
