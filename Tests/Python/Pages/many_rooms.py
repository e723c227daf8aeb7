"""Pages of centrifuge-js with 1,000 private rooms follow three rolling restarts in headless Chromium.

Usage: many_rooms.py VENCEJO, with the SDK in VENCEJO_CENTRIFUGE_JS. The nodes have their default settings.
"""

import contextlib
import itertools
import json
import os
import socket
import socketserver
import sys
import threading
import time
import urllib.parse
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from ..harness.chromium import Browser, Tab
from ..harness.clients import call_api
from ..harness.cluster import API_KEY, SECRET, Cluster, main
from ..harness.tokens import sign
from ..harness.waiting import until

ROOMS = [f"$chat:acme:{uuid.uuid4()}" for _ in range(1000)]
INFO = {"name": "Ann Smith", "avatar": f"https://cdn.example.org/avatars/{uuid.uuid4()}.png"}
PAGES = [("websocket", "tokens"), ("http_stream", "tokens"), ("websocket", "channels"), ("sse", "channels")]


class Balancer(socketserver.ThreadingTCPServer):
    """Passes each connection to the next node that is in service."""

    daemon_threads, request_queue_size = True, 128
    absent = None

    def __init__(self, host):
        super().__init__((host, 0), None)
        self.host, self.turns = host, itertools.cycle(range(3))
        self.address = f"{host}:{self.server_address[1]}"

    def finish_request(self, request, client_address):
        def copy(source, target):
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 16):
                    target.sendall(data)
            with contextlib.suppress(OSError):
                target.shutdown(socket.SHUT_WR)

        node = next(index for index in self.turns if index != self.absent)
        with contextlib.suppress(OSError), socket.create_connection((self.host, 8000 + 10 * node)) as upstream:
            threading.Thread(target=copy, args=[request, upstream], daemon=True).start()
            copy(upstream, request)


class Site(BaseHTTPRequestHandler):
    """Serves the page and its tokens."""

    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        path, _, query = self.path.partition("?")
        values = dict(urllib.parse.parse_qsl(query))
        if path == "/setup":
            body = json.dumps({**values, "rooms": ROOMS}).encode()
        elif path == "/token":
            claims = {"channel": values["channel"]} if "channel" in values else {}
            claims |= {"channels": ROOMS} if values.get("grant") == "channels" else {}
            body = sign({"sub": "ann", "info": INFO, "exp": int(time.time()) + 3600, **claims}, SECRET).encode()
        elif path == "/centrifuge.js":
            body = Path(os.environ["VENCEJO_CENTRIFUGE_JS"]).read_bytes()
        else:
            body = Path(__file__).with_suffix(".html").read_bytes()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Publisher(threading.Thread):
    """Sends a numbered message to every room, again and again. A retry has the same idempotency key."""

    def __init__(self, address):
        super().__init__(daemon=True)
        self.address, self.count, self.stop = address, 0, threading.Event()

    def is_stored(self):
        number = self.count + 1
        call = {"channels": ROOMS, "data": {"number": number}, "idempotency_key": str(number)}
        reply = call_api(self.address, "broadcast", call, {"X-API-Key": API_KEY})
        return "result" in reply and not any("error" in one for one in reply["result"]["responses"])

    def run(self):
        while not self.stop.wait(2):
            until(self.is_stored, "a broadcast", pause=0.2, ignoring=[Exception])
            self.count += 1


def restarts(cluster):
    # Pages with the same address would share the browser's six connections to it.
    site, balancers = ThreadingHTTPServer((cluster.host, 0), Site), [Balancer(cluster.host) for _ in PAGES]
    for server in (site, *balancers):
        cluster.run_backend(server)
    origin = f"http://{cluster.host}:{site.server_port}"
    settings = {"auth_token_secret": SECRET, "auth_api_key": API_KEY}
    settings |= {"cluster_partitions": 64, "cluster_threads": "auto"}
    cluster.serve(f'[auth]\norigins = ["{origin}"]', nodes=3, **settings)
    browser = Browser(cluster)
    tabs = {
        page: Tab(browser, f"{origin}/?host={balancer.address}&transport={page[0]}&grant={page[1]}")
        for page, balancer in zip(PAGES, balancers)
    }
    states = {}

    def await_pages(least):
        def are_complete():
            for page, tab in tabs.items():
                states[page] = tab.run("window.state?.()") or {"problems": [], "subscribed": 0}
                assert not states[page]["problems"], (page, states[page])
            return all(state["subscribed"] == len(ROOMS) and state["least"] >= least for state in states.values())

        until(are_complete, lambda: f"message {least} in every room: {states}", seconds=120, pause=0.2)

    await_pages(0)
    publisher = Publisher(balancers[0].address)
    publisher.start()
    cluster.callback(publisher.stop.set)
    for index in [0, 1, 2] * 3:
        Balancer.absent = index
        cluster.nodes[index].terminate()
        assert cluster.nodes[index].wait(120) == 0, cluster.log()[-2000:]
        cluster.restart_node(index)
        Balancer.absent = None
        await_pages(publisher.count + 1)
    publisher.stop.set()
    publisher.join()
    await_pages(publisher.count)
    for page, state in states.items():
        print(page, state, file=sys.stderr)
        assert state["connects"] > 3, f"{page} has not moved in each round: {state}"


if __name__ == "__main__":
    main({"restarts": (restarts, Cluster)})
