"""Serves browser.html to headless Chromium, and publishes until a node has been drained. When the test reads "ready",
it kills and restarts the first node, and then drains the second one.

nginx has its default settings: it buffers responses, speaks HTTP/1.0 to the nodes, and breaks WebSockets.

Usage: browser.py NGINX CENTRIFUGE_JS KILLED DRAINED STEADY PROXY_PORT PROXY_PORT
"""

import json
import os
import queue
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from ..harness.processes import listens, spawn

NGINX, SDK, KILLED, DRAINED, STEADY, *PROXIES = sys.argv[1:]
CONFIGURATION = f"""
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    access_log off;
    upstream killed {{ server 127.0.0.1:{KILLED}; server 127.0.0.1:{STEADY} backup; }}
    upstream drained {{ server 127.0.0.1:{DRAINED}; server 127.0.0.1:{STEADY} backup; }}
    server {{ listen 127.0.0.1:{PROXIES[0]}; location / {{ proxy_pass http://killed; }} }}
    server {{ listen 127.0.0.1:{PROXIES[1]}; location / {{ proxy_pass http://drained; }} }}
}}
"""
reports = queue.Queue()


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/centrifuge.js":
            self.answer(Path(SDK).read_bytes() if SDK else b"", "text/javascript")
        else:
            self.answer(Path(__file__).with_suffix(".html").read_bytes(), "text/html")

    def do_POST(self):
        reports.put(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.answer(b"", "text/plain")

    def answer(self, body, kind):
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@contextmanager
def process_group(*command):
    child = spawn(command, stderr=subprocess.DEVNULL, start_new_session=True)
    try:
        yield
    finally:
        os.killpg(child.pid, signal.SIGKILL)


def publish(number, is_last=False):
    for room in "one", "two":
        data = {"number": number, "isLast": is_last, "text": "é🐦\n" * 200}
        body = json.dumps({"channel": room, "data": data, "idempotency_key": str(number)})
        while True:
            assert time.monotonic() < deadline, "the drain has not happened, or publishes fail"
            connection = HTTPConnection("127.0.0.1", int(STEADY), timeout=60)
            connection.request("POST", "/api/publish", body)
            if connection.getresponse().status == 200:
                break


def expect(wanted):
    report = reports.get(timeout=80)
    assert report == wanted, report


server = ThreadingHTTPServer(("127.0.0.1", 0), Page)
threading.Thread(target=server.serve_forever, daemon=True).start()
with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
    Path(directory, "nginx.conf").write_text(CONFIGURATION)
    flags = ["--headless", "--no-sandbox", "--disable-background-networking", "--no-proxy-server"]
    page = f"http://127.0.0.1:{server.server_port}/#{','.join([KILLED, STEADY, *PROXIES])}"
    with (
        process_group(NGINX, "-p", directory, "-e", "stderr", "-c", "nginx.conf"),
        process_group("chromium", *flags, f"--user-data-dir={directory}/profile", "--remote-debugging-port=0", page),
    ):
        expect("ready")
        print("ready", flush=True)
        count, deadline = 0, time.monotonic() + 120
        while listens(int(DRAINED)):
            count += 1
            publish(count)
            time.sleep(0.05)
        publish(count + 1, is_last=True)
        expect("done")
print("done", flush=True)
