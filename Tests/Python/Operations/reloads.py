"""Changes the application's settings of running nodes. Usage: reloads.py VENCEJO [TEST ...]"""

import itertools
import json
import re
import signal
import socket
import subprocess
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import redis
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from ..harness.clients import call_api
from ..harness.cluster import API_KEY, PROGRAM, SECRET, Cluster, main
from ..harness.processes import halt
from ..harness.waiting import until

BACKEND = "http://localhost:7000"
WEBHOOK = f'[[webhook]]\nname = "orders"\nurl = "{BACKEND}/first"\nroom = "orders"\nsecret = "{SECRET}"\n'


def namespace(prefix, *settings):
    return "\n".join(["[[namespace]]", f'prefix = "{prefix}"', *settings, ""])


def app(name):
    return f'[[pusher_app]]\nid = "{name}"\nkey = "{name}"\nsecret = "{SECRET}"\nroom_prefix = "{name}:"\n'


def reload(cluster, *tables, options=(), code=0):
    """Returns what each node reports."""
    cluster.configure(*tables)
    command = [PROGRAM, "reload", "--json", *options]
    done = subprocess.run(command, cwd=cluster.folder, env=cluster.environment, capture_output=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return json.loads(done.stdout)["nodes"]


def join(cluster, room, node=0, **options):
    link = cluster.websocket("/ws", node, max_queue=None, **options)
    link.send(json.dumps({"type": "join", "room": room, "id": 1}))
    link.answer = next(frame for frame in frames(link) if frame.get("id") == 1)
    return link


def frames(link):
    while True:
        yield json.loads(link.recv(30))


def close_code(link):
    try:
        for _ in frames(link):
            pass
    except ConnectionClosed as closed:
        return closed.rcvd.code


def backend(cluster, result=lambda request: {}):
    """Agrees to everything. Returns the list of its requests."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            requests.append((self.path, self.headers, body))
            with suppress(OSError):
                self.send_response_only(200)
                self.end_headers()
                self.wfile.write(json.dumps({"result": result(json.loads(body))}).encode())

    cluster.run_backend(ThreadingHTTPServer((cluster.host, 7000), Handler))
    return requests


def serve(cluster, *tables, mode="standalone", **settings):
    if mode == "redis":
        cluster.spawn("redis-server", "--bind", cluster.host, "--port", "6500", "--save", "")
        settings |= {"cluster_backplane": "redis", "redis_url": f"redis://{cluster.host}:6500"}
    cluster.serve(*tables, nodes=1 if mode == "standalone" else 3, auth_api_key=API_KEY, **settings)
    if mode == "cluster":
        cluster.await_url("http://localhost:9000/health/cluster", cluster.nodes[0])


def under_traffic(cluster, mode, rounds=6):
    """Clients whom the changes do not concern lose and repeat nothing. Nor does a webhook."""
    requests = backend(cluster)
    webhooks = [] if mode == "redis" else [WEBHOOK]
    serve(cluster, app("shop"), *webhooks, mode=mode)
    links = [join(cluster, "orders", node) for node in cluster.nodes]
    pusher = cluster.websocket("/app/shop?protocol=7")
    stop, sent = threading.Event(), []

    def publish():
        while not stop.wait(0.01):
            order = f"order {len(sent)}."
            while "result" not in cluster.call_api("publish", channel="orders", data=order, idempotency_key=order):
                pass
            sent.append(order)

    publisher = threading.Thread(target=publish, daemon=True)
    publisher.start()
    for turn in range(rounds):
        tables = [namespace(f"t{turn}:", 'class = "best_effort"'), app(f"a{turn}"), app("shop")]
        tables += [hook.replace("/first", f"/turn{turn}") for hook in webhooks]
        tables += [hook.replace("orders", f"w{turn}") for hook in webhooks]
        for report in reload(cluster, *tables):
            assert report["applied"] and not report["waiting_for_restart"] + report["waiting_for_majority"], report
        with connect(f"ws://{cluster.host}:8000/app/a{turn}?protocol=7") as link:
            assert "connection_established" in link.recv(30)
        answer = cluster.call_api("publish", channel=f"t{turn}:room", data=1)
        assert not answer["result"].get("offset"), f"stored in a best-effort room: {answer}"
    stop.set()
    publisher.join()
    cluster.call_api("publish", channel="orders", data="the end")
    for link in links:
        received = []
        while "the end" not in (text := link.recv(30)):
            received += re.findall(r"order \d+\.", text)
        assert received == sent, f"{len(received)} of {len(sent)} messages"
    pusher.send(json.dumps({"event": "pusher:ping", "data": {}}))
    assert any(frame["event"] == "pusher:pong" for frame in frames(pusher))
    if webhooks:
        until(lambda: any("the end" in body for *_, body in requests), "the webhook")
        assert requests[-1][0] == f"/turn{rounds - 1}"
        posted = re.findall(r"order \d+\.", "".join(body for *_, body in requests))
        # A new cluster may still be moving partitions, which can repeat a batch.
        if "no longer owns" in cluster.run("vencejo", "events"):
            posted = list(dict.fromkeys(posted))
        assert posted == sent, f"{len(posted)} of {len(sent)} events: {[one for one in sent if posted.count(one) != 1]}"


def class_change(cluster):
    """Nodes in Redis mode reload one by one. No subscriber misses or repeats a stored message."""
    feed = partial(namespace, "feed:", "anonymous_subscribe = true")
    serve(cluster, feed('class = "best_effort"'), mode="redis")
    links = {join(cluster, "feed:a", node): [] for node in cluster.nodes}
    stored, sent = [], []

    def publish(node):
        sent.append(f"item {len(sent)}.")
        parameters = {"channel": "feed:a", "data": sent[-1]}
        answer = call_api(f"{cluster.host}:{8000 + 10 * node}", "publish", parameters, {"X-API-Key": API_KEY})
        if answer["result"].get("offset"):
            stored.append(sent[-1])
        return sent[-1] in stored

    for is_stored in (True, False):
        cluster.configure(feed('class = "guaranteed"' if is_stored else 'class = "best_effort"'))
        for node, process in cluster.nodes.items():
            process.send_signal(signal.SIGHUP)
            until(lambda node=node, wanted=is_stored: publish(node) == wanted, "the reload", pause=0)
            for other in [*cluster.nodes] * 20:
                publish(other)
        for link, received in links.items():
            while not {stored[-1], sent[-1]} <= set(received):
                received += re.findall(r"item \d+\.", link.recv(30))
            assert [item for item in received if item in stored] == stored


def missed_class_change(cluster):
    """A node in Redis mode is paused while a room is stored, and never reloads. Its subscriber misses nothing."""
    feed = partial(namespace, "feed:", "anonymous_subscribe = true")
    serve(cluster, feed('class = "best_effort"'), mode="redis")
    link, stored, numbers = join(cluster, "feed:a", 2), [], itertools.count()

    def publish():
        text = f"item {next(numbers)}."
        if cluster.call_api("publish", channel="feed:a", data=text)["result"].get("offset"):
            stored.append(text)
        return text in stored

    cluster.nodes[2].send_signal(signal.SIGSTOP)
    for is_stored in (True, False):
        cluster.configure(feed('class = "guaranteed"' if is_stored else 'class = "best_effort"'))
        cluster.nodes[0].send_signal(signal.SIGHUP)
        until(lambda wanted=is_stored: publish() == wanted, "the reload")
        for _ in range(20 * is_stored):
            publish()
    # Only a second or more counts as a pause.
    time.sleep(1.5)
    cluster.nodes[2].send_signal(signal.SIGCONT)
    received = []
    while len(received) < len(stored):
        received += [item for item in re.findall(r"item \d+\.", link.recv(30)) if item in stored]
    assert received == stored


def stopped_without_redis(cluster):
    """A node that has lost Redis may have missed a change of class, so its departing client gets a gap."""
    serve(cluster, namespace("feed:", "anonymous_subscribe = true", 'class = "best_effort"'), mode="redis")
    link = join(cluster, "feed:a", 2)
    redis.Redis(cluster.host, 6500).shutdown(nosave=True)
    time.sleep(3)
    cluster.nodes[2].terminate()
    assert any(frame.get("type") == "gap" and frame.get("room") == "feed:a" for frame in frames(link))


def command(cluster):
    """A dry run and a file with an error change nothing."""
    origins = '[auth]\norigins = ["https://a.example", "https://b.example"]'
    public = [namespace(prefix, "anonymous_subscribe = true") for prefix in ("hall", "news:")]
    serve(cluster, origins, *public, app("shop"), auth_token_secret=SECRET, admin_audit_log="audit")
    reader, other = join(cluster, "news:1"), join(cluster, "hall", origin="https://a.example")
    foreigner = join(cluster, "hall", origin="https://b.example")
    pusher = cluster.websocket("/app/shop?protocol=7")
    news = namespace("news:", "anonymous_subscribe = false", "retention = { count = 5 }")
    wanted = ('[auth]\norigins = ["https://a.example"]', public[0], news, "[limits]\nmax_queue = 77")

    (report,) = reload(cluster, *wanted, options=["--dry-run"])
    assert report["clients_losing_rooms"] == 3 and "news:" in report["shortened_retention"][0], report
    assert report["waiting_for_restart"] == ["limits.max_queue"] and not report["waiting_for_majority"]
    cluster.configure(*wanted, namespace("x:", "presense = true"))
    assert "presense" in cluster.run("vencejo", "reload", check=False)
    request = urllib.request.Request(cluster.localize("http://localhost:9000/reload"), method="POST")
    assert "presense" in json.load(urllib.request.urlopen(request, timeout=30))["error"]
    cluster.call_api("publish", channel="news:1", data="still here")
    assert any("still here" in json.dumps(frame) for frame in frames(reader))

    reload(cluster, *wanted)
    assert any(frame.get("type") == "left" for frame in frames(reader))
    assert join(cluster, "news:1").answer["type"] == "error"
    assert (close_code(foreigner), close_code(pusher)) == (3507, 4001)
    cluster.call_api("publish", channel="hall", data="untouched")
    assert any("untouched" in json.dumps(frame) for frame in frames(other))
    until(lambda: "/reload" in (cluster.folder / "audit").read_text(), "the audit log")


def hooks(cluster):
    """Hooks get their fixed headers, which no output shows. The last means of authentication stays."""
    requests = backend(cluster)
    login = f'[auth]\nconnect_url = "{BACKEND}/connect"\norigins = ["https://a.example"]\n'
    serve(cluster, login)
    reports = reload(cluster, login + 'hook_headers = { X-Gate = "open sesame" }')
    join(cluster, "lobby")
    assert [headers["X-Gate"] for _, headers, _ in requests] == ["open sesame"]
    shown = json.dumps(reports) + cluster.run("vencejo", "config", "check", "--print")
    shown += cluster.log()
    assert "X-Gate" in shown and "sesame" not in shown
    (report,) = reload(cluster, code=1)
    assert "authentication" in report["obstacle"] and not report["applied"], report
    join(cluster, "lobby")
    assert len(requests) == 2


def hook_key(cluster):
    """A fixed X-API-Key replaces the node's own. An obstacle after SIGHUP is reported."""
    requests = backend(cluster)
    login = f'[auth]\nconnect_url = "{BACKEND}/connect"\nconnect_headers = []\norigins = ["https://a.example"]\n'
    serve(cluster, login + 'hook_headers = { x-api-key = "gate" }')
    join(cluster, "lobby")
    assert requests[0][1].get_all("X-API-Key") == ["gate"]
    cluster.configure()
    cluster.nodes[0].send_signal(signal.SIGHUP)
    until(lambda: "ReloadFailed" in cluster.run("vencejo", "status", "--json", check=False), "the condition")


def stream_keys(cluster):
    """The idempotency keys of a publish hook count for every kind of write to /streams."""
    backend(cluster, lambda request: {"idempotency_key": request["data"]})
    hooked = namespace("s", "anonymous_publish = true", f'publish_url = "{BACKEND}/publish"')
    serve(cluster, hooked, "[auth]\nconnect_headers = []", gateway_protect_streams="false")
    writes = [
        ("PUT", "aba", {}),
        ("POST", "bc", {"Stream-Seq": "1"}),
        ("POST", "cad", {"Producer-Id": "p", "Producer-Epoch": "0", "Producer-Seq": "0"}),
        ("POST", "dd", {}),
        ("POST", "ed", {"Stream-Closed": "true"}),
    ]
    for method, messages, headers in writes:
        url, body = cluster.localize("http://localhost:8000/streams/s"), json.dumps(list(messages)).encode()
        request = urllib.request.Request(url, body, headers | {"Content-Type": "application/json"}, method=method)
        urllib.request.urlopen(request, timeout=30).close()
    stored = cluster.call_api("history", channel="s", limit=-1)["result"]["publications"]
    assert [one["data"] for one in stored] == list("abcde"), stored


def pusher_client(cluster, channels, node):
    link = cluster.websocket("/app/shop", node, max_queue=None)
    for channel in channels:
        link.send(json.dumps({"event": "pusher:subscribe", "data": {"channel": channel}}))
    return link


def occupied_channels(requests):
    latest = {event["channel"]: event["name"] for *_, body in requests for event in json.loads(body)["events"]}
    return {channel for channel, name in latest.items() if name == "channel_occupied"}


def first_pusher_webhook(cluster):
    """The first webhook with channel events brings the lifecycle room, and the last one may leave and return."""
    requests = backend(cluster)
    hooked = app("shop") + f'webhook_url = "{BACKEND}/pusher"\n'
    serve(cluster, app("shop"), mode="cluster")
    links = [pusher_client(cluster, [f"c{node}"], node) for node in range(3)]

    def expect(*channels):
        until(lambda: occupied_channels(requests) == set(channels), lambda: f"{channels}: {requests}")

    assert not any(node["waiting_for_restart"] for node in reload(cluster, hooked))
    expect("c0", "c1", "c2")
    reload(cluster, app("shop"))
    links[0].close()
    pusher_client(cluster, ["later"], 0)
    reload(cluster, hooked)
    expect("later", "c1", "c2")
    cluster.nodes[2].kill()
    expect("later", "c1")


def room_prefix(cluster, mode):
    """The webhook of a Pusher app knows which channels are occupied after they have moved to other rooms."""
    requests = backend(cluster)
    hooked = app("shop") + f'webhook_url = "{BACKEND}/pusher"\n'
    serve(cluster, hooked, mode=mode)
    subscribe, occupied = partial(pusher_client, cluster), partial(occupied_channels, requests)
    channels = [f"c{number}" for number in range(150)]
    for start in range(0, 150, 50):
        subscribe(channels[start : start + 50], start // 50 % len(cluster.nodes))
    until(lambda: occupied() == set(channels), "the channels")
    for prefix, order in ("store:", sorted(cluster.nodes)), ("mall:", sorted(cluster.nodes, reverse=True)):
        cluster.configure(hooked.replace('"shop:"', f'"{prefix}"'))
        # The one client has moved before the other nodes reload, so that the webhook's node is early or late.
        for node in order:
            url = cluster.localize(f"http://localhost:{9000 + 10 * node}/reload")
            urllib.request.urlopen(urllib.request.Request(url, method="POST"), timeout=30).close()
            if node == order[0]:
                subscribe([channels[0], prefix[:-1]], node)
            time.sleep(1)
        until(lambda prefix=prefix: occupied() == {channels[0], prefix[:-1]}, "the client that has returned")
    cluster.configure(hooked)
    for node in cluster.nodes.values():
        halt(node)
    for node in list(cluster.nodes):
        cluster.start_node(node)
    until(lambda: not occupied(), "the channels of the former prefix")


def many_revocations(cluster):
    """Concurrent revocations at all nodes share changes, and none is lost."""
    serve(cluster, mode="cluster", auth_token_secret=SECRET)

    def revoke(number):
        url = cluster.localize(f"http://localhost:{9000 + 10 * (number % 3)}/revoke?user=u{number // 2}")
        return urllib.request.urlopen(urllib.request.Request(url, method="POST"), timeout=30).status

    with ThreadPoolExecutor(24) as pool:
        assert set(pool.map(revoke, range(600))) == {200}
    for node in cluster.nodes:
        url = cluster.localize(f"http://localhost:{9000 + 10 * node}/metrics")
        metrics = urllib.request.urlopen(url, timeout=30).read().decode()
        share = re.search(r'records_usage_ratio\S*revocations\S* (\S+)', metrics)[1]
        assert round(float(share) * 1_000_000) == 300, share


def new_rules(cluster):
    """A new role limits at once, and a client of /ws is told to come back for a room that has got a hook."""
    serve(cluster, namespace("a:", "anonymous_subscribe = true"))
    link = join(cluster, "a:room")
    role = '[[role]]\nname = "anonymous"\npublishes_per_address = 5'
    hooked = namespace("a:", "anonymous_subscribe = true", f'subscribe_url = "{BACKEND}/subscribe"')
    report = reload(cluster, hooked, role, '[auth]\nconnect_headers = []')[0]
    assert "role" in report["applied"] and not report["waiting_for_restart"], report
    assert close_code(link) == 3011


def first_connect_hook(cluster):
    """A subscriber is told that `join_leave` has gone, and a guest that a hook now decides instead of tokens."""
    backend(cluster)
    room = partial(namespace, "a:", "anonymous_subscribe = true", "presence = true")
    origins = '[auth]\norigins = ["https://a.example"]\n'
    serve(cluster, room("join_leave = true"), origins, auth_token_secret=SECRET)
    sdk = cluster.websocket()
    for number, command in enumerate([{"connect": {}}, {"subscribe": {"channel": "a:1", "join_leave": True}}], 1):
        sdk.send(json.dumps({"id": number, **command}))
        assert "error" not in json.loads(sdk.recv(30).splitlines()[0])
    reload(cluster, room(), origins)
    while '"code":2500' not in sdk.recv(30):
        pass
    reload(cluster, room(), origins + f'connect_url = "{BACKEND}/connect"')
    assert close_code(sdk) == 3011


def consumer(cluster):
    """A consumer that has to resubscribe is not charged with an attempt. A monitor without the right is closed."""
    jobs = ["anonymous_subscribe = true", "max_attempts = 1", 'dead_letter_room = "failed"']
    serve(cluster, namespace("jobs", 'ack_timeout = "60s"', *jobs))
    link = cluster.websocket()
    monitor = cluster.enter_context(socket.create_connection((cluster.host, 6379), timeout=30))
    monitor.sendall(b"MONITOR\r\n")
    assert monitor.recv(5) == b"+OK\r\n"

    def expect(text):
        while text not in (frame := link.recv(30)):
            assert "given_up" not in frame and "error" not in frame, frame

    def subscribe(number):
        link.send(json.dumps({"id": number, "subscribe": {"channel": "jobs", "ack": {"cursor": "c"}}}))

    link.send(json.dumps({"id": 1, "connect": {}}))
    subscribe(2)
    expect('"subscribe"')
    cluster.call_api("publish", channel="jobs", data="a job")
    expect("a job")
    reload(cluster, namespace("jobs", 'ack_timeout = "61s"', *jobs))
    expect('"unsubscribe"')
    subscribe(3)
    expect("a job")
    reload(cluster, '[auth]\ndefault_access = "deny"\n[tls]\nallow_plaintext = true')
    assert monitor.recv(100) == b""
    # A default user with rules of its own keeps them.
    editor = cluster.enter_context(socket.create_connection((cluster.host, 6379), timeout=30))
    editor.sendall(b"ACL SETUSER default +keys\r\n")
    assert editor.recv(100) == b"+OK\r\n"
    assert "ACL GETUSER default" in str(reload(cluster)[0]["warnings"])


def majority(cluster):
    """Settings that can delete data wait until most nodes have them."""
    serve(cluster, mode="cluster")
    cluster.configure(namespace("short:", 'class = "best_effort"'), '[[key_category]]\nprefix = "c:"\nttl = "1h"')

    def reload_node(node):
        url = cluster.localize(f"http://localhost:{9000 + 10 * node}/reload")
        return json.load(urllib.request.urlopen(urllib.request.Request(url, method="POST"), timeout=30))

    def is_in_force():
        with redis.Redis(cluster.host, 6379) as keys:
            keys.set("c:1", 1)
            offset = cluster.call_api("publish", channel="short:1", data=1)["result"].get("offset")
            return not offset, keys.ttl("c:1") > 0

    assert reload_node(0)["waiting_for_majority"] and is_in_force() == (False, False)
    assert not reload_node(1)["waiting_for_majority"]
    until(lambda: is_in_force() == (True, True), "the new settings")


def watched(cluster):
    """A node applies a changed file by itself, but neither half of one, nor one that loses data."""
    cluster.start_node = lambda index: Cluster.start_node(cluster, index, "--watch-config")
    serve(cluster)

    def is_public(room):
        return join(cluster, room).answer["type"] != "error"

    cluster.configure(namespace("first:"), namespace("second:"))
    whole = (cluster.folder / "cluster.toml").read_text()
    cluster.configure()
    with open(cluster.folder / "cluster.toml", "w") as file:
        written, start, rest = whole.partition(namespace("second:"))
        file.write(written)
        file.flush()
        time.sleep(8)
        assert is_public("first:1"), "the writer has not finished"
        file.write(start + rest)
    until(lambda: not is_public("second:1"), "the new namespaces", pause=0.5)

    cluster.configure(namespace("first:", 'class = "best_effort"'))
    status = partial(cluster.run, "vencejo", "status", check=False)
    until(lambda: "waits for `vencejo reload`" in status(), status, pause=0.5)
    assert 'rooms "first:": no longer stored' in status() and not is_public("second:1")
    assert 'would lose data: rooms "first:"' in cluster.run("vencejo", "reload", "--dry-run")
    cluster.run("vencejo", "reload")
    assert is_public("second:1") and "waits for" not in status()


def level_memory(cluster):
    """What a reload replaces is freed."""
    serve(cluster)
    status = Path(f"/proc/{cluster.nodes[0].pid}/status")
    sizes = []
    for turn in range(100):
        reload(cluster, *(namespace(f"t{turn}-{number}:") + app(f"a{turn}-{number}") for number in range(40)))
        sizes.append(int(re.search(r"RssAnon:\s+(\d+)", status.read_text())[1]))
    assert sizes[-1] - sizes[20] < 8000, f"KiB: {sizes[::10]}"


TESTS = {mode: partial(under_traffic, mode=mode) for mode in ("standalone", "cluster", "redis")}
TESTS |= {test.__name__: test for test in (command, hooks, new_rules, consumer, majority, watched, level_memory)}
TESTS |= {test.__name__: test for test in (hook_key, stream_keys, many_revocations)}
TESTS["stopped_without_redis"] = stopped_without_redis
TESTS |= {test.__name__: test for test in (first_pusher_webhook, first_connect_hook, class_change, missed_class_change)}
TESTS |= {f"room_prefix_{mode}": partial(room_prefix, mode=mode) for mode in ("standalone", "cluster")}
main({name: (test, Cluster) for name, test in TESTS.items()})
