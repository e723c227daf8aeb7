"""Serves browser.html to headless Chromium, and acts as its backend. The test kills the node that owns the room "board"
when it reads "ready".

Usage: browser.py CENTRIFUGE_JS OUTBOX_JS SECRET ONE OTHER OWNER REDIS_PORT
"""

import json
import os
import queue
import signal
import subprocess
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import jwt
import redis

SDK, OUTBOX, SECRET, ONE, OTHER, OWNER, REDIS_PORT = sys.argv[1:]
FILES = {"/": Path(__file__).with_suffix(".html"), "/centrifuge.js": Path(SDK), "/outbox.js": Path(OUTBOX)}
verdict = queue.Queue()


class Backend(BaseHTTPRequestHandler):
    def do_GET(self):
        path = self.path.split("?")[0]
        self.answer(FILES[path].read_bytes() if path in FILES else b"", "text/html" if path == "/" else "text/javascript")

    def do_POST(self):
        words = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        result = None
        if self.path == "/setup":
            tokens = {user: jwt.encode({"sub": user}, SECRET) for user in ["ann", "bob", "olga"]}
            result = {"tokens": tokens, "gateways": [ONE, OTHER, OWNER]}
        elif self.path == "/redis":
            redis.Redis(port=int(REDIS_PORT)).execute_command(*words)
        elif self.path == "/kill":
            print("ready", flush=True)
        else:
            verdict.put(words)
        self.answer(json.dumps(result).encode(), "application/json")

    def answer(self, body, kind):
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Backend)
threading.Thread(target=server.serve_forever, daemon=True).start()
with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
    flags = ["--headless", "--no-sandbox", "--disable-background-networking", "--no-proxy-server"]
    page = [f"--user-data-dir={profile}", "--remote-debugging-port=0", f"http://127.0.0.1:{server.server_port}/"]
    browser = subprocess.Popen(["chromium"] + flags + page, stderr=subprocess.DEVNULL, start_new_session=True)
    try:
        result = verdict.get(timeout=75)
    finally:
        os.killpg(browser.pid, signal.SIGKILL)
print(result, flush=True)
