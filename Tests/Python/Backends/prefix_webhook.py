"""The receiver of a webhook for the prefix "chat:". The test kills OWNER when it reads "ready".

Usage: prefix_webhook.py RECEIVER_PORT NEW_SECRET OLD_SECRET TOKEN_SECRET ONE OTHER OWNER REDIS_PORT
"""

import socket
import sys
import threading
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from standardwebhooks import Webhook

from ..harness import waiting
from ..harness.clients import call_api

PORT, NEW_SECRET, OLD_SECRET, _, ONE, _, OWNER, _ = sys.argv[1:]
ROOMS = [f"chat:{number}" for number in range(400)]
accepted, batches, refused, problems = {}, {}, [], []
is_up, is_fixed = threading.Event(), threading.Event()


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        Webhook(OLD_SECRET).verify(body, dict(self.headers))
        events = Webhook(NEW_SECRET).verify(body, dict(self.headers))["events"]
        batch, ids = self.headers["webhook-id"], [event["id"] for event in events]
        if self.headers["X-Tenant"] != "shop" or len(ids) > 50 or batches.setdefault(batch, ids) != ids:
            problems.append((dict(self.headers), ids))
        if not is_up.is_set():
            self.send_response(429)
            self.send_header("Retry-After", "1")
        elif not is_fixed.is_set() and any(event["data"] == "bad" for event in events):
            refused.append(batch)
            self.send_response(422)
        else:
            for event in events:
                accepted.setdefault(event["channel"], {}).setdefault(event["data"], batch)
            self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


def call(method, **fields):
    return call_api(ONE, method, fields, {"X-API-Key": "backend"})["result"]


def broadcast(rooms, data):
    responses = call("broadcast", channels=rooms, data=data)["responses"]
    assert all("result" in response for response in responses), responses


until = partial(waiting.until, what=lambda: (len(accepted), refused, problems))


def has_everywhere(data):
    return all(list(accepted.get(room, [])) == data for room in ROOMS)


def is_owner_down():
    host, port = OWNER.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) != 0


threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", int(PORT)), Receiver).serve_forever, daemon=True).start()
for number in [1, 2]:
    broadcast([*ROOMS, "chatter"], number)
until(lambda: batches)
print("ready", flush=True)
until(is_owner_down)
is_up.set()
until(lambda: has_everywhere([1, 2]))
broadcast(ROOMS, 3)
until(lambda: has_everywhere([1, 2, 3]))

for data in ["bad", "good"]:
    broadcast(["chat:new"], data)
until(lambda: "chat:new" in accepted)
is_fixed.set()
call("webhook_retry", name="chats")
until(lambda: list(accepted["chat:new"]) == ["good", "bad"])
assert accepted["chat:new"]["bad"] == refused[-1], (accepted["chat:new"], refused)
assert "chatter" not in accepted and not problems, problems
print("done", flush=True)
