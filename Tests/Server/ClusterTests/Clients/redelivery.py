"""A consumer that fails on one message, connected to a node that does not own the room. The test kills the owner when
it reads "again", which is between the first and the last attempt.

Usage: redelivery.py GATEWAY
"""

import json
import sys

from websockets.sync.client import connect

socket = connect(f"ws://{sys.argv[1]}/connection/websocket")
replies, pushes = {}, []


def read():
    for message in map(json.loads, socket.recv(30).splitlines()):
        if "id" in message:
            replies[message["id"]] = message
        elif "push" in message:
            pushes.append(message["push"])
        else:
            socket.send("{}")


def ask(**command):
    number = len(replies) + 1
    socket.send(json.dumps({"id": number, **command}))
    while number not in replies:
        read()
    return replies[number][next(iter(command))]


def push():
    while not pushes:
        read()
    return pushes.pop(0)


ask(connect={})
epoch = ask(subscribe={"channel": "jobs:a", "ack": {"cursor": "worker", "window": 2}})["epoch"]
for job in ["good", "poison", "next", "last"]:
    ask(publish={"channel": "jobs:a", "data": job})
assert [push()["pub"]["data"] for _ in range(2)] == ["good", "poison"]
ask(nack={"channel": "jobs:a", "epoch": epoch, "offset": 2})
assert push()["pub"]["data"] == "next"
again = push()["pub"]
assert (again["data"], again["offset"], again["attempt"]) == ("poison", 2, 2), again
print("again", flush=True)

assert push()["pub"]["attempt"] == 3
ask(nack={"channel": "jobs:a", "epoch": epoch, "offset": 2, "reason": "no such customer"})
assert push()["given_up"] == {"offset": 2}
assert push()["pub"]["data"] == "last"
ask(ack={"channel": "jobs:a", "epoch": epoch, "offset": 4})

(letter,) = [entry["data"] for entry in ask(history={"channel": "dead", "limit": 10})["publications"]]
assert (letter["cursor"], letter["attempts"], letter["reason"]) == ("worker", 3, "no such customer"), letter
assert (letter["pub"]["data"], letter["pub"]["id"]) == ("poison", f"{epoch}-2"), letter
print("done", flush=True)
