"""Pusher's Python library and pysher against the three nodes and the apps of PusherTests.

Usage: scenarios.py PORT,PORT,PORT redis
       scenarios.py PORT,PORT,PORT cluster WEBHOOK_PORT PID_OF_THIRD_NODE COMMAND_THAT_DRAINS_THE_SECOND...
"""

import base64
import http.server
import json
import logging
import os
import queue
import signal
import subprocess
import sys
import threading

import nacl.secret
import pusher
import pysher
import requests
import websocket

from ..harness.waiting import until_equal

PORTS = [int(port) for port in sys.argv[1].split(",")]
TIMEOUT = 40
SUBSCRIBED = "pusher_internal:subscription_succeeded"
ADDED, REMOVED = "pusher_internal:member_added", "pusher_internal:member_removed"
webhooks = []


def equal(actual, expected):
    assert actual == expected, f"got {actual!r}, expected {expected!r}"


def eventually(read, expected):
    until_equal(read, expected, TIMEOUT, pause=0.02)
    equal(read(), expected)


def backend(node=0, app=1, secret=None):
    return pusher.Pusher(
        str(app), f"key{app}", secret or f"secret{app}", host="127.0.0.1", port=PORTS[node], ssl=False,
        timeout=TIMEOUT, encryption_master_key_base64=base64.b64encode(b"k" * 32).decode(),
    )


class Client:
    """A pysher client that queues every event, so that a missing, repeated or stray one fails the next `expect`."""

    def __init__(self, node, app=1, user=None):
        self.backend = backend(app=app)
        self.events = queue.Queue()
        self.pysher = pysher.Pusher(
            f"key{app}", secret=f"secret{app}", custom_host="127.0.0.1", port=PORTS[node], secure=False,
            user_data={"user_id": user, "user_info": {"name": f"<{user}>"}}, log_level=logging.CRITICAL,
        )
        connection = self.pysher.connection
        connection.event_handler = lambda *event: self.events.put(event)
        for name in ["pusher:connection_established", "pusher:error", "pusher:signin_success"]:
            connection.bind(name, lambda data, name=name: self.events.put((name, data, None)))
        self.send = connection.send_event
        self.pysher.connect()
        self.id = json.loads(self.expect("pusher:connection_established"))["socket_id"]

    def expect(self, name, channel=None):
        event = self.events.get(timeout=TIMEOUT)
        assert (event[0], event[2]) == (name, channel), f"got {event}, expected {name} in {channel}"
        return event[1]

    def subscribe(self, channel):
        self.pysher.subscribe(channel)
        return json.loads(self.expect(SUBSCRIBED, channel))

    def refusal(self, channel, auth=""):
        self.pysher.subscribe(channel, auth)
        return json.loads(self.expect("pusher:subscription_error", channel))["status"]

    def sign_in(self, user):
        self.send("pusher:signin", self.backend.authenticate_user(self.id, {"id": user}))
        self.expect("pusher:signin_success")
        self.subscribe(f"#server-to-user-{user}")


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        key, signature = self.headers["X-Pusher-Key"], self.headers["X-Pusher-Signature"]
        webhooks.extend(backend().validate_webhook(key, signature, body)["events"])
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


def reported(channel):
    return [(event["name"], event.get("user_id")) for event in webhooks if event["channel"] == channel]


def connect(path):
    return websocket.create_connection(f"ws://127.0.0.1:{PORTS[0]}{path}", TIMEOUT, suppress_origin=True)


def events_reach_their_app_except_the_sender():
    clients, other = [Client(node) for node in range(3)], Client(0, app=2)
    for client in [*clients, other]:
        client.subscribe("news")
    texts = ['{"a": "ü\\n"}', 'not "JSON"\n😀', "", " 1 "]
    backend(1).trigger_batch([{"channel": "news", "name": "App\\Sent", "data": text} for text in texts])
    backend(2).trigger(["news", "empty"], "others", "", clients[0].id)
    backend(secret="former1").trigger("news", "all", "")
    backend(app=2).trigger("news", "own", "")
    for client in clients:
        equal([client.expect("App\\Sent", "news") for _ in texts], texts)
        for name in ["all"] if client is clients[0] else ["others", "all"]:
            client.expect(name, "news")
    other.expect("own", "news")
    equal(backend().channel_info("news", ["subscription_count"]), {"occupied": True, "subscription_count": 3})
    equal(backend().channel_info("new"), {"occupied": False})
    equal(backend().channels_info("ne"), {"channels": {"news": {}}})


def private_encrypted_and_cache_channels():
    ann, bob, channel = Client(0), Client(1), "private-cache-doc"
    equal(ann.refusal(channel), 401)
    equal(ann.refusal(channel, backend().authenticate(channel, bob.id)["auth"]), 401)
    for client in [ann, bob]:
        client.subscribe(channel)
        client.expect("pusher:cache_miss", channel)
    for version in "12":
        backend().trigger(channel, "saved", version)
        equal([client.expect("saved", channel) for client in [ann, bob]], [version] * 2)
    ann.send("client-typing", {"at": 1}, channel)
    equal(bob.expect("client-typing", channel), {"at": 1})
    late = Client(2)
    late.subscribe(channel)
    equal(late.expect("saved", channel), "2")
    backend().trigger(channel, "saved", "3")
    equal([client.expect("saved", channel) for client in [ann, late]], ["3"] * 2)

    channel = "private-encrypted-doc"
    ann.subscribe(channel)
    backend(2).trigger(channel, "sealed", "for ann")
    box = {name: base64.b64decode(value) for name, value in json.loads(ann.expect("sealed", channel)).items()}
    key = base64.b64decode(backend().authenticate(channel, ann.id)["shared_secret"])
    equal(nacl.secret.SecretBox(key).decrypt(box["ciphertext"], box["nonce"]), b"for ann")
    ann.subscribe("open")
    for refused in [channel, "open", "private-elsewhere"]:
        ann.send("client-typing", {}, refused)
        equal(ann.expect("pusher:error")["code"], 4301)


def users_are_reached_and_terminated_in_their_app():
    tabs, namesake = [Client(1), Client(2)], Client(1, app=2)
    for client in [*tabs, namesake]:
        client.sign_in("7")
    equal(namesake.refusal("#server-to-user-8"), 401)
    backend().send_to_user("7", "hello", "")
    for tab in tabs:
        tab.expect("hello", "#server-to-user-7")
    backend().terminate_user_connections("7")
    equal([tab.expect("pusher:error")["code"] for tab in tabs], [4009] * 2)
    backend(app=2).send_to_user("7", "still here", "")
    namesake.expect("still here", "#server-to-user-7")


def only_shared_public_channels_meet_other_protocols():
    for room in ["$pusher:1:news", "private-doc", "presence-doc"]:
        plain = connect(f"/ws?room={room}")
        equal(json.loads(plain.recv())["type"], "error")
        plain.send(json.dumps({"type": "message", "room": room, "content": "x", "user": "eve"}))
        assert "permission denied" in plain.recv()
    plain, client = connect("/ws?room=lobby"), Client(1, app=3)
    equal(json.loads(plain.recv())["type"], "joined")
    client.subscribe("lobby")
    equal(client.refusal("staff.plans"), 403)
    backend(app=3).trigger("lobby", "sent", {"n": 1})
    equal([plain.recv(), client.expect("sent", "lobby")], ['{"n": 1}'] * 2)
    requests.post(f"http://127.0.0.1:{PORTS[0]}/api/publish", json={"channel": "lobby", "data": 2}, timeout=TIMEOUT)
    equal(client.expect("message", "lobby"), "2")


def bad_input_gets_the_errors_of_the_protocol():
    for path, code in [("/app/nobody", 4001), ("/app/key1?protocol=8", 4007), ("/app/key1?protocol=x", 4006)]:
        socket = connect(path)
        equal(json.loads(socket.recv())["data"]["code"], code)
        equal(int.from_bytes(socket.recv_frame().data[:2], "big"), code)
    client = Client(0, app=2)
    client.pysher.connection.socket.send("{")
    equal(client.expect("pusher:error")["code"], None)
    equal(client.refusal("no spaces"), 400)
    client.subscribe("private-fast")
    for _ in range(50):
        client.send("client-move", {}, "private-fast")
    assert "client_event_rate" in client.expect("pusher:error")["message"]

    def post(sender, body=None, **fields):
        request = pusher.http.Request(sender, "POST", "/apps/1/events", {"name": "a", "data": "", **fields})
        return requests.post(request.url, body or request.body, timeout=TIMEOUT)

    good, forged = backend()._pusher_client, backend(secret="secret2")._pusher_client
    counted = post(good, channel="open", info="subscription_count")
    equal(counted.json(), {"channels": {"open": {"subscription_count": 1}}})
    refused = [post(forged, channel="a"), post(good, b"{}"), post(good), post(good, channel="a", data="x" * 70_000)]
    equal([response.status_code for response in refused], [401, 401, 400, 413])


def presence_counts_users_not_tabs():
    channel, ann, tabs = "presence-team", Client(0, user="ann"), [Client(1, user=5), Client(2, user=5)]
    equal(ann.subscribe(channel), {"presence": {"ids": ["ann"], "hash": {"ann": {"name": "<ann>"}}, "count": 1}})
    eventually(lambda: reported(channel), [("channel_occupied", None), ("member_added", "ann")])
    equal([sorted(tab.subscribe(channel)["presence"]["ids"]) for tab in tabs], [["5", "ann"]] * 2)
    equal(json.loads(ann.expect(ADDED, channel)), {"user_id": "5", "user_info": {"name": "<5>"}})
    equal(backend().users_info(channel), {"users": [{"id": "5"}, {"id": "ann"}]})
    equal(backend().channels_info("presence-", ["user_count"]), {"channels": {channel: {"user_count": 2}}})
    tabs[0].pysher.unsubscribe(channel)
    eventually(lambda: reported(channel)[2:], [("member_added", "5")])
    tabs[1].send("client-wave", {}, channel)
    ann.expect("client-wave", channel)
    eventually(lambda: reported(channel)[3:], [("client_event", "5")])
    tabs[1].pysher.unsubscribe(channel)
    equal(json.loads(ann.expect(REMOVED, channel)), {"user_id": "5"})
    eventually(lambda: reported(channel)[4:], [("member_removed", "5")])
    ann.pysher.connection.socket.sock.send_close()
    eventually(lambda: reported(channel)[5:], [("member_removed", "ann"), ("channel_vacated", None)])
    eventually(lambda: reported("private-cache-doc").count(("cache_miss", None)), 2)
    equal(reported("private-fast"), [])


def presence_members_are_terminated_without_signing_in():
    member, namesake = Client(1, user=9), Client(1, app=2, user=9)
    for client in [member, namesake]:
        client.subscribe("presence-echo")
    backend().terminate_user_connections("9")
    equal(member.expect("pusher:error")["code"], 4009)
    namesake.subscribe("still-connected")


def await_count(client, count):
    while json.loads(client.expect("pusher_internal:subscription_count", "hall")) != {"subscription_count": count}:
        pass


def subscribers_are_counted_on_all_nodes():
    clients = [Client(node, app=4) for node in range(3)]
    for count, newcomer in enumerate(clients, 1):
        newcomer.subscribe("hall")
        for client in clients[:count]:
            await_count(client, count)
    clients[1].pysher.unsubscribe("hall")
    await_count(clients[0], 2)
    return clients[0]


def a_crash_and_a_drain_lose_no_event_and_leave_no_ghost(victim, drain):
    # With this many channels, each node owns some.
    channels = [f"presence-{number}" for number in range(8)]
    places = [(0, "ann"), (1, "bob"), (2, "cyd"), (2, "bob")]
    ann, bob, cyd, bobs_tab = (Client(node, user=user) for node, user in places)
    for channel in channels:
        for client in [cyd, bobs_tab, bob, ann]:
            client.pysher.subscribe(channel)
            while client.events.get(timeout=TIMEOUT)[0] != SUBSCRIBED:
                pass
    for channel in channels:
        eventually(lambda channel=channel: len(reported(channel)), 4)

    def publish_through(fault, leaver, remaining):
        for number in range(6):
            if number == 2:
                fault()
            backend().trigger(channels, "tick", str(number))
        events = [ann.events.get(timeout=TIMEOUT) for _ in range(7 * len(channels))]
        for channel in channels:
            equal([data for name, data, where in events if (name, where) == ("tick", channel)], list("012345"))
            assert (REMOVED, f'{{"user_id":"{leaver}"}}', channel) in events, events
            equal([user["id"] for user in backend().users_info(channel)["users"]], remaining)
            eventually(lambda channel=channel: reported(channel)[-1], ("member_removed", leaver))

    publish_through(lambda: os.kill(victim, signal.SIGKILL), "cyd", ["ann", "bob"])
    publish_through(lambda: subprocess.run(drain, check=True), "bob", ["ann"])
    while (event := bob.events.get(timeout=TIMEOUT))[0] != "pusher:error":
        pass
    equal(event[1]["code"], 4200)


logging.disable()
if sys.argv[2] == "cluster":
    receiver = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[3])), Receiver)
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
events_reach_their_app_except_the_sender()
private_encrypted_and_cache_channels()
users_are_reached_and_terminated_in_their_app()
only_shared_public_channels_meet_other_protocols()
bad_input_gets_the_errors_of_the_protocol()
if sys.argv[2] == "cluster":
    presence_counts_users_not_tabs()
    presence_members_are_terminated_without_signing_in()
    counter = subscribers_are_counted_on_all_nodes()
    a_crash_and_a_drain_lose_no_event_and_leave_no_ghost(int(sys.argv[4]), sys.argv[5:])
    await_count(counter, 1)
    equal(backend(app=4).channel_info("hall"), {"occupied": True, "unreached": ["n3"]})
else:
    redis_client = Client(0, user="ann")
    equal(redis_client.refusal("presence-team", None), 400)
print("passed")
