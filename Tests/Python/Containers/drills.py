"""Runs the image, the Compose files and the balancer samples of deploy/ in containers.

Usage: unshare --net --pid --fork --mount-proc python run.py Containers/drills.py STORE image|cluster|redis|balancers
STORE is the directory that scripts/build-test-images has prepared.
"""

import asyncio
import json
import re
import ssl
import sys
import tempfile
from pathlib import Path

from ..harness.checkout import DEPLOY
from .engine import Container, Engine, Stack, run, until
from .traffic import Client, Traffic


async def get(url, *options):
    return (await run("curl", "--silent", "--fail", "--noproxy", "*", url, *options)).stdout


async def image(engine):
    """Process 1, as an unprivileged user, with a read-only root, within limits, and without a configuration file."""
    options = ["--read-only", "--read-only-tmpfs=false", "--cap-drop=all", "--cpus=1", "--memory=256m"]
    options += ["--network=host", "--env=VENCEJO_CLUSTER_MODE=standalone", "--env=VENCEJO_RESP_PASSWORD=secret"]
    options += ["--env=VENCEJO_PORT=tcp://10.0.0.1:80", "--env=VENCEJO_SERVICE_HOST=10.0.0.1"]
    redis_cli = ["redis-cli", "-a", "secret"]

    node = await Container.start("first", *options, "--volume=data:/var/lib/vencejo", engine.image)
    await until(node.is_healthy, "the node is healthy")
    assert re.search(r"Name:\tvencejo\n.*Uid:\t10001", (await node.execute("cat", "/proc/1/status")).stdout, re.S)
    assert re.search(r"shards=1\b", await node.log())
    assert re.search(r"process_memory_limit_bytes\S* 268435456", await get("127.0.0.1:9000/metrics"))
    assert (await run(*redis_cli, "set", "kept", "yes")).stdout == "OK"
    # Twice the container's memory goes through 500 stored rooms.
    await run("redis-benchmark", *"-a secret -q -c 8 -n 16000 -r 500 publish room:__rand_int__".split(), "x" * 32768)
    await node.podman("kill", "--signal=HUP")
    await node.until_logged("were reloaded")
    await node.execute("vencejo", "drain", "n1")
    assert not await node.is_healthy()
    await node.execute("vencejo", "health", "live")
    await node.podman("stop", "--time=45")
    assert await node.podman("wait") == "0"

    node = await Container.start("second", *options, "--volume=data:/var/lib/vencejo", engine.image)
    await until(node.is_healthy, "the replacement is healthy")
    assert (await run(*redis_cli, "get", "kept")).stdout == "yes"
    await node.podman("stop", "--time=45")

    node = await Container.start("other-user", *options, "--user=123456:0", engine.image)
    await until(node.is_healthy, "an arbitrary user can run it")
    await node.podman("stop", "--time=45")

    unknown_name = ["--env=VENCEJO_NODE_HOST=late.test", "--env=VENCEJO_NODE_BIND="]
    node = await Container.start("waiting", *options, *unknown_name, engine.image)
    await node.until_logged("late.test")
    assert not await node.is_healthy()
    await node.podman("stop", "--time=45")
    assert await node.podman("wait") in ("0", "143"), "a node that waits for DNS had to be killed"


async def start_with_traffic(engine, file):
    stack = await Stack().prepare(engine, file)
    await stack.up()
    traffic = Traffic(Client("http://127.0.0.1:8000", stack.token()), "news", stack.secrets["API_KEY"])
    await traffic.verify()
    return stack, traffic


async def cluster(engine):
    """Nothing is lost when a node is replaced, another is killed, and then all containers are replaced."""
    stack, traffic = await start_with_traffic(engine, "compose.yaml")

    async def is_scraped():
        targets = json.loads(await get("127.0.0.1:9090/api/v1/targets"))["data"]["activeTargets"]
        return [target["health"] for target in targets] == ["up"] * 3

    await until(is_scraped, "Prometheus scrapes all nodes")
    assert json.loads(await get("127.0.0.1:9090/api/v1/rules"))["data"]["groups"]
    redis_cli = ["redis-cli", "-a", stack.secrets["RESP_PASSWORD"]]
    assert (await run(*redis_cli, "-p", 6380, "set", "kept", "yes")).stdout == "OK"
    await stack.nodes[0].execute("vencejo", "status")
    await stack.up("--force-recreate", "instance1")
    await traffic.verify()
    await stack.compose("kill", "instance2")
    await traffic.verify()
    assert (await run(*redis_cli, "get", "kept")).stdout == "yes", "through the balancer"
    await stack.compose("down")
    await stack.up()
    await traffic.verify()
    await traffic.stop()


async def redis(engine):
    """The Sentinels replace a killed master, and remember that when all containers are replaced."""
    stack, traffic = await start_with_traffic(engine, "redis.yaml")

    async def sentinels_are_complete():
        answers = [await run("redis-cli", "-h", f"172.29.79.2{n}", "-p", 26379, "info") for n in (1, 2, 3)]
        return all("slaves=2,sentinels=3" in answer.stdout for answer in answers)

    async def old_master_follows():
        return "master_link_status:up" in (await run("redis-cli", "info", check=False)).stdout

    await until(sentinels_are_complete, "the Sentinels know each other and the replicas")
    await stack.compose("kill", "redis-master")
    await stack["sentinel1"].until_logged("+switch-master")
    await traffic.verify()
    await stack.compose("down")
    await stack.up()
    await until(old_master_follows, "the old master is a replica")
    await traffic.verify()
    await traffic.stop()


async def make_certificate(folder):
    """One self-signed certificate serves as the site's, the nodes' and their CA."""
    folder.mkdir()
    key, certificate = folder / "privkey.pem", folder / "fullchain.pem"
    names = "subjectAltName=DNS:chat.example.org,DNS:instance1,DNS:instance2,DNS:instance3"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test".split()
    await run(*request, "-addext", names, "-keyout", key, "-out", certificate)
    key.chmod(0o644)
    (folder / "ca.pem").write_text(certificate.read_text())
    (folder / "site.pem").write_text(certificate.read_text() + key.read_text())
    context = ssl.create_default_context(cafile=certificate)
    context.check_hostname = False
    return context


def balancer_variants(folder):
    """Yields a name and Podman's arguments for each sample, and for the variants that its comments describe."""
    sample = (DEPLOY / "nginx/vencejo.conf").read_text()

    def keyed_by(variable: str) -> str:
        return sample.replace("default $remote_addr;", f"default {variable};")

    for name, text in {
        "nginx-ip": sample,
        "nginx-cookie": keyed_by("$vencejo_affinity").replace("#cookie ", ""),
        "nginx-tls": keyed_by("$request_id").replace("#tls ", "").replace("http://", "https://"),
    }.items():
        (folder / name).write_text(text)
        mount = f"--volume={folder / name}:/etc/nginx/conf.d/vencejo.conf:ro"
        yield name, [mount, "stand-in", "nginx", "-g", "daemon off; error_log stderr;"]
    haproxy = [f"--volume={DEPLOY}/haproxy:/etc/haproxy:ro", "stand-in", "haproxy", "-f", "/etc/haproxy/haproxy.cfg"]
    yield "haproxy-plain", haproxy
    yield "haproxy-ip", ["--env=AFFINITY=ip", *haproxy]
    yield "haproxy-cookie", ["--env=AFFINITY=cookie", *haproxy]
    yield "haproxy-tls", ["--env=NODE_CA=/etc/ssl/vencejo/ca.pem", *haproxy]


async def check_affinity(name, url, token, tls):
    """Clients are spread over the nodes, and with affinity each one returns to its own."""
    visits = []
    for number in range(16):
        client = Client(url, token, tls, source=f"198.18.{number if name.endswith('-ip') else 0}.1")
        async with client.http:
            visits.append({await client.node() for _ in range(3)})
    assert len(set.union(*visits)) > 1, (name, visits)
    assert all(len(nodes) == 1 for nodes in visits) == name.endswith(("-ip", "-cookie")), (name, visits)


async def balancers(engine):
    """Behind every variant, no connection attempt fails during a drain, and a kill loses no message."""
    tls = await make_certificate(engine.folder / "tls")
    volume = f"{engine.folder}/tls:/etc/ssl/vencejo:ro"
    environment = {
        "VENCEJO_TLS_CERTIFICATES": "/etc/ssl/vencejo/fullchain.pem",
        "VENCEJO_TLS_KEYS": "/etc/ssl/vencejo/privkey.pem",
    }
    stack = await Stack().prepare(engine, "compose.yaml", {"volumes": [volume], "environment": environment})
    await stack.up("instance1", "instance2", "instance3")
    await run("ip", "address", "add", "198.18.0.1/16", "dev", "lo")
    token, flows = stack.token(), []
    for name, arguments in balancer_variants(engine.folder):
        balancer = await Container.start(name, f"--network={stack.name}_default", f"--volume={volume}", *arguments)
        url = f"https://{await balancer.address()}"
        client = Client(url, token, tls, source="198.18.0.7", headers={"X-Forwarded-For": "192.0.2.1"})
        await until(client.can_connect, f"{name} answers")
        await check_affinity(name, url, token, tls)
        flows.append(Traffic(client, name, stack.secrets["API_KEY"]))

    async def verify():
        await asyncio.gather(*(flow.verify() for flow in flows))

    await verify()
    listed = (await stack.nodes[0].execute("vencejo", "clients")).stdout
    assert "198.18.0.7" in listed and "192.0.2.1" not in listed, listed
    for number, node in enumerate(stack.nodes, 1):
        drain = asyncio.create_task(node.execute("vencejo", "drain", f"n{number}"))
        while not drain.done():
            await asyncio.gather(asyncio.sleep(0.1), *(flow.client.node() for flow in flows))
        await drain
        await verify()
        await node.execute("vencejo", "undrain", f"n{number}")
        await verify()
    await stack.compose("kill", "instance1")
    await verify()
    for flow in flows:
        await flow.stop()


async def main(store, name):
    # Podman finishes cleaning up in the background.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        Path(folder).chmod(0o755)
        engine = Engine(Path(store).resolve(), Path(folder))
        await engine.start()
        try:
            await {"image": image, "cluster": cluster, "redis": redis, "balancers": balancers}[name](engine)
        except Exception:
            await engine.print_logs()
            raise
        finally:
            await engine.stop()
    print("passed")


asyncio.run(main(*sys.argv[1:]))
