"""The clients of the deployment drill. Each keeps a record of what happened to it, and judges that at the end."""

import asyncio
import json
import sys
import threading
import time
import traceback
from collections import Counter, defaultdict, namedtuple
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from itertools import count
from pathlib import Path
from subprocess import PIPE

import centrifuge
import redis
import requests
import rq
from celery import Celery
from websockets.exceptions import WebSocketException
from websockets.sync.client import connect

from ..harness.cluster import API_KEY
from .changing_cluster import PATIENCE

HERE = Path(__file__).resolve().parent
WEB_BALANCER, REDIS_BALANCER = 8080, 6300
# The HAProxy sample serves Redis clients only if the nodes require one.
REDIS_PASSWORD = "a-redis-password-of-the-tests-only"

WORKERS_STAY = "no worker exits"
JOBS_RUN = "no job is lost"
PUBLISHES_SUCCEED = "no HTTP publish fails"
IN_ORDER = "nothing arrives out of order"
ONCE = "only what a consumer has not acknowledged arrives twice"
COMPLETE = "subscribers and consumers miss nothing"
PATTERNS_COMPLETE = "Redis subscribers miss messages only while they reconnect"
CLIENTS_STAY = "every client carries on"
NODES_STOP = "nodes exit with 0"
PROMISES = [WORKERS_STAY, JOBS_RUN, PUBLISHES_SUCCEED, IN_ORDER, ONCE, COMPLETE, PATTERNS_COMPLETE]
PROMISES += [CLIENTS_STAY, NODES_STOP]

# A publish or a job that the cluster has accepted: when it was sent and answered, and in which step of the drill.
Accepted = namedtuple("Accepted", "sent answered step")


class Record:
    """What the drill and its clients share."""

    def __init__(self, cluster):
        self.cluster, self.step = cluster, "the start"
        self.stops_sending, self.stops = threading.Event(), threading.Event()
        self.published = {}
        self.broken = defaultdict(list)

    def breaks(self, promise, who, example, step=None):
        self.broken[promise].append((who, f"{example} ({step or self.step})"))


class Client:
    """Calls `turn` again and again, in a thread."""

    pause = 0.1

    def __init__(self, record, name):
        self.record, self.name, self.host = record, name, record.cluster.host
        self.thread = threading.Thread(target=self.repeat, daemon=True)

    def repeat(self):
        try:
            while not self.is_done():
                self.turn()
                time.sleep(self.pause)
        except Exception:
            self.breaks(CLIENTS_STAY, traceback.format_exc())

    def is_done(self):
        return self.record.stops.is_set()

    def breaks(self, promise, example, step=None):
        self.record.breaks(promise, self.name, example, step)

    def judge_sequence(self, what, numbers, accepted, promises=(ONCE, IN_ORDER)):
        """A request that failed may take effect at any time, so its number has no place in the order."""
        seen, highest = set(), -1
        for number in numbers:
            step = accepted[number].step if number in accepted else "its request had failed"
            if number in seen:
                if ONCE in promises:
                    self.breaks(ONCE, f"{what} {number} arrived again", step)
            elif number in accepted:
                if number < highest and IN_ORDER in promises:
                    self.breaks(IN_ORDER, f"{what} {number} arrived after {highest}", step)
                highest = max(highest, number)
            seen.add(number)


class Backend(Client):
    """Publishes 0, 1, 2, … to a stored and a best-effort room of its own, one at a time, and never retries."""

    def __init__(self, record, name, keeps_alive):
        super().__init__(record, f"backend {name}")
        self.http = requests.Session() if keeps_alive else requests
        self.rooms, self.numbers = [f"stored:{name}", f"live:{name}"], count()
        record.published |= {room: {} for room in self.rooms}

    def is_done(self):
        return self.record.stops_sending.is_set()

    def turn(self):
        number = next(self.numbers)
        for room in self.rooms:
            sent = time.monotonic()
            if failure := self.publish(room, number):
                self.breaks(PUBLISHES_SUCCEED, f"{room} {number}: {failure}")
            else:
                self.record.published[room][number] = Accepted(sent, time.monotonic(), self.record.step)

    def publish(self, room, number):
        url, body = f"http://{self.host}:{WEB_BALANCER}/api/publish", {"channel": room, "data": number}
        try:
            response = self.http.post(url, json=body, headers={"X-API-Key": API_KEY}, timeout=PATIENCE)
        except requests.RequestException as error:
            return repr(error)
        if response.status_code != 200 or "result" not in response.json():
            return f"status {response.status_code} {' '.join(response.text.split())}"

    def summary(self):
        return f"{sum(len(self.record.published[room]) for room in self.rooms)} publishes accepted"


class Subscriber(Client):
    """Follows the stored rooms, and must get each of their messages once and in order."""

    def __init__(self, record, name, prefixes=("stored:",)):
        super().__init__(record, name)
        self.received = {room: [] for room in record.published if room.startswith(prefixes)}
        self.subscriptions = Counter()

    def is_subscribed(self):
        return self.subscriptions.keys() == self.received.keys()

    def progress(self):
        return [len(numbers) for numbers in self.received.values()]

    def missing(self):
        absent = {room: self.record.published[room].keys() - set(numbers) for room, numbers in self.received.items()}
        return [(room, number) for room, numbers in absent.items() for number in sorted(numbers)]

    def judge(self):
        for room, numbers in self.received.items():
            self.judge_sequence(room, list(numbers), self.record.published[room])
        for room, number in self.missing():
            self.report_missing(room, number)

    def report_missing(self, room, number):
        self.breaks(COMPLETE, f"{room} {number} never arrived", self.record.published[room][number].step)

    def summary(self):
        return f"{sum(self.progress())} messages, {max(self.subscriptions.values(), default=1) - 1} reconnects"


class SDKSubscriber(Subscriber):
    """centrifuge-python, which reconnects and recovers by itself."""

    def turn(self):
        asyncio.run(self.follow())

    async def follow(self):
        this = self

        class Connection(centrifuge.ClientEventHandler):
            async def on_disconnected(self, context):
                if not this.is_done():
                    this.breaks(CLIENTS_STAY, f"disconnected for good: {context}")

        class Room(centrifuge.SubscriptionEventHandler):
            def __init__(self, name):
                self.name = name

            async def on_subscribed(self, context):
                this.subscriptions[self.name] += 1
                if context.was_recovering and not context.recovered:
                    this.breaks(COMPLETE, f"{self.name} was not recovered")

            async def on_unsubscribed(self, context):
                this.breaks(CLIENTS_STAY, f"unsubscribed from {self.name} for good: {context}")

            async def on_publication(self, context):
                this.received[self.name].append(context.pub.data)

        client = centrifuge.Client(f"ws://{self.host}:{WEB_BALANCER}/connection/websocket", Connection())
        await client.connect()
        for room in self.received:
            await client.new_subscription(room, Room(room), recoverable=True).subscribe()
        while not self.is_done():
            await asyncio.sleep(0.2)
        await client.disconnect()


class EventStream(Subscriber):
    """Does what a browser's EventSource does."""

    last_id = None

    def turn(self):
        headers = {"Accept": "text/event-stream"} | ({"Last-Event-ID": self.last_id} if self.last_id else {})
        link = HTTPConnection(self.host, WEB_BALANCER, timeout=PATIENCE)
        with closing(link), suppress(OSError, HTTPException):
            link.request("GET", "/sse?" + "&".join(f"room={room}" for room in self.received), headers=headers)
            response = link.getresponse()
            if response.status != 200:
                return self.breaks(CLIENTS_STAY, f"a browser would give up after status {response.status}")
            fields = {}
            for line in response:
                if line.strip():
                    name, _, value = line.decode().rstrip("\n").partition(":")
                    fields[name] = value.removeprefix(" ")
                else:
                    self.dispatch(fields)
                    fields = {}

    def dispatch(self, fields):
        self.last_id = fields.get("id", self.last_id)
        kind, data = fields.get("event"), json.loads(fields.get("data", "null"))
        if kind == "joined":
            self.subscriptions[data["room"]] += 1
        elif kind == "disconnect" and not data["reconnect"]:
            self.breaks(CLIENTS_STAY, f"told not to reconnect: {data}")
        elif data and not kind:
            self.received[data["room"]].append(data["data"])


class Consumer(Subscriber):
    """Has a named cursor in each room, and acknowledges every message. `received` omits the repeats that it allows."""

    pause = 0.02

    def __init__(self, record, name):
        super().__init__(record, name)
        # By room, the highest offset that has arrived, and the highest whose acknowledgement was confirmed.
        self.highest, self.confirmed = Counter(), Counter()
        self.repeats = 0

    def turn(self):
        url = f"ws://{self.host}:{WEB_BALANCER}/connection/websocket"
        with suppress(OSError, WebSocketException), connect(url, open_timeout=PATIENCE, ping_interval=None) as socket:
            self.consume(socket)

    def consume(self, socket):
        commands, epochs, latest = [], {}, Counter()

        def send(**command):
            commands.append(command)
            # Confirmations that came before the node's close frame must still be read.
            with suppress(WebSocketException):
                socket.send(json.dumps({"id": len(commands), **command}))

        def take(room, publication):
            offset, number = publication["offset"], publication["data"]
            if offset <= self.confirmed[room]:
                self.breaks(ONCE, f"{room} offset {offset} arrived although {self.confirmed[room]} was confirmed")
            elif offset <= latest[room]:
                self.breaks(IN_ORDER, f"{room} offset {offset} arrived after {latest[room]} on one connection")
            elif offset <= self.highest[room] and number in self.received[room]:
                self.repeats += 1
            else:
                self.received[room].append(number)
            latest[room], self.highest[room] = offset, max(offset, self.highest[room])
            send(ack={"channel": room, "epoch": epochs[room], "offset": offset})

        send(connect={})
        for room in self.received:
            send(subscribe={"channel": room, "ack": {"cursor": "drill"}})
        for reply in (json.loads(line) for frame in socket for line in frame.splitlines()):
            command = commands[reply["id"] - 1] if "id" in reply else {}
            push = reply.get("push", {})
            if not reply:
                with suppress(WebSocketException):
                    socket.send("{}")
            elif "error" in reply or "unsubscribe" in push:
                if "error" in reply and not reply["error"].get("temporary"):
                    self.breaks(CLIENTS_STAY, f"{command} got {reply['error']}")
                return
            elif "subscribe" in command:
                room = command["subscribe"]["channel"]
                epochs[room] = reply["subscribe"]["epoch"]
                self.subscriptions[room] += 1
                for publication in reply["subscribe"].get("publications", []):
                    take(room, publication)
            elif "ack" in command:
                room = command["ack"]["channel"]
                self.confirmed[room] = max(self.confirmed[room], command["ack"]["offset"])
            elif "pub" in push:
                take(push["channel"], push["pub"])

    def summary(self):
        return f"{super().summary()}, {self.repeats} unacknowledged ones again"


class PatternSubscriber(Subscriber):
    """Follows all rooms with PSUBSCRIBE. It reconnects by itself, in order to know when it was away."""

    PREFIXES = ("stored:", "live:")
    # A message that was accepted this many seconds before a connection ended may still have been on its way.
    IN_FLIGHT = 5

    class Stay:
        def __init__(self):
            self.began, self.ended, self.numbers = time.monotonic(), float("inf"), defaultdict(list)

    def __init__(self, record, name):
        super().__init__(record, name, self.PREFIXES)
        self.stays = []

    def turn(self):
        options = {"password": REDIS_PASSWORD, "protocol": 2, "socket_timeout": PATIENCE}
        link, stay = redis.Connection(self.host, REDIS_BALANCER, **options), None
        with suppress(redis.RedisError):
            link.send_command("PSUBSCRIBE", *(prefix + "*" for prefix in self.PREFIXES))
            while True:
                kind, *fields = link.read_response()
                if kind == b"psubscribe" and fields[1] == len(self.PREFIXES):
                    self.stays.append(stay := self.Stay())
                    self.subscriptions.update(self.received.keys())
                elif kind == b"pmessage":
                    room, number = fields[1].decode(), int(fields[2])
                    self.received[room].append(number)
                    if stay:
                        stay.numbers[room].append(number)
        link.disconnect()
        if stay:
            stay.ended = time.monotonic()

    def stay_for(self, room, number):
        """The connection on which the message should have arrived, if there is one."""
        accepted = self.record.published[room][number]
        for stay in self.stays:
            numbers = stay.numbers[room]
            had_begun = accepted.sent > stay.began or any(other < number for other in numbers)
            went_on = accepted.answered < stay.ended - self.IN_FLIGHT or any(other > number for other in numbers)
            if had_begun and went_on:
                return stay

    def missing(self):
        return [each for each in super().missing() if self.stay_for(*each)]

    def report_missing(self, room, number):
        accepted, stay = self.record.published[room][number], self.stay_for(room, number)
        earlier = sum(other < number for other in stay.numbers[room])
        when = f"sent {accepted.sent - stay.began:.2f} s after PSUBSCRIBE and {earlier} messages of the room"
        self.breaks(PATTERNS_COMPLETE, f"{room} {number} never arrived, {when}", accepted.step)

    def summary(self):
        return f"{super().summary()}, {len(super().missing()) - len(self.missing())} missed while reconnecting"


class Queue(Client):
    """A producer and its worker. A worker that exits is started again, so that its jobs do not count as lost too."""

    pause = 0.4
    # What holds besides that each job runs. Workers that run several jobs at once keep no order.
    promises = (ONCE,)

    def __init__(self, record, name):
        super().__init__(record, name)
        self.url = f"redis://default:{REDIS_PASSWORD}@{self.host}:{REDIS_BALANCER}/{self.database}"
        variables = {"REDIS_URL": self.url, "CELERY_BROKER_URL": self.url, "PYTHONPATH": str(HERE)}
        self.environment = record.cluster.environment | variables
        self.accepted, self.refusals, self.numbers, self.worker = {}, [], count(), None
        self.file = record.cluster.folder / f"{name}.done"
        self.file.touch()

    def turn(self):
        cluster = self.record.cluster
        if self.worker and self.worker.poll() is not None:
            lines = cluster.last_lines(self.name, 100)
            reason = next((line for line in reversed(lines) if "Error" in line), "".join(lines[-1:]))
            self.breaks(WORKERS_STAY, f"exited with {self.worker.returncode}: {reason}")
            self.worker = None
        self.worker = self.worker or cluster.launch(self.name, *self.command, env=self.environment)
        # The first job shows that the worker has started. More would only be a backlog.
        if self.record.stops_sending.is_set() or (self.accepted and not self.done()):
            return
        number, sent = next(self.numbers), time.monotonic()
        try:
            self.enqueue(number)
            self.accepted[number] = Accepted(sent, time.monotonic(), self.record.step)
        except Exception as error:
            self.refusals.append(repr(error))

    def done(self):
        return [int(line) for line in self.file.read_text().split()]

    def progress(self):
        return [len(self.done())]

    def missing(self):
        return sorted(set(self.accepted) - set(self.done()))

    def judge(self):
        self.judge_sequence("job", self.done(), self.accepted, self.promises)
        for number in self.missing():
            self.breaks(JOBS_RUN, f"job {number} never ran", self.accepted[number].step)

    def summary(self):
        done = self.done()
        text = f"{len(self.accepted)} jobs, {len(done) - len(set(done))} run again, {len(self.refusals)} not accepted"
        return text + "".join(f", first with {error}" for error in self.refusals[:1])


class CeleryQueue(Queue):
    # By default, it would start a process for each processor.
    command = [sys.executable, "-m", "celery", "--app", "deployment_jobs", "worker", "--concurrency", "2"]
    database = 0
    # The worker is a consumer: after a reconnect, it repeats a job whose acknowledgement failed.
    promises = ()
    app = None

    def enqueue(self, number):
        self.app = self.app or Celery(broker=self.url)
        self.app.send_task("note", [number])


class RQQueue(Queue):
    database = 1
    promises = (ONCE, IN_ORDER)
    queue = None

    @property
    def command(self):
        return [Path(sys.executable).with_name("rq"), "worker", "--url", self.url]

    def enqueue(self, number):
        if self.queue is None:
            self.queue = rq.Queue(connection=redis.Redis.from_url(self.url))
        # The worker forks for each job, and would import a module of ours every time.
        self.queue.enqueue("os.system", f"echo {number} >>{self.file.name}")


class SidekiqQueue(Queue):
    command = ["sidekiq", "--require", HERE / "deployment_jobs.rb"]
    database = 2
    producer = None

    def enqueue(self, number):
        options = {"env": self.environment, "stdin": PIPE, "stdout": PIPE, "text": True}
        self.producer = self.producer or self.record.cluster.launch("producer", "ruby", self.command[-1], **options)
        print(number, file=self.producer.stdin, flush=True)
        if (answer := self.producer.stdout.readline().strip()) != "ok":
            raise RuntimeError(answer)
