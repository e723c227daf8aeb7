"""Runs the templates of deploy/load against a node, and through a proxy that makes the node misbehave.

usage: templates.py VENCEJO TOOL    where TOOL is the path of k6 or jmeter
"""

import asyncio
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import aiohttp
from aiohttp import web

from ..harness.checkout import ROOT

sys.path.insert(0, str(ROOT / "scripts/acceptance"))
from local_node import OPEN_ROOMS, local_node  # noqa: E402

VENCEJO, TOOL = sys.argv[1:]
IS_K6 = Path(TOOL).name == "k6"
CONFIGURATION = f'namespace = [{{ {OPEN_ROOMS} }}]\nheartbeat.standard.ping_interval = "1s"'
LENIENT = {"CLIENTS": "4", "DURATION": "3"} | {f"{name}_P95_MS": "9000" for name in ("HANDSHAKE", "PING", "MESSAGE")}
SHAPES = {
    "ramp-up": "flood", "plateau": "connections", "ramp-down": "resubscribe", "spike": "flood", "soak": "resubscribe",
}
# The scenario, the fault, and what the tool must say about it.
FAULTS = [
    ("connections", "close", "closed"),
    ("connections", "no pongs", "waiting for a pong"),
    ("flood", "lose", "got offset"),
    ("flood", "repeat", "got offset"),
    ("flood", "delay", "message_latency" if IS_K6 else "exceeds MESSAGE_P95_MS"),
    ("flood", "no reminders", "reminder never" if IS_K6 else "timed out"),
    ("resubscribe", "reorder", "got offset"),
]
if IS_K6:
    FAULTS.append(("flood", "alter", "was altered"))


class Proxy:
    def __init__(self, session: aiohttp.ClientSession):
        self.session, self.fault = session, ""

    async def publish(self, request: web.Request) -> web.Response:
        if self.fault == "no reminders":
            return web.json_response({"result": {"schedule_id": "forgotten"}})
        async with self.session.post(request.path, data=await request.read()) as response:
            return web.json_response(await response.json())

    async def connect(self, request: web.Request) -> web.WebSocketResponse:
        client = web.WebSocketResponse(autoping=self.fault != "no pongs")
        await client.prepare(request)
        async with self.session.ws_connect(request.path) as node:
            replies = asyncio.create_task(self.forward(node, client))
            async for frame in client:
                if self.fault == "close":
                    await client.close(code=3001)
                elif frame.type == aiohttp.WSMsgType.TEXT:
                    await node.send_str(frame.data)
            replies.cancel()
        return client

    async def forward(self, node: aiohttp.ClientWebSocketResponse, client: web.WebSocketResponse) -> None:
        pushes = 0
        async for frame in node:
            for reply in map(json.loads, frame.data.splitlines()):
                pushes += "push" in reply
                fault = self.fault if "push" in reply and pushes == 3 else ""
                if fault == "delay":
                    await asyncio.sleep(1.5)
                if self.fault == "alter" and "push" in reply:
                    reply["push"]["pub"]["data"]["padding"] = "y"
                if self.fault == "reorder":
                    reply.get("subscribe", {}).get("publications", []).reverse()
                for _ in range({"lose": 0, "repeat": 2}.get(fault, 1)):
                    await client.send_json(reply)


def run(scenario: str, port: int, **settings: str) -> subprocess.CompletedProcess:
    settings = LENIENT | {"URLS": f"http://127.0.0.1:{port}", "SCENARIO": scenario} | settings
    folder = ROOT / "deploy/load" / Path(TOOL).name
    options = dict(cwd=folder, env=os.environ | settings, capture_output=True, text=True, timeout=180)
    if IS_K6:
        return subprocess.run([TOOL, "run", "--no-usage-report", "--address=", f"{scenario}.js"], **options)
    with tempfile.TemporaryDirectory() as out:
        files = ["-t", "vencejo.jmx", "-l", f"{out}/results.csv", "-j", f"{out}/log"]
        subprocess.run([TOOL, "-n", *files, *(f"-J{name}={value}" for name, value in settings.items())], **options)
        return subprocess.run([sys.executable, "check.py", f"{out}/results.csv"], **options)


async def main(node_port: int) -> None:
    for shape, scenario in SHAPES.items():
        result = run(scenario, node_port, SHAPE=shape)
        assert result.returncode == 0, result
        print(f"{scenario} passes as a {shape}", flush=True)
    async with aiohttp.ClientSession(f"http://127.0.0.1:{node_port}") as session:
        proxy, app = Proxy(session), web.Application()
        app.add_routes([web.post("/api/publish", proxy.publish), web.get("/connection/websocket", proxy.connect)])
        runner = web.AppRunner(app)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        port = runner.addresses[0][1]
        result = await asyncio.to_thread(run, "flood", port)
        assert result.returncode == 0, result
        for scenario, proxy.fault, complaint in FAULTS:
            result = await asyncio.to_thread(run, scenario, port, TIMEOUT_MS="4000", MESSAGE_P95_MS="900")
            assert result.returncode != 0 and complaint in result.stderr, (proxy.fault, result)
            print(f"{scenario} fails on: {proxy.fault}", flush=True)
        await runner.cleanup()
    assert run("connections", port).returncode != 0, "passed without a server"
    if IS_K6:
        assert run("connections", port, ERROR_RATIO="1").returncode != 0, "passed although no client has completed"
        with local_node(VENCEJO, CONFIGURATION) as stranger:
            result = run("flood", node_port, URLS=f"http://127.0.0.1:{node_port},http://127.0.0.1:{stranger.port}")
        assert result.returncode != 0 and "different clusters" in result.stderr, result


with local_node(VENCEJO, CONFIGURATION) as node:
    asyncio.run(main(node.port))
