"""The commands that look at their machine: doctor and prestop. They get a private /etc, /run and network.

Usage, as root: unshare --net --mount python run.py Commands/installing.py VENCEJO
"""

import json
import os
import ssl
import subprocess
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import StreamRequestHandler

from ..harness.processes import listens, spawn
from ..harness.waiting import until
from .stand_ins import SCRATCH, VENCEJO, Down, Node, Scene, closed_port, member, report, run_all, serve

for kind in "net", "mnt":
    assert os.readlink(f"/proc/self/ns/{kind}") != os.readlink(f"/proc/{os.getppid()}/ns/{kind}"), __doc__
subprocess.run(cwd=SCRATCH.name, check=True, args=["sh", "-ec", """
    ip link set lo up; for n in 1 2; do ip address add 10.0.0.$n/32 dev lo; done
    mount -t tmpfs -o size=64m,mode=755 tmpfs /var/run; chmod 755 .
    mkdir etc; cp /etc/passwd /etc/group /etc/ld.so.cache etc; mount --bind etc /etc
    echo hosts: files >/etc/nsswitch.conf; echo 127.0.1.1 alder >/etc/hosts"""])
FILES = Scene()
for name in "ours", "theirs":
    FILES.run(f"init 10.0.0.1 10.0.0.2 --to {name} --config-dir . --data-dir /var/run/data", 0)
OURS, THEIRS = FILES.directory / "ours", FILES.directory / "theirs"
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
TLS.load_cert_chain(OURS / "n1/server.crt", OURS / "n1/server.key")


def expect(output, expected):
    """Each line of `expected` is the start of a finding, which reads as `check subject: status: detail`."""
    assert output.startswith("{"), output
    findings = json.loads(output.splitlines()[0])["findings"]
    findings = ["{check} {subject}: {status}: {detail}".format(**finding) for finding in findings]
    for line in map(str.strip, expected.strip().splitlines()):
        assert any(finding.startswith(line) for finding in findings), "\n".join([*findings, f"lacks {line}"])


def test_two_doctors_check_their_secrets_and_certificates():
    def doctor(node, wait="0s", **settings):
        secrets = dict(line.split("=", 1) for line in (OURS / node / "secrets.env").read_text().splitlines())
        environment = os.environ | secrets | dict(SSL_CERT_FILE="server-ca.crt", VENCEJO_NODE=node)
        environment |= {f"VENCEJO_{key.upper()}": str(value) for key, value in settings.items()}
        command = [VENCEJO, "doctor", "--json", "--wait", wait]
        return spawn(command, cwd=OURS / node, env=environment, stdout=subprocess.PIPE, text=True)

    def check(process, expected):
        expect(process.communicate(timeout=50)[0], expected)

    check(doctor("n1", tls_certificates="../n2/server.crt", tls_keys="../n2/server.key", mesh_tls_key="lost"), """
        certificate server: failed: not valid for 10.0.0.1
        certificate mesh: unchecked
        config files: failed
        config production check: ok
        network n2 mesh: unchecked""")
    old, new = "o" * 32, "n" * 32
    second = doctor("n2", "60s", cluster_secret=new, cluster_secondary_secret=old)
    until(lambda: listens(7946, "10.0.0.2"))
    check(doctor("n1"), "network n2 handshake: failed: cluster.name or cluster.secret differs\nclock n2: unchecked")
    check(doctor("n1", cluster_secret=new, cluster_name="other"), "network n2 handshake: failed")
    foreign = dict(mesh_tls_certificate=THEIRS / "n1/mesh.crt", mesh_tls_key=THEIRS / "n1/mesh.key")
    check(doctor("n1", cluster_secret=new, **foreign), "network n2 handshake: failed\ncertificate mesh: failed")
    check(doctor("n1", "60s", cluster_secret=old, cluster_secondary_secret=new), """
        certificate server: ok: valid for 10.0.0.1; days left: 7
        port 7947/udp: ok: gossip_port is free
        disk data_dir: failed: /var/run is on tmpfs
        disk space: failed
        network n2 mesh: ok
        network n2 gossip/tcp: ok
        network n2 gossip/udp: ok: 20 of 20 packets came back
        network n2 handshake: ok: same cluster secret, certificates accepted
        clock n2: ok""")
    check(second, "network n1 handshake: ok")
    assert not os.path.exists("/var/run/data")
    until(lambda: not any(Path("/var/run").glob(".doctor*")), "the doctors to remove their files", seconds=10)


def test_the_doctor_uses_what_a_running_node_knows():
    members = [member("n1", clockSkewMilliseconds=400), member("n2", clockSkewMilliseconds=-700)]
    node = Node("n1", nodes=[*members, member("n3", "down"), member("n4")])
    seed = closed_port()
    settings = f'gossip.seeds = ["127.0.0.1:{seed}"]\nlog.min_free_disk = 0'
    cluster = Scene(node, Down("n2"), Down("n3"), settings=settings)
    cluster.write("cluster.toml", (cluster.directory / "cluster.toml").read_text().replace('"data/', '"/var/run/'))
    expect(cluster.run("doctor --json", 1), f"""
        config production check: warning
        port n1-admin/tcp: ok: admin_port is in use by this node
        port n1-gateway/tcp: unchecked: gateway_port is in use by a process that this user cannot see
        port n1-gossip/udp: warning: the running node does not listen
        disk space: warning
        network n2 mesh: failed
        network n2 handshake: ok
        clock n2: failed: 1100 ms behind this machine
        network n3 handshake: failed: the running node sees n3 as down
        network n4: unchecked: not listed
        network gossip.seeds: warning: cannot connect to 127.0.0.1:{seed}""")
    expect(cluster.run("doctor --json", 1, VENCEJO_CLUSTER_NAME="other"), """
        port node: failed: node n1 of the cluster vencejo answers
        port n1-admin/tcp: failed: admin_port is in use by py
        port n1-gateway/tcp: failed""")
    cluster.run("doctor --node n9", 64, "…there is no node n9: use --node n1|n2|n3…")


def test_the_doctor_judges_names_and_files_as_the_systemd_unit_would():
    cluster = Scene()
    cluster.directory.chmod(0o755)
    cluster.write("cluster.toml", """cluster.secret = "a-secret-of-the-tests-only"
        node = [{id = "a", host = "birch", resp_port = 0, data_dir = "/var/run/a"},
                {id = "b", host = "alder", resp_port = 0, data_dir = "b"}]""")
    cluster.write("/etc/systemd/system/vencejo@.service", f"""
        ExecStart=vencejo serve --config {cluster.directory.resolve()}/cluster.toml
        User=root\nLimitNOFILE=9000\nProtectSystem=strict""")
    cluster.write("/etc/systemd/system/vencejo@.service.d/ignored.old", "ProtectSystem=no")
    cluster.write("/etc/systemd/system/vencejo@a.service.d/files.conf", "LimitNOFILE=100:2000")
    expect(cluster.run("doctor --node a --json", 1), """
        name alder: warning: resolves to 127.0.1.1
        name birch: failed: is not this machine
        port 8000/tcp: unchecked
        disk data_dir: failed: the systemd unit may not write to /var/run
        kernel open files: warning: 2000 for the systemd unit""")
    cluster.write("/etc/systemd/system/vencejo@a.service.d/user.conf", "User=nobody")
    (cluster.directory / "cluster.toml").chmod(0o600)
    expect(cluster.run("doctor --node a --json", 1), "config files: failed\ndisk data_dir: failed: cannot write to")
    Scene(Down("a")).run("doctor --json", 1, '…for a node started from this shell…"user":"root"}')


def redis(mode, role="master", **answers):
    """Starts a Redis server that has an answer for the last word of each command, and returns its port."""
    answers = {"2": ["mode", mode, "role", role], "PING": "PONG", "MULTI": "OK", "": "QUEUED"} | answers

    def encode(value):
        if isinstance(value, list):
            return f"*{len(value)}\r\n" + "".join(map(encode, value))
        return f":{value}\r\n" if isinstance(value, int) else f"${len(value)}\r\n{value}\r\n"

    class Handler(StreamRequestHandler):
        def handle(self):
            while head := self.rfile.readline():
                word = [self.rfile.readline() for _ in range(2 * int(head[1:]))][-1].decode().strip()
                answer = answers.get(word)
                self.wfile.write(b"-WRONGPASS no\r\n" if answer is None else encode(answer).encode())

    return serve(Handler)


def test_the_doctor_compares_redis_servers_with_the_topology():
    def doctor(topology, ports, expected, login=""):
        first, *others = (f"127.0.0.1:{port}" for port in ports)
        settings = f'redis = {{url = "redis://{login}{first}", topology = "{topology}", servers = {others}}}'
        output = Scene(Down("n1"), settings=f'cluster.backplane = "redis"\n{settings}').run("doctor --json", 1)
        expect(output, expected.format(*(f"127.0.0.1:{port}" for port in ports), closed=f"127.0.0.1:{closed}"))

    def shard(*masters, state="ok"):
        info = f"cluster_state:{state}\r\ncluster_slots_ok:16384\r\n"
        return redis("cluster", INFO=info, SLOTS=[[0, 1, ["", port, str(port)]] for port in masters])

    master, closed = redis("standalone"), closed_port()
    doctor("sharded", [redis("standalone", **{"": None}), closed], "redis {0}: failed: refuses to publish")
    doctor("sharded", [master, redis("standalone", "replica"), redis("sentinel"), shard(), closed], """
        redis {0}: ok: is a master
        redis {1}: failed: is a replica
        redis {2}: failed: is a Sentinel
        redis {3}: failed: is a Redis Cluster node
        network redis.servers: failed: cannot connect to {4}""")
    doctor("cluster", [shard(master, closed, master), shard(master), shard(), shard(state="fail"), master, closed], """
        redis {0}: ok: is a node of a Redis Cluster with 2 masters
        redis master {4}: ok
        redis master {5}: failed
        redis {1}: ok
        redis {2}: failed: belongs to a different Redis Cluster
        redis {3}: failed: some hash slots have no working master
        redis {4}: failed: is not a Redis Cluster node
        network redis.servers: warning: cannot connect to {5}""")
    doctor("single", [master], "redis {0}: failed: WRONGPASS\nnetwork redis.url: ok", login=":wrong@")
    doctor("single", [closed], "redis {0}: unchecked\nnetwork redis.url: failed")
    cluster = Scene(settings=f'cluster.backplane = "redis"\nredis.url = "redis://127.0.0.1:{master}"\n'
        'node = [{id = "n1", gateway_port = 8001, admin_port = 0, data_dir = "unused"}]')
    cluster.run("doctor", 0, "CHECK …Fixes:…failed: 0, …")
    cluster.run("doctor --strict", 1)


def test_commands_verify_the_admin_port_of_another_machine():
    for host, status, printed in ("10.0.0.1", 0, "Cluster …"), ("10.0.0.2", 1, "n1 does not answer: …mismatch…"):
        cluster = Scene(Node("n1", address=(host, 0), tls=TLS), settings="""
            admin = {host = "0.0.0.0", tls = true, password = "for-commands-only"}
            tls = {certificates = ["unused"], keys = ["unused"]}""")
        cluster.run("status", status, printed, VENCEJO_NODE_HOST=host, SSL_CERT_FILE=f"{OURS}/ca/server-ca.crt")


def test_a_pod_leaves_only_while_the_api_server_says_that_it_is_surplus():
    class API(BaseHTTPRequestHandler):
        def do_GET(self):
            request = self.path, self.headers["Authorization"]
            is_right = request == ("/apis/apps/v1/namespaces/ns/statefulsets/my-set/scale", "Bearer t")
            status, spec = answers.pop(0) if is_right else (401, {})
            body = json.dumps({"spec": spec})
            self.wfile.write(f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

    pod = dict(KUBERNETES_SERVICE_HOST="10.0.0.1", KUBERNETES_SERVICE_PORT=str(serve(API, ("10.0.0.1", 0), TLS)))
    states = [report("my-set-2", nodes=[member("my-set-2", state)]) for state in ("up", "up", "up", "up", "leaving")]
    cluster = Scene(Node("my-set-2", {"/status": states, "/leave": {}, "/stay": {}}))
    for file, text in ("namespace", "ns\n"), ("token", "t\n"), ("ca.crt", (OURS / "ca/server-ca.crt").read_text()):
        cluster.write(f"/var/run/secrets/kubernetes.io/serviceaccount/{file}", text)
    answers = [(200, {}), (404, {}), (403, {})] + [(200, {"replicas": count}) for count in (2, 2, 3, 3)]
    for status, printed in (0, ""), (0, ""), (1, "…stops without handing its data over: the service account may not…"):
        cluster.run("prestop --delay 0s", status, printed, "", **pod)
    sent = "my-set-2 POST /leave?node=my-set-2\nmy-set-2 POST /stay?node=my-set-2"
    cluster.run("prestop --delay 0s", 0, sent=sent, **pod)
    cluster.run("prestop --delay 0s", 0, "", "", VENCEJO_CLUSTER_MODE="standalone", **pod)


run_all(globals())
