"""Checks /streams with the unmodified durable-streams package, and with plain requests for what it does not send.

Usage: stream_clients.py VENCEJO [TEST ...]
"""

import itertools
import json
import shutil
import socket
import threading
import time
from concurrent.futures import Future
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import jwt
from durable_streams import DurableStream, DurableStreamError, stream

from ..harness.cluster import API_KEY, SECRET, Cluster, SkippedError, main
from ..harness.waiting import until

KEY, CLOSE, TEXT = {"X-API-Key": API_KEY}, {"Stream-Closed": "true"}, {"Content-Type": "text/plain"}
NEXT = "stream-next-offset"
HTTP = httpx.Client(timeout=60)


class Gateway:
    def __init__(self, cluster, index=0):
        self.base = f"http://{cluster.host}:{8000 + 10 * index}"

    def url(self, room):
        return f"{self.base}/streams/{room}"

    def ask(self, method, room, body=None, headers=None):
        headers = {"Content-Type": "application/json", **(headers or {})}
        return HTTP.request(method, self.url(room), content=body, headers=headers)

    def expect(self, status, *request):
        response = self.ask(*request)
        assert response.status_code == status, (str(request)[:200], response.status_code, response.text[:200])
        return response

    def api(self, method, **body):
        return HTTP.post(f"{self.base}/api/{method}", json=body, headers=KEY).json()["result"]

    def events(self, room, headers=None):
        """Returns once the read has started, with the future of its whole body."""
        response = HTTP.send(
            HTTP.build_request("GET", self.url(room) + "?offset=-1&live=sse", headers=headers), stream=True
        )
        assert response.status_code == 200, response.read()
        return background(lambda: response.read().decode())


def background(function, *arguments):
    future = Future()

    def run():
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def producer(epoch, sequence):
    return {"Producer-Id": "p", "Producer-Epoch": str(epoch), "Producer-Seq": str(sequence)}


def user(name, **claims):
    return {"Authorization": "Bearer " + jwt.encode({"sub": name, "iat": int(time.time()) - 5, **claims}, SECRET)}


def in_any_mode(node):
    def follow(live):
        with stream(node.url("news/ñ"), live=live, client=HTTP) as response:
            return list(itertools.islice(response.iter_json(), 4))

    followers = [background(follow, live) for live in ("auto", "long-poll", "sse")]
    handle = DurableStream.create(node.url("news/ñ"), content_type="application/json", client=HTTP)
    messages = [{"text": "\n\nevent: control\r🐦"}, [1], None, "api"]
    offsets = [handle.head().offset, handle.append(messages[0]).next_offset]
    offsets.append(node.expect(204, "POST", "news/ñ", "[[1],\nnull]").headers[NEXT])
    node.api("publish", channel="news/ñ", data="api")
    assert offsets == sorted(set(offsets))
    assert [follower.result(60) for follower in followers] == [messages] * 3
    assert handle.stream(offset=offsets[1], live=False).read_json() == messages[1:]


def protocol(cluster):
    short = '[[namespace]]\nprefix = "short"\nclass = "guaranteed"\nanonymous_subscribe = true\nretention.count = 2'
    cluster.serve(short, auth_api_key=API_KEY, gateway_protect_streams="false")
    node = Gateway(cluster)
    in_any_mode(node)
    assert [HTTP.get(node.base + path).status_code for path in ("/", "/demo.json")] == [404, 404], "serve has no demo"
    module = HTTP.get(node.base + "/outbox.js")
    assert "export class Outbox" in module.text and module.headers["content-type"].startswith("text/javascript")
    assert HTTP.get(module.url, headers={"If-None-Match": module.headers["etag"]}).status_code == 304

    for row in [
        (201, "PUT", "a"),
        (200, "PUT", "a"),
        (409, "PUT", "a", None, TEXT),
        (409, "POST", "a", "1", TEXT),
        *[(400, "POST", "a", body) for body in ("", "[]", "[1,", "1 2", b'"\xff"')],
        *[(400, "GET", target) for target in ("", "%00", "a?offset=5", "a?live=yes", "x" * 300)],
        (404, "GET", "ws_broadcast"),
        (413, "POST", "a", json.dumps([1, "x" * 70_000])),
        (400, "POST", "a", "1", {"Producer-Id": "p"}),
        (409, "POST", "a", "1", producer(0, 1)),
        (200, "POST", "a", "[1,2]", producer(0, 0)),
        (204, "POST", "a", "[1,2]", producer(0, 0)),
        (400, "POST", "a", "3", producer(1, 1)),
        (200, "POST", "a", "3", producer(1, 0) | {"Stream-Seq": "2"}),
        (409, "POST", "a", "4", {"Stream-Seq": "10"}),
        (200, "POST", "a", "4", producer(1, 1) | CLOSE),
        (204, "POST", "a", "4", producer(1, 1) | CLOSE),
        (409, "POST", "a", "5"),
        (204, "GET", "a?offset=now&live=long-poll"),
        (501, "PUT", "b", None, {"Stream-Forked-From": "/streams/a"}),
        (403, "DELETE", "news/ñ"),
        (204, "DELETE", "news/ñ", None, KEY),
        (404, "HEAD", "news/ñ"),
    ]:
        node.expect(*row)
    whole = node.expect(200, "GET", "a")
    assert whole.json() == [1, 2, 3, 4] and whole.headers["stream-closed"] == "true"
    assert [row["data"] for row in node.api("history", channel="a", limit=9)["publications"]] == [1, 2, 3, 4]
    node.expect(304, "GET", "a", None, {"If-None-Match": whole.headers["etag"]})

    old = node.expect(204, "POST", "short", "1", KEY).headers[NEXT]
    node.expect(204, "POST", "short", "[2,3,4]", KEY)
    node.expect(410, "GET", f"short?offset={old}")
    node.expect(410, "GET", f"a?offset={old}")
    assert node.ask("GET", "short").json() == [3, 4]

    node.expect(204, "POST", "long", json.dumps(list(range(2500))))
    assert stream(node.url("long"), live=False, client=HTTP).read_json() == list(range(2500))
    node.expect(201, "PUT", "text", " a\r\nb", TEXT)
    events = node.events("text")
    node.expect(204, "POST", "text", None, CLOSE)
    assert "data:  a\ndata:b\n" in events.result(60) and '"streamClosed":true' in events.result()
    node.expect(201, "PUT", "split", b"Gr\xc3", {"Content-Type": "text/plain; charset=utf-8"})
    events, start = node.events("split"), node.expect(200, "GET", "split")
    node.expect(204, "POST", "split", b"\xbcn", TEXT | CLOSE)
    rest = node.expect(200, "GET", f"split?offset={start.headers[NEXT]}")
    assert (start.text, rest.text, rest.headers["content-type"]) == ("Gr", "ün", "text/plain; charset=utf-8")
    assert "data:ün\n" in events.result(60)
    node.expect(201, "PUT", "brief", "1", {"Stream-TTL": "1"})
    until(lambda: node.ask("HEAD", "brief").status_code == 404)


class Hook(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        result = {"data": request["data"].upper()} if self.path == "/publish" else {}
        is_refused = request.get("data") == "rude" or request.get("user") == "bob"
        self.send_response(200)
        self.end_headers()
        answer = {"error": {"code": 403, "message": "no"}} if is_refused else {"result": result}
        self.wfile.write(json.dumps(answer).encode())

    def log_message(self, *_):
        pass


def access(cluster):
    backend = ThreadingHTTPServer((cluster.host, 0), Hook)
    background(backend.serve_forever)
    hooks = "\n".join(
        f'{name}_url = "http://localhost:{backend.server_port}/{name}"' for name in ("subscribe", "publish")
    )
    cluster.serve(
        f'[[namespace]]\nprefix = "hooked"\nclass = "guaranteed"\nanonymous_subscribe = true\n{hooks}',
        '[[namespace]]\nprefix = "staff"\nclass = "guaranteed"\nsubscribe_roles = ["*"]\npublish_roles = ["*"]',
        '[auth]\norigins = ["https://shop.test"]',
        auth_api_key=API_KEY,
        auth_token_secret=SECRET,
        gateway_protect_streams="false",
        gateway_strict_streams="true",
        limits_connections_per_address=1,
    )
    node, ann, bob = Gateway(cluster), user("ann"), user("bob")
    for row in [
        (404, "GET", "open"),
        (404, "POST", "open", "1"),
        (201, "PUT", "open", "1"),
        (403, "PUT", "staff", "1"),
        (201, "PUT", "staff", "1", ann),
        *[(403, method, "staff") for method in ("GET", "HEAD", "DELETE")],
        (401, "GET", "staff", None, {"Authorization": "Bearer x"}),
        (401, "GET", "staff", None, {"X-API-Key": "x"}),
        (403, "GET", "open", None, {"Origin": "https://other.test"}),
        (403, "GET", "%23ann", None, bob),
        (403, "POST", "staff", None, bob | CLOSE),
        (403, "DELETE", "staff", None, bob),
        (201, "PUT", "hooked", '["a","b"]', ann),
        (403, "POST", "hooked", '["c","rude"]', ann),
        (403, "GET", "hooked", None, bob),
    ]:
        node.expect(*row)
    assert node.ask("GET", "hooked", None, ann).json() == ["A", "B"]
    assert node.api("history", channel="staff", limit=1)["publications"][0]["info"]["user"] == "ann"
    shared = node.expect(200, "GET", "open", None, {"Origin": "https://shop.test"}).headers
    assert shared["cache-control"].startswith("public") and "Stream-Cursor" in shared["access-control-expose-headers"]
    in_url = "staff?token=" + ann["Authorization"].split()[1]
    for target, headers in ("staff", ann), ("staff", KEY), (in_url, {}), ("hooked", {}), ("open", {"Cookie": "a=b"}):
        assert node.expect(200, "GET", target, None, headers).headers["cache-control"] == "private, no-store", target

    address, poll = {"X-Real-IP": "192.0.2.1"}, "open?offset=-1&live=long-poll"
    disconnected, revoked = node.events("staff", ann | address), node.events("staff", bob)
    node.expect(429, "GET", poll, None, address)
    node.api("disconnect", user="ann")
    disconnected.result(60)
    for _ in range(3):
        node.expect(200, "GET", poll, None, address)
    assert not revoked.done()
    cluster.run("vencejo", "revoke", "bob")
    revoked.result(60)
    node.events("staff", user("eva", exp=int(time.time()) + 8)).result(60)


def like_other_clients(cluster):
    cluster.serve(
        '[[namespace]]\nprefix = "hall"\npresence = true\npublish_rate = 1\npublish_burst = 3\n'
        'subscribe_roles = ["*"]\npublish_roles = ["*"]',
        auth_api_key=API_KEY,
        auth_token_secret=SECRET,
        limits_close_timeout="100ms",
        limits_socket_send_buffer="4KiB",
    )
    node, ann = Gateway(cluster), user("ann")
    node.expect(413, "POST", "hall", "[1,2,3,4]", ann)
    node.expect(204, "POST", "hall", "[1,2,3]", ann)

    def members():
        return list(node.api("presence", channel="hall").get("presence", {}))

    for _ in range(3):
        node.expect(200, "GET", "hall?offset=-1&live=long-poll", None, ann)
    events = node.events("hall", ann)
    assert until(members) == list(node.api("connections", user="ann")["connections"]), "all reads share one member"
    assert node.api("disconnect", user="ann", client=members()[0])["num_clients"] == 1
    events.result(60)
    until(lambda: not members())

    node.expect(201, "PUT", "large", "x" * 60_000 + "end", TEXT | KEY)
    with socket.socket() as slow:
        slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        slow.connect((cluster.host, 8000))
        slow.sendall(b"GET /streams/large HTTP/1.0\r\n\r\n")
        slow.recv(1)
        time.sleep(0.3)  # longer than close_timeout
        assert slow.makefile("rb").read().endswith(b"end")


def restore(cluster):
    cluster.serve(auth_api_key=API_KEY)
    node, rooms = Gateway(cluster), {"closed": "a", "reused": "b", "empty": ""}
    options = TEXT | KEY | {"Stream-TTL": "3600"}
    for room, text in rooms.items():
        node.expect(201, "PUT", room, text, options | CLOSE)
    node.api("publish", channel="closed", data="after the end")
    cluster.run("vencejo", "backup", "--to", ".")
    for room in rooms:
        node.expect(204, "DELETE", room, None, KEY)
    node.expect(201, "PUT", "reused", "new", options)
    for _ in range(2):
        cluster.run("vencejo", "restore", *cluster.folder.glob("*.backup"), "--rooms", "*")
        for room, text, closed in ("closed", "a", "true"), ("empty", "", "true"), ("reused", "newb", None):
            head = node.expect(200, "HEAD", room).headers
            found = (node.ask("GET", room).text, head.get("stream-closed"), head["content-type"], head["stream-ttl"])
            assert found == (text, closed, "text/plain", "3600"), (room, found)


def failover(cluster):
    """Each node is killed or drained once, so the room's owner fails whichever node that is."""
    cluster.serve(nodes=3)
    nodes = [Gateway(cluster, index) for index in range(3)]

    def follow(live, first):
        received, offset = [], "-1"
        for node in itertools.islice(itertools.cycle(nodes), first, None):
            try:
                with stream(node.url("log"), offset=offset, live=live, client=HTTP) as response:
                    for event in response.iter_events(mode="json_batches"):
                        received += event.data
                        offset = event.next_offset
                        if received[-1:] == ["end"]:
                            return received
            except (httpx.TransportError, DurableStreamError):
                time.sleep(0.02)

    targets, sent, is_over = itertools.cycle(nodes), [], threading.Event()

    def attempt(batch, stamp):
        try:
            response = next(targets).ask("POST", "log", json.dumps(batch), stamp)
            return response.status_code not in (429, 503) and response
        except httpx.TransportError:
            return False

    def append(batch, stamp):
        return until(lambda: attempt(batch, stamp))

    def produce():
        for sequence in itertools.count():
            batch = [f"{sequence}{part}" for part in "abc"]
            assert append(batch, producer(1, sequence)).status_code in (200, 204)
            sent.extend(batch)
            repeated, fenced = append(batch, producer(1, sequence // 2)), append(["stale"], producer(0, 0))
            assert (repeated.status_code, repeated.headers["producer-seq"]) == (204, str(sequence))
            assert (fenced.status_code, fenced.headers["producer-epoch"]) == (403, "1")
            if is_over.wait(0.02):
                return append(["end"], producer(1, sequence + 1))

    def progress():
        goal = len(sent) + 12
        until(lambda: len(sent) >= goal or writer.done() and writer.result())

    readers = [background(follow, live, first) for live in ("long-poll", "sse") for first in range(3)]
    writer = background(produce)
    for index, stop in enumerate(["kill", "kill", "terminate"]):
        progress()
        getattr(cluster.nodes[index], stop)()
        cluster.nodes[index].wait(60)
        progress()
        if stop == "kill":
            cluster.start_node(index)
            cluster.await_url(nodes[index].url("other"), cluster.nodes[index])
    is_over.set()
    writer.result(60)
    for reader in readers:
        assert reader.result(60) == [*sent, "end"]


def redis_mode(cluster):
    if not shutil.which("redis-server"):
        raise SkippedError("needs redis-server")
    cluster.spawn("redis-server", "--bind", cluster.host, "--port", "6390", "--save", "")
    url = f"redis://{cluster.host}:6390"
    cluster.serve(cluster_mode="cluster", cluster_backplane="redis", redis_url=url, auth_api_key=API_KEY)
    node = Gateway(cluster)
    until(lambda: node.ask("HEAD", "a").status_code == 200)
    in_any_mode(node)
    assert "Redis mode" in node.expect(501, "POST", "a", "1", producer(0, 0)).text


main({test.__name__: (test, Cluster) for test in (failover, protocol, access, like_other_clients, restore, redis_mode)})
