"""Workers, pages and a webhook's receiver that rely on ids, cursors, keys and attempts.

Usage: identity.py SCENE TOKEN_SECRET WEBHOOK_PORT GATEWAY...
"""

import itertools
import json
import signal
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import jwt
from websockets.sync.client import connect

from ..harness.clients import call_api
from ..harness.waiting import until

SCENE, SECRET, PORT = sys.argv[1:4]
gateways = itertools.cycle(sys.argv[4:])
events, receiver_is_up = [], threading.Event()


def api(method, **fields):
    answer = call_api(next(gateways), method, fields, {"X-API-Key": "backend"})
    return answer.get("result", answer)


def history(room):
    return api("history", channel=room, limit=100)["publications"]


class Client:
    """Each one connects to the next node."""

    def __init__(self, user):
        self.socket = connect(f"ws://{next(gateways)}/connection/websocket")
        self.replies, self.pushes = {}, []
        self.ask(connect={"token": jwt.encode({"sub": user}, SECRET)})

    def read(self):
        for message in map(json.loads, self.socket.recv(30).splitlines()):
            if "id" in message:
                self.replies[message["id"]] = message
                self.pushes += [{"pub": pub} for pub in message.get("subscribe", {}).get("publications", [])]
            elif "push" in message:
                self.pushes.append(message["push"])
            else:
                self.socket.send("{}")

    def ask(self, **command):
        number = len(self.replies) + 1
        self.socket.send(json.dumps({"id": number, **command}))
        while number not in self.replies:
            self.read()
        return self.replies[number].get("error") or self.replies[number][next(iter(command))]

    def consume(self, room, cursor="worker"):
        request = {"channel": room, "recover": True, "ack": {"cursor": cursor}}
        while (reply := self.ask(subscribe=request)).get("temporary"):
            time.sleep(0.1)
        return reply

    def push(self):
        while not self.pushes:
            self.read()
        return self.pushes.pop(0)

    def crash(self):
        self.socket.close()
        time.sleep(0.5)


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        is_up = receiver_is_up.is_set()
        if is_up:
            events.extend(body["events"])
        self.send_response(200 if is_up else 503)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def await_events(count):
    until(lambda: events and events[-1]["offset"] >= count, events)


def attempts():
    for job in ["good", "poison", "harmless"]:
        api("publish", channel="jobs:a", data=job)
    # The first worker has processed a message, so its exit is no failed attempt.
    for life, attempt in enumerate([1, 1, 2, 3], 1):
        worker = Client("ann")
        epoch = worker.consume("jobs:a")["epoch"]
        if life == 1:
            worker.ask(ack={"channel": "jobs:a", "epoch": epoch, "offset": worker.push()["pub"]["offset"]})
        job = worker.push()["pub"]
        assert (job["data"], job.get("attempt", 1)) == ("poison", attempt), job
        worker.crash()
    worker = Client("ann")
    worker.consume("jobs:a")
    assert worker.push()["given_up"] == {"offset": 2}
    job = worker.push()["pub"]
    assert job["data"] == "harmless" and "attempt" not in job, job
    (letter,) = [entry["data"] for entry in history("dead")]
    assert (letter["attempts"], letter["cause"], letter["pub"]["data"]) == (3, "disconnect", "poison"), letter
    # Workers that share a cursor and stay connected do not use up attempts.
    for colleague in [Client("ann") for _ in range(4)]:
        colleague.consume("jobs:a")
        while "pub" not in (push := colleague.push()):
            pass
        assert push["pub"] == job, push


def keys():
    message = {"channel": "news", "data": 1, "idempotency_key": "k"}
    for _ in range(2):
        answers = [Client(user).ask(publish=message) for user in ["ann", "carl"]] + [api("publish", **message)]
        assert [answer["offset"] for answer in answers] == [1, 2, 3], answers


def limits():
    answers = [Client(user).consume("news", cursor) for user, cursor in [("eve", "1"), ("eve", "2"), ("bob", "2")]]
    assert ["cursors_per_user" in answer.get("message", "") for answer in answers] == [False, True, False], answers
    eve = Client("eve")
    answers = [eve.ask(publish={"channel": f"eve-{number}", "data": 1}) for number in range(4)]
    assert ["rooms_per_user" in answer.get("message", "") for answer in answers] == [False] * 3 + [True], answers
    assert all(api("publish", channel=f"backend-{number}", data=1)["offset"] == 1 for number in range(4))


def move():
    """The test moves all data directories when it reads "ready", and then sends SIGUSR1."""
    moved = threading.Event()
    signal.signal(signal.SIGUSR1, lambda *_: moved.set())
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", int(PORT)), Receiver).serve_forever, daemon=True).start()
    receiver_is_up.set()
    epoch = api("publish", channel="short", data=1)["epoch"]
    await_events(1)
    receiver_is_up.clear()
    api("batch", commands=[{"publish": {"channel": "short", "data": number}} for number in range(2, 41)])
    for job in ["done", "open"]:
        api("publish", channel="jobs:b", data=job)
    worker = Client("ann")
    worker.ask(ack={"channel": "jobs:b", "epoch": worker.consume("jobs:b")["epoch"], "offset": 1})
    worker.crash()
    worker = Client("ann")
    worker.consume("jobs:b")
    worker.push()
    worker.crash()
    jobs = history("jobs:b")
    print("ready", flush=True)
    while not moved.wait(0.1):
        pass

    worker = Client("ann")
    worker.consume("jobs:b")
    assert worker.push()["gap"]["reason"] == "epoch"
    assert worker.push()["pub"] == {**jobs[1], "attempt": 2}
    assert history("jobs:b") == jobs
    assert [entry["offset"] for entry in history("short")] == [39, 40]
    newer = api("publish", channel="short", data=41)["epoch"]
    receiver_is_up.set()
    await_events(41)
    ids = list(dict.fromkeys(event["id"] for event in events))
    assert newer != epoch and ids == [f"{epoch}-{offset}" for offset in range(1, 41)] + [f"{newer}-41"], ids
    assert not any("missed" in event for event in events), events


{"attempts": attempts, "keys": keys, "limits": limits, "move": move}[SCENE]()
print("done", flush=True)
