"""Kills the node that a crowd is connected to, and has all its clients resume at once on the two other nodes.

Usage: resume_storm.py VENCEJO CLIENTS ROOMS [MEMBERS] [--patient]

Each client is in ROOMS rooms: its own, one with everybody, and groups of MEMBERS (20). It has missed one message in
each. The nodes have the shipped settings. Like centrifuge-js, a client sends all its subscribes together with the
connect command, repeats one with a backoff after a temporary error, and reconnects if a reply takes five seconds.

The clients are bare sockets on one thread, so that the processors are left to the nodes. --patient is for a machine
that has other work: nodes and clients wait longer, and the crowd only comes when the failover is over.
"""

import heapq
import os
import random
import re
import resource
import select
import socket
import sys
import time
from collections import Counter

from ..harness.cluster import API_KEY, Cluster
from ..harness.processes import halt

UPGRADE = (
    b"GET /connection/websocket HTTP/1.1\r\nHost: storm\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)
REPLY = re.compile(rb'\{"id":(\d+),"(subscribe|error)":\{(.*)')
EPOCH = re.compile(rb'"epoch":"([^"]*)"')
MISSED = b'"missed"'
FIRST_ID = 2
IS_PATIENT = "--patient" in sys.argv
PATIENCE = 60 if IS_PATIENT else 5
LONG_TIMERS = "[liveness]\nsuspect_ms = 5000\n[raft]\nelection_ms = 5000\ncontrol_election_ms = 5000"
BUSY = "111 too many requests in flight; nothing was done"


def frame(commands):
    """A text frame with a mask of zeros, which leaves the payload as it is."""
    payload = b"\n".join(commands)
    code, width = (len(payload), 0) if len(payload) < 126 else (126, 2) if len(payload) < 65536 else (127, 8)
    return bytes([0x81, 0x80 | code]) + (len(payload).to_bytes(width, "big") if width else b"") + bytes(4) + payload


def split_frames(data):
    """Returns the payloads of the complete frames as lines, and the rest."""
    payloads, start = [], 0
    while start + 2 <= len(data):
        size, body = data[start + 1], start + 2
        if size >= 126:
            body += 2 if size == 126 else 8
            size = int.from_bytes(data[start + 2 : body], "big")
        if body + size > len(data):
            break
        payloads.append(data[body : body + size])
        start = body + size
    return b"\n".join(payloads), data[start:]


class Client:
    def __init__(self, rooms):
        self.rooms, self.socket = rooms, None

    def prepare(self, port, epochs):
        """With `epochs`, the client resumes from before each room's first message."""
        self.port, self.commands = port, []
        for row, room in enumerate(self.rooms):
            position = b',"recover":true,"epoch":"%s","offset":0' % epochs[room] if epochs else b""
            self.commands.append(b'{"id":%d,"subscribe":{"channel":"%s"%s}}' % (FIRST_ID + row, room, position))
        self.greeting = frame([b'{"id":1,"connect":{}}', *self.commands])


class Crowd:
    """Runs clients until each is in all its rooms, and has `missed` messages from each."""

    def __init__(self, host, clients, missed):
        self.host, self.missed, self.left = host, missed, len(clients)
        self.poll, self.open, self.timers = select.epoll(), {}, []
        self.errors, self.reconnects, self.epochs = Counter(), Counter(), {}
        self.slowest = 0
        for client in clients:
            self.connect(client)

    def later(self, seconds, action, client, *arguments):
        """The action is dropped if the client has another connection by then."""
        timer = (time.monotonic() + seconds, random.random(), client.socket, action, client, arguments)
        heapq.heappush(self.timers, timer)

    def connect(self, client):
        client.socket = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        client.socket.connect_ex((self.host, client.port))
        client.unsent, client.unread, client.is_upgraded, client.messages = UPGRADE, b"", False, 0
        client.wanted, client.asked, client.refusals = set(range(len(client.rooms))), {}, Counter()
        self.open[client.socket.fileno()] = client
        self.poll.register(client.socket, select.EPOLLOUT)

    def reconnect(self, client, reason):
        self.reconnects[reason] += 1
        del self.open[client.socket.fileno()]
        client.socket.close()
        client.socket = None
        self.later(random.uniform(0.5, 1), self.connect, client)

    def ask(self, client, rows, data):
        now = time.monotonic()
        client.asked.update(dict.fromkeys(rows, now))
        client.unsent += data
        self.later(PATIENCE, self.expect_replies, client, now)
        self.write(client)

    def repeat(self, client, rows):
        self.ask(client, rows, frame([client.commands[row] for row in rows]))

    def expect_replies(self, client, asked_at):
        if asked_at in client.asked.values():
            self.reconnect(client, "no reply")

    def write(self, client):
        try:
            client.unsent = client.unsent[client.socket.send(client.unsent) :]
        except BlockingIOError:
            pass
        except OSError as error:
            return self.reconnect(client, error.strerror)
        self.poll.modify(client.socket, select.EPOLLIN | (select.EPOLLOUT if client.unsent else 0))

    def read(self, client):
        try:
            data = client.socket.recv(1 << 17)
        except OSError as error:
            return self.reconnect(client, error.strerror)
        if not data:
            return self.reconnect(client, "closed")
        if client.is_upgraded:
            return self.take(client, data)
        if not data.startswith(b"HTTP/1.1 101"):
            return self.reconnect(client, data[:12].decode())
        client.is_upgraded = True
        self.ask(client, client.wanted, client.greeting)

    def take(self, client, data):
        lines, client.unread = split_frames(client.unread + data)
        client.messages += lines.count(MISSED)
        now, refused = time.monotonic(), []
        for number, kind, fields in REPLY.findall(lines):
            row = int(number) - FIRST_ID
            assert row >= 0, f"the connect command has failed: {fields}"
            self.slowest = max(self.slowest, now - client.asked.pop(row))
            if kind == b"error":
                assert b'"temporary":true' in fields, fields
                self.errors[" ".join(re.match(r'"code":(\d+),"message":"([^"]*)', fields.decode()).groups())] += 1
                refused.append(row)
                continue
            client.wanted.remove(row)
            if self.missed:
                assert b'"recovered":true' in fields, f"{client.rooms[row]} is not recovered: {fields}"
            else:
                self.epochs[client.rooms[row]] = EPOCH.search(fields)[1]
        if refused:
            attempts = min(client.refusals[row] for row in refused)
            client.refusals.update(refused)
            self.later(0.5 + random.uniform(0, min(20, 0.5 * 2**attempts)), self.repeat, client, refused)
        wanted = self.missed * len(client.rooms)
        assert client.messages <= wanted, "a message has arrived twice"
        if not client.wanted and client.messages == wanted:
            self.poll.unregister(client.socket)
            self.left -= 1

    def run(self, seconds):
        end = time.monotonic() + seconds
        while self.left and time.monotonic() < end:
            events = self.poll.poll(0.05, len(self.open) + 1)
            for descriptor, event in events:
                client = self.open[descriptor]
                self.write(client) if event == select.EPOLLOUT else self.read(client)
            while self.timers and self.timers[0][0] <= time.monotonic():
                _, _, connection, action, client, arguments = heapq.heappop(self.timers)
                if client.socket is connection:
                    action(client, *arguments)
            # Replies gather meanwhile, and take fewer system calls.
            time.sleep(0.01)
        assert not self.left, f"{self.left} clients are not in their rooms: {self.errors}, {self.reconnects}"
        return self


def rooms_of(number, clients, rooms, members):
    groups = (b"group:%d:%d" % (k, (number + 7 * k) % clients // members) for k in range(rooms - 2))
    return [b"user:%d" % number, b"everybody", *groups]


def processor_time(processes):
    ticks = 0
    for process in processes:
        with open(f"/proc/{process.pid}/stat") as file:
            ticks += sum(map(int, file.read().rpartition(")")[2].split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def fill(cluster, clients):
    """Has the clients join their rooms at the first node, and miss a message in each. Returns the rooms' epochs."""
    epochs, step = {}, max(1, 10_000 // len(clients[0].rooms))
    for client in clients:
        client.prepare(8000, None)
    for start in range(0, len(clients), step):
        epochs |= Crowd(cluster.host, clients[start : start + step], missed=0).run(60).epochs
    names = [room.decode() for room in epochs]
    for start in range(0, len(names), 500):
        reply = cluster.call_api("broadcast", channels=names[start : start + 500], data={"missed": "x" * 100})
        assert all("result" in row for row in reply["result"]["responses"]), reply
    return epochs


def await_owners(cluster, port):
    probe = Client([b"probe:%d" % number for number in range(400)])
    probe.prepare(port, None)
    Crowd(cluster.host, [probe], missed=0).run(120)


def storm(cluster, count, rooms, members=20):
    cluster.configure(LONG_TIMERS if IS_PATIENT else "")
    cluster.environment.update(VENCEJO_ADMIN_HOST=cluster.host, VENCEJO_AUTH_API_KEY=API_KEY)
    cluster.environment.update(VENCEJO_LOG_MIN_FREE_DISK="0")
    for index in range(3):
        cluster.start_node(index)
    for index in range(3):
        cluster.await_ready(index)
    clients = [Client(rooms_of(number, count, rooms, members)) for number in range(count)]
    epochs = fill(cluster, clients)
    random.Random(1).shuffle(clients)
    for number, client in enumerate(clients):
        client.prepare(8010 + 10 * (number % 2), epochs)

    survivors = [cluster.nodes[1], cluster.nodes[2]]
    logged, spent, own = len(cluster.log()), processor_time(survivors), time.process_time()
    began = time.monotonic()
    halt(cluster.nodes[0])
    for client in clients:
        client.socket.close()
    for port in (8010, 8020) if IS_PATIENT else ():
        await_owners(cluster, port)
    crowd = Crowd(cluster.host, clients, missed=1).run(180)
    print(
        f"{count} clients with {rooms} rooms each ({len(epochs)} rooms) resumed in {time.monotonic() - began:.1f} s;",
        f"slowest reply {crowd.slowest:.1f} s; processor time {processor_time(survivors) - spent:.1f} s in the nodes",
        f"and {time.process_time() - own:.1f} s in the clients; load average {os.getloadavg()[0]:.1f};",
        f"errors {dict(crowd.errors)}; reconnects {dict(crowd.reconnects)}",
    )
    suspicions = [line for line in cluster.log()[logged:].splitlines() if "suspect" in line and "n1" not in line]
    if IS_PATIENT:
        # The patience of gossip has not been raised.
        suspicions = [line for line in suspicions if "gossip" not in line]
    assert not suspicions, "a healthy node was suspected:\n" + "\n".join(suspicions)
    assert set(crowd.errors) <= {BUSY}, crowd.errors


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with Cluster() as scratch:
        storm(scratch, *(int(word) for word in sys.argv[2:] if word != "--patient"))
    print("passed")
