"""Keeps Redis mode under load while its masters are resharded, replaced and killed, and checks what clients see.

Usage: sharded_backplane.py VENCEJO REDIS_SERVER resharding|round_trip|failover|independent|classes|mistakes
"""

import asyncio
import itertools
import json
import re
import signal
import sys
import tempfile
import time
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

import websockets
from redis.crc import key_slot

from .redis_lab import Nodes, RedisCluster, Server, until

VENCEJO, REDIS, SCENARIO = sys.argv[1:]
STORED = [f"room{number}" for number in range(6)]
BEST_EFFORT = [f"best:{number}" for number in range(6)]
Json = dict[str, Any]


def key(room: str) -> str:
    return f"chat_system:stream:{{room:{room}}}" if room in STORED else f"chat_system:{room}"


def slot(room: str) -> int:
    return key_slot(key(room).encode())


class Client:
    """Speaks the Centrifugo protocol, and resubscribes from its last position when it is told to."""

    def __init__(self, socket: websockets.ClientConnection) -> None:
        self.socket, self.ids = socket, itertools.count(1)
        self.waiting: dict[int, tuple[str, asyncio.Future[Json]]] = {}
        self.positions: dict[str, Json] = {}
        # (epoch, offset, data), by room.
        self.seen: dict[str, list[tuple[str, int, Any]]] = defaultdict(list)
        self.gaps: set[str] = set()
        self.tasks = [asyncio.create_task(self.read())]

    @staticmethod
    async def connect(port: int) -> "Client":
        client = Client(await websockets.connect(f"ws://127.0.0.1:{port}/connection/websocket", proxy=None))
        await client.ask("connect")
        return client

    async def ask(self, method: str, **fields: Any) -> Json:
        number, reply = next(self.ids), asyncio.get_running_loop().create_future()
        self.waiting[number] = (fields.get("channel", ""), reply)
        await self.socket.send(json.dumps({"id": number, method: fields}))
        return await asyncio.wait_for(reply, 60)

    async def subscribe(self, room: str) -> None:
        while "error" in await self.ask("subscribe", channel=room, **self.positions.get(room, {})):
            await asyncio.sleep(0.2)

    def receive(self, room: str, publication: Json) -> None:
        position = self.positions.get(room, {})
        position["offset"] = publication.get("offset", 0)
        self.seen[room].append((position.get("epoch", ""), position["offset"], publication["data"]))

    def on_subscribed(self, room: str, result: Json) -> None:
        offset = result.get("offset", 0)
        if result.get("recovered") and room in self.positions:
            offset = self.positions[room]["offset"]
        elif room in self.positions:
            self.gaps.add(room)
        self.positions[room] = {"recover": True, "epoch": result["epoch"], "offset": offset}
        for publication in result.get("publications", []):
            self.receive(room, publication)

    async def read(self) -> None:
        async for frame in self.socket:
            for message in map(json.loads, frame.splitlines()):
                push = message.get("push", {})
                if not message:
                    await self.socket.send("{}")
                elif "pub" in push:
                    self.receive(push["channel"], push["pub"])
                elif "unsubscribe" in push:
                    self.tasks.append(asyncio.create_task(self.subscribe(push["channel"])))
                elif "id" in message:
                    room, reply = self.waiting.pop(message["id"])
                    if "epoch" in message.get("subscribe", {}):
                        self.on_subscribed(room, message["subscribe"])
                    reply.set_result(message)


class Load:
    """A publisher and a subscriber for every room on each node. Stored messages are retried until acknowledged."""

    def __init__(self) -> None:
        self.clients: list[Client] = []
        self.publishers: list[asyncio.Task[None]] = []
        self.sent: Counter[tuple[str, int]] = Counter()
        self.errors: Counter[str] = Counter()
        self.longest = 0.0
        self.is_running = True

    async def start(self, nodes: Nodes) -> "Load":
        await nodes.report(0, "REDIS MASTER")
        self.clients = [await Client.connect(port) for port in nodes.gateways]
        for client, room in itertools.product(self.clients, STORED + BEST_EFFORT):
            await client.subscribe(room)
        for node, room in itertools.product(range(2), STORED + BEST_EFFORT):
            writers = [await Client.connect(port) for port in nodes.gateways]
            self.publishers.append(asyncio.create_task(self.publish(writers, room, node)))
        await self.flows("at the start")
        return self

    async def publish(self, writers: list[Client], room: str, node: int) -> None:
        while self.is_running:
            number, began = self.sent[room, node], time.monotonic()
            fields: Json = {"channel": room, "data": [node, number]}
            if room in STORED:
                fields["idempotency_key"] = f"{node}-{number}"
            # Every fifth stored message is repeated on the other node.
            for target in [node, 1 - node][: 2 if room in STORED and number % 5 == 0 else 1]:
                while error := (await writers[target].ask("publish", **fields)).get("error"):
                    self.errors[error["message"]] += 1
                    await asyncio.sleep(0.2)
            self.longest = max(self.longest, time.monotonic() - began)
            self.sent[room, node] += 1
            await asyncio.sleep(0.02)

    async def flows(self, when: str, rooms: list[str] = STORED + BEST_EFFORT) -> None:
        """Waits until new messages of each publisher have crossed to the other node."""
        goals = {(room, node): self.sent[room, node] + 10 for room in rooms for node in range(2)}

        def has_arrived(room: str, node: int) -> bool:
            recent = self.clients[1 - node].seen[room][-50:]
            return any(data[0] == node and data[1] >= goals[room, node] for _, _, data in recent)

        await until(lambda: all(itertools.starmap(has_arrived, goals)), f"messages flow {when}")

    async def history(self, room: str) -> list[Any]:
        messages: list[Any] = []
        since = {"epoch": self.clients[0].positions[room]["epoch"], "offset": 0}
        while True:
            page = (await self.clients[0].ask("history", channel=room, limit=200, since=since))["history"]
            if not page.get("publications"):
                return messages
            messages += [publication["data"] for publication in page["publications"]]
            since["offset"] = page["publications"][-1]["offset"]

    def numbers(self, messages: list[Any]) -> list[list[int]]:
        return [[number for sender, number in messages if sender == node] for node in range(2)]

    async def check_room(self, room: str, is_lossless: bool) -> None:
        everything = [list(range(self.sent[room, node])) for node in range(2)]
        last = [[node, self.sent[room, node] - 1] for node in range(2)]
        views = [client.seen[room] for client in self.clients]
        await until(lambda: all(m in [row[2] for row in view] for view in views for m in last), f"{room} drains")
        log = await self.history(room) if room in STORED else None
        assert log is None or self.numbers(log) == everything, f"{room}: stored exactly once, in order"
        named: dict[tuple[str, int], Any] = {}
        for node, client in enumerate(self.clients):
            seen = [data for _, _, data in views[node]]
            if log is None:
                own = self.numbers(seen)[node]
                assert len(own) == len(set(own)), f"{room}: a duplicate on the publisher's node"
                jumps = [[(a, b) for a, b in itertools.pairwise(run) if b != a + 1] for run in self.numbers(seen)]
                assert not is_lossless or self.numbers(seen) == everything, f"{room} on node {node} jumps: {jumps}"
                continue
            assert seen == log or (room in client.gaps and not is_lossless), f"{room}: differs without notice"
            for epoch, offset, data in views[node]:
                assert named.setdefault((epoch, offset), data) == data, f"{room}: two messages at one position"

    async def check(self, is_lossless: bool, rooms: list[str] = STORED + BEST_EFFORT) -> None:
        self.is_running = False
        await asyncio.gather(*self.publishers)
        print(f"{self.sent.total()} messages, slowest publish {self.longest:.2f} s, errors {dict(self.errors)}")
        for room in rooms:
            await self.check_room(room, is_lossless)


async def start_cluster(root: Path) -> tuple[RedisCluster, list[tuple[Server, Server]], Nodes]:
    cluster = RedisCluster(REDIS, root)
    shards = [await cluster.add_shard(16384 * index // 3, 16384 * (index + 1) // 3 - 1) for index in range(3)]
    await cluster.settle()
    # The seeds are replicas, so the nodes have to discover every master.
    return cluster, shards, Nodes(VENCEJO, root, "cluster", [replica for _, replica in shards], "wait_replicas = 1")


async def migrate(cluster: RedisCluster, room: str, target: Server, load: Load | None = None) -> None:
    """Moves a room's slot. With `load`, it stops at each stage until messages have got through."""
    number = slot(room)
    source = cluster.owner(number)
    if source is target:
        return
    target("CLUSTER", "SETSLOT", number, "IMPORTING", source("CLUSTER", "MYID"))
    source("CLUSTER", "SETSLOT", number, "MIGRATING", target("CLUSTER", "MYID"))
    if load:
        await load.flows("while only new keys go to the target")
        source("MIGRATE", "127.0.0.1", target.port, key(room), 0, 5000)
        await load.flows("while the stream is ahead of its slot")
    while keys := source("CLUSTER", "GETKEYSINSLOT", number, 50):
        await asyncio.to_thread(source, "MIGRATE", "127.0.0.1", target.port, "", 0, 5000, "KEYS", *keys)
    for server in (target, source):
        if server("ROLE")[0] == "master":
            server("CLUSTER", "SETSLOT", number, "NODE", target("CLUSTER", "MYID"))
    await until(lambda: cluster.owner(number) is target, "the move is known")


async def resharding(root: Path) -> None:
    cluster, shards, nodes = await start_cluster(root)
    added, _ = await cluster.add_shard()
    await cluster.settle()
    load = await Load().start(nodes)
    for room in (STORED[0], BEST_EFFORT[0]):
        await migrate(cluster, room, added, load)
    await nodes.report(0, added.address)
    for room in STORED + BEST_EFFORT:
        await migrate(cluster, room, added)
    await load.flows("on the new master")
    for index, room in enumerate(STORED + BEST_EFFORT):
        await migrate(cluster, room, shards[index % 3][0])
    await until(lambda: "name=vencejo" not in added("CLIENT", "LIST"), "the empty master is dropped")
    await load.flows("after the resharding")
    await load.check(is_lossless=True)
    await nodes.report(0)


async def round_trip(root: Path) -> None:
    """A room returns from a master that has lost its messages, while no node runs. Its consumer gets a gap."""
    cluster = RedisCluster(REDIS, root)
    home, _ = await cluster.add_shard(0, 16383)
    away, _ = await cluster.add_shard()
    await cluster.settle()
    moved, stayed = STORED[:2]

    async def start() -> tuple[Nodes, Client]:
        nodes = Nodes(VENCEJO, root, "cluster", [home])
        await nodes.report(0, "REDIS MASTER")
        return nodes, await Client.connect(nodes.gateways[0])

    async def recovers(client: Client, room: str) -> bool:
        result = (await client.ask("subscribe", channel=room, ack={"cursor": "c"}))["subscribe"]
        return bool(result.get("recovered"))

    def stamps() -> list[str]:
        groups = [dict(zip(row[::2], row[1::2], strict=True)) for row in home("XINFO", "GROUPS", key(stayed))]
        return [group["last-delivered-id"] for group in groups if group["name"].startswith("history:")]

    nodes, client = await start()
    for room in (moved, stayed):
        await recovers(client, room)
        position = (await client.ask("publish", channel=room, data=1))["publish"]
        await client.ask("ack", channel=room, **position)
    await until(lambda: all("consumer:c" in str(home("XINFO", "GROUPS", key(room))) for room in STORED[:2]), "cursors")
    await client.socket.close()
    nodes.kill()

    # These nodes do not use the room that stays, but see its master import a slot.
    nodes, client = await start()
    before = stamps()
    for target in (away, home):
        await migrate(cluster, STORED[2], target)
        await asyncio.sleep(2)
    await until(lambda: stamps() != before, "the unused stream gets a new stamp")
    await client.socket.close()
    nodes.kill()
    nodes, client = await start()
    assert await recovers(client, stayed)

    await migrate(cluster, moved, away)
    away("SAVE")
    assert "publish" in await client.ask("publish", channel=moved, data="lost")
    await client.socket.close()
    nodes.kill()
    cluster.servers.pop().kill()
    away.kill()
    away.start()
    await until(lambda: away("XLEN", key(moved)) == 1, "the master has read its snapshot")
    await migrate(cluster, moved, home)
    nodes, client = await start()
    assert not await recovers(client, moved)


async def failover(root: Path) -> None:
    cluster, shards, nodes = await start_cluster(root)
    load = await Load().start(nodes)
    for (master, replica), fault in zip(shards, ("kill", "freeze", "planned"), strict=True):
        assert any(cluster.owner(slot(room)) is master for room in STORED)
        if fault == "kill":
            master.kill()
            await nodes.report(1)
        elif fault == "freeze":
            master.process.send_signal(signal.SIGSTOP)
        else:
            replica("CLUSTER", "FAILOVER")
        await until(lambda replica=replica: replica("ROLE")[0] == "master", "the replica is promoted")
        await load.flows(f"without the old master ({fault})", BEST_EFFORT)
        if fault == "kill":
            master.start()
        master.process.send_signal(signal.SIGCONT)
        await cluster.settle()
        await load.flows(f"after the failover ({fault})")
        await nodes.report(0, replica.address)
    await load.check(is_lossless=False)


async def independent(root: Path) -> None:
    servers = [Server(REDIS, root, clustered=False) for _ in range(3)]
    nodes = Nodes(VENCEJO, root, "sharded", servers)
    load = await Load().start(nodes)
    homes = {server: [room for room in STORED if server("EXISTS", f"chat_system:stream:{room}")] for server in servers}
    assert sorted(itertools.chain(*homes.values())) == STORED
    victim = sorted(servers, key=lambda server: len(homes[server]))[1]
    others = [room for room in STORED if room not in homes[victim]]
    victim.kill()
    await nodes.report(1, victim.address + ": ")
    await load.flows("on the other servers", others)
    victim.start()
    await load.flows("after the restart")
    await load.check(is_lossless=True, rooms=others)
    assert all(client.gaps == set(homes[victim]) for client in load.clients)
    await nodes.report(0)
    with Nodes(VENCEJO, root, "sharded", servers[:2]):
        await nodes.report(1, "different list of servers")


async def classes(root: Path) -> None:
    """Reloads swap the classes of all rooms, whose streams and channels are mostly on different masters."""
    _, _, nodes = await start_cluster(root)
    load = await Load().start(nodes)
    swapped = {"guaranteed": "best_effort", "best_effort": "guaranteed"}
    for turn in range(2):
        nodes.file.write_text(re.sub("|".join(swapped), lambda found: swapped[found[0]], nodes.file.read_text()))
        assert (await asyncio.to_thread(nodes.command, "reload")).returncode == 0
        await load.flows(f"after reload {turn}")
    await load.check(is_lossless=False, rooms=[])
    for client, room in itertools.product(load.clients, STORED + BEST_EFFORT):
        offsets = [offset for _, offset, _ in client.seen[room] if offset]
        assert offsets and offsets == list(range(1, len(offsets) + 1)), f"{room}: {offsets}"


async def mistakes(root: Path) -> None:
    plain, empty = Server(REDIS, root, clustered=False), Server(REDIS, root, clustered=True)
    whole, _ = await RedisCluster(REDIS, root).add_shard(0, 16383)
    for topology, servers, code, status, doctor in (
        ("cluster", [plain], 1, "is not a Redis Cluster node", "is not a Redis Cluster node"),
        ("cluster", [empty], 1, "no assigned slots", "no working master"),
        ("single", [whole], 1, 'set redis.topology = "cluster"', 'Set redis.topology = "cluster"'),
        ("sharded", [plain, whole], 1, 'set redis.topology = "cluster"', 'Set redis.topology = "cluster"'),
        ("cluster", [whole], 0, "16384", "answers at its announced address"),
    ):
        nodes = Nodes(VENCEJO, root, topology, servers)
        await nodes.report(code, status)
        report = nodes.command("doctor", "--node", "n0").stdout
        assert doctor in report, report
        nodes.kill()
    whole("ACL", "SETUSER", "vencejo", "resetpass", ">other", "-cluster|info")
    nodes = Nodes(VENCEJO, root, "cluster", [whole])
    await nodes.report(1, f"{whole.address}: Redis refused: WRONGPASS")
    whole("ACL", "SETUSER", "vencejo", ">secret")
    await nodes.report(1, "ACL rule +cluster|info")


with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
    try:
        scenarios = (resharding, round_trip, failover, independent, classes, mistakes)
        asyncio.run({function.__name__: function for function in scenarios}[SCENARIO](Path(directory)))
    except Exception:
        for path in Path(directory).glob("nodes-*/n?.log"):
            print(*path.read_text().splitlines()[-25:], sep="\n")
        raise
print("good")
