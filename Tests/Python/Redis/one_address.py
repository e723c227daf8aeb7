"""Redis clients that know one address, on the files of `vencejo init` and behind the HAProxy sample, with TLS.

Usage: one_address.py VENCEJO [TEST...]
"""

import re
import signal
import socket
import time
from queue import Queue
from threading import Thread
from urllib.request import urlopen

import redis
from redis.backoff import ConstantBackoff, NoBackoff
from redis.retry import Retry

from ..harness.balancer import HAPROXY, haproxy_sample
from ..harness.cluster import Cluster, main
from ..harness.waiting import until

NODES = ["n1", "n2", "n3"]
PATIENT, NEVER = Retry(ConstantBackoff(0.1), 600), Retry(NoBackoff(), 0)


def port(usual, name):
    """The nodes share a host, so their ports are ten apart."""
    return usual + 10 * NODES.index(name)


class Site(Cluster):
    """Three nodes, and a balancer with a loopback address of its own."""

    def __init__(self):
        super().__init__()
        self.balancer = self.host.rpartition(".")[0] + ".255"
        self.authority = str(self.folder / "made/ca/server-ca.crt")

    def start(self, **settings):
        # `init` refuses loopback addresses as hosts.
        hosts = [f"{name}.invalid" for name in NODES] + [f"--server-name={self.host}", f"--server-name={self.balancer}"]
        self.advice = self.run("vencejo", "init", *hosts, "--to", "made")
        secrets = (self.folder / "made/n1/secrets.env").read_text()
        self.environment.update(line.split("=", 1) for line in secrets.split())
        settings |= {"cluster_threads": 1, "cluster_partitions": 2, "log_min_free_disk": 0, "admin_host": self.host}
        self.environment.update({"VENCEJO_" + name.upper(): str(value) for name, value in settings.items()})
        self.password = self.environment["VENCEJO_RESP_PASSWORD"]
        for name in NODES:
            self.adapt(self.folder / "made" / name)
            self.start_node(name)
        self.start_balancer()

    def adapt(self, folder):
        def address(match):
            usual = {"gateway": 8000, "resp": 6379, "mesh": 7946, "admin": 9000, "sentinel": int(match[3])}
            ports = "".join(f"{kind}_port = {port(number, match[1])}\n" for kind, number in usual.items())
            return f'host = "{self.host}"\n{match[2]}{ports}'

        text = (folder / "cluster.toml").read_text()
        text = re.sub(r'host = "(n\d)\.invalid"\n(.*\n)sentinel_port = (\d+).*\n', address, text)
        text = text.replace("/etc/vencejo", str(folder)).replace("/var/lib/vencejo", str(self.folder))
        (folder / "cluster.toml").write_text(text)

    def start_node(self, name):
        super().start_node(name, "--config", f"made/{name}/cluster.toml")

    def start_balancer(self):
        pem = "".join((self.folder / f"made/n1/server.{kind}").read_text() for kind in ["crt", "key"])
        (self.folder / "site.pem").write_text(pem)
        text = haproxy_sample(self.host, 3).replace("/etc/ssl/vencejo", str(self.folder))
        text = text.replace(":443", f"{self.balancer}:8443")
        text = text.replace("\nglobal\n", "\nglobal\nstats socket unix@stats\n")
        (self.folder / "haproxy.cfg").write_text(text)
        variables = {"NODE_CA": self.authority, "REDIS_BIND": f"{self.balancer}:6379"}
        self.spawn(HAPROXY, "-db", "-f", "haproxy.cfg", log="haproxy.log", env=variables)
        until((self.folder / "stats").exists, self.log)

    def log(self):
        return super().log() + (self.folder / "haproxy.log").read_text()

    def servers(self, column, backend="redis"):
        """A column of HAProxy's statistics, for each node."""
        with socket.socket(socket.AF_UNIX) as stats:
            stats.connect(str(self.folder / "stats"))
            stats.sendall(f"show stat {backend} 4 -1\n".encode())
            names, *rows = [line.split(",") for line in stats.makefile().read().strip().splitlines()]
        return {row[1]: row[names.index(column)] for row in rows}

    def await_states(self, **states):
        """Waits until HAProxy has these nodes in these states, and the others up."""
        wanted = dict.fromkeys(NODES, "UP") | states

        def has_settled():
            # A server counts as up until its first check.
            is_checked = not any("INI" in status for status in self.servers("check_status").values())
            return is_checked and self.servers("status") == wanted

        until(has_settled, lambda: f"{wanted} instead of {self.servers('status')}\n{self.log()[-4000:]}")

    def client(self, retry=PATIENT):
        """A client with the URL that `init` prints."""
        url = re.search(r"rediss://[^,]+", self.advice)[0]
        url = url.replace("PASSWORD", self.password).replace("HOST", self.balancer)
        options = {"ssl_ca_certs": self.authority, "socket_timeout": None, "decode_responses": True}
        return self.enter_context(redis.Redis.from_url(url, retry=retry, **options))

    def on_node(self, name, connect):
        """Calls `connect` until HAProxy gives the new connection to this node, and returns the result."""
        for _ in range(20):
            before = int(self.servers("stot")[name])
            result = connect()
            if int(self.servers("stot")[name]) > before:
                return result
        raise AssertionError(f"{name} gets no clients")

    def connected_client(self, retry=PATIENT):
        client = self.client(retry)
        assert client.ping()
        return client

    def subscriber(self, retry=PATIENT):
        """A queue of the messages in the channel `news`. The subscriber sends no pings."""
        subscription, messages = self.client(retry).pubsub(), Queue()
        subscription.subscribe("news")
        assert subscription.get_message(timeout=60)["type"] == "subscribe"

        def listen():
            try:
                for message in subscription.listen():
                    messages.put(message["data"])
            except Exception as error:
                messages.put(error)

        Thread(target=listen, daemon=True).start()
        return messages

    def blocked_worker(self, client):
        """The future result of a BLPOP of `jobs` that waits for ever."""
        result = Queue()
        Thread(target=lambda: result.put(client.blpop(["jobs"])[1]), daemon=True).start()
        until(lambda: self.connected_client().info("clients")["blocked_clients"], "the worker to block")
        return result


def await_delivery(client, messages, text):
    """Publishes until the subscriber has the text. It misses what is published before it has subscribed again."""

    def has_arrived():
        client.publish("news", text)
        return text in [messages.get() for _ in range(messages.qsize())]

    until(has_arrived, f"the subscriber to receive {text!r}")


def outlast(site, name, fault):
    """A writer, a subscriber and a blocked worker that are all connected to one node go on after its fault."""
    writer, worker = (site.on_node(name, site.connected_client) for _ in range(2))
    messages, job = site.on_node(name, site.subscriber), site.blocked_worker(worker)
    writer.set(f"before:{name}", "kept")
    site.nodes[name].send_signal(fault)
    site.await_states(**{name: "DOWN"})
    assert writer.get(f"before:{name}") == "kept"
    writer.rpush("jobs", name)
    assert job.get(timeout=60) == name
    await_delivery(writer, messages, name)


def kills(site):
    site.start()
    for name in NODES:
        site.await_states()
        outlast(site, name, signal.SIGKILL)
        site.nodes[name].wait()
        site.start_node(name)
    assert site.client().mget(f"before:{name}" for name in NODES) == ["kept"] * 3


def freeze(site):
    site.start()
    site.await_states()
    outlast(site, "n1", signal.SIGSTOP)


def drain(site):
    """HAProxy sends the node no new clients, and leaves it to the node to close the old ones."""
    site.start(drain_delay="15s")
    site.await_states()
    old = site.on_node("n1", lambda: site.connected_client(NEVER))
    identity = old.client_id()
    # A node waits for the balancer only if it is in use, and has been checked for a while.
    old.set("key", "value")
    time.sleep(3)
    site.nodes["n1"].terminate()
    site.await_states(n1="NOLB")
    before = site.servers("stot")["n1"]
    for _ in range(6):
        site.connected_client(NEVER)
    assert site.servers("stot")["n1"] == before
    assert old.client_id() == identity
    assert site.nodes["n1"].wait(60) == 0


def full_nodes(site):
    """Nodes that refuse further Redis clients keep those that they have."""
    site.start(resp_max_clients=3)
    site.await_states()
    clients = [site.connected_client() for _ in range(9)]
    identities = [client.client_id() for client in clients]
    until(lambda: set(site.servers("status", "redis_password").values()) == {"DOWN"}, "the nodes to refuse checks")
    assert [client.client_id() for client in clients] == identities


def idleness(site):
    """Silent connections outlast every timeout of web clients, and the checks alone alarm nobody."""
    site.start()
    site.await_states()
    messages, job = site.subscriber(NEVER), site.blocked_worker(site.client(NEVER))
    time.sleep(100)
    client = site.client()
    client.publish("news", "still there")
    client.rpush("jobs", "late")
    until(lambda: messages.qsize() and job.qsize(), lambda: f"the message and the job\n{site.log()[-4000:]}")
    assert (messages.get(), job.get()) == ("still there", "late")
    metrics = urlopen(f"http://{site.host}:9000/metrics").read().decode()
    counts = re.findall(r"(?m)^resp_(?:clients_refused|commands_failed)_total\S* (\d+)", metrics)
    assert set(counts) == {"0"}, counts


def no_password(site):
    """Nodes on loopback may run without a password. The balancer does not pass that on."""
    site.start(resp_password="")
    site.await_states()
    until(lambda: set(site.servers("check_status", "redis_password").values()) == {"L7RSP"}, site.log)
    refuses(site.client(NEVER).ping, redis.ConnectionError)


def no_quorum(site):
    """The last node is not ready, but tells clients why."""
    site.start()
    site.await_states()
    site.nodes["n1"].kill()
    site.nodes["n2"].kill()
    site.await_states(n1="DOWN", n2="DOWN", n3="NOLB")
    refuses(lambda: site.client(NEVER).get("key"), redis.BusyLoadingError)


def sentinels(site):
    """Without a balancer, a client finds the keys through the Sentinels that `init` prints."""
    site.start()
    printed = re.findall(r"(n\d)\.invalid:(\d+)", site.advice)
    addresses = [(site.host, port(int(usual), name)) for name, usual in printed]
    assert len(addresses) == 3, site.advice
    tls = {"ssl": True, "ssl_ca_certs": site.authority, "socket_timeout": 5}
    options = tls | {"password": site.password}
    finder = redis.Sentinel(addresses, sentinel_kwargs=options | {"retry": NEVER}, **options)
    client = finder.master_for("mymaster", retry=PATIENT, decode_responses=True)
    site.await_states()
    refuses(redis.Redis(*addresses[0], retry=NEVER, **tls).sentinel_masters, redis.AuthenticationError)
    for name in NODES:
        site.await_states()
        client.set("last", name)
        site.nodes[name].kill()
        site.nodes[name].wait()
        assert client.get("last") == name
        site.await_states(**{name: "DOWN"})
        site.start_node(name)


def refuses(command, error):
    try:
        command()
    except error:
        return
    raise AssertionError(f"expected {error.__name__}")


TESTS = [kills, freeze, drain, full_nodes, idleness, no_password, no_quorum, sentinels]
main({test.__name__: (test, Site) for test in TESTS})
