"""Unmodified libraries that need Redis scripting, against one node of a cluster: queues, locks, limits, caches.

    REDIS_URL=redis://127.0.0.1:PORT redis_programs.py [PROGRAM ...]
    REDIS_URL=redis://127.0.0.1:PORT redis_programs.py for_seconds PROGRAM ...

Prints a line for each program and "good" at the end; anything else is a failure, with its reason. With `for_seconds`
the programs run concurrently and continue while a test kills a node. "started" is printed when all have begun.
"""

import asyncio
import logging
import operator
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import timedelta
from subprocess import DEVNULL, PIPE, STDOUT

import redis

url = os.environ["REDIS_URL"]
here = os.path.dirname(os.path.abspath(__file__))
logging.disable(logging.ERROR)  # Queues log each job that fails, and some must fail.


def check(got, wanted, what):
    if got != wanted:
        print(f"{what}: got {got!r}, wanted {wanted!r}", flush=True)
        os._exit(1)


def eventually(condition, what, seconds=60):
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            print(f"{what}: not within {seconds} s", flush=True)
            os._exit(1)
        time.sleep(0.05)


def in_threads(count, work):
    with ThreadPoolExecutor(count) as pool:
        list(pool.map(work, range(count)))


@contextmanager
def process(program, *arguments):
    """Runs a program from this Python environment. It is stopped when this process exits for any reason."""
    command = ["setpriv", "--pdeathsig", "KILL", os.path.join(os.path.dirname(sys.executable), program), *arguments]
    child = subprocess.Popen(command, stdout=DEVNULL, stderr=DEVNULL)
    try:
        yield child
    finally:
        child.terminate()
        child.wait()


def keep_busy(send, are_done, what):
    """Enqueues a job every 100 ms while a test kills a node, and waits for all."""
    begun.wait(60)
    jobs, end = [], time.monotonic() + 5
    while time.monotonic() < end:
        jobs.append(send(len(jobs)))
        time.sleep(0.1)
    eventually(lambda: are_done(jobs), f"{len(jobs)} {what}")


def hold_locks(name, until):
    """Returns how often the lock was taken, and how often while somebody else had it."""
    holders, taken, shared = set(), [], []

    def work(number):
        client = redis.Redis.from_url(url)
        while not until(len(taken)):
            with client.lock(name, timeout=30, blocking_timeout=60, sleep=0.01):
                if holders:
                    shared.append(set(holders))
                holders.add(number)
                time.sleep(0.001)
                holders.remove(number)
                taken.append(number)

    in_threads(6, work)
    return len(taken), len(shared)


def locks():
    taken, shared = hold_locks("lock", lambda count: count >= 100)
    check((taken >= 100, shared), (True, 0), "locks of redis-py")


def locks_for_seconds():
    begun.wait(60)
    end = time.monotonic() + 5
    taken, shared = hold_locks("lock", lambda count: count > 100 and time.monotonic() > end)
    check((taken > 100, shared), (True, 0), "locks of redis-py")


def celery():
    from celery import chord, group
    from celery.contrib.testing.worker import start_worker

    import redis_program_jobs as jobs

    with start_worker(jobs.app, pool="threads", concurrency=4, perform_ping_check=False):
        check(jobs.add.delay(2, 3).get(timeout=30), 5, "a task")
        check(jobs.doubled_at_last.delay(21).get(timeout=30), 42, "a task with retries")
        check(jobs.add.apply_async((1, 1), countdown=0.5).get(timeout=30), 2, "a task for later")
        squares = chord(group(jobs.add.s(number, number) for number in range(20)))(jobs.total.s())
        check(squares.get(timeout=60), 380, "a chord")


def celery_for_seconds():
    from celery.contrib.testing.worker import start_worker

    import redis_program_jobs as jobs

    def are_done(results):
        return [result.get(timeout=60) for result in results] == [*range(1, len(results) + 1)]

    with start_worker(jobs.app, pool="threads", concurrency=4, perform_ping_check=False):
        keep_busy(lambda number: jobs.add.delay(number, 1), are_done, "tasks of Celery")


def killed_worker_for_seconds():
    """Celery gives the task of a worker that was killed to another one, after the visibility timeout."""
    import redis_program_jobs as jobs

    command = ["celery", "--workdir", here, "--app", "redis_program_jobs:killed", "worker", "--pool", "solo"]
    with process(*command) as worker:
        task = jobs.redelivered.delay()
        eventually(lambda: task.state == "STARTED", "a task of Celery has started")
        begun.wait(60)
        worker.kill()
    time.sleep(3)
    with process(*command):
        check(task.get(timeout=60), "redelivered", "a task of Celery whose worker was killed")


@contextmanager
def rq_queue():
    """A queue with a worker."""
    from rq import Queue

    with process("rq", "worker", "--url", url, "--with-scheduler"):
        yield Queue(connection=redis.Redis.from_url(url))


def rq():
    with rq_queue() as queue:
        queued = [queue.enqueue(operator.neg, number) for number in range(10)]
        queued.append(queue.enqueue_in(timedelta(seconds=1), operator.neg, 99))
        eventually(lambda: all(job.is_finished for job in queued), "jobs of RQ")
        check([job.return_value() for job in queued], [-n for n in [*range(10), 99]], "results of RQ")


def rq_for_seconds():
    with rq_queue() as queue:
        keep_busy(
            lambda number: queue.enqueue(operator.neg, number),
            lambda jobs: all(job.is_finished for job in jobs),
            "jobs of RQ",
        )


@contextmanager
def dramatiq_actor():
    """An actor with a worker, and the numbers that it has processed."""
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=url)
    dramatiq.set_broker(broker)
    done, tries = [], []

    @dramatiq.actor(max_retries=5, min_backoff=50)
    def work(number):
        if number == 3:
            tries.append(number)
            if len(tries) < 3:
                raise RuntimeError("again")
        done.append(number)

    worker = dramatiq.Worker(broker, worker_timeout=100)
    worker.start()
    yield work, done
    worker.stop()


def dramatiq():
    with dramatiq_actor() as (work, done):
        for number in range(20):
            work.send(number)
        work.send_with_options(args=(20,), delay=300)
        eventually(lambda: len(set(done)) == 21, "messages of Dramatiq")


def dramatiq_for_seconds():
    with dramatiq_actor() as (work, done):
        keep_busy(work.send, lambda sent: len(set(done)) == len(sent), "messages of Dramatiq")


@contextmanager
def huey_task():
    """A task with a consumer."""
    from huey import PriorityRedisHuey

    queue = PriorityRedisHuey("programs", url=url)

    @queue.task()
    def increment(number):
        return number + 1

    consumer = queue.create_consumer(workers=2, scheduler_interval=1)
    consumer._set_signal_handlers = lambda: None  # They belong to the main program.
    consumer.start()
    yield increment
    consumer.stop(graceful=False)


def huey():
    with huey_task() as increment:
        results = [increment(number) for number in range(10)] + [increment.schedule((41,), delay=1)]
        check([result.get(blocking=True, timeout=30) for result in results], [*range(1, 11), 42], "tasks of Huey")


def huey_for_seconds():
    def are_done(results):
        return [result.get(blocking=True, timeout=60) for result in results] == [*range(1, len(results) + 1)]

    with huey_task() as increment:
        keep_busy(increment, are_done, "tasks of Huey")


@contextmanager
def bullmq_queue():
    """A function that enqueues a job for a worker, and the numbers of the completed jobs."""
    from bullmq import Queue, Worker

    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    done = []

    def run(work):
        return asyncio.run_coroutine_threadsafe(work, loop).result(60)

    def add(number, **options):
        run(queue.add("job", {"number": number}, {"attempts": 3, **options}))

    async def process(job, _):
        if job.data["number"] == 3 and job.attemptsMade < 1:
            raise RuntimeError("again")
        done.append(job.data["number"])

    async def start():
        return Queue("programs", {"connection": url}), Worker("programs", process, {"connection": url})

    queue, worker = run(start())
    yield add, done
    run(worker.close(force=True))
    run(queue.close())


def bullmq():
    with bullmq_queue() as (add, done):
        for number in range(20):
            add(number)
        add(20, delay=300)
        eventually(lambda: sorted(done) == [*range(21)], "jobs of BullMQ")


def bullmq_for_seconds():
    with bullmq_queue() as (add, done):
        keep_busy(add, lambda added: len(set(done)) == len(added), "jobs of BullMQ")


def run_other(command):
    """A client script in another language, which waits for a signal to start."""
    command[1] = os.path.join(here, command[1])
    with subprocess.Popen([*command, "for_seconds"], stdin=PIPE, stdout=PIPE, stderr=STDOUT, text=True) as process:
        first = process.stdout.readline()
        begun.wait(60)
        rest = process.communicate("\n")[0]
        check((first, rest.splitlines()[-1:]), ("started\n", ["good"]), f"{command[1]}: {rest}")


def sidekiq_for_seconds():
    run_other(["ruby", "redis_sidekiq.rb"])


def laravel_for_seconds():
    run_other(["php", "redis_laravel.php"])


def flask_limiter():
    from flask import Flask
    from flask_limiter import Limiter

    for strategy in ("fixed-window", "moving-window", "sliding-window-counter"):
        app = Flask(strategy)
        limiter = Limiter(lambda: "all", app=app, storage_uri=url, strategy=strategy, key_prefix=strategy)
        app.get("/")(limiter.limit("5/hour")(lambda: "ok"))
        answers = [app.test_client().get("/").status_code for _ in range(8)]
        check(answers, [200] * 5 + [429] * 3, f"Flask-Limiter, {strategy}")


def django_redis():
    from django.conf import settings

    settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url + "/3"}})
    from django.core.cache import cache

    cache.set("hits", 0, timeout=None)
    in_threads(8, lambda _: [cache.incr("hits") for _ in range(50)])
    check(cache.get("hits"), 400, "increments of django-redis")


def channels_redis():
    from channels_redis.core import RedisChannelLayer

    async def work():
        layer = RedisChannelLayer(hosts=[url])
        channels = [await layer.new_channel() for _ in range(5)]
        for channel in channels:
            await layer.group_add("group", channel)
        await layer.group_send("group", {"type": "greet", "number": 7})
        received = [await asyncio.wait_for(layer.receive(channel), 30) for channel in channels]
        check([message["number"] for message in received], [7] * 5, "a message to a group of channels_redis")
        await layer.flush()

    asyncio.run(work())


everything = [
    locks, celery, rq, dramatiq, huey, bullmq, flask_limiter, django_redis, channels_redis,
]


def run(program):
    program()
    print(program.__name__, flush=True)


names = sys.argv[1:]
if names[:1] == ["for_seconds"]:
    programs = [globals()[name + "_for_seconds"] for name in names[1:]]
    begun = threading.Barrier(len(programs), lambda: print("started", flush=True))
    in_threads(len(programs), lambda number: run(programs[number]))
else:
    for program in [globals()[name] for name in names] or everything:
        run(program)
print("good", flush=True)
os._exit(0)  # Some libraries leave threads running.
