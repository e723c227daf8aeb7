"""How to provoke each condition, except those in `redis_incidents.py`."""

import os
import re
import resource
import shutil
import signal
import socket
import ssl
import threading
import time
from collections import namedtuple
from pathlib import Path
from urllib.request import urlopen

from .lab import BACKEND, Client, Lab, namespace, until
from .provocations import after_steady_minutes, drop, random_names, redis

Drill = namedtuple("Drill", "provoke cause also needs_prometheus")
DRILLS = {}
WEBHOOK = f'[[webhook]]\nname = "billing"\nurl = "{BACKEND}"\nroom = "orders"\n'
ORIGIN = "https://app.example.org"
DATABASE = "postgresql://postgres@127.0.0.1:5432/postgres"
OUTBOX = f'[[postgres_outbox]]\nurl = "{DATABASE}"\n'


def drill(name, cause, also=(), needs_prometheus=False):
    """The output of the alert's command must match `cause`. Only the conditions in `also` may accompany it.

    `name` is that of the condition. Further drills of one condition add a suffix, as in `ClientsRefused-hook`.
    """
    return lambda provoke: DRILLS.setdefault(name, Drill(provoke, cause, set(also), needs_prometheus)).provoke


@drill("NodeUnreachable", r"cannot reach n3.*127\.0\.0\.1:7966")
def kill_a_node(lab):
    lab.cluster(3)
    lab.stop(3)
    lab.every(1, lab.publish)


@drill("NodeIsolated", "n1 cannot reach n2", also=["NodeUnreachable", "QuorumLost"])
@drill("QuorumLost", "not a majority", also=["NodeUnreachable", "NodeIsolated"])
def kill_the_majority(lab):
    lab.cluster(3)
    lab.stop(2)
    lab.stop(3)


@drill("LinkDegraded", "routes through a third node")
def block_a_link(lab: Lab) -> None:
    """Only one of the two other nodes connects to n2's port."""
    lab.cluster(3)
    lab.wait_for_replicas()
    drop(lab, "tcp dport 7956")


@drill("GossipBlocked", "UDP is blocked")
def block_udp(lab: Lab) -> None:
    lab.cluster(3)
    drop(lab, "meta l4proto udp")


@drill("AddressLost", r"no longer has its address 10\.0\.0\.3", also=["NodeUnreachable", "NodeIsolated", "QuorumLost"])
def remove_an_address(lab: Lab) -> None:
    lab.run("ip address add 10.0.0.3/32 dev lo")
    lab.hosts[3] = "10.0.0.3"
    lab.cluster(3, {"auth.allow_anonymous_on_public": True, "resp.password": "the password of the drills"})
    lab.run("ip address delete 10.0.0.3/32 dev lo")


@drill("NodeFailing", "n1 refuses all new clients: .* 128 file descriptors", also=["OpenFilesHigh"])
def use_up_the_descriptors(lab: Lab) -> None:
    lab.configure(1)
    lab.nodes[1] = lab.spawn("n1", ["prlimit", "--nofile=128", lab.vencejo, "serve", "--node", "n1"])
    lab.wait_for(1)
    lab.monitor()
    lab.every(0.2, lab.listeners)


@drill("NodeLeftDrained", "n3 is not ready")
def drain_a_node(lab: Lab) -> None:
    lab.cluster(3)
    lab.run("vencejo drain n3")


@drill("FailoversFrequent", "n3 is .*suspected", also=["NodeStalling", "ReplicasMissing"])
def freeze_a_node_now_and_then(lab: Lab) -> None:
    def pause() -> None:
        lab.nodes[3].send_signal(signal.SIGSTOP)
        time.sleep(7)
        lab.nodes[3].send_signal(signal.SIGCONT)

    lab.cluster(3)
    lab.wait_for_replicas()
    lab.every(0.5, lab.publish)
    lab.every(33, pause)


@drill("ClusterReplaced", ", id [0-9a-f-]{36}", needs_prometheus=True)
def lose_the_only_data_directory(lab: Lab) -> None:
    lab.cluster()
    until(lambda: lab.query("cluster_info"), "the first id")
    lab.stop(1, gently=True)
    shutil.rmtree("data/n1")
    lab.start(1)
    lab.wait_for(1)


@drill("NodeStalling", "n1 stands still", also=["SocketsUnhealthy"])
def starve_a_node(lab: Lab) -> None:
    def pause() -> None:
        lab.nodes[1].send_signal(signal.SIGSTOP)
        time.sleep(0.6)
        lab.nodes[1].send_signal(signal.SIGCONT)

    lab.cluster()
    lab.every(0.1, lab.publish)
    lab.every(0.4, pause)


@drill("TelemetryDropped", r"its output \(spans\)")
def omit_the_collector(lab: Lab) -> None:
    lab.configure(1, {"opentelemetry.enabled": True})
    lab.start(1, OTEL_EXPORTER_OTLP_ENDPOINT=BACKEND)
    lab.wait_for(1)
    lab.monitor()
    lab.every(1, lambda: lab.publish(tags={"traceparent": f"00-{'1' * 32}-{'2' * 16}-01"}))


@drill("CertificatesRejected", "certificate")
def distrust_the_certificate(lab: Lab) -> None:
    def connect() -> None:
        with socket.create_connection(("127.0.0.1", 8000)) as connection:
            context.wrap_socket(connection, server_hostname="drill")

    context = ssl.create_default_context()
    lab.cluster(1, lab.certificate(days=90))
    lab.every(1, connect)


@drill("RestartLoop", "n1 has restarted 3 times")
def kill_a_node_again_and_again(lab: Lab) -> None:
    lab.cluster()
    for _ in range(3):
        lab.stop(1)
        lab.start(1)
        lab.wait_for(1)


@drill("TargetsMissing", "n1 does not answer", needs_prometheus=True)
def run_no_node(lab: Lab) -> None:
    lab.configure(1)
    lab.monitor()


@drill("ReplicasMissing", "replicas? to go", also=["ReplicaLagging", "NodeLeftDrained"])
@drill("ReplicaLagging", "replicas on n3")
def outrun_a_replica(lab):
    """With one entry in flight, n3 takes one per sync, which is fewer than are published."""
    settings = {"raft.max_inflight_messages": 1, "raft.max_message_bytes": "4KiB", "limits.max_size": "3KiB"}
    lab.cluster(3, settings, fault="sluggish disk")
    lab.wait_for_replicas()
    lab.run("vencejo drain n3")
    for _ in range(4):
        lab.every(0.1, lambda: lab.publish(size=2100))


@drill("ReplicasDiverged", "on n3 differs")
def corrupt_memory(lab):
    lab.cluster(3, {"log.scrub_interval": "1m"})
    lab.wait_for_replicas()
    # Built in two steps, so that only the stored value has this text, and no log entry does.
    value = b"left" * 16 + b"right" * 16
    connection = redis(lab, "SET victim " + "left" * 16, "APPEND victim " + "right" * 16)
    process = Path(f"/proc/{lab.nodes[3].pid}")

    def corrupt():
        found = False
        with open(process / "mem", "r+b", buffering=0) as memory:
            for bounds in re.findall(r"^(\w+)-(\w+) rw-p", (process / "maps").read_text(), re.M):
                start, end = (int(bound, 16) for bound in bounds)
                for match in re.finditer(value, os.pread(memory.fileno(), min(end - start, 64 << 20), start)):
                    found = os.pwrite(memory.fileno(), b"L", start + match.start())
        return found

    until(corrupt, "the value to reach n3")
    lab.every(1, lambda: redis(lab, "INCR visits", connection=connection))


@drill("WritesReplaced", "on n3 differs", also=["ReplicasDiverged", "NodeUnreachable", "QuorumLost"])
def restore_a_disk_unnoticed(lab):
    """Only n3 knows that n2 once had more, and is down when n2 starts on an older disk."""
    lab.cluster(3)
    lab.wait_for_replicas()
    lab.stop(1)
    lab.nodes[2].send_signal(signal.SIGSTOP)
    lab.run("cp -a data/n2 image")
    lab.nodes[2].send_signal(signal.SIGCONT)
    until(lambda: "result" in lab.publish(node=3), "a write without n1")
    # n3 saves what it knows of n2 once a second.
    time.sleep(3)
    for node in (2, 3):
        lab.stop(node)
    # A snapshot of the disk would bring these two files back unchanged.
    for name in ("LOCK", "SEAL"):
        os.replace(f"data/n2/{name}", f"image/{name}")
    shutil.rmtree("data/n2")
    os.rename("image", "data/n2")
    for node in (1, 2):
        lab.start(node)
    until(lambda: "result" in lab.publish(), "a write without n3")
    lab.start(3)
    lab.nodes[2].wait(120)
    lab.start(2)


@drill("SplitBrain", "2 different clusters")
def found_two_clusters(lab):
    lab.configure(2)
    for node in (1, 2):
        lab.start(node, VENCEJO_CLUSTER_MODE="standalone")
        lab.wait_for(node)
        lab.publish(node=node)
        lab.stop(node)
    # A starting node that reached the other one would refuse to run.
    for node in (1, 2):
        lab.start(node)
        lab.wait_for(node)
        lab.nodes[1].send_signal(signal.SIGSTOP if node == 1 else signal.SIGCONT)
    lab.monitor()


@drill("StandbyLagging", "7960: Connection refused")
def kill_the_standby(lab):
    lab.cluster_with_standby().kill()


@drill("NoRegionWritable", "has not been heard", also=["StandbyLagging"])
def kill_the_new_primary(lab: Lab) -> None:
    other = lab.cluster_with_standby()
    lab.run("vencejo promote --config standby.toml")
    other.kill()


@drill("RegionFenced", "promoted by force")
def promote_by_force(lab):
    lab.cluster_with_standby()
    lab.run("vencejo promote --force --config standby.toml")


@drill("ClockSkewed", "n3: its clock is .* ahead")
def advance_a_clock(lab):
    lab.cluster(3, fault="fast clock")


@drill("SecretsDiffer", "n3 differs from most nodes in auth.api_key")
def keep_an_old_key(lab: Lab) -> None:
    lab.cluster(3)
    lab.stop(3, gently=True)
    lab.start(3, VENCEJO_AUTH_API_KEY="the key of last year's drills")
    lab.wait_for(3)


@drill("SettingsDiffer", "n3: .* differs from the files of most nodes in limits.history_page")
def keep_an_old_limit(lab: Lab) -> None:
    lab.cluster(3)
    lab.stop(3, gently=True)
    lab.start(3, VENCEJO_LIMITS_HISTORY_PAGE="7")
    lab.wait_for(3)


@drill("ReloadFailed", r"n1 cannot reload its certificates for clients: .*key\.pem")
def renew_a_key_badly(lab: Lab) -> None:
    lab.cluster(1, lab.certificate(days=90))
    Path("key.pem").write_text("")


@drill("BackupFailed", "a backup failed: the command")
def fail_an_upload(lab):
    lab.cluster()
    lab.run("vencejo backup --to-command false", check=False)


@drill("BackupOverdue", "a backup of .* succeeded")
def stop_taking_backups(lab):
    lab.cluster(1, {"slo.backup_age": "5s"})
    lab.run("vencejo backup --to-command 'cat > backup'")


@drill("CertificateExpiring", "certificate of n1")
def use_an_expiring_certificate(lab):
    lab.cluster(1, lab.certificate(days=2))


@drill("RecordsNearLimit", "of its limit of 1 MiB for Redis users")
def create_large_users(lab: Lab) -> None:
    lab.cluster()
    connection = None
    for number in range(88):
        patterns = " ".join(f"~{name:x<99}" for name in random_names(100))
        connection = redis(lab, f"ACL SETUSER user{number} {patterns}", connection=connection)


@drill("DiskSlow", "Disk syncs on n3")
def delay_syncs(lab):
    lab.cluster(3, fault="slow disk")
    lab.every(1, lab.publish)


@drill("DiskFilling", r"ROOM.*\narchive ")
def fill_a_room(lab):
    lab.run("mount --mkdir -t tmpfs -o size=1g disk data")
    lab.cluster()
    lab.run(f"mount -o remount,size={shutil.disk_usage('data').used + (513 << 20)} data")
    lab.every(1, lab.publish)
    for _ in range(150):
        lab.publish("archive", size=60_000)


@drill("DiskFull", "no disk space")
def shrink_the_disk(lab):
    lab.run("mount --mkdir -t tmpfs -o size=1g disk data")
    lab.cluster()
    lab.run("mount -o remount,size=200m data")


@drill("InodesLow", r"n1 has \d+ inodes left")
def use_a_disk_with_few_inodes(lab: Lab) -> None:
    lab.run("mount --mkdir -t tmpfs -o size=1g,nr_inodes=200 disk data")
    lab.cluster()


@drill("FlushFailing", "n1 cannot flush .*groups")
def move_the_segments_away(lab: Lab) -> None:
    lab.cluster()
    Path("data/n1/groups").rename("groups")
    for _ in range(250):
        lab.publish(size=60_000)


@drill("MemoryGrowing", r"ROOM.*\nreminders ")
def schedule_many_messages(lab):
    lab.cluster()
    # The node needs a sample from before the growth.
    until(lambda: lab.query("process_uptime_seconds > 15"), "a baseline")
    lab.publish()
    for _ in range(900):
        lab.publish("reminders", size=60_000, delay_ms=86_400_000)


@drill("MemoryHigh", "MiB are free")
def shrink_the_memory(lab):
    lab.cluster()
    resident = int(lab.query("process_resident_memory_bytes")[0]["value"][1]) // 1024
    # With a margin, because resident memory shrinks after startup.
    Path("meminfo").write_text(f"MemTotal: {resident // 2} kB\nMemAvailable: 1024 kB\n")
    lab.run("mount --bind meminfo /proc/meminfo")


@drill("OpenFilesHigh", "this process may have")
def lower_the_file_limit(lab):
    lab.cluster()
    lab.listeners(100)
    pid = lab.nodes[1].pid
    resource.prlimit(pid, resource.RLIMIT_NOFILE, [len(os.listdir(f"/proc/{pid}/fd")) + 15] * 2)


@drill("ShardSaturated", r"ROOM.*\nticker ")
def make_sends_expensive(lab):
    lab.cluster(1, {"slo.message_p95": "5s"}, fault="slow sends")
    (client,) = lab.listeners(room="ticker")
    lab.every(0.05, lambda: client.send(room="ticker", user="ann", content="FAULT"))


@drill("ScaleOutOverdue", r"n1 +ready +\d+ +\d+ +45 ")
def fill_a_node(lab):
    lab.cluster(1, {"limits.max_connections": 50})
    lab.listeners(45)


@drill("ConnectionsUneven", r"n1 +ready +\d+ +\d+ +30 ")
def prefer_one_node(lab):
    lab.cluster(2, {"limits.max_connections": 50})
    lab.listeners(30)


@drill("RolesUneven", r"n1 +ready +\d+ +\d+ +60 ", needs_prometheus=True)
def send_a_role_to_one_node(lab: Lab) -> None:
    lab.cluster(2, tables='[[role]]\nname = "anonymous"\nconnections = 1000')
    lab.listeners(60)


@drill("LatencyHigh", r"ROOM.*\nlobby ")
def delay_commits(lab):
    lab.cluster(1, {"slo.message_p95": "10ms"}, fault="sluggish disk")
    lab.listeners()
    lab.every(0.2, lab.publish)


@drill("HookSlow", r"auth\.connect_url take more than", also=["HandshakesSlow"])
@drill("HandshakesSlow", "connected.*ann", also=["HookSlow"])
def authenticate_slowly(lab):
    lab.backend(delay=0.6)
    lab.cluster(1, {"auth.connect_url": BACKEND, "auth.origins": ["https://example.org"]})
    lab.every(4, lab.listeners)


@drill("BroadcastSpike", r"ROOM.*\nticker ")
def flood_a_room(lab):
    lab.cluster()
    (client,) = lab.listeners(room="ticker")
    start = time.monotonic() + 130
    lab.every(0.25, lambda: client.send(50 if time.monotonic() > start else 1, room="ticker", user="ann", content=1))


@drill("ClientErrorsHigh", "bad request.*users: ann")
def send_malformed_messages(lab: Lab) -> None:
    lab.cluster()
    (client,) = lab.listeners()
    lab.every(0.5, lambda: client.send(room=7))


@drill("PublishesDuplicated", "lobby.*duplicate")
def reuse_an_idempotency_key(lab: Lab) -> None:
    lab.cluster()
    lab.every(0.5, lambda: lab.publish(idempotency_key="order"))


@drill("RequestsRefused", "users: ann.*rooms: news")
def publish_without_permission(lab):
    lab.cluster(tables='[[namespace]]\nprefix = "news"\nanonymous_publish = false')
    (client,) = lab.listeners()
    lab.every(2, lambda: client.send(room="news", user="ann", content="never arrives"))


@drill("RequestsFailing", "n1 fails 100 % of publishes and commands: .*out of memory", also=["MemoryHigh"])
def write_without_memory(lab: Lab) -> None:
    shrink_the_memory(lab)
    connection = redis(lab, "PING")
    lab.every(0.5, lambda: redis(lab, "SET visits 1", connection=connection))


@drill("CredentialsRefused", "n1 refuses 100 % of API calls: wrong API key")
def publish_with_another_key(lab: Lab) -> None:
    lab.cluster(1, {"auth.api_key": "the key of last year's drills"})
    lab.every(0.5, lab.publish)


@drill("ClientsRefused", r"n3 refuses 100 % of new clients: auth\.origins .* differs from most nodes in auth\.origins")
def keep_an_old_origin(lab: Lab) -> None:
    lab.cluster(3, {"auth.origins": [ORIGIN]})
    lab.stop(3, gently=True)
    lab.start(3, VENCEJO_AUTH_ORIGINS="https://old.example.org")
    lab.wait_for(3)
    lab.listeners(20, Origin=ORIGIN)
    lab.every(0.5, lambda: Client(node=3, Origin=ORIGIN))


@drill("ClientsRefused-hook", r"n1 refuses 100 % of new clients: the backend at auth\.connect_url rejects them")
def reject_everybody_in_the_hook(lab: Lab) -> None:
    lab.backend(answer=b'{"disconnect":{"code":4501,"reason":"log in first"}}')
    lab.cluster(1, {"auth.connect_url": BACKEND, "auth.origins": [ORIGIN]})
    lab.every(0.5, Client)


@drill("ClientsRefused-upgrade", "n1 refuses 100 % of new clients: a proxy drops their Upgrade header")
def drop_the_upgrade_header(lab: Lab) -> None:
    lab.cluster()
    lab.every(0.5, lambda: urlopen("http://127.0.0.1:8000/connection/websocket", timeout=30))


@drill("HookFailing", "500", also=["ChurnHigh", "ReconnectStorm"])
def break_the_connect_hook(lab: Lab) -> None:
    lab.backend(status=500)
    lab.cluster(1, {"auth.connect_url": BACKEND, "auth.origins": [ORIGIN]})
    lab.every(0.5, Client)


def leave_messages_waiting(lab: Lab, count: int) -> None:
    client = Client(path="/connection/websocket")
    client.send(id=1, connect={})
    client.send(id=2, subscribe={"channel": "orders", "ack": {"cursor": "billing"}})
    until(lambda: b'"subscribe"' in client.read(), "the subscription")
    client.socket.close()
    for _ in range(count):
        lab.publish("orders")


@drill("ConsumersStalled", r"billing in orders, 3 behind")
def abandon_a_cursor(lab: Lab) -> None:
    lab.cluster(1, {"slo.consumer_idle": "5s"})
    leave_messages_waiting(lab, 3)


@drill("RecoveriesFailing", "could not get all missed messages.*rooms: orders", also=["ChurnHigh"])
def recover_beyond_the_retention(lab: Lab) -> None:
    lab.cluster(tables=namespace("orders") + "retention = { count = 10 }\n")
    epoch = [lab.publish("orders") for _ in range(100)][0]["result"]["epoch"]

    def resubscribe() -> None:
        client = Client(path="/connection/websocket")
        client.send(id=1, connect={})
        client.send(id=2, subscribe={"channel": "orders", "recover": True, "epoch": epoch, "offset": 1})
        until(lambda: b'"subscribe"' in client.read(), "the subscription")
        threading.Thread(target=client.listen, daemon=True).start()

    lab.every(4, resubscribe)


@drill("ConsumersLoseMessages", "cursor billing.*rooms: orders")
def outrun_a_consumer(lab: Lab) -> None:
    lab.cluster(tables=namespace("orders") + "retention = { count = 10 }\n")
    lab.every(20, lambda: leave_messages_waiting(lab, 100))


@drill("MessagesDropped", "dropped")
def exceed_the_write_limit(lab: Lab) -> None:
    """`limits.max_size` does not apply to Redis clients."""
    lab.cluster(1, {"limits.write_limit": "4KiB", "limits.max_size": "2KiB"})
    lab.listeners(room="ticker")
    connection = redis(lab, "PING")
    lab.every(1, lambda: redis(lab, "PUBLISH ticker " + "x" * 8000, connection=connection))


@drill("ReconnectStorm", r"reasons: .*users: flaky.*addresses: 127\.0\.0\.1")
def reconnect_in_a_loop(lab):
    lab.cluster()
    lab.listeners(10)
    lab.every(0.25, lambda: Client("flaky").socket.close())


@drill("ChurnHigh", "disconnected.*flaky")
def lose_some_clients(lab):
    lab.cluster()
    lab.listeners(100)
    lab.every(2, lambda: Client("flaky").socket.close())


def stop_reading(lab, count, timeout):
    lab.cluster(1, {"limits.slow_timeout": timeout})
    clients = [Client("sleepy") for _ in range(count)]
    lab.every(2, lambda: [client.send(type="pong") for client in clients])
    for _ in range(40):
        lab.publish(size=60_000)


@drill("SlowClients", "users: sleepy")
def lose_a_slow_client(lab):
    stop_reading(lab, 1, "5s")


@drill("SocketsUnhealthy", r"sleepy .* \d{4,} ")
def stall_all_clients(lab):
    stop_reading(lab, 12, "1h")


@drill("SendErrors", "disconnected.*unlucky")
def break_sockets(lab):
    lab.cluster(fault="failing sends")
    lab.every(4, lambda: lab.listeners(user="unlucky")[0].send(type="ping", id="FAULT"))


@drill("WebhookFailing", "billing has failed: .*503")
def break_the_receiver(lab):
    lab.backend(status=503)
    lab.cluster(tables=WEBHOOK)
    lab.publish("orders")


@drill("WebhookLagging", "billing is too slow")
def slow_the_receiver(lab: Lab) -> None:
    lab.backend(delay=2)
    lab.cluster(tables=WEBHOOK + "batch_size = 1\n")
    lab.every(0.5, lambda: lab.publish("orders", size=200))


@drill("DeadLettersGrowing", "billing.*400", also=["WebhookFailing"])
def reject_every_event(lab: Lab) -> None:
    lab.backend(status=400)
    lab.cluster(tables=WEBHOOK + "give_up_on = [400]\n")
    lab.every(5, lambda: lab.publish("orders"))


@drill("PostgresOutboxStalled", "vencejo_outbox is delayed: .*refused")
def omit_the_database(lab: Lab) -> None:
    lab.cluster(tables=OUTBOX)


def start_database(lab: Lab) -> str:
    """Creates the outbox's table, and returns the command that runs SQL."""
    tools = max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent
    as_user = f"unshare --map-user=1 --map-group=1 {tools}"  # PostgreSQL refuses to run as root.
    lab.run(f"{as_user}/initdb --no-sync --no-locale --auth=trust --username=postgres database")
    lab.spawn("postgres", f"{as_user}/postgres -D database -h 127.0.0.1 --unix_socket_directories=".split())
    psql = f"{tools}/psql -X {DATABASE}"
    until(lambda: "(1 row)" in lab.run(f"{psql} -c 'SELECT 1'", check=False), "PostgreSQL")
    Path("schema.sql").write_text(lab.run("vencejo postgres schema"))
    lab.run(f"{psql} -f schema.sql")
    return psql


@drill("PostgresOutboxShared", "vencejo_outbox has another reader")
def start_a_copy(lab: Lab) -> None:
    start_database(lab)
    lab.configure(1, tables=OUTBOX, first=2)
    Path("cluster.toml").rename("staging.toml")
    lab.site.start_node("n2", "--config", "staging.toml")
    lab.cluster(tables=OUTBOX)


@drill("PostgresOutboxRowsFailed", "outbox-failed:vencejo_outbox")
def insert_bad_rows(lab: Lab) -> None:
    psql = start_database(lab)
    lab.cluster(tables=OUTBOX)
    lab.every(5, lambda: lab.run(f"{psql} -c \"INSERT INTO vencejo_outbox (method, payload) VALUES ('no', '1')\""))


@drill("TrafficFell", "(?s)subscribers have fallen from .* to 0.*lobby_v2.*no subscribers", ["ClusterTrafficFell"])
def rename_a_room(lab: Lab) -> None:
    lab.cluster()
    lab.listeners()
    room = after_steady_minutes("lobby", "lobby_v2")
    lab.every(0.2, lambda: lab.publish(room()))


@drill("TrafficRose", "(?s)Redis KEYS commands have risen from 0.*the list jobs has 150 elements")
def scan_all_keys_in_a_loop(lab: Lab) -> None:
    lab.cluster()
    connection, commands = redis(lab, "RPUSH jobs" + " job" * 150), after_steady_minutes("PING", "PING\r\nKEYS *")
    lab.every(0.1, lambda: redis(lab, commands(), connection=connection))


@drill("ErrorsRose", "NOSCRIPT errors of Redis commands have risen from 0")
def call_a_missing_script(lab: Lab) -> None:
    lab.cluster()
    connection, commands = redis(lab, "PING"), after_steady_minutes("PING", f"PING\r\nEVALSHA {'0' * 40} 0")
    lab.every(1, lambda: redis(lab, commands(), connection=connection))


@drill("ClusterTrafficFell", r"n1 +ready +\d+ +\d+ +0 ", needs_prometheus=True)
def lose_the_clients_in_a_restart(lab: Lab) -> None:
    lab.cluster()
    lab.listeners(30)
    time.sleep(210)
    lab.stop(1, gently=True)
    lab.start(1)
    lab.wait_for(1)
