"""A private Podman with the images of scripts/build-test-images, and Docker Compose as its client."""

import asyncio
import json
import os
import resource
import shutil
import subprocess
from functools import partial
from pathlib import Path

from ..harness.checkout import DEPLOY
from ..harness.processes import spawn
from ..harness.tokens import reader_token
from ..harness.waiting import until_async

until = partial(until_async, seconds=120, pause=0.5)


async def run(*command, check=True):
    process = await asyncio.create_subprocess_exec(*map(str, command), stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    output, errors = (stream.decode().strip() for stream in await process.communicate())
    assert not check or process.returncode == 0, f"{command}: {output}\n{errors}"
    return subprocess.CompletedProcess(command, process.returncode, output, errors)


class Engine:
    def __init__(self, store, folder):
        self.store, self.folder = store, folder
        self.image = (store / "ready").read_text().strip()
        self.socket = folder / "podman.sock"

    async def start(self):
        assert os.getpid() == 1, "run this in unshare --net --pid --fork --mount-proc"
        await run("ip", "link", "set", "lo", "up")
        (self.folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        await run("mount", "--bind", self.folder / "resolv.conf", "/etc/resolv.conf")
        await run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
        await run("mount", "-t", "tmpfs", "tmpfs", "/run")
        files = min(65536, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        (self.folder / "containers.conf").write_text(f"""
            [containers]
            default_ulimits = ["nofile={files}:{files}", "nproc=4096:4096"]
            log_driver = "k8s-file"
            [engine]
            runtime = "runc"
            cgroup_manager = "cgroupfs"
            events_logger = "file"
            compat_api_enforce_docker_hub = false
            [network]
            network_backend = "netavark"
            network_config_dir = "{self.folder}/networks"
            """)
        (self.folder / "storage.conf").write_text(f"""
            [storage]
            driver = "overlay"
            runroot = "/run/containers"
            graphroot = "{self.folder}/containers"
            options.additionalimagestores = ["{self.store}/images"]""")
        (self.folder / "config.json").write_text("{}")
        os.environ.update(
            PATH=f"{self.store}/podman/usr/bin:{self.store}/tools/bin:{os.environ['PATH']}",
            CONTAINERS_CONF=f"{self.folder}/containers.conf",
            CONTAINERS_STORAGE_CONF=f"{self.folder}/storage.conf",
            DOCKER_CONFIG=str(self.folder),
            DOCKER_HOST=f"unix://{self.socket}",
        )
        serve = ["podman", "system", "service", "--time=0", f"unix://{self.socket}"]
        self.service = spawn(serve, stderr=subprocess.DEVNULL)
        await until(lambda: asyncio.to_thread(self.socket.exists), "Podman listens")

    async def print_logs(self):
        for name in (await run("podman", "ps", "--all", "--format={{.Names}}")).stdout.split():
            print(f"== {name}", *(await Container(name).log()).splitlines()[-8:], sep="\n")

    async def stop(self):
        await run("podman", "rm", "--all", "--force", "--time=0", check=False)
        self.service.kill()
        await run("umount", "--lazy", self.folder / "containers/overlay", "/etc/resolv.conf", check=False)


class Container:
    def __init__(self, name):
        self.name = name

    @classmethod
    async def start(cls, name, *arguments):
        await run("podman", "run", "--detach", "--pull=never", "--name", name, *arguments)
        return cls(name)

    async def podman(self, *command):
        return (await run("podman", *command, self.name)).stdout

    async def execute(self, *command, check=True):
        return await run("podman", "exec", self.name, *command, check=check)

    async def address(self):
        return await self.podman("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}")

    async def log(self):
        result = await run("podman", "logs", self.name)
        return result.stdout + result.stderr

    async def until_logged(self, text):
        async def is_logged():
            return text in await self.log()

        await until(is_logged, f"{self.name} logs {text}")

    async def is_healthy(self):
        """Runs the image's health check. Without systemd, Podman does not schedule it."""
        return (await run("podman", "healthcheck", "run", self.name, check=False)).returncode == 0


class Stack:
    """A Compose file with stand-ins for third-party images, and without Grafana, which Debian does not have."""

    async def prepare(self, engine, file, node_overrides=None):
        folder = shutil.copytree(DEPLOY, engine.folder / "deploy", ignore=shutil.ignore_patterns(".env")) / "compose"
        await run(folder / "secrets.sh")
        self.secrets = dict(line.split("=") for line in (folder / ".env").read_text().split())
        self.command = ["docker-compose", "--progress=quiet", "--file", folder / file]
        model = json.loads(await self.compose("config", "--format=json"))
        self.name = model["name"]
        overrides = {}
        for name, service in model["services"].items():
            assert all(Path(v["source"]).exists() for v in service.get("volumes", []) if v["type"] == "bind"), name
            if name.startswith("instance"):
                overrides[name] = node_overrides or {}
            elif name == "grafana":
                overrides[name] = {"profiles": ["unavailable"]}
            else:
                overrides[name] = {"image": "stand-in"} | ({"entrypoint": [name]} if name == "prometheus" else {})
        (folder / "overrides.json").write_text(json.dumps({"services": overrides}))
        self.command += ["--file", folder / "overrides.json"]
        self.nodes = [self[f"instance{number}"] for number in (1, 2, 3)]
        return self

    def __getitem__(self, service):
        return Container(f"{self.name}-{service}-1")

    async def compose(self, *arguments):
        return (await run(*self.command, *arguments)).stdout

    async def up(self, *arguments):
        await self.compose("up", "--detach", "--pull=never", *arguments)
        for node in self.nodes:
            await until(node.is_healthy, f"{node.name} is healthy")

    def token(self):
        return reader_token("ana", self.secrets["TOKEN_SECRET"])
