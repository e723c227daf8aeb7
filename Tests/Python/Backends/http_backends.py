"""Runs a node's hooks and webhooks against HTTP servers on loopback. Names in .test are only ever sent to a proxy.

Usage: http_backends.py VENCEJO (server NAME CALLS NGINX | hooks | receivers | farewells SCHEME)
"""

import base64
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from signal import SIGKILL, SIGTERM

from websockets.sync.client import connect

from ..harness import waiting
from ..harness.clients import call_api
from ..harness.processes import free_ports, listens, running

ANSWER = '{"result":{"user":"","data":1}}'
OK = b"HTTP/1.1 200 OK\r\n"
REST = f"Content-Length: {len(ANSWER)}\r\n\r\n{ANSWER}".encode()

# Each server appends the request's body to the file "bodies".
WSGI = """
def app(request, start):
    with open("bodies", "ab") as file:
        file.write(request["wsgi.input"].read(int(request["CONTENT_LENGTH"])) + b"\\n")
    start("200 OK", [])
    return [b'ANSWER']
if __name__ == "__main__":
    from wsgiref.simple_server import make_server
    make_server("127.0.0.1", PORT, app).serve_forever()
"""
PHP = """<?php file_put_contents("bodies", file_get_contents("php://input") . "\\n", FILE_APPEND); echo 'ANSWER';"""
NODE = """
require("http").createServer(async (request, response) => {
    let body = ""
    for await (const part of request) body += part
    require("fs").appendFileSync("bodies", body + "\\n")
    response.end('ANSWER')
}).listen(PORT, "127.0.0.1")
"""
NGINX = """
daemon off; master_process off; pid nginx.pid; events {}
http {
    client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    log_format body escape=none $request_body;
    access_log bodies body;
    server {
        listen 127.0.0.1:PORT;
        location / { proxy_pass http://127.0.0.1:PORT/answer; }
        location /answer { access_log off; return 200 'ANSWER'; }
    }
}
"""
SERVERS = {
    "gunicorn": ("app.py", WSGI, ["gunicorn", "-b", "127.0.0.1:PORT", "app:app"]),
    "wsgiref": ("app.py", WSGI, [sys.executable, "app.py"]),
    "php": ("app.php", PHP, ["php", "-S", "127.0.0.1:PORT", "app.php"]),
    "node": ("app.cjs", NODE, ["node", "app.cjs"]),
    "nginx": ("nginx.conf", NGINX, ["NGINX", "-p", ".", "-e", "stderr", "-c", "nginx.conf"]),
}


def until(condition, what, seconds=30):
    waiting.until(condition, what, seconds, pause=0.02, ignoring=[OSError])


@contextmanager
def listening(command, port, log, environment=None, ending=SIGTERM):
    """Runs a server with an empty log, and yields it once its port is open. A failure prints the end of the log."""
    Path(log).write_text("")
    with running(command, log, ending, env=os.environ | (environment or {})) as process:
        try:
            until(lambda: listens(port), command[0])
            yield process
        except Exception:
            print(Path(log).read_text()[-1000:], flush=True)
            raise


@contextmanager
def backend(name, nginx):
    """Yields the ports of a server, and of a forward proxy that passes every request to it."""
    port, proxy = free_ports(2)
    file, source, command = SERVERS[name]
    Path(file).write_text(source.replace("ANSWER", ANSWER).replace("PORT", str(port)))
    Path("proxy.conf").write_text(f"Listen 127.0.0.1\nPort {proxy}\nMaxClients 100\nUpstream http 127.0.0.1:{port}\n")
    with (
        listening([word.replace("PORT", str(port)).replace("NGINX", nginx) for word in command], port, "server.log"),
        listening(["tinyproxy", "-d", "-c", "proxy.conf"], proxy, "proxy.log", ending=SIGKILL),
    ):
        yield port, proxy


@contextmanager
def node(hook="", webhooks=(), settings="", environment=None):
    """Yields the port of a standalone node. Its webhooks post the room "orders"."""
    port, mesh, gossip, admin = free_ports(4)
    text = f"""
        cluster = {{ name = "test", mode = "standalone", threads = 1, partitions = 1, replication_factor = 1 }}
        gateway.rpc_url = "{hook}"
        http_client.auth_timeout = "30s"
        http_client.rpc_timeout = "60s"
        {settings}
        [auth]
        default_access = "allow"
        api_key = "key"
        connect_url = "{hook}"
        origins = ["https://shop.test"]
        webhook_secret = "whsec_{"abcd" * 11}"
        [[node]]
        id = "n1"
        host = "127.0.0.1"
        gateway_port = {port}
        mesh_port = {mesh}
        gossip_port = {gossip}
        admin_port = {admin}
        data_dir = "{tempfile.mkdtemp(dir=".")}"
        [[namespace]]
        prefix = ""
        class = "guaranteed"
        anonymous_subscribe = true
    """
    for index, url in enumerate(webhooks):
        text += f'[[webhook]]\nname = "w{index}"\nroom = "orders"\nurl = "{url}"\nbatch_size = 1\n'
    Path("cluster.toml").write_text(text)
    with listening([VENCEJO, "serve", "--node", "n1"], port, "node.log", environment, SIGKILL) as process:
        # A new node serves at once, but is only ready when it has reached its feature level.
        until(lambda: urllib.request.urlopen(f"http://127.0.0.1:{admin}/health/ready", timeout=30).read(), "the node")
        has_libcurl = "libcurl" in Path(f"/proc/{process.pid}/maps").read_text()
        assert has_libcurl == bool(hook or webhooks or "//" in settings)
        yield port


def node_log():
    return Path("node.log").read_text()


def publish(port, channel="orders", **fields):
    reply = call_api(f"127.0.0.1:{port}", "publish", {"channel": channel, **fields}, {"Authorization": "apikey key"})
    return "result" in reply


def ask(page, command, **fields):
    page.send(json.dumps({"id": 1, command: fields}))
    while (reply := page.recv(30)) == "{}":
        page.send("{}")
    return json.loads(reply.splitlines()[0])


@contextmanager
def client(port):
    with connect(f"ws://127.0.0.1:{port}/connection/websocket") as page:
        reply = ask(page, "connect")
        assert "connect" in reply, reply
        yield page


def call(page, method="add"):
    reply = ask(page, "rpc", method=method)
    assert reply.get("rpc") == {"data": 1}, reply


def raw_server(respond, accept=lambda connection: connection):
    """Sends respond(request) for each request. Returns the port, and the open connections that have carried none."""
    listener, unused = socket.create_server(("127.0.0.1", 0), backlog=256), set()

    def serve(connection):
        unused.add(connection)
        with suppress(OSError), accept(connection) as stream, stream.makefile("rb") as reader:
            while head := read_head(reader):
                unused.discard(connection)
                response = respond(head + reader.read(int(re.search(rb"Content-Length: (\d+)", head)[1])))
                stream.sendall(response)
                if response.startswith(b"HTTP/1.0") or b"Connection: close" in response:
                    time.sleep(0.2)
                    break
        unused.discard(connection)

    def listen():
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=listen, daemon=True).start()
    return listener.getsockname()[1], unused


def read_head(reader):
    return b"\n".join(iter(lambda: reader.readline().strip(), b""))


def server(name, calls, nginx):
    calls, bodies = int(calls), Path("bodies")

    def visit(port, number):
        with client(port) as page:
            call(page)
        assert publish(port, data=f"event{number}")

    def events():
        return sorted(map(int, re.findall(r'"event(\d+)"', bodies.read_text())))

    with backend(name, nginx) as (direct, proxy):
        for url in f"http://localhost:{direct}/in", "http://backend.test/in":
            bodies.write_text("")
            with node(url, [url], environment={"HTTP_PROXY": f"127.0.0.1:{proxy}"}) as port:
                with ThreadPoolExecutor(4) as pool:
                    list(pool.map(visit, [port] * calls, range(calls)))
                until(lambda: events() == list(range(calls)), "each event, once", 120)
                assert bodies.read_text().count('"add"') == calls
                assert ("HTTP_PROXY" in node_log()) == (".test" in url)


def hooks():
    slow, release = [], threading.Event()

    def respond(request):
        if b'"slow"' in request:
            slow.append(request)
            release.wait(60)
        if b'"large"' in request:
            return OK + b"Content-Length: 3000\r\n\r\n" + ANSWER.ljust(3000).encode()
        return (b"HTTP/1.0 200 OK\r\n" if b'"old"' in request else OK + b"Connection: close\r\n") + REST

    def visit(port):
        with client(port) as page:
            for _ in range(3):
                call(page, "old")

    with node():
        pass  # Without hooks, it has not loaded libcurl.
    hook, unused = raw_server(respond)
    settings = 'http_client.max_response_size = "2KiB"\nhttp_client.rpc_connections = 16'
    with node(f"http://127.0.0.1:{hook}/", settings=settings) as port:
        with ThreadPoolExecutor(20) as pool:
            list(pool.map(visit, [port] * 60))
        until(lambda: not unused, "every connection to carry a request", 10)
        with client(port) as greedy, client(port) as other:
            greedy.send("\n".join(json.dumps({"id": number, "rpc": {"method": "slow"}}) for number in range(2, 66)))
            until(lambda: len(slow) >= 8, "the slow calls")
            call(other)
            assert len(slow) == 8, len(slow)
            release.set()
            replies = ""
            while replies.count('"id"') < 64:
                replies += greedy.recv(30)
            assert "error" not in replies, replies
            assert "error" in ask(other, "rpc", method="large")


RESPONSES = {
    "headers": OK + b"Set-Cookie: a=%s\r\n" % (b"x" * 4000) * 5 + REST,
    "body": OK + b"Content-Length: 2000000\r\n\r\n" + b"x" * 2_000_000,
    "lengths": OK + b"Content-Length: 2\r\n" * 2 + b"\r\nok",
    "feeds": b"HTTP/1.1 200 OK\nContent-Length: 0\n\n",
    "hints": b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 204\r\n\r\n",
}


def tls_context(name):
    """Has a self-signed certificate, which is also written to NAME.pem."""
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem"
    command += f" -out {name}.pem -subj /CN={name} -addext subjectAltName=DNS:{name}"
    subprocess.run(command.split(), check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{name}.pem", "key.pem")
    return context


def tunnel_server(respond, tunnels):
    """A proxy that is also the TLS server at the end of each tunnel."""
    contexts = {name: tls_context(name) for name in ("private.test", "system.test", "unknown.test")}
    contexts["misnamed.test"] = contexts["private.test"]

    def accept(connection):
        head = read_head(connection.makefile("rb", 0)).decode()
        tunnels.append(head)
        connection.sendall(OK + b"\r\n")
        return contexts[re.match(r"CONNECT (.*):443", head)[1]].wrap_socket(connection, server_side=True)

    return raw_server(respond, accept)[0]


def receivers():
    received, tunnels = {}, []

    def respond(request):
        name = request.split()[1][1:].decode()
        received.setdefault(name, []).append(request.decode())
        return RESPONSES.get(name, OK + REST)

    plain, proxy = raw_server(respond)[0], tunnel_server(respond, tunnels)
    trusted, untrusted = ["private", "system"], ["unknown", "misnamed"]
    urls = [f"http://ann:open%40sesame@127.0.0.1:{plain}/{name}" for name in RESPONSES]
    urls += [f"https://{name}.test/{name}" for name in trusted + untrusted]
    settings = f'http_client.ca_file = "private.test.pem"\nhttp_client.proxy = "http://bob:sesame@localhost:{proxy}"'
    Path("private.test.pem").write_text(Path("private.test.pem").read_text(), "utf-16", newline="\r\n")
    with node(webhooks=urls, settings=settings, environment={"SSL_CERT_FILE": "system.test.pem"}) as port:
        assert publish(port, data="event1") and publish(port, data="event2")
        for name in [*RESPONSES, *trusted]:
            until(lambda: re.findall(r'"event(\d)"', "".join(received.get(name, []))) == ["1", "2"], name)
        for name in untrusted:
            until(lambda: name in received or sum(name in head for head in tunnels) > 1, f"a retry of {name}")
            assert name not in received, name
        assert "Authorization: Basic " + base64.b64encode(b"ann:open@sesame").decode() in received["feeds"][0]
        assert base64.b64encode(b"bob:sesame").decode() in tunnels[0] and "Basic" not in received["private"][0]
        assert "sesame" not in node_log()

    # To the proxy rules, 127.1 is a host name, but it resolves without DNS. A proxy gets the whole URL as the target.
    url, variables = f"http://127.1:{plain}/direct", {"http_proxy": f"127.0.0.1:{plain}", "no_proxy": "a.test"}
    for setting, target in ("environment", "POST http://"), ("none", "POST /direct"):
        with node(webhooks=[url], settings=f'http_client.proxy = "{setting}"', environment=variables) as port:
            assert publish(port, data=setting)
            until(lambda: any(target in got[0] and setting in got[0] for got in list(received.values()) if got), target)


def farewells(scheme: str) -> None:
    """Between the calls, the backend ends its idle connections with TLS's close_notify, or with a status 408."""
    context, requests, connections = tls_context("localhost"), [], []
    listener, is_idle, has_ended = socket.create_server(("127.0.0.1", 0)), threading.Event(), threading.Event()

    def serve(connection: socket.socket) -> None:
        with suppress(OSError), connection.makefile("rb") as reader:
            while head := read_head(reader):
                requests.append(reader.read(int(re.search(rb"Content-Length: (\d+)", head)[1])))
                connection.sendall(OK + REST)
                if b'"last"' in requests[-1]:
                    break
            else:
                return
        is_idle.wait(30)
        with suppress(OSError), connection:
            connection.setblocking(False)
            if isinstance(connection, ssl.SSLSocket):
                connection.unwrap()
            else:
                connection.sendall(b"HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n")
        has_ended.set()

    def listen() -> None:
        while True:
            connection = listener.accept()[0]
            connections.append(context.wrap_socket(connection, server_side=True) if scheme == "https" else connection)
            threading.Thread(target=serve, args=(connections[-1],), daemon=True).start()

    threading.Thread(target=listen, daemon=True).start()
    url = f"{scheme}://localhost:{listener.getsockname()[1]}/"
    with node(url, settings='http_client.ca_file = "localhost.pem"') as port, client(port) as page:
        call(page, "last")
        is_idle.set()
        assert has_ended.wait(30)
        call(page)
        call(page)
    # The login has needed one connection, and the calls two.
    assert (len(requests), len(connections)) == (4, 3), (requests, connections)


if __name__ == "__main__":
    VENCEJO = os.path.abspath(sys.argv[1])
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        {test.__name__: test for test in (server, hooks, receivers, farewells)}[sys.argv[2]](*sys.argv[3:])
    print("passed")
