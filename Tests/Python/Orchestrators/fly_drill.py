"""Runs the entry point, environment and checks of fly.toml on machines with IPv6 names like Fly's.

Usage: unshare --net --pid --mount-proc --kill-child python run.py Orchestrators/fly_drill.py VENCEJO
"""

import resource
import secrets
import signal
import tomllib

from ..harness.checkout import ROOT
from .sandbox import SMALL, Container, main, records, request, step, until, volume
from .traffic import Traffic

FLY = tomllib.loads((ROOT / "deploy/fly/fly.toml").read_text())
NAMES = ["CLUSTER_SECRET", "ADMIN_PASSWORD", "AUTH_TOKEN_SECRET", "AUTH_API_KEY", "RESP_PASSWORD"]
SECRETS = {f"VENCEJO_{name}": secrets.token_hex(32) for name in NAMES}
machines = {}


def start(name, disk):
    machine = Container(name)
    platform = {"FLY_APP_NAME": FLY["app"], "FLY_MACHINE_ID": name, "FLY_REGION": FLY["primary_region"]}
    mounts = {FLY["mounts"][0]["destination"]: volume(disk)}
    machine.start(FLY["experimental"]["entrypoint"], FLY["env"] | SECRETS | SMALL | platform, mounts)
    machines[disk] = machine
    records[f"{name}.vm.{FLY['app']}.internal"] = [machine.ipv6]
    records[f"{FLY['app']}.internal"] = [each.ipv6 for each in machines.values()]
    until(lambda: passes(machine, FLY["checks"]["live"]), name)


def passes(machine, check):
    port = check.get("port", FLY["http_service"]["internal_port"])
    return 200 <= request(machine.ipv4, port, check.get("method", "GET"), check["path"])[0] < 300


def routable():
    return [each.ipv4 for each in list(machines.values()) if passes(each, FLY["http_service"]["checks"][0])]


def settle():
    until(lambda: all(passes(each, check) for each in machines.values() for check in FLY["checks"].values()), "checks")


def console(command):
    result = machines["b"].run("vencejo", *command.split())
    assert result.returncode == 0, result.stdout
    return result.stdout


def drill():
    step("three machines form a cluster")
    resource.setrlimit(resource.RLIMIT_NOFILE, (10240, 10240))
    for name in "abc":
        start(name, name)
    assert not any(passes(each, FLY["checks"]["ready"]) for each in machines.values())
    assert "is ready" in console("bootstrap --nodes 3 --timeout 2m")
    settle()
    thresholds = FLY["http_service"]["concurrency"]
    assert thresholds["soft_limit"] < thresholds["hard_limit"] < int(FLY["env"]["VENCEJO_LIMITS_MAX_CONNECTIONS"])
    until(lambda: machines["b"].run("vencejo", "status").returncode == 0, "all replicas")
    assert "open files" not in console("status --advice"), "a node would be full before its limit"
    traffic = Traffic(routable, SECRETS)
    step("a fourth joins, becomes a spare, and joins again")
    for _ in range(2):
        start("d", "d")
        settle()
        console("leave d")
        assert machines.pop("d").process.wait(240) == 0
    step("each machine is replaced by a new one with the same volume")
    for name in "abc":
        assert machines[name].stop(signal.Signals[FLY["kill_signal"]]) == 0
        start(name + "2", name)
        settle()
    traffic.finish()
    print(console("status"))


main(drill)
