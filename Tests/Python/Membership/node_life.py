"""What clients meet when a node joins, pauses, is restored or is fenced. Usage: node_life.py VENCEJO [SCENARIO ...]"""

import json
import os
import shutil
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from http.client import HTTPException
from threading import Event, Thread, Timer

import jwt
import redis
from websockets.exceptions import ConnectionClosed, InvalidMessage, InvalidStatus
from websockets.sync.client import connect

from ..harness.cluster import PROGRAM, SECRET, SkippedError, main, port
from ..harness.processes import halt
from ..harness.waiting import until as wait
from .changing_cluster import GATEWAY, PATIENCE, REDIS, changing_cluster

until = partial(wait, seconds=PATIENCE, ignoring=[OSError, HTTPException, redis.ConnectionError])

TOKENS = {"auth.token_secret": SECRET, "auth.default_access": "allow"}
JOBS = [f"job {number}" for number in range(5)]
# How a node answers a client. Any other answer is a text that describes it.
ADMITTED, DENIED, LATER, ABSENT = "admitted", "denied", "told to come back later", "not connected"


def token(user):
    return jwt.encode({"sub": user, "iat": int(time.time()) - 60}, SECRET)


def open_socket(cluster, index, path):
    url = f"ws://{cluster.host}:{port(GATEWAY, index)}{path}"
    return connect(url, open_timeout=PATIENCE, close_timeout=1, ping_interval=None, max_queue=None)


def keys(cluster, index=0):
    """A Redis client that repeats nothing."""
    return cluster.redis(port=port(REDIS, index), retry=redis.retry.Retry(redis.backoff.NoBackoff(), 0))


class Listener:
    """A WebSocket whose messages are collected, and whose pings are answered, until it is closed."""

    def __init__(self, cluster, index, path):
        self.socket, self.messages = cluster.enter_context(open_socket(cluster, index, path)), []
        self.reader = Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        with suppress(ConnectionClosed):
            for line in (line for frame in self.socket for line in frame.splitlines()):
                self.messages.append(json.loads(line))
                if line == "{}":
                    self.socket.send(line)


class Session(Listener):
    """A client of the Centrifugo protocol."""

    def __init__(self, cluster, index, user):
        super().__init__(cluster, index, "/connection/websocket")
        self.count = 0
        self.ask(connect={"token": token(user)})

    def ask(self, **command):
        """Repeats the command after a temporary error."""

        def succeeds():
            self.count += 1
            self.socket.send(json.dumps({"id": self.count, **command}))
            [reply] = until(lambda: [each for each in self.messages if each.get("id") == self.count], command)
            assert "error" not in reply or reply["error"].get("temporary"), (command, reply)
            return "error" not in reply

        until(succeeds, command)


@contextmanager
def repeating(attempts):
    """Runs each function again and again in a thread of its own. Yields the list of answers for each name."""
    answers, stop = {name: [] for name in attempts}, Event()

    def repeat(name):
        while not stop.is_set():
            answers[name].append(answer := attempts[name]())
            # A node may learn of its cluster a few milliseconds after it opens its ports.
            time.sleep(0.002 if answer == ABSENT else 0.02)

    with ThreadPoolExecutor(len(attempts)) as pool:
        threads = [pool.submit(repeat, name) for name in attempts]
        try:
            yield answers
        finally:
            stop.set()
            for thread in threads:
                thread.result()


# A node that does not know its cluster yet


class Visitors:
    """Two who are locked out and two who are welcome, all at the address of one node."""

    FINAL = {"revoked user": DENIED, "disabled Redis user": DENIED, "other user": ADMITTED, "Redis user": ADMITTED}

    @staticmethod
    def prepare(cluster):
        cluster.run("vencejo", "revoke", "ann")
        client = keys(cluster)
        client.set("secret", "value")
        client.execute_command("ACL SETUSER shop on >password ~* +@all")
        cluster.redis(username="shop", password="password").execute_command("ACL SETUSER default off")

    def __init__(self, cluster, index):
        self.cluster, self.index = cluster, index
        # Connections without a password that the node has neither denied nor closed.
        self.early = []
        self.attempts = {
            "revoked user": partial(knock, cluster, index, "ann"),
            "other user": partial(knock, cluster, index, "bob"),
            "disabled Redis user": partial(self.send, b"ACL WHOAMI"),
            "Redis user": partial(self.send, b"AUTH shop password"),
        }

    def send(self, command):
        try:
            link = socket.create_connection((self.cluster.host, port(REDIS, self.index)), PATIENCE)
        except ConnectionError:
            return ABSENT
        answer = self.exchange(link, command)
        if not command.startswith(b"AUTH") and answer in (ADMITTED, LATER) and len(self.early) < 20:
            self.early.append(self.cluster.enter_context(link))
        else:
            link.close()
        return answer

    @staticmethod
    def exchange(link, command):
        reply = ""
        with suppress(ConnectionError):
            link.sendall(command + b"\r\n")
            reply = link.recv(4096).decode()
        if not reply.startswith("-"):
            return ADMITTED if reply else ABSENT
        return {"-LOADING": LATER, "-NOAUTH": DENIED, "-WRONGPASS": DENIED}.get(reply.split()[0], reply)

    def await_final(self, answers):
        def latest():
            return {name: each[-1] for name, each in answers.items() if each}

        def are_final():
            self.cluster.check_running()
            return latest() == self.FINAL

        until(are_final, lambda: f"the final answers instead of {latest()}")

    def check(self, answers):
        self.cluster.await_ready(self.index)
        wrong = {name: set(each) - {ABSENT, LATER, self.FINAL[name]} for name, each in answers.items()}
        faults = [f"the {name} was {answer}" for name, each in wrong.items() for answer in each]
        if ADMITTED in [self.exchange(link, b"GET secret") for link in self.early]:
            faults.append("an early connection of the disabled Redis user still reads keys")
        assert not faults, faults


def knock(cluster, index, user):
    try:
        with open_socket(cluster, index, f"/ws?token={token(user)}"):
            return ADMITTED
    except InvalidStatus as refusal:
        status = refusal.response.status_code
        return {401: DENIED, 503: LATER}.get(status, f"refused with status {status}")
    except (ConnectionError, ConnectionClosed, InvalidMessage):
        return ABSENT


def joiner_locks_out(cluster):
    cluster.settings |= TOKENS
    cluster.start()
    Visitors.prepare(cluster)
    visitors = Visitors(cluster, 1)
    with repeating(visitors.attempts) as answers:
        cluster.join()
        visitors.await_final(answers)
    visitors.check(answers)


def new_standby_locks_out(east):
    west = east.add_standby()
    east.start(TOKENS)
    Visitors.prepare(east)
    east.signal(signal.SIGSTOP)
    visitors = Visitors(west, 0)
    with repeating(visitors.attempts) as answers:
        west.write(TOKENS)
        west.start_node(0)
        # It must answer by itself, also once it has formed its own cluster.
        until(lambda: all(set(each) - {ABSENT} for each in answers.values()), "the standby to answer everybody")
        until(lambda: west.level() >= 4, "the standby to form its cluster")
        time.sleep(1)
        alone = {name: set(each) - {ABSENT} for name, each in answers.items()}
        east.signal(signal.SIGCONT)
        visitors.await_final(answers)
    visitors.check(answers)
    assert all(each == {LATER} for each in alone.values()), f"before it had reached its primary: {alone}"


def retries_at_joiner(cluster):
    calls = {
        "publish": ("publish", {"channel": "orders", "data": "once"}),
        "schedule": ("publish", {"channel": "later", "data": "once", "delay_ms": 3_600_000}),
        "row": ("map_publish", {"channel": "table", "key": "seat", "data": "once"}),
    }

    def call(index, method, fields):
        try:
            status, body = cluster.http(port(GATEWAY, index), f"/api/{method}", fields | {"idempotency_key": "key"})
        except (ConnectionError, HTTPException):
            return ABSENT
        return {200: ADMITTED, 503: LATER}.get(status, body)

    cluster.start()
    for each in calls.values():
        until(lambda: call(0, *each) == ADMITTED, each)
    with repeating({name: partial(call, 1, *each) for name, each in calls.items()}) as answers:
        cluster.join()
        cluster.await_ready(1)
        until(lambda: all(ADMITTED in each for each in answers.values()), "the new node to accept each retry")
    faults = [f"{name}: {answer}" for name, each in answers.items() for answer in set(each) - {ABSENT, LATER, ADMITTED}]
    stored = {
        "publish": cluster.history("orders")[1],
        "schedule": until(lambda: cluster.api("scheduled", "later").get("result")),
        "row": until(lambda: cluster.api("map_read_stream", "table", limit=100).get("result"))["publications"],
    }
    faults += [f"{name} is not stored once: {each}" for name, each in stored.items() if str(each).count("once") != 1]
    assert not faults, faults


# Workers that have died


def start_workers(cluster, index):
    """Three wait for a list, and three for a stream. Returns once a quorum knows of them."""
    client = keys(cluster, index)
    until(lambda: client.exists("stream") or client.xgroup_create("stream", "workers", "0", mkstream=True))
    for number in range(3):
        for command in ["BLPOP list 0", f"XREADGROUP GROUP workers w{number} COUNT 1 BLOCK 0 STREAMS stream >"]:
            link = cluster.enter_context(socket.create_connection((cluster.host, port(REDIS, index))))
            link.sendall(command.encode() + b"\r\n")
    until(lambda: client.info("clients")["blocked_clients"] >= 6, "the workers to wait")
    # A node's commands enter the log in order.
    until(lambda: client.set("after the workers", index))


def check_jobs_stay(cluster):
    """Pushes five jobs to the list and the stream as soon as n1 takes them. A new worker must get them all."""
    client = keys(cluster)

    def push():
        transaction = client.pipeline().rpush("list", *JOBS)
        for job in JOBS:
            transaction.xadd("stream", {"job": job})
        return transaction.execute()

    until(push, "the jobs to be accepted", pause=0.002)
    cluster.await_ready(0)
    entries = [entry for _, each in client.xreadgroup("workers", "new", {"stream": ">"}) for entry in each]
    left = {"list": client.lrange("list", 0, -1), "stream": [fields["job"] for _, fields in entries]}
    assert left == {"list": JOBS, "stream": JOBS}, f"dead workers have taken jobs, and left {left}"


def workers_after_pause(cluster):
    cluster.size = 3
    cluster.start()
    cluster.await_status()
    until(lambda: keys(cluster, 2).set("before the pause", 1))
    cluster.nodes[2].send_signal(signal.SIGSTOP)
    # More than twice keys.waiter_lease.
    time.sleep(11)
    cluster.nodes[2].send_signal(signal.SIGCONT)
    cluster.await_status()
    start_workers(cluster, 2)
    halt(cluster.nodes[2])
    cluster.start_node(2)
    cluster.await_ready(2)
    cluster.await_status()
    check_jobs_stay(cluster)


def workers_right_after_crash(cluster):
    cluster.size = 3
    cluster.start()
    cluster.await_status()
    start_workers(cluster, 2)
    cluster.nodes[2].kill()
    cluster.nodes.pop(2).wait()
    # For the closed links to be noticed. The lease lasts ten times as long.
    time.sleep(0.5)
    check_jobs_stay(cluster)


def back_up_workers(cluster):
    """Leaves nothing but a backup in which workers wait."""
    cluster.settings["admin.password"] = "an-admin-password-of-the-tests"
    cluster.start()
    start_workers(cluster, 0)
    cluster.run("vencejo", "backup", "--to", "workers.backup")
    cluster.kill(erase=True)


def restore(cluster):
    cluster.run("vencejo", "restore", "workers.backup", "--node", "n1")
    cluster.start_node(0)


def workers_after_restore(cluster):
    back_up_workers(cluster)
    restore(cluster)
    cluster.await_ready(0)
    cluster.await_status()
    check_jobs_stay(cluster)


def workers_right_after_restore(cluster):
    back_up_workers(cluster)
    restore(cluster)
    check_jobs_stay(cluster)


def install_earlier(cluster):
    """The last release that restored waiting workers."""
    for program in filter(None, os.environ.get("VENCEJO_PREVIOUS", "").split(":")):
        if cluster.run(program, "--version").strip() == "0.5.0":
            return cluster.install(program)
    raise SkippedError("VENCEJO_PREVIOUS does not name version 0.5.0")


def workers_in_earlier_backup(cluster):
    install_earlier(cluster)
    back_up_workers(cluster)
    cluster.install(PROGRAM)
    restore(cluster)
    check_jobs_stay(cluster)


def workers_restored_earlier(cluster):
    install_earlier(cluster)
    back_up_workers(cluster)
    restore(cluster)
    cluster.await_ready(0)
    cluster.signal(signal.SIGTERM)
    cluster.nodes[0].wait(PATIENCE)
    cluster.install(PROGRAM)
    cluster.start()
    cluster.await_status()
    check_jobs_stay(cluster)


def workers_after_recovery(cluster):
    cluster.size = 3
    cluster.start()
    cluster.await_status()
    # Without n2, every quorum includes the survivor.
    cluster.nodes.pop(1).kill()
    for index in (2, 0):
        start_workers(cluster, index)
    cluster.kill()
    del cluster.nodes[2]
    cluster.run("vencejo", "recover", "--node", "n1", "--lost", "n2,n3", "--accept-data-loss")
    cluster.start_node(0)
    check_jobs_stay(cluster)


# Revocations that a node has missed


def revoked_while_frozen(cluster):
    # In several partitions, so that some have owners whose news can overtake the control group's.
    rooms = [f"room{number}" for number in range(5)]
    cluster.size = 3
    cluster.write(TOKENS)
    for index in range(cluster.size):
        cluster.start_node(index)
    cluster.await_status()
    session = Session(cluster, 2, "ann")
    clients = [session]
    for room in rooms:
        session.ask(subscribe={"channel": room, "recoverable": True})
        clients.append(Listener(cluster, 2, f"/ws?token={token('ann')}&room={room}"))
        until(lambda: "joined" in str(clients[-1].messages), "her to join")
        cluster.publish(room, "before")
    until(lambda: sum(str(each.messages).count("before") for each in clients) == 2 * len(rooms), "the first messages")

    cluster.nodes[2].send_signal(signal.SIGSTOP)
    output = cluster.run("vencejo", "revoke", "ann", check=False)
    for number in range(20):
        cluster.publish(rooms[number % len(rooms)], f"secret {number}")
    cluster.nodes[2].send_signal(signal.SIGCONT)

    until(lambda: not any(each.reader.is_alive() for each in clients), "her connections to be closed")
    leaked = sum(str(each.messages).count("secret") for each in clients)
    faults = [f"her two kinds of client got {leaked} of their 40 later messages"] if leaked else []
    faults += [] if "n3" in output else [f"the command does not name n3: {output}"]
    assert not faults, faults


def revoked_while_frozen_in_redis_mode(cluster):
    if not shutil.which("redis-server"):
        raise SkippedError("needs redis-server")
    cluster.launch("redis", "redis-server", "--bind", cluster.host, "--port", "6500", "--protected-mode", "no")
    cluster.settings |= {"cluster.backplane": "redis", "redis.url": f"redis://{cluster.host}:6500"}
    cluster.tables = cluster.tables.replace("keyed = true", "")
    revoked_while_frozen(cluster)


def user_changed_while_leader_frozen(cluster):
    cluster.size = 3
    cluster.start(TOKENS)
    cluster.await_status()
    leader = int(json.loads(cluster.http(9000, "/status")[1])["controlLeader"].removeprefix("n")) - 1
    admin = keys(cluster, (leader + 1) % 3)
    admin.ping()
    cluster.nodes[leader].send_signal(signal.SIGSTOP)
    assert admin.acl_setuser("ann", enabled=False)


def locked_out_while_away(cluster):
    def send(*commands):
        connection = cluster.enter_context(socket.create_connection((cluster.host, port(REDIS, 2)), PATIENCE))
        connection.sendall("".join(f"{command}\r\n" for command in commands).encode())
        return connection

    def try_to_send(*commands):
        with suppress(ConnectionError):
            return send(*commands)

    cluster.size = 3
    cluster.start(TOKENS)
    cluster.await_status()
    admin = keys(cluster)
    for user in ("frozen", "briefly", "stopped"):
        admin.execute_command("ACL", "SETUSER", user, "on", ">p", "~*", "+@all")
    answers = {}
    for user, pause in (("frozen", 3), ("briefly", 0.5)):
        cluster.nodes[2].send_signal(signal.SIGSTOP)
        thaw = Timer(pause, cluster.nodes[2].send_signal, [signal.SIGCONT])
        thaw.start()
        admin.execute_command("ACL", "SETUSER", user, "off")
        answers[user] = send(f"AUTH {user} p").recv(100)
        thaw.join()
        cluster.await_status()
    halt(cluster.nodes[2], signal.SIGTERM)
    admin.execute_command("ACL", "SETUSER", "stopped", "off")
    cluster.start_node(2)
    answers["stopped"] = until(lambda: try_to_send("AUTH stopped p"), "the node to listen").recv(100)
    assert all(answer.startswith(b"-WRONGPASS") for answer in answers.values()), answers


def revoked_at_fenced_primary(east):
    west = east.add_standby()
    for region in (east, west):
        region.settings |= TOKENS
        region.start()
    west.catch_up()
    east.kill()
    west.promote("--force")
    west.run("vencejo", "revoke", "ann")
    east.start(path="/status")
    east.says("fenced")

    output = east.run("vencejo", "revoke", "ann", check=False)
    until(lambda: knock(east, 0, "ann") == DENIED, f"her to be denied after: {output}", seconds=PATIENCE / 3)
    east.signal(signal.SIGTERM)
    east.nodes[0].wait(PATIENCE)
    with repeating({"ann": partial(knock, east, 0, "ann")}) as answers:
        east.start_node(0)
        until(lambda: {ADMITTED, DENIED} & set(answers["ann"]), "an answer after the restart")
    assert ADMITTED not in answers["ann"], "a restart has undone the revocation"


# The row of a client that has left


def configure_pointers(cluster):
    cluster.settings |= TOKENS
    cluster.tables += '[[namespace]]\nprefix = "pointers"\nkeyed = true\nclient_key = "client_id"\nkey_ttl = "1h"\n'


def set_pointer(cluster, user):
    session = Session(cluster, 0, user)
    session.ask(subscribe={"channel": "pointers"})
    session.ask(publish={"channel": "pointers", "type": 1, "key": "", "data": user})
    return session


def await_pointers(cluster, users):
    def rows():
        result = until(lambda: cluster.api("map_read_state", "pointers", limit=10).get("result"))
        return sorted(row["data"] for row in result.get("entries", []))

    until(lambda: rows() == users, lambda: f"the rows {users} instead of {rows()}", seconds=PATIENCE / 3)


def row_after_switch_over(east):
    west = east.add_standby()
    for region in (east, west):
        configure_pointers(region)
        region.start()
    ann = set_pointer(east, "ann")
    west.catch_up()
    await_pointers(west, ["ann"])
    assert west.promote()["promoted"]
    set_pointer(west, "bob")
    ann.socket.close()
    for region in (west, east):
        await_pointers(region, ["bob"])


def row_without_quorum(cluster):
    cluster.size = 3
    configure_pointers(cluster)
    cluster.start()
    cluster.await_status()
    ann = set_pointer(cluster, "ann")
    await_pointers(cluster, ["ann"])
    for index in (1, 2):
        halt(cluster.nodes[index])
    until(lambda: "error" in cluster.api("map_publish", "table", key="probe", data=1), "the loss of the quorum")
    until(lambda: "error" in cluster.api("map_read_state", "pointers", limit=10), "the room to lose its owner")
    ann.socket.close()
    # For the node to try to remove the row, and fail.
    time.sleep(2)
    for index in (1, 2):
        cluster.start_node(index)
    cluster.await_status()
    set_pointer(cluster, "bob")
    await_pointers(cluster, ["bob"])


if __name__ == "__main__":
    SCENARIOS = [joiner_locks_out, new_standby_locks_out, retries_at_joiner, workers_after_pause, workers_after_restore]
    SCENARIOS += [workers_right_after_restore, workers_in_earlier_backup, workers_restored_earlier]
    SCENARIOS += [workers_after_recovery, revoked_while_frozen, locked_out_while_away, revoked_at_fenced_primary]
    SCENARIOS += [revoked_while_frozen_in_redis_mode, user_changed_while_leader_frozen]
    SCENARIOS += [row_after_switch_over, row_without_quorum, workers_right_after_crash]
    main({scenario.__name__: (scenario, changing_cluster) for scenario in SCENARIOS})
