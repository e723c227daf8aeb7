"""What the operator's commands send and print, and how they exit.

Usage: operating.py VENCEJO
"""

import base64
import json
import ssl
import tarfile
import time
import tomllib

from .stand_ins import Down, Node, Scene, closed_port, member, partition, report, run_all

HEALTHY = dict(hasConflict=False, hasFullDisks=False, healthy=True, reason="", missingCopies=0)
REDIS_MODE = dict(VENCEJO_CLUSTER_BACKPLANE="redis", VENCEJO_REDIS_URL=f"redis://127.0.0.1:{closed_port()}")


def event(time, kind="node"):
    return dict(time=time, kind=kind, text=f"at {time}")


def test_a_local_cluster_gives_up_on_a_node_that_never_starts():
    cluster = Scene(Down("n1"))
    cluster.release_ports()
    cluster.write("file")
    cluster.run("cluster --data file", 1, """
        n1 | vencejo: n1 does not start: the directory file/n1 cannot be used: file is a file: name another directory
        n1 stopped with exit code 1; restarting it in 1 s
        …restarting it in 2 s
        …n1 does not start (exit code 1): giving up
        stopped""")


def test_a_local_cluster_refuses_a_taken_port_before_it_deletes_or_starts_anything():
    cluster = Scene(Down("n1"), Node("n2"))
    cluster.release_ports()
    cluster.write("data/n1/wal/0")
    cluster.write("data/n1/meta/0")
    cluster.run("cluster --fresh", 1, """
        vencejo: port n2-admin, the admin_port of n2, is in use by … (pid …).
        Stop it, or change admin_port in cluster.toml.""", "")
    assert (cluster.directory / "data/n1/wal/0").exists()


def test_bootstrap_asks_the_first_node_once_and_waits_for_all_replicas():
    def founded(*replicas):
        partitions = [partition("n1", replicas)]
        return report("n1", clusterID="c", nodes=[member("n1"), member("n2")], partitions=partitions, health=HEALTHY)

    def cluster(answers):
        return Scene(Node("n1", answers), settings='gossip.discovery = "127.0.0.1"')

    cluster({"/status": [report("n1"), founded("n1"), founded("n1", "n2")], "/bootstrap": {}}).run(
        "bootstrap --nodes 2", 0, """
        waiting: n1 is founding the cluster
        waiting: the nodes are receiving their replicas
        cluster c is ready""", "n1 POST /bootstrap?nodes=2")
    cluster({"/status": founded()}).run("bootstrap --nodes 3", 0, "cluster c exists already", "")
    refusing = cluster({"/bootstrap": [(503, "not yet"), (409, "never")]})
    refusing.run("bootstrap --nodes 1 --timeout 0s", 1, "vencejo: still waiting after 0s: not yet")
    refusing.run("bootstrap --nodes 1", 1, "vencejo: n1: never")
    Scene(Node("n1")).run("bootstrap --nodes 1", 78, sent="")


def test_status_shows_every_figure_and_trouble():
    skews = [member(f"n{n + 1}", clockSkewMilliseconds=skew) for n, skew in enumerate([999, 1000, -1500])]
    alarm = dict(name="A", severity="critical", text="t", labels={}, since=1000, command="df", runbook="book")
    both = dict(conditions=[alarm], warnings=["shared"], nodes=skews)
    first = Node(
        "n1", ready=False, reason="catching up", diskHealthy=False, diskProblem="slow", events=[event(2000)],
        health=HEALTHY | dict(healthy=False, reason="mild"), **both)
    second = Node(
        "n2", {"/nodes/n3/status": (502, "no link")}, placementEpoch=7, controlLeader="n1", events=[event(1000)],
        partitions=[partition("n2"), partition("n1"), partition("n1"), partition(None, role="none")],
        connections=4, publishesAccepted=5, messagesSent=6, logBytes=1536, degraded=True, clusterID="c",
        disk=dict(path="d", freeBytes=2048, totalBytes=4096),
        health=HEALTHY | dict(healthy=False, reason="bad", missingCopies=1), **both)
    Scene(first, second, Down("n3"), Down("n4")).run("status --events", 1, """
        Cluster vencejo, …: 3 of 4 partitions have an owner, placement version 7, control leader n1, id c

        NODE  STATE      OWNS  REPLICAS  CONNECTIONS  PUBLISHES  MESSAGES      LOG  ZONE  GATEWAY…DISK FREE
        n1    disk slow     0         0            0          0         0      0 B  z     n1-gateway…-
        n2    degraded      1         3            4          5         6  1.5 KiB  z     n2-gateway…2.0 KiB
        n3    no answer     -         -            -          -         -        -  z     n3-gateway…-

        n3 does not answer: connection refused (n3-admin); unknown

        n1 is not ready: catching up

        n1: its disk is slow, so others own its partitions. Check the disk's latency and I/O limits

        A (critical, since 1970-01-01T00:00:01…Z): t
          Run `df`, and see book

        The cluster is not healthy: bad
        Do not stop or replace another node until it is.

        n4 is in cluster.toml, but not in the cluster

        n2: its clock is 1.0 s ahead of the cluster's time

        n3: its clock is 1.5 s behind the cluster's time
        warning: shared

        00:00:01.000  n2  node  at 1000
        00:00:02.000  n1  node  at 2000""")


def test_status_begins_with_the_worst_cause_and_fails_only_if_clients_are_not_served() -> None:
    def causes(**texts: str) -> list[dict[str, str]]:
        return [dict(severity=severity, text=text, runbook="book") for severity, text in texts.items()]

    first = Node("n1", causes=causes(info="old news", warning="n1 has a doubt"), warnings=["a doubt"])
    second = Node("n2", causes=causes(info="old news", critical="n2 is stuck"))
    output = Scene(first, second).run("status", 1, "…failing…\n\nn2 is stuck\n\nn1 has a doubt\n\nold news")
    assert output.count("old news") == 1, output
    Scene(first).run("status --strict", 0)
    alarm = dict(name="A", severity="info", text="t", labels={}, since=1000, command="df", runbook="book")
    for line, status in ("status", 0), ("status --strict", 1), ("status --strict --json", 1):
        Scene(Node("n1", conditions=[alarm])).run(line, status)


def test_status_succeeds_only_if_a_node_can_safely_be_stopped():
    for status, fields in [
        (0, dict(health=HEALTHY, ready=False)), (1, dict(ready=False)), (1, dict(clusterID="other")),
        (1, dict(health=HEALTHY | dict(missingCopies=1))), (1, dict(health=HEALTHY | dict(hasConflict=True))),
        (1, dict(health=HEALTHY | dict(hasFullDisks=True))), (1, dict(region=region("fenced"))),
        (1, dict(health=HEALTHY | dict(healthy=False), mode="redis")),
    ]:
        Scene(Node("n1", clusterID="c"), Node("n2", **fields)).run("status", status, "Cluster …")
    Scene(Node("n1", {"/status": (503, "n1 is waiting for n2")}), Node("n2", {"/status": (401, "who?")})).run(
        "status", 1, "n1 is waiting for n2 (n1-admin)\nn2 does not answer: who? (n2-admin)")


def test_the_newest_member_list_counts_and_requests_are_forwarded():
    stale = Node("n1", {"/nodes/b/undrain": [(502, "no link"), (504, "late")]}, nodes=[member("gone")])
    members = [member(name) for name in ("n2", "b", "a", "n1")]
    cluster = Scene(stale, Node("n2", {"/nodes/b/undrain": {}}, nodes=members, placementEpoch=1))
    cluster.run("undrain gone", 64, 'vencejo: "gone" is not a node of this cluster, which has n1, n2, a, b')
    cluster.run("undrain b", 0, "b is back in service", "n1 POST /nodes/b/undrain\nn2 POST /nodes/b/undrain")
    cluster.run("undrain b", 1, "vencejo: b is unreachable: late", "n1 POST /nodes/b/undrain")
    cluster.run("undrain n2", 1, "vencejo: n2: unknown")
    stale.name, stale.answers["/undrain"] = "n9", {}
    cluster.run("undrain n1", 1, "vencejo: n1 is unreachable: n1-admin is not n1 any more")
    starting = Node("n1", ready=False, nodes=[member("gone")], placementEpoch=9)
    Scene(starting, Node("n2", nodes=[member("n1"), member("n2")])).run("undrain gone", 64, "…which has n1, n2")


def test_a_command_goes_to_the_next_node_unless_it_was_refused():
    first, second = Node("n1", {"/forget": [(503, "busy"), (409, "it is up")]}), Node("n2", {"/forget": {}})
    cluster = Scene(first, second, settings='admin.password = "for-commands-only"')
    cluster.run("forget x", 0, sent="n1 POST /forget?node=x\nn2 POST /forget?node=x")
    cluster.run("forget x", 1, "vencejo: it is up", "n1 POST /forget?node=x")
    assert first.login == "Bearer for-commands-only"
    for command in "forget x", "rooms":
        Scene(Down("n1")).run(command, 1, "…connection refused (n1-admin)\nIs the cluster running? Try: …")


def test_changes_are_sent_as_typed():
    plan = {"moves": [{"partition": 3, "from": ["a", "b"], "to": ["c", "d"]}]}
    paths = ["/move", "/revoke", "/stay", "/weight", "/follow", "/detach", "/activate"]
    cluster = Scene(Node("n1", dict.fromkeys(paths, {}) | {"/rebalance": plan}))
    for line, target in [
        ("move 3 n2", "move?partition=3&node=n2"), ("leave n2 --cancel", "stay?node=n2"),
        ("weight n2 5", "weight?node=n2&weight=5"), ("revoke é&1", "revoke?user=%c3%a9%261&for=forever"),
        ("revoke a --for 2h", "revoke?user=a&for=2h"), ("revoke a --undo", "revoke?user=a&undo=1"),
        ("rebalance", "rebalance"), ("activate", "activate"),
        ("region follow", "follow"), ("region detach", "detach"),
    ]:
        cluster.run(line, 0, sent=f"n1 POST /{target}")
    cluster.run("rebalance --dry-run", 0, """
        PARTITION  NOW  THEN  COPIES TO
                3  a b  c d   c d

        1 partitions: 2 replicas to move, 1 owners to change (nothing was done)""", "n1 POST /rebalance?dry-run=1")


def test_drain_fails_unless_everything_has_moved():
    def drain(state="empty", **fields):
        figures = dict(owners=0, clients=0, moved=5, cut=0, budgetMilliseconds=9000, elapsedMilliseconds=2000)
        return report("n1", drain=figures | fields | dict(state=state))

    for reports, status, printed in [
        ([drain("busy", owners=1, clients=3)] * 2 + [drain()], 0, "n1 busy: 1 leaderships, 3 clients left, 2 s of 9 s\n"
            "n1 is empty after 2000 ms: 5 clients moved, 0 were cut off, 0 leaderships left"),
        ([drain(cut=1)], 1, "…1 were cut off, 0 …"), ([drain(owners=1)], 1, "…1 leaderships left"),
        ([report("n1")], 1, "…undrained in the meantime"), ([(500, "oops")], 1, "…stopped responding: oops"),
    ]:
        node = Node("n1", {"/drain": {}, "/status": [report("n1"), *reports]})
        Scene(node).run("drain n1 --budget 9s", status, printed, "n1 POST /drain?budget=9s")
    nodes = [member("n1"), member("n2"), member("n3"), member("n4") | dict(state="down")]
    safe = [partition("n2", ["n1", "n2", "n3"]), partition("n2", ["n2"])]
    lost = [partition("n1", ["n1"], "leader"), partition("n2", ["n1", "n2"]), partition("n2", ["n1", "n2", "n4"])]
    warned = "…stopping n1 makes 3 of the …\n…1 leaderships left"
    for partitions, printed in (safe, "n1 is empty…"), (safe + lost, warned):
        status = drain() | dict(nodes=nodes, partitions=partitions)
        Scene(Node("n1", {"/drain": {}, "/status": status})).run("drain n1", 0, printed)
    ends = [Node(name, health=HEALTHY | dict(hasDetour=True)) for name in ("n2", "n3")]
    node = Node("n1", {"/drain": {}, "/status": drain() | dict(health=HEALTHY | dict(hasDetour=True))})
    Scene(node, ends[0]).run("drain n1", 0, "n1 is empty…")
    node.answers |= {f"/nodes/{end.name}/status": end.answers["/status"] for end in ends}
    # The command waits only a second for the other nodes.
    cluster, warning = Scene(node, *ends), "vencejo: warning: stopping n1 may cut a link: n2, n3 route"
    assert any(cluster.run("drain n1", 0).startswith(warning) for _ in range(20))


def test_health_asks_the_named_node_without_a_password():
    node = Node("n1", {"/health/ready": (503, "no"), "/health/live": "yes"})
    passwords = 'admin = {password = "for-commands-only", read_password = "for-the-readers-only"}'
    cluster = Scene(node, Down("n2"), settings=passwords)
    cluster.run("health live", 0, '"yes"', VENCEJO_NODE="n1")
    cluster.run("health --node n1", 1, '{"error": "no"}')
    assert node.login is None
    cluster.run("health live", 64, "Error: which node? --node n1|n2…")
    cluster.run("health --node n2", 1, "vencejo: no node answers at n2-admin: connection refused")
    node.name = "n2"
    cluster.run("health live --node n1", 1, "vencejo: the node at n1-admin is n2, not n1")


def test_hot_ranks_the_partitions_of_all_nodes():
    def load(id, operations, **fields):
        row = dict(id=id, isKeys=False, operations=operations, bytes=2048, share=0.126, hot=False, rooms=[], keys=[])
        return row | fields

    keys = load(2, 30, isKeys=True, hot=True, keys=[dict(name="k", rate=9)])
    first = Node("n1", load=dict(partitions=[load(0, 10), load(1, 20)], imbalance=0.5))
    Scene(first, Node("n2", load=dict(partitions=[keys]))).run("hot --top 2", 0, """
        PARTITION  OWNER       OPERATIONS/S  BYTES/S  OF ITS NODE  ROOMS OR KEYS
        2 (keys)   n2     HOT            30  2.0 KiB         13 %  k 9/s
        1          n1                    20  2.0 KiB         13 %

        The most loaded node is 50 % above the mean.""")


def test_lists_say_what_they_leave_out():
    room = dict(name="a", node="n1", partition=0, messages=1, bytes=2, log_bytes=9, table_bytes=3, scheduled_bytes=0)
    rooms = dict(rooms=[room | dict(rate=4, byte_rate=5, subscribers=6)], total=2, partitions=[0])
    row = dict(kind="user", name="ann", used=2, limit=3, roleLimits=dict(staff=9))
    first = Node("n1", {"/rooms": rooms, "/quotas": dict(quotas=[row], uncounted=["n2"], refused={})})
    cluster = Scene(first, Node("n2"))
    cluster.run("rooms --limit 1 --sort rate --match a*", 1, """
        ROOM  SIZE  MESSAGES  TABLE  SCHEDULED  PUBLISHES/S  BYTES/S  SUBSCRIBERS  PARTITION  OWNER
        a      2 B         1    3 B          -            4      5 B            6          0  n1
        1 of 2 rooms; --limit shows more
        vencejo: n2 did not list its rooms: its version is too old for this
        vencejo: the rooms of 1 partitions are not listed""", "n1 GET /rooms?sort=rate&limit=1&match=a%2a\n…")
    rooms["partitions"] = [0, 1]
    cluster.run("rooms", 0)
    cluster.run("rooms", 1, sent="n1 GET /rooms?sort=size&limit=10000\n…", **REDIS_MODE)
    cluster.run("quotas --user a&", 1, """
        QUOTA  NAME   USED         LIMIT
        user   "ann"     2  3 (staff: 9)
        vencejo: the clients of n2 are not counted…""", "n1 GET /quotas?user=a%26")


def test_clients_are_paged_and_disconnected():
    def page(id, minutes, user, rooms, **fields):
        since, state = int(time.time() - minutes * 60) * 1000, dict(channels=dict.fromkeys(rooms, {}))
        one = dict(user=user, node="n1", address="ip", connected_at_ms=since, lag_bytes=7, state=state)
        return dict(result=dict(connections={id: one}, **fields))

    pages = [page("x", 150, "ann", "abcde", total=2, cursor="x"), page("y", 3000, "", "abcd", total=1)]
    cluster = Scene(Node("n1", {"/clients": pages, "/disconnect": dict(result=dict(num_clients=2, unreached=["b"]))}))
    cluster.run("clients --all", 0, """
        CLIENT  NODE  USER  ADDRESS  AGE  LAG  ROOMS
        x       n1    ann   ip        2h    7  a b c d and 1 more
        y       n1    -     ip        2d    7  a b c d""", "…&cursor=\nn1 GET /clients?sort=id&limit=10000&cursor=x")
    printed = "2 connections were closed\nvencejo: this excludes the clients of b, which did not answer"
    sent = "n1 POST /disconnect?user=u&room=r&address=a&client=c&code=3011&reason=why"
    filters = "--user u --room r --address a --client c"
    cluster.run(f"clients --disconnect --reconnect --reason why {filters}", 1, printed, sent)
    cluster.run("clients --disconnect --user u", 1, sent="n1 POST /disconnect?user=u&code=3503&reason=force…")
    two = cluster.nodes[0].answers["/clients"] = page("x", 5, "a\n", "a", total=3)
    two["result"]["connections"] |= page("y", 150, "b", "a")["result"]["connections"]
    printed = "CLIENT …\ny …\nx … a? …\n2 of 3 connections; --limit shows more"
    cluster.run("clients --limit 2", 0, printed, "n1 GET /clients?sort=age&limit=2")


def test_events_of_old_and_new_nodes_are_merged():
    new = Node("n1", {"/events": dict(events=[event(2000), event(4000)])})
    old = Node("n2", events=[event(3000), event(5000, "disk")])
    Scene(new, old, Down("n3")).run("events --last 2 --kind node --since 1970-01-01T00:00:01Z", 0, """
        1970-01-01T00:00:03.000  n2  node  at 3000
        1970-01-01T00:00:04.000  n1  node  at 4000
        vencejo: events of n3 are missing: …""", "n1 GET /events?kind=node&since=1000&limit=10000\n…")
    twins = Scene(Node("n1", events=[event(1000)]), Node("n2", events=[event(1000)]))
    twins.run("events", 0, "1970-01-01T00:00:01.000  n1,n2  node  at 1000")
    twins.run("events --ungrouped", 0, "…  n1  node  at 1000\n…  n2  node  at 1000")
    twins.run("events --json --last 1", 0, '{"time":1000,"node":"n2","kind":"node","text":"at 1000"}')
    Scene(Down("n1")).run("events", 1, "…vencejo: no node answers")
    Scene(new).run("events --since 1h", 0)
    assert abs(time.time() - 3600 - int(new.requests[0].split("since=")[1].split("&")[0]) / 1000) < 600


def test_a_pipe_finds_each_event_of_a_grouped_line():
    owners = [dict(time=1000 + number, kind="owner", text=f"n1 owns p{number}") for number in range(3)]
    line = "1970-01-01T00:00:01.000  n1  owner  n1 owns p0-p2  [n1 owns p0; n1 owns p1; n1 owns p2]"
    Scene(Node("n1", events=owners)).run("events", 0, line)


def test_a_trace_reports_its_holes():
    def page(*records, skipped=0, started=False):
        return dict(records=records, skipped=skipped, started=started)

    stored = dict(time=1, node="n1", step="committed", problem=False, message_id="m", room="r", user="u", detail="d")
    sent = stored | dict(time=2, step="sent", correlation_id="c", via="ws", detail="\n")
    Scene(Node("n1", {"/trace": [page(sent, stored, skipped=1, started=True), page()]})).run(
        "trace --user u --problems --for 1ms", 0, """
        vencejo: n1 skipped 1 records: narrow the trace
        Tracing on n1 for 1ms. Press Ctrl-C to stop.
        00:00:00.001  n1  -             committed     r  [u]  d  id m
        00:00:00.002  n1  c             sent          r  [u ws]  ?""", "…&user=u&problems=true&log=false&stop=true")
    Scene(Node("n1", {"/trace": (429, "too many")})).run("trace", 1, "vencejo: n1 is not traced: too many")
    Scene(Node("n1", {"/trace": page(started=True)})).run("trace --for 2s", 1, "…n1 is traced again")


def test_a_bundle_is_private_and_lists_what_is_missing():
    answers = {"/health/ready": (503, "no"), "/metrics": (503, "busy"), "/settings": "https://hook.example/token"}
    cluster = Scene(Node("n1", answers), Down("n2"))
    cluster.run("bundle -o b.tar", 1, "Wrote b.tar …n1/metrics.txt is missing: busy…n2 is missing: connection ref…")
    cluster.run("bundle -o b.tar", 1, "vencejo: cannot create b.tar: File exists…")
    path = cluster.directory / "b.tar"
    with tarfile.open(path) as archive:
        files = {file.name.split("/", 1)[1]: archive.extractfile(file).read() for file in archive}
        assert all(file.mode == 0o600 and abs(file.mtime - time.time()) < 3600 for file in archive)
    assert path.stat().st_mode & 0o777 == 0o600 and path.read_bytes().endswith(bytes(1024))
    assert json.loads(files["manifest.json"])["files"] == list(files)[:-1] and "n1/health-ready.json" in files
    assert files["n1/settings.json"] == b'"https://hook.example/..."'


def test_a_gossip_key_changes_only_if_no_node_is_cut_off():
    rings = dict(n1=["a"], n2=["b", "a"])
    cluster = Scene(*(Node(name, {"/gossip/keys": dict(node=name, keys=keys)}) for name, keys in rings.items()))
    unchanged = "n1 GET /gossip/keys\nn2 GET /gossip/keys"
    cluster.run("gossip-keys use B", 1, "n1 has no key b: install it there first\nNothing was changed…", unchanged)
    cluster.run("gossip-keys remove A", 1, "n1 encrypts with a: use another key first\nNothing was changed…", unchanged)
    cluster.run("gossip-keys remove a --force", 0, sent='…n2 POST /gossip/keys {"operation":"remove","fingerprint":"a"}')
    key = cluster.run("gossip-keys install", 0, "key …\nn2    b              b a").split()[1]
    assert len(key) == 64 and key in cluster.nodes[0].requests[1]


def test_a_takeover_succeeds_only_when_the_cluster_has_the_rooms():
    def state(name, **fields):
        return dict(state=name, rooms=1, consumers=2, messages=3, **fields)

    answers = [{}, state("copying"), state("done", pauseMilliseconds=4), {}, state("redis", failure="why")]
    cluster = Scene(Node("n1", mode="redis"), Node("n2", {"/takeover": answers}))
    cluster.run("takeover finish", 0, "…1 rooms with 2 named consumers, 3 messages copied.… for 4 ms.", "n2 POST …")
    cluster.run("takeover finish", 1, "vencejo: the rooms are still in Redis: why")
    cluster.run("takeover begin --node n1", 1, "…set backplane = …", **REDIS_MODE)


def region(role="standby", progress=(), **fields):
    figures = dict(partitions=2, writable=0, copying=0, lagMilliseconds=10_000, lagBytes=2048, completeUntil=1000)
    pairing = dict(peerID="p", peerAddress="there", silenceMilliseconds=0, hasSameNamespaces=True)
    usual = dict(role=role, generation=1, revision=1, problems=[], diverged=[], progress=figures | dict(progress))
    return usual | pairing | fields


def standby(*regions):
    reports = [report("n1", partitions=[partition("n1")] * 2, region=one) for one in regions]
    return Scene(Node("n1", {"/status": reports, "/promote": {}}))


def test_a_standby_is_current_only_if_nothing_is_missing():
    standby(region()).run("region", 0, "Region: standby, generation 1, paired with there …Lag: 10.0 s, 2.0 KiB")
    for state, printed in [
        (region(progress=dict(lagMilliseconds=10_001)), "Lag: 10.001 s, 2.0 KiB"), (region(peerID=None), "not paired"),
        (region(progress=dict(copying=1)), "has yet to copy 1 of 2 partitions (2.0 KiB)"),
        (region(progress=dict(partitions=1)), "(id p)\n  The lag is unknown: 1 partitions have no owner that answers"),
        (region(silenceMilliseconds=4000), "size unknown\n  The other cluster has not been heard for 4 s"),
        (region(hasSameNamespaces=False, problems=["odd"]), "warning: odd"), (region("fenced"), "region follow"),
        (region(progress=dict(completeUntil=0)), "(id p)"),
        (region(problems=["it has stopped copying"]), "(id p)\n  warning: it has stopped copying"),
    ]:
        standby(state).run("region status", 1, "…" + printed)


def test_promote_says_what_is_lost_and_waits_for_every_partition():
    partly, done = region("primary", dict(writable=1)), region("primary", dict(writable=2), generation=2)
    early = region("promoting", dict(writable=2))
    standby(region(), region(), region(), early, partly, done).run("promote --force", 0, """
        Writes that the old primary accepted after 1970-01-01T00:00:01…Z may be missing (about 2.0 KiB or more).
        The primary still answers. A promotion without --force loses nothing.
        This cluster is the primary, in generation 2, after … ms.
        Keep clients away…""", "n1 POST /promote?force=true")
    standby(region(), region(revision=2)).run("promote", 1, "vencejo: cancelled…", "n1 POST /promote")
    standby(done).run("promote --force", 0, "This cluster is already the primary.", "")
    standby(region()).run("promote --dry-run", 0, "Region: standby…", "")
    fenced = standby(region("fenced", hasSameNamespaces=False))
    fenced.run("promote --dry-run --force", 0, "…This cluster was replaced…namespaces or room limits differ…", "")
    behind = standby(region(progress=dict(partitions=1, copying=1)))
    for unready in behind, standby(region(problems=["it has stopped copying"])), standby(region("handing_over")):
        unready.run("promote --dry-run", 1, "…not ready for a switch-over", "")
    loss = '"mayBeMissing":{"incompletePartitions":2,"knownBytes":2048,"writesAfter":0}'
    behind.run("promote --dry-run --force --json", 0, '{"generation":1,' + loss + ',…"promoted":false}', "")


def erasing(answers=(), replica=(), **fields):
    replicas = [dict(partition=n, isOwner=True, applied=0, purged=0) | dict(replica) for n in (0, 1)]
    empty = dict.fromkeys(["keyReplicas", "formerLogs", "leftovers", "diverged", "unreadable"], [])
    status = dict(empty, time=1, partitions=2, replicas=replicas, keyPartitions=0, hasCheckpoints=False, **fields)
    return Scene(Node("n1", {f"/erasure/{name}": body for name, body in dict(answers, status=status).items()}))


def test_erase_counts_each_message_once_and_retries_only_an_unavailable_owner():
    def page(*offsets, messages=0, **fields):
        findings = [dict(room="61", offsets=offsets, letters=[])]
        return dict(messages=messages, epochs="", findings=findings, hasLetterRoom=False, ledger="", **fields)

    def cluster():
        search = [page(*range(1, 66), next="x"), page(65, 66), page()]
        return erasing(dict(preview=page(messages=3), erase=page(messages=2), search=search, letters=page()))

    sent = "…&after=x\n…,63,64,1\n…&offsets=65,66,65\n…"
    cluster().run("erase --user u --timeout 0", 0, "…Erased 70 messages and 0 dead letters.\nComplete…hook…", sent)
    (dry := cluster()).run("erase --user u --dry-run", 0, "…Would erase 72 messages…")
    assert not any("POST" in request for request in dry.nodes[0].requests)
    refusing = erasing(dict(preview=[(503, "busy"), (409, "no"), (409, "asked again")]))
    refusing.run("erase --room a --offset 2 --epoch f", 1, "vencejo: no", "…&room=a&offsets=2&epoch=f")


def test_an_erasure_is_complete_only_if_everything_was_checked():
    line, paired = "erase --status --timeout 0", erasing(cluster="c", peer="p")
    paired.run(line, 1, "Not complete:…the other region was not checked…")
    paired.run(f"{line} --this-region", 0, "Complete:…every node of this region…")
    paired.run(f"{line} --standby cluster.toml", 1, "…leads to another cluster than p…")
    paired.run(line, 1, "…not available in Redis mode", **REDIS_MODE)
    erasing(replica=dict(applied=1, purged=1)).run(line, 1, "Not complete:…dead letters were not searched…")
    erasing(replica=dict(completeUntil=1)).run(line, 0, "Complete:…searches them on the primary")
    Scene(Node("n1")).run(line, 1, "vencejo: no node answers: n1: unknown")


def test_a_backup_asks_the_next_node_unless_it_was_refused_and_records_its_failure():
    first = Node("n1", {"/backup/cut": [(503, "busy"), (409, "no")], "/backup/report": {}}, clusterID="c")
    cluster = Scene(first, Node("n2", {"/backup/cut": (503, "x" * 500)}, clusterID="c"))
    sent = "…n1 POST /backup/report?outcome=failure&…%20" + "x" * (400 - len("n1: busy; n2: ")) + "\nn2…"
    cluster.run("backup --to a.backup", 1, "…no backup: n1: busy; n2: x…", sent)
    cluster.run("backup --to a.backup", 1, "…no backup: n1: no")
    Scene(Node("n1")).run("backup --to a.backup", 1, "…no node knows its cluster's id…", "")


def test_s3_is_asked_again_only_while_that_may_help():
    cluster = Scene(store := Node("s3", {"/b": "<IsTruncated>true</IsTruncated></ListBucketResult>"}))
    aws = dict(AWS_ENDPOINT_URL_S3=f"http://127.0.0.1:{store.port}", AWS_MAX_ATTEMPTS="2", no_proxy="127.0.0.1")
    aws |= dict(AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b", AWS_PROFILE="default", HOME=str(cluster.directory))
    for status, code, attempts in (503, "SlowDown", 2), (403, "AccessDenied", 1), (400, "ExpiredToken", 4):
        store.answers["/b/a.backup"] = (status, f"<Code>{code}</Code>")
        cluster.run("backup check s3://b/a.backup", 1, f"…{code}…", "s3 GET /b/a.backup\n" * attempts, **aws)
    cluster.run("backup check s3://b/a", 1, "…the list of objects does not end…", **aws)


def test_tokens_have_all_claims_and_explain_judges_them():
    cluster = Scene(Down("n1"), settings="""
        auth = {token_audience = "app", token_issuer = "us", token_roles = "groups"}
        namespace = [{prefix = "", class = "guaranteed", publish_roles = ["staff"]}]""")
    secret = dict(VENCEJO_AUTH_TOKEN_SECRET="0123456789abcdef" * 2, VENCEJO_AUTH_API_KEY="k" * 32)

    def claims(token):
        return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))

    cluster.run("token", 78, "vencejo: auth.token_secret is empty…")
    token = cluster.run("token --user ann --role staff --room a", 0, **secret)
    now, usual = claims(token)["iat"], dict(aud="app", iss="us")
    assert claims(token) == dict(usual, iat=now, exp=now + 3600, sub="ann", channels=["a"], groups=["staff"])
    assert claims(cluster.run("token --ttl 0 --subscription b", 0, **secret)).keys() == {*usual, "iat", "channel"}
    for client in f"--token {token}", "--user ann --role staff", "--backend":
        cluster.run(f"explain publish a {client}", 0, "allowed by …", **secret)
    cluster.run("explain publish a --user ann --json", 1, '{"allowed":false…', **secret)


def test_commands_refuse_what_they_cannot_use():
    cluster = Scene(Down("n1"), Down("n2"))
    cluster.release_ports()
    cluster.write("d/n2/wal/precious")
    cluster.write("audit", '{"previous":"abc"}\n')
    for line, status, printed in [
        ("audit audit", 0, "1 lines, none changed\nThere were lines before these…"),
        ("audit audit audit", 1, "…the preceding lines have been changed"), ("log check d/n2", 2, "…no wal and meta"),
        ("log compare d/n2 d/n2", 2, "…no wal and meta"), ("recover --lost n1", 64, "…which node?…"),
        ("recover --lost n1 --node n2 --data d", 1, "vencejo: d/n2 is not a data directory…"),
        ("adopt --original-is-off", 64, "…which node?…"), ("serve --node n3", 78, "…there are n1, n2"),
        ("adopt --original-is-off --node n2 --data d", 1, "vencejo: nothing was done: …d/n2…"),
        ("backup --to b --keep 1", 64, "…need --to DIR…"), ("backup --to b --since last", 64, "…need --to DIR…"),
        ("backup --to b --every 1h", 64, "…--every needs…"), ("backup check audit", 1, "vencejo: …"),
        ("restore redis://127.0.0.1:0", 64, "…is not a backup…"), ("export x", 64, "…no node with a resp_port…"),
        ("history a --url nonsense", 64, "…is not a URL…"),
        ("doctor --node n9 --wait 86401s", 64, "…up to a day…"), ("doctor --node n9 --wait 24h", 64, "…no node n9…"),
        ("drain n1 --budget x", 64, "…must be a duration…"), ("revoke a --for x", 64, "…must be a duration…"),
        ("backup --to b --keep-daily 1", 64, "…need --to DIR…"), ("bootstrap --nodes 0", 64, "…at least 1…"),
        ("cluster --nodes 33 --fresh --data d", 64, "…between 2 (as in …) and 32…"),
        ("config check", 0, "cluster.toml: good. Mode cluster, nodes n1, n2, 2 partitions, replicas of each: 2.…"),
        ("cluster --fresh --data d", 1, "vencejo: d/n2 is inaccessible or does not look like …: not deleted"),
    ]:
        cluster.run(line, status, printed)
    cluster.run("config check --config a", 78, "a: …", VENCEJO_CONFIG="cluster.toml")
    cluster.run("config check", 78, "b: …name the file with --config.", VENCEJO_CONFIG="b")
    Scene(Down("n1")).run("recover --lost n2", 1, "…only a cluster has a …", VENCEJO_CLUSTER_MODE="standalone")
    assert [path.name for path in (cluster.directory / "d").rglob("*")] == ["n2", "wal", "precious"]


def test_init_uses_every_option_and_renews_only_certificates():
    cluster = Scene()
    options = "--name ours --origin https://a.example --proxy 192.0.2.9 --config-dir /c --data-dir /d"
    cluster.run(f"init a.example b.example --to out --server-name c.example {options}", 0, "…expire in 730 days.…")

    def read():
        return {f"{path.parent.name}/{path.name}": path.read_text() for path in cluster.directory.glob("out/*/*")}

    old = read()
    file = tomllib.loads(old["n2/cluster.toml"])
    chosen = [file["cluster"]["name"], file["auth"]["origins"], file["gateway"]["trusted_proxies"], file["tls"]["keys"]]
    assert chosen == ["ours", ["https://a.example"], ["192.0.2.9"], ["/c/server.key"]]
    assert file["node"][1]["data_dir"] == "/d/n2" and "VENCEJO_NODE=n2\n" in old["n2/commands.env"]
    secrets = {line.split("=", 1)[1] for line in old["n1/secrets.env"].splitlines()}
    assert sorted(map(len, secrets)) == [44] + [64] * 7 and old["n1/secrets.env"] == old["n2/secrets.env"]
    assert file["namespace"] == [{"prefix": "", "class": "guaranteed", "store_redis_publishes": False}]
    assert not any("PRIVATE" in old[f"n1/{name}-ca.crt"] or f"n1/{name}-ca.key" in old for name in ("mesh", "server"))
    server = ssl.PEM_cert_to_DER_cert(old["n2/server.crt"])
    not_a_ca, client_auth = bytes.fromhex("551d130101ff04023000"), bytes.fromhex("2b06010505070302")
    assert b"c.example" in server and not_a_ca in server and client_auth not in server
    reused = dict(line.split("=", 1) for line in old["n1/secrets.env"].splitlines())
    reused["VENCEJO_AUTH_API_KEY"] = reused["VENCEJO_AUTH_TOKEN_SECRET"]
    reused["VENCEJO_ADMIN_READ_PASSWORD"] = reused["VENCEJO_ADMIN_PASSWORD"]
    check = "config check --config out/n1/cluster.toml --production --accept auth.api_key"
    cluster.run(check, 1, "…open: admin.read_password: …", **reused)
    cluster.run(f"{check} --accept admin.read_password", 0, "…Nothing is open…", **reused)
    cluster.run("init n2=b.example --to out --certificates-only", 0)
    changed = {name for name, text in read().items() if text != old[name]}
    assert changed == {"n2/mesh.crt", "n2/mesh.key", "n2/server.crt", "n2/server.key"}
    cluster.write("out/ca/mesh-ca.key", old["ca/server-ca.key"])
    cluster.run("init n2=b.example --to out --certificates-only", 1, "…cannot read a CA…")


run_all(globals())
