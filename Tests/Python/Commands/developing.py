"""`vencejo dev` and `vencejo cluster`, as a developer uses them in an empty folder.

Usage: developing.py VENCEJO [NAME ...]
"""

import json
import select
import signal
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path
from urllib.parse import urlsplit

import jwt
from websockets.sync.client import connect

from ..harness.checkout import ROOT
from ..harness.cluster import PROGRAM, SkippedError, main
from ..harness.manual import Page, blocks
from ..harness.processes import listens
from ..harness.waiting import until

CHAT = '[[namespace]]\nprefix = "chat:"\nsubscribe_roles = ["member"]\n'


class Laptop(Page):
    """A folder with a TMPDIR of its own, so that commands find only this test's nodes."""

    def __init__(self):
        super().__init__("getting-started/quick-start.md")
        self.temporary = self.folder / "tmp"
        self.temporary.mkdir()
        self.environment["TMPDIR"] = str(self.temporary)

    def dev(self, *options, parent=(), **popen):
        """Returns the process, and what it says once it is ready."""
        process = self.spawn(*parent, PROGRAM, "dev", "--json", *options, stdout=subprocess.PIPE, **popen)
        line = process.stdout.readline()
        assert line, self.log()
        return process, json.loads(line)

    def fails(self, *arguments, status, saying):
        done = subprocess.run(
            [PROGRAM, *arguments], cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=60
        )
        assert done.returncode == status and saying in done.stderr, done

    def leftovers(self):
        return list(self.temporary.iterdir())


def request(url, body=None, **headers):
    """The status and the text of the answer."""
    data = None if body is None else json.dumps(body).encode()
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    try:
        with urllib.request.urlopen(urllib.request.Request(url, data, named), timeout=30) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def publish(node, room, **headers):
    headers = headers or {"X_API_Key": node["api_key"]}
    return request(node["api"] + "/publish", {"channel": room, "data": "hello"}, **headers)


def subscribe(node, room, token=""):
    """The reply to a subscription."""
    with connect(node["websocket"]) as client:
        client.send(json.dumps({"id": 1, "connect": {"token": token}}))
        client.recv(30)
        client.send(json.dumps({"id": 2, "subscribe": {"channel": room}}))
        replies = (json.loads(line) for frame in iter(lambda: client.recv(30), None) for line in frame.splitlines())
        return next(reply for reply in replies if reply.get("id") == 2)


def redis(url, command):
    address = urlsplit(url)
    with socket.create_connection((address.hostname, address.port), timeout=30) as link, link.makefile() as replies:
        if address.password:
            link.sendall(f"AUTH {address.username} {address.password}\r\n".encode())
            replies.readline()
        link.sendall(f"{command}\r\n".encode())
        return replies.readline().strip()


def everything_that_it_prints_works_at_once(laptop):
    laptop.environment.update(REDIS_ENABLED="true", REDIS_URL="redis://127.0.0.1:1")
    process, node = laptop.dev("--free-ports")
    assert all('"offset":1' in publish(node, f"room-{number}")[1] for number in range(16))
    assert node["pid"] == process.pid and node["api"] == node["http"] + "/api"
    assert redis(node["redis"], "SET a 1") == "+OK" and redis(node["redis_cluster"], "EXISTS a") == ":1"
    assert redis(node["redis_sentinel"], "PING") == "+PONG"
    assert request(node["console"])[0] == 200
    assert "subscribe" in subscribe(node, "$private", node["token"])
    assert "subscribe" in subscribe(node, "inbox#ann", jwt.encode({"sub": "ann"}, node["token_secret"]))
    assert "error" in subscribe(node, "inbox#ann")
    with connect(node["plain_websocket"] + "?room=news") as guest:
        until(lambda: publish(node, "news") and "hello" in guest.recv(30))
    assert '"offset"' in publish(node, "news", Accept="*/*")[1], "a local program needs no key"
    assert publish(node, "news", X_API_Key="wrong")[0] == 401
    process.terminate()
    assert process.wait(60) == 0 and process.stdout.read() == b"" and not laptop.leftovers()
    assert "warning" not in laptop.log(), laptop.log()


def the_manuals_examples_work_as_they_are(laptop):
    laptop.dev("--listen", laptop.host)

    def page(name):
        laptop.path = ROOT / "docs" / name
        return laptop

    commands = laptop.block("sh", "vencejo publish").splitlines()
    laptop.shell("\n".join(line for line in commands if not line.startswith("vencejo subscribe")))
    history = laptop.shell(laptop.block("sh", "vencejo history"))
    assert all(word in history for word in ('"world"', '"curl"', '"redis"')), history
    assert '"offset":1' in laptop.shell(page("web/keyed-rooms.md").block("sh", "map_publish"))
    for text in blocks(page("reference/http-api.md").path, "console")[:2]:
        laptop.console(text)
    laptop.environment["VENCEJO_AUTH_API_KEY"] = "vencejo-dev-api-key"
    assert '"Hello"' in laptop.shell(page("web/editing.md").block("sh"))
    with laptop.websocket("/app/shop?protocol=7") as pusher:
        assert "connection_established" in pusher.recv(30)


def pages_of_other_sites_are_refused(laptop):
    _, node = laptop.dev("--free-ports")
    for origin in "http://localhost:5173", "https://app.localhost", "http://127.0.0.1:3000":
        with connect(node["websocket"], origin=origin) as page:
            assert page.ping().wait(30)
    for origin in "https://example.org", "null", "http://localhost.example.org", "http://localhost.example.org:80":
        assert request(node["http"] + "/connection/websocket", Origin=origin, Upgrade="websocket")[0] == 403
        assert publish(node, "news", Origin=origin, X_API_Key=node["api_key"])[0] == 403
    # A page whose name now points at this machine sends no origin.
    assert request(node["http"] + "/streams/news", Host="example.org:8000")[0] == 403
    assert request(node["http"] + "/streams/news", Host="localhost:8000")[0] == 200


def it_listens_beyond_loopback_only_with_a_flag(laptop):
    (laptop.folder / "app.toml").write_text('[admin]\nhost = "0.0.0.0"\n[[node]]\nid = "a"\nbind = "0.0.0.0"\n')
    _, node = laptop.dev("--free-ports", "--config", "app.toml")
    ports = [urlsplit(node[name]).port for name in ("http", "redis", "redis_cluster", "redis_sentinel", "console")]
    assert not any(listens(port, laptop.host) for port in ports)
    laptop.environment["VENCEJO_NODE_BIND"] = "0.0.0.0"
    laptop.fails("dev", "--free-ports", status=64, saying="--listen 0.0.0.0")
    _, public = laptop.dev("--free-ports", "--listen", "0.0.0.0")
    assert listens(urlsplit(public["http"]).port, laptop.host)
    assert public["api_key"] != node["api_key"] and public["token_secret"] != node["token_secret"]
    assert publish(public, "news", Accept="*/*")[0] == 401 and request(public["console"] + "status")[0] == 401
    assert redis(public["redis"], "PING") == "+PONG"
    assert redis("redis://" + public["redis"].partition("@")[2], "PING").startswith("-NOAUTH")


def it_ends_with_its_parent_but_not_with_the_thread_that_started_it(laptop):
    script = """if True:
        import subprocess, sys, threading, time
        threading.Thread(target=subprocess.Popen, args=[sys.argv[1:]]).start()
        time.sleep(120)"""
    parent, node = laptop.dev("--free-ports", parent=[sys.executable, "-c", script])
    assert publish(node, "news")[0] == 200 and laptop.leftovers()
    parent.kill()
    assert parent.stdout.read() == b"", "the node has closed its output"
    assert "the process that started `vencejo dev` has exited" in laptop.log()
    assert not laptop.leftovers() and not listens(urlsplit(node["http"]).port)


def the_next_start_removes_the_folder_of_a_killed_node(laptop):
    (killed, first), (_, second) = laptop.dev("--free-ports"), laptop.dev("--free-ports")
    killed.kill()
    killed.wait()
    _, third = laptop.dev("--free-ports")
    assert [Path(node["config"]).exists() for node in (first, second, third)] == [False, True, True]


def a_named_folder_keeps_the_messages(laptop):
    for offset in 1, 2:
        process, node = laptop.dev("--free-ports", "--data", "kept")
        assert f'"offset":{offset}' in publish(node, "news")[1]
        laptop.fails("dev", "--free-ports", "--data", "kept", status=1, saying="name another folder with --data")
        with connect(node["websocket"]):
            process.send_signal(signal.SIGINT)
            assert process.wait(20) == 0
    assert not laptop.leftovers()


def a_file_brings_its_permissions_and_can_be_reloaded(laptop):
    file = laptop.folder / "cluster.toml"
    file.write_text((ROOT / "cluster.toml").read_text() + CHAT)
    laptop.environment["VENCEJO_AUTH_API_KEY"] = "her-own-key"
    _, node = laptop.dev("--free-ports", "--config", "cluster.toml")
    del laptop.environment["VENCEJO_AUTH_API_KEY"]
    assert node["api_key"] == "her-own-key" and publish(node, "lobby", Accept="*/*")[0] == 401
    member = laptop.run("vencejo", "token", "--user", "ann", "--role", "member").split()[0]
    assert "subscribe" in subscribe(node, "chat:1", member) and "subscribe" in subscribe(node, "chat:1", node["token"])
    assert "error" in subscribe(node, "chat:1")
    file.write_text(file.read_text().replace("member", "staff"))
    explain = "explain", "subscribe", "chat:1", "--user", "ann", "--role"
    laptop.run("vencejo", "reload", "--dry-run")
    laptop.fails(*explain, "member", status=0, saying="for the other nodes, add --config cluster.toml")
    laptop.run("vencejo", "reload")
    assert "error" in subscribe(node, "chat:1", member)
    assert "allowed" in laptop.run("vencejo", *explain, "staff")


def outboxes_run_only_with_a_flag_and_remote_hosts_are_named(laptop):
    with socket.create_server(("127.0.0.1", 0)) as database:
        url = f"postgresql://shop@127.0.0.1:{database.getsockname()[1]}/shop"
        hooks = 'subscribe_url = "https://shop.invalid/may"\npublish_url = "http://localhost:5000/may"\n'
        (laptop.folder / "shop.toml").write_text(f'{CHAT}{hooks}[[postgres_outbox]]\nurl = "{url}"\n')
        laptop.environment["VENCEJO_POSTGRES_OUTBOX_0_URL"] = url
        laptop.dev("--free-ports", "--config", "shop.toml")
        assert "with --outboxes" in laptop.log() and "will call shop.invalid\n" in laptop.log(), laptop.log()
        assert not select.select([database], [], [], 1)[0]
        laptop.dev("--free-ports", "--config", "shop.toml", "--outboxes")
        assert select.select([database], [], [], 30)[0]


def a_file_without_nodes_is_checked_as_dev_would_run_it(laptop):
    file = laptop.folder / "cluster.toml"
    file.write_text('[[namespace]]\nprefix = "lot:"\nsubscribe_url = "http://localhost:5000/may"\n')
    file.write_text(file.read_text() + '[[namespace]]\nprefix = "unused:"\n')
    laptop.fails("status", status=78, saying="vencejo dev --config cluster.toml")
    laptop.fails("config", "check", "--production", status=78, saying="at least one [[node]]")
    checked = laptop.run("vencejo", "config", "check")
    laptop.dev("--free-ports", "--config", "cluster.toml")
    for said in checked, laptop.log():
        assert "a real node would not start: cluster.toml: auth.origins" in said and "unused:" in said, said
    assert "other nodes" not in laptop.run("sh", "-c", "vencejo history lot:1 2>&1", check=False)
    assert "is not used" not in laptop.log()
    laptop.dev("--free-ports")
    assert "is not used; to use it, add --config cluster.toml" in laptop.log()
    file.write_text(CHAT + "presense = true\n")
    laptop.fails("config", "check", status=78, saying="cluster.toml:4: namespace[0].presense")


def commands_find_it_without_options(laptop):
    laptop.fails("status", status=78, saying="vencejo dev")
    (laptop.folder / "elsewhere").mkdir()
    _, other = laptop.dev("--free-ports", cwd=laptop.folder / "elsewhere")
    laptop.fails("publish", "news", "far", status=0, saying=f"started in {laptop.folder / 'elsewhere'}")
    _, local = laptop.dev("--free-ports")
    laptop.run("vencejo", "publish", "news", "near")
    assert "far" not in laptop.run("vencejo", "history", "news")
    assert "far" in laptop.run("vencejo", "history", "news", "--config", other["config"])
    laptop.dev("--free-ports")
    laptop.fails("status", status=64, saying=f"--config {local['config']}")


def verbose_logs_what_clients_do_and_why_they_are_refused(laptop):
    _, node = laptop.dev("--free-ports", "--verbose")
    subscribe(node, "news", node["token"])
    subscribe(node, "$private")
    publish(node, "sport")
    publish(node, "sport", Origin="https://example.org")
    for words in [
        ("connected", "[dev "),
        ("subscribed", "news"),
        ("committed", "sport"),
        ("refused", "$private", "the token does not name this private room"),
        ("refused", "auth.origins does not list https://example.org"),
    ]:
        until(lambda: any(all(word in line for word in words) for line in laptop.log().splitlines()), laptop.log)


def bad_input_names_the_next_step(laptop):
    (laptop.folder / "typo.toml").write_text(CHAT + "presense = true\n")
    (laptop.folder / "zero.toml").write_text('[[node]]\nid = "a"\ndata_dir = "a"\ngateway_port = 0\n')
    with socket.create_server(("127.0.0.1", 0)) as taken:
        laptop.fails("dev", "--port", str(taken.getsockname()[1]), status=1, saying="--free-ports")
    laptop.fails("dev", "--listen", "example.org", status=64, saying="such as 0.0.0.0")
    laptop.fails("dev", "--free-ports", "--config", "none.toml", status=78, saying="leave out --config")
    laptop.fails("dev", "--free-ports", "--config", "typo.toml", status=78, saying="typo.toml:4: namespace[0].presense")
    laptop.fails("dev", "--free-ports", "--data", "typo.toml", status=1, saying="name another directory")
    laptop.fails("serve", "--config", "zero.toml", status=78, saying="vencejo dev --free-ports")
    assert not laptop.leftovers()


def a_redis_on_the_usual_port_moves_its_own(laptop):
    with socket.create_server((laptop.host, 6379)):
        _, node = laptop.dev("--listen", laptop.host)
    assert redis(node["redis"], "PING") == "+PONG" and "port 6379 is taken" in laptop.log()


def cluster_without_a_file_runs_the_starter_and_says_little(laptop):
    if laptop.run("unshare", "--net", "true", check=False):
        raise SkippedError("needs a network namespace for the starter's ports")
    laptop.environment.update(VENCEJO_CLUSTER_PARTITIONS="2", VENCEJO_URL="the application's")
    cluster = laptop.spawn("unshare", "--net", "sh", "-c", "ip link set lo up && exec vencejo cluster")
    until(lambda: "vencejo subscribe" in laptop.log() or cluster.poll() is not None, laptop.log)
    start, _, welcome = laptop.log().partition("ready after")
    assert (laptop.folder / "cluster.toml").read_text() == (ROOT / "cluster.toml").read_text()
    assert start.count("ignoring VENCEJO_URL") == 1 and "node is up" not in start and "on host" not in start, start
    assert "redis://127.0.0.1:6381" in welcome and "http://127.0.0.1:9000/" in welcome, welcome
    laptop.run("nsenter", "--net", "--target", str(cluster.pid), "vencejo", "publish", "news", "hello")
    cluster.terminate()
    assert cluster.wait(60) == 0


def cluster_names_the_dev_that_holds_its_port(laptop):
    laptop.dev("--listen", laptop.host)
    laptop.configure()
    laptop.fails("cluster", status=1, saying="port 8000, the gateway_port of n1, is in use by `vencejo dev`")


TESTS = [
    everything_that_it_prints_works_at_once,
    the_manuals_examples_work_as_they_are,
    pages_of_other_sites_are_refused,
    it_listens_beyond_loopback_only_with_a_flag,
    it_ends_with_its_parent_but_not_with_the_thread_that_started_it,
    the_next_start_removes_the_folder_of_a_killed_node,
    a_named_folder_keeps_the_messages,
    a_file_brings_its_permissions_and_can_be_reloaded,
    outboxes_run_only_with_a_flag_and_remote_hosts_are_named,
    a_file_without_nodes_is_checked_as_dev_would_run_it,
    commands_find_it_without_options,
    verbose_logs_what_clients_do_and_why_they_are_refused,
    bad_input_names_the_next_step,
    a_redis_on_the_usual_port_moves_its_own,
    cluster_without_a_file_runs_the_starter_and_says_little,
    cluster_names_the_dev_that_holds_its_port,
]
main({test.__name__: (test, Laptop) for test in TESTS})
