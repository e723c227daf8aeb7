"""Runs the chat in three stages, kills a server in each, and prints what the clients missed."""

import argparse
import asyncio
import json
import logging
import signal
import sys
import time
from collections.abc import Callable, Coroutine
from dataclasses import asdict, astuple, dataclass

from aiohttp import ClientSession, ClientTimeout, TCPConnector

from clients import Listener, listen_to_room, listen_to_worker, say
from servers import WORKER_PORTS, Server, Servers, SetupError, require_programs

ROOMS, MESSAGES_PER_SECOND = 12, 100
# Seconds after the first message.
KILL_AT, RESTART_AT, END_AT = 1, 3, 4


@dataclass
class Stage:
    name: str
    start: Callable[[Servers], Server]
    app: str
    listen: Callable[[ClientSession, Listener], Coroutine[None, None, None]]


STAGES = [
    Stage("1. Redis", Servers.start_redis, "redis_app", listen_to_worker),
    Stage("2. Vencejo's Redis port", Servers.start_vencejo, "redis_app", listen_to_worker),
    Stage("3. Vencejo's rooms", Servers.start_vencejo, "rooms_app", listen_to_room),
]


@dataclass
class Message:
    text: str
    listener: Listener
    due: float
    is_accepted: bool = False

    @property
    def arrivals(self) -> list[float]:
        return self.listener.arrivals[self.text]


@dataclass
class Result:
    stage: str
    sent: int
    failed: int
    missed: int
    repeated: int
    reconnects: int
    slowest_ms: int


def tally(stage: str, messages: list[Message], listeners: list[Listener]) -> Result:
    delays = [message.arrivals[0] - message.due for message in messages if message.arrivals]
    return Result(
        stage,
        sent=len(messages),
        failed=sum(not message.is_accepted for message in messages),
        missed=sum(message.is_accepted and not message.arrivals for message in messages),
        repeated=sum(len(message.arrivals) > 1 for message in messages),
        reconnects=sum(listener.connections - 1 for listener in listeners),
        slowest_ms=round(1000 * max(delays, default=0)),
    )


async def roll_call(http: ClientSession, listeners: list[Listener], text: str) -> None:
    """Repeats a text until everyone has it. Rooms keep their order, so no earlier message is then still on its way."""
    deadline = time.monotonic() + 60
    while absent := [listener for listener in listeners if not listener.arrivals[text]]:
        if time.monotonic() > deadline:
            raise SetupError(f"{len(absent)} clients have received nothing for a minute")
        await asyncio.gather(*(say(http, each.worker, each.room, each.user, text) for each in absent))
        await asyncio.sleep(0.1)


async def chat(http: ClientSession, listeners: list[Listener]) -> list[Message]:
    """Sends on schedule, however long earlier messages take. Each goes to another worker than its listener's."""

    async def send(number: int) -> Message:
        listener, author = listeners[number % ROOMS], listeners[(number + 1) % ROOMS]
        message = Message(str(number), listener, due=start + number / MESSAGES_PER_SECOND)
        await asyncio.sleep(message.due - time.monotonic())
        message.is_accepted = await say(http, author.worker, listener.room, author.user, message.text)
        return message

    start = time.monotonic()
    return await asyncio.gather(*map(send, range(END_AT * MESSAGES_PER_SECOND)))


async def crash(server: Server) -> None:
    await asyncio.sleep(KILL_AT)
    print(f"  kill -9 {server.command[0]}, and start it again after {RESTART_AT - KILL_AT} s", file=sys.stderr)
    server.kill()
    await asyncio.sleep(RESTART_AT - KILL_AT)
    server.start()


async def measure(stage: Stage, victim: Server) -> Result:
    listeners = [Listener(user, f"room{user}", WORKER_PORTS[user % len(WORKER_PORTS)]) for user in range(ROOMS)]
    http = ClientSession(connector=TCPConnector(limit=0, keepalive_timeout=2), timeout=ClientTimeout(30))
    async with http, asyncio.TaskGroup() as group:
        listening = [group.create_task(stage.listen(http, listener)) for listener in listeners]
        await roll_call(http, listeners, "hello")
        messages, _ = await asyncio.gather(chat(http, listeners), crash(victim))
        await roll_call(http, listeners, "goodbye")
        for task in listening:
            task.cancel()
    return tally(stage.name, messages, listeners)


def run(stage: Stage) -> Result:
    print(stage.name, file=sys.stderr)
    with Servers() as servers:
        victim = stage.start(servers)
        servers.start_workers(stage.app, WORKER_PORTS)
        return asyncio.run(measure(stage, victim))


def print_table(results: list[Result]) -> None:
    row = "{:<24}{:>6}{:>8}{:>8}{:>10}{:>12}{:>14}"
    print("\n" + row.format("Stage", "Sent", "Failed", "Missed", "Repeated", "Reconnects", "Slowest (ms)"))
    for result in results:
        print(row.format(*astuple(result)))
    print("\nFailed: the sender got an error. Missed: the sender got none, but the message never arrived.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--json", action="store_true", help="print the results as JSON")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # The SDK logs each broken connection.
    logging.getLogger("centrifuge").setLevel(logging.CRITICAL)
    try:
        require_programs()
        results = [run(stage) for stage in STAGES]
    except* SetupError as errors:
        sys.exit(str(errors.exceptions[0]))
    except* KeyboardInterrupt:
        sys.exit(130)
    if options.json:
        print(json.dumps([asdict(result) for result in results]))
    else:
        print_table(results)


if __name__ == "__main__":
    main()
