"""Drills for a primary cluster and its standby. Usage: regions.py VENCEJO [DRILL ...]"""

import json
import os
import re
import secrets
import signal
import subprocess
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection

import redis

from ..harness.checkout import ROOT
from ..harness.cluster import PROGRAM, SkippedError, main
from ..harness.processes import running
from ..harness.region import SECRET, Region, until


def refuses_writes(standby, primary):
    replies = [standby.api("publish", room, data=1) for room in ("orders", "live")]
    replies += [standby.api("map_publish", "table", key="k", data=1), standby.api("history_remove", "orders")]
    replies.append(standby.command(publish={"channel": "orders", "data": 1}))
    replies.append(standby.command(subscribe={"channel": "orders", "ack": {"cursor": "billing"}}))
    replies.append(standby.http(8000, "/streams/new", [1], "PUT"))
    pipeline = standby.redis().pipeline(transaction=False).set("k", 1).publish("live", 1).publish("orders", 1)
    errors = pipeline.execute(raise_on_error=False)
    assert all(isinstance(error, redis.ReadOnlyError) for error in errors), errors
    for reply in replies + errors:
        assert primary.address in str(reply), reply
    with standby.socket("/ws?user=ann&room=orders") as plain:
        plain.send(json.dumps({"room": "orders", "user": "ann", "content": "refused"}))
        until(lambda: primary.address in plain.recv(1))


def switch_over(east, standby_size=1):
    west = east.add_standby(standby_size)
    hooks = {region: region.receive_webhooks() for region in (east, west)}
    east.start()
    epoch = east.publish("orders", "first")["epoch"]
    east.publish("later", "due", publish_at_ms=int(time.time() + 3600) * 1000)
    assert "result" in east.api("map_publish", "table", key="seat", data="taken")
    east.redis().set("visits", 41)
    east.redis().execute_command("ACL SETUSER ann on >password ~* +@all")
    west.start()
    east.publish("orders", "second")
    west.catch_up()
    assert west.history("orders") == (epoch, [(1, "first"), (2, "second")])
    assert "taken" in str(west.api("map_read_state", "table", limit=10))
    assert "due" in str(west.api("scheduled", "later"))
    assert until(lambda: west.redis(username="ann", password="password").get("visits")) == "41"
    assert "Region: standby, generation 1" in west.run("vencejo", "status", check=False)
    assert "region_lag_seconds{" in west.http(9000, "/metrics")[1]
    assert (east.is_primary(), west.is_primary()) == (True, False)
    refuses_writes(west, east)
    assert not west.promote("--force", "--dry-run")["promoted"] and not west.is_primary()
    assert west.http(9000, "/promote?force=no", method="POST")[0] == 400

    client = east.socket("/ws?user=bob&room=lobby")
    east.publish("orders", "third")
    until(lambda: "third" in str(hooks[east]))
    assert not hooks[west]
    assert west.promote().items() >= {"promoted": True, "generation": 2}.items()
    assert not west.promote()["promoted"]
    assert (east.is_primary(), west.is_primary()) == (False, True)
    assert west.publish("orders", "third")["offset"] == 3, "a retry is recognized in the other region"
    assert west.publish("orders", "fourth").items() >= {"offset": 4, "epoch": epoch}.items()
    assert west.redis().incr("visits") == 42
    until(lambda: "fourth" in str(hooks[west]))
    until(lambda: client.close_code)
    east.catch_up()
    assert east.history("orders") == west.history("orders") and "fourth" not in str(hooks[east])
    refuses_writes(east, west)


def lone_primary(east):
    """Its standby never starts."""
    east.add_standby()
    started = time.monotonic()
    east.start()
    until(east.is_primary, "the primary health check")
    assert time.monotonic() - started >= 5, "it first waits for news of a promotion"


def region_loss(east):
    """The runbook: a forced promotion, the return of the old primary, and the way back."""
    east.size = 3
    east.settings["admin.password"] = "an-admin-password-of-the-tests"
    west = east.add_standby()
    east.start()
    west.start()
    copied = east.publish("orders", "copied")
    west.catch_up()
    west.kill()
    lost_at = time.time() * 1000
    lost = east.publish("orders", "lost")
    east.redis().set("lost", b"\xff")
    east.kill()
    west.start()
    assert "force" in west.run("vencejo", "promote", check=False) and not west.is_primary()
    assert 0 < west.promote("--force")["mayBeMissing"]["writesAfter"] <= lost_at
    assert west.publish("orders", "new")["epoch"] != lost["epoch"]
    for position, is_intact in [(copied, True), (lost, False)]:
        reply = west.command(subscribe={"channel": "orders", "recover": True, **position})
        assert "subscribe" in reply and reply["subscribe"].get("recovered", False) == is_intact, reply

    east.start()
    east.says("fenced")
    east.run("sh", "-c", "! vencejo status")
    assert not east.is_primary() and west.address in str(until(lambda: east.api("publish", "orders", data=1)))
    assert east.history("orders")[1] == [(1, "copied"), (2, "lost")]
    east.run("vencejo", "backup", "--to", east.folder / "fenced.backup")
    assert "no particular moment" in east.run("vencejo", "backup", "check", east.folder / "fenced.backup")
    east.run("vencejo", "region", "follow")
    east.catch_up()
    east.says("/diverged")
    tail = [json.loads(line) for file in east.folder.glob("data/*/diverged/*") for line in file.read_text().split()]
    assert {message["data"] for entry in tail for message in entry.get("messages", [])} == {'"lost"'}, tail
    commands = [command["arguments"][1:] for entry in tail for command in entry.get("commands", [])]
    assert ["lost", {"base64": "/w=="}] in commands, commands
    history = west.history("orders")
    assert east.promote()["generation"] == 3
    assert east.history("orders") == history and east.redis().get("lost") is None


def refusals(east):
    west = east.add_standby()
    east.start()
    east.publish("orders", "kept")
    mistakes = [
        ("region.secret differs", {"region.secret": SECRET.upper()}),
        ("certificate", west.certificate()),
        ("expects 11111111-", {"region.peer_id": "1" * 32}),
        ("cluster.partitions is", {"cluster.partitions": 2}),
        ("both clusters are primaries", {"region.initial_role": "primary"}),
    ]
    for reason, changes in mistakes:
        west.start(changes, "/status")
        for region in (east, west):
            region.says(reason)
            region.says("not paired")
        assert east.history("orders")[1] == [(1, "kept")]
        west.kill(erase=True)

    wrong = {f"{east.host}:{port}": "is this a region_port" for port in (7946, 8000, 9000)}
    wrong |= {f"{east.host}:7951": "Connection refused", f"{west.host}:7950": "the same cluster"}
    west.start({"region.peers": list(wrong), "region.secret": SECRET.upper()}, "/status")
    until(lambda: all(re.search(f"{peer}: .*{why}", west.status()) for peer, why in wrong.items()), west.status)
    west.write()
    west.signal(signal.SIGHUP)
    west.catch_up()

    west.kill(erase=True)
    west.start(path="/status")
    west.says("expects")
    assert "no copy" in west.http(9000, "/health/ready")[1]
    east.run("vencejo", "region", "detach")
    west.catch_up()
    assert west.history("orders") == east.history("orders")


def outage(east):
    """The standby misses more than the retained log. Then the primary hangs during a switch-over."""
    west = east.add_standby()
    tokens = {"auth.token_secret": SECRET.upper()}
    east.start(tokens | {"region.retained_log": "1MiB"})
    west.start(tokens)
    token = east.run("vencejo", "token", "--user", "ann").split()[0]
    west.catch_up()
    assert west.accepts(token)
    west.signal(signal.SIGTERM)
    assert west.nodes[0].wait(60) == 0
    east.run("vencejo", "revoke", "ann")
    keys = east.redis()
    for number in range(40):
        keys.set("large", f"{number:02}" * 100_000)
    keys.save()
    west.start(tokens | {"region.switchover_timeout": "1s"})
    west.catch_up()
    assert west.redis().get("large") == keys.get("large")
    until(lambda: not west.accepts(token))

    east.signal(signal.SIGSTOP)
    assert re.search("cancelled|does not answer", west.run("vencejo", "promote", check=False))
    east.signal(signal.SIGCONT)
    west.catch_up()
    east.publish("orders", "resumed")
    assert not west.is_primary()


def sdk(east):
    """centrifuge-python recovers in the other region. Its one address moves there, as it would with anycast."""
    west = east.add_standby()
    east.start()
    west.start()
    east.publish("orders", "before")
    script = ROOT / "Tests/Server/ClusterTests/Clients/centrifuge_recover.py"
    log = east.folder / "sdk"
    command = [sys.executable, script, east.address + "/connection/websocket", "orders"]
    client = east.enter_context(running(command, log, stdin=subprocess.PIPE, stderr=None, bufsize=0))
    until(lambda: "subscribed" in log.read_text())
    east.publish("orders", "seen")
    west.catch_up()
    east.kill()
    west.promote("--force")
    west.publish("orders", "missed")
    west.kill()
    west.host = east.host
    west.start({"admin.host": east.host})
    until(lambda: "missed" in log.read_text(), log.read_text)
    client.stdin.write(b'"own"\n')
    until(lambda: '"own"' in log.read_text(), log.read_text)
    assert re.findall(r'"data": "(\w+)"', log.read_text()) == ["seen", "missed", "own"]


def earlier_release():
    """The program of the version in EARLIER_RELEASE, and its feature level."""
    version = os.environ.get("EARLIER_RELEASE", "0.6.0")
    for program in filter(None, os.environ.get("VENCEJO_PREVIOUS", "").split(":")):
        if subprocess.check_output([program, "--version"], text=True).strip() == version:
            return program, int(version.split(".")[1])
    raise SkippedError(f"VENCEJO_PREVIOUS names no binary of {version}")


def upgrade(east, is_primary_first):
    west = east.add_standby()
    first, second = (east, west) if is_primary_first else (west, east)
    earlier, level = earlier_release()
    for region in (east, west):
        region.install(earlier)
        region.start()
        until(lambda region=region: region.level() == level)
    west.catch_up()
    for region in (east, west):
        region.kill()
    first.install(PROGRAM)
    first.start()
    first.says(f"feature level stays at {level} until the other cluster answers")
    second.start()
    first.says("upgrade all its nodes")
    for number, (primary, standby) in enumerate([(west, east), (east, west)], 1):
        primary.catch_up()
        primary.promote()
        assert primary.publish("orders", f"order {number}")["offset"] == primary.redis().incr("orders") == number
        standby.catch_up()
        assert standby.history("orders") == primary.history("orders") and standby.redis().get("orders") == str(number)
    assert (east.level(), west.level()) == (level, level)

    second.kill()
    second.install(PROGRAM)
    second.start()
    until(lambda: east.level() == west.level() > level, lambda: east.status() + west.status())
    east.publish("orders", "upgraded")
    west.catch_up()
    assert west.history("orders") == east.history("orders") and "warning" not in east.status() + west.status()


def primary_first(east):
    upgrade(east, is_primary_first=True)


def standby_first(east):
    upgrade(east, is_primary_first=False)


def point_in_time(east, program=PROGRAM):
    """`program` runs the clusters and takes the backups."""
    west = east.add_standby()

    def write(primary, value):
        """Returns a whole second at which this was the value."""
        primary.publish("orders", value)
        primary.redis().set("balance", value)
        second = int(time.time() + 1.1)
        time.sleep(second + 0.1 - time.time())
        return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second)), value

    def verify(region, name, restored, refused):
        file = region.folder / f"{name}.backup"
        region.run("vencejo", "backup", "--to", file)
        for moment, value in restored + refused:
            with Region() as fresh:
                del fresh.settings["region.address"], fresh.settings["region.secret"]
                fresh.write()
                promise = fresh.run("vencejo", "backup", "check", file)
                ranges = re.findall(r"every moment from (\S+) to (\S+Z)", promise)
                said = fresh.run("vencejo", "restore", file, "--node", "n1", "--until", moment, check=False)
                is_restored = (moment, value) in restored
                assert any(start <= moment <= end for start, end in ranges) == is_restored, (name, moment, promise)
                assert ("backup check" not in said) == is_restored, (name, moment, said)
                if is_restored:
                    fresh.start()
                    assert until(lambda fresh=fresh: fresh.redis().get("balance")) == value
                    assert fresh.history("orders")[1][-1][1] == value

    for region in (east, west):
        region.install(program)
        region.settings["admin.password"] = "an-admin-password-of-the-tests"
    east.start()
    unseen = write(east, "before the standby")
    write(east, "in its first snapshot")
    west.start()
    west.catch_up()
    copied = write(east, "copied")
    write(east, "copied later")
    west.catch_up()
    west.kill()
    missed = write(east, "missed")
    write(east, "missed later")
    east.kill()
    west.start()
    verify(west, "standby", restored=[copied], refused=[unseen, missed])

    east.start()
    west.catch_up()
    verify(west, "current", restored=[copied, missed], refused=[unseen])
    west.promote()
    good = write(west, "good")
    write(west, "damaged")
    verify(west, "promoted", restored=[missed, good], refused=[unseen])
    for region in (east, west):
        east.catch_up()
        region.redis().save()
        verify(region, "saved", restored=[], refused=[good])


def earlier_backups(east):
    point_in_time(east, earlier_release()[0])


def readers(east):
    west = east.add_standby()
    for region in (east, west):
        # Near this limit, expired rooms are deleted at once.
        region.settings |= {"cluster.partitions": 1, "limits.rooms_per_partition": 16}
        region.tables += '[[namespace]]\nprefix = "short"\nretention = { time = "1s" }\n'
        region.start()
    subscriber = west.enter_context(west.redis().pubsub())
    subscriber.subscribe("inbox")
    assert subscriber.get_message(timeout=30)["type"] == "subscribe"
    plain = west.socket("/ws?user=ann&room=inbox")
    plain.recv(30)
    positions = [until(lambda n=n: east.api("publish", f"short{n}", data=1).get("result")) for n in range(14)]
    until(lambda: east.history("short0")[0] != positions[0]["epoch"])

    def receive(text):
        assert subscriber.get_message(timeout=30)["data"] == plain.recv(30) == json.dumps(text)

    position = east.publish("inbox", "first")
    receive("first")
    with closing(HTTPConnection(west.host, 8000, timeout=30)) as connection:
        connection.request("GET", "/streams/inbox?offset=-1")
        offset = connection.getresponse().headers["Stream-Next-Offset"]
    east.kill()
    west.promote("--force")
    # Nothing shows that the connection's empty rooms were not used and deleted meanwhile.
    notices = [json.loads(plain.recv(30)) for _ in range(2)]
    assert {(each["type"], each["room"]) for each in notices} == {("gap", "#ann"), ("gap", "ws_broadcast")}
    west.publish("inbox", "second")
    receive("second")
    assert west.http(8000, f"/streams/inbox?offset={offset}") == (200, '["second"]')
    page = west.api("history", "inbox", limit=10, since=position)["result"]
    assert [each["data"] for each in page["publications"]] == ["second"]
    assert west.api("history", "inbox", limit=10, since=position | {"offset": 2})["error"]["code"] == 112


def erasure(east):
    """The standby is down at first. Random text does not compress, so files can be searched as they are."""
    west = east.add_standby()
    east.start()
    west.start()
    until(lambda: east.level() >= 5 and west.level() >= 5)
    secret = secrets.token_urlsafe(48)
    pieces = [secret[start : start + 16].encode() for start in range(0, 64, 16)]

    def traces(region):
        found = []
        for path in (region.folder / "data").rglob("*"):
            with suppress(FileNotFoundError):
                if path.is_file() and any(map(path.read_bytes().__contains__, pieces)):
                    found.append(path)
        return found

    until(lambda: east.api("publish", "chat", data=secret, idempotency_key="first").get("result"))
    east.publish("chat", "kept")
    west.catch_up()
    until(lambda: traces(east) and traces(west), "the message on both disks")
    assert "error" in west.api("message_erase", "chat", offset=1)
    west.kill()
    erase = ["vencejo", "erase", "--room", "chat", "--offset", "1"]
    standby = ["--standby", f"{west.folder}/cluster.toml"]
    assert "the other region was not checked" in east.run(*erase, "--timeout", "0", check=False)
    assert "(in the other region)" in east.run(*erase, *standby, "--timeout", "0", check=False)
    west.start()
    assert "Complete" in east.run(*erase, *standby, "--timeout", "80")
    for region in (east, west):
        assert not traces(region), traces(region)
        assert region.history("chat")[1] == [(1, None), (2, "kept")]


def larger_standby(east):
    switch_over(east, standby_size=3)


if __name__ == "__main__":
    DRILLS = [switch_over, lone_primary, larger_standby, region_loss, refusals, outage, sdk, readers, point_in_time]
    DRILLS += [primary_first, standby_first, earlier_backups, erasure]
    main({drill.__name__: (drill, Region) for drill in DRILLS})
