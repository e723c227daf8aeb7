"""Runs the operator's procedures from the text of the manual's pages.

Usage: doc_procedures.py PROGRAM [NAME ...]
"""

import re
import signal
import tomllib
from datetime import UTC, datetime

import requests

from ..harness.cluster import SECRET, main
from ..harness.manual import EXAMPLES, Page, blocks, example, until
from ..harness.processes import halt


def commands(console):
    return "\n".join(re.findall(r"(?m)^\w*\$ (.*)", console))


def reload(page, index, *additions):
    before = page.log().count("were reloaded")
    page.configure(*additions)
    page.nodes[index].send_signal(signal.SIGHUP)
    until(lambda: page.log().count("were reloaded") > before)


@example("operations/tls.md")
def api_keys(page):
    old = page.block("toml", "api_key")
    key = tomllib.loads(old)["api_key"][0]["key"]
    new = old.replace(key, "the-next-key").replace("2027", "2028")
    page.start_node = lambda index: page.nodes.update({index: page.background("nohup vencejo serve --node n1")})
    page.serve(old, gateway_rpc_url=f"http://{page.host}:5000")
    assert "set auth.hook_key" in page.log()
    url = f"http://{page.host}:8000/streams/shop:orders"

    def append(text, key):
        return requests.post(url, json=text, headers={"X-API-Key": key}, timeout=30).status_code

    assert append("first", key) == 204
    reader = page.background(f"curl -sN '{url}?offset=-1&live=sse' -H 'X-API-Key: {key}'")
    until(lambda: '"first"' in page.log())
    reload(page, 0, old, new)
    until(lambda: append("second", "the-next-key") == 204 and '"second"' in page.log())
    reload(page, 0, new.replace("$shop:", "$shop:*"))
    until(lambda: append("late", key) == 401)
    assert append("third", "the-next-key") == 204
    reader.wait(30)
    assert '"third"' not in page.log() and "not a wildcard" in page.log()


@example("operations/tls.md")
def gossip_keys(page):
    def fingerprints(command):
        return set(re.findall(r"\b[0-9a-f]{8}\b", page.shell(command)))

    page.serve(nodes=3)
    install, use, remove, listing = page.block("sh", "gossip-keys").splitlines()
    (old,) = fingerprints(listing)
    (new,) = fingerprints(install) - {old}
    for command, key in (use, new), (remove, old):
        page.shell(re.sub("[0-9a-f]{8}", key, command))
    assert fingerprints(listing) == {new}

    # The quick start's new node joins once it has the key.
    page.environment["VENCEJO_GOSSIP_KEYS"] = page.shell("vencejo gossip-keys show").strip()
    tour = page.enter_context(Page("getting-started/quick-start.md"))
    _, copy, table, serve, _ = tour.block("console", "four.toml").split("$ ")
    page.shell(copy + table)
    joined = page.background(serve)
    page.await_url("http://localhost:9030/health/ready", joined)
    page.await_health()
    page.shell(commands(tour.block("console", "leave n4")))
    assert joined.wait(90) == 0


@example("operations/backup.md")
def backup_and_restore(page):
    page.serve()
    page.shell("vencejo publish lobby kept")
    export, steps = page.block("sh", "--since").replace("/backups", "backups").split("\n", 1)
    page.environment["VENCEJO_BACKUP_KEY"] = page.shell(export + "\nprintf %s $VENCEJO_BACKUP_KEY")
    page.shell(steps)
    (full,) = page.folder.glob("backups/*.backup")
    page.shell(re.sub(r"\S+\.backup", str(full), page.block("sh", "--drill")))
    moment = datetime.now(UTC).isoformat()
    page.shell(page.block("sh", "--to-command").replace("rclone rcat remote:", "cat >"))
    page.shell("vencejo publish lobby regretted\n" + steps)
    page.stop_node(0)
    restore = page.enter_context(Page("operations/restore.md")).block("sh", "--until")
    restore = restore.replace("/backups", "backups")
    page.shell("mv data lost\n" + re.sub(r"(?<=--until )\S+", moment, restore))
    page.serve()
    history = page.shell("vencejo history lobby")
    assert "kept" in history and "regretted" not in history, history


@example("operations/recovery.md")
def one_survivor(page):
    page.serve(nodes=3)
    page.stop_node(2)
    page.shell("vencejo publish lobby kept")
    for node in page.nodes.values():
        halt(node)
    page.shell(page.block("sh"))
    page.start_node(0)
    until(lambda: "kept" in page.shell("vencejo history lobby", check=False))


@example("operations/recovery.md")
def maintenance(page):
    page.serve(nodes=3)
    page.await_health()
    page.shell(page.enter_context(Page("operations/restarts.md")).block("sh", "undrain"))
    page.console(page.enter_context(Page("operations/monitoring.md")).block("console").removeprefix("n1"))
    page.stop_node(1)
    page.shell("mv data/n2 old; cp -a old data/n2\n" + re.search("vencejo adopt.*", page.block("sh", "adopt"))[0])
    page.start_node(1)
    page.await_health()
    page.shell(re.sub("journalctl.*", "", page.enter_context(Page("operations/troubleshooting.md")).block("sh")))


@example("operations/troubleshooting.md")
def diagnostics(page):
    page.serve()
    trace, publish = page.block("sh", "--message").splitlines()
    page.background(trace.replace("&", ">trace"))
    until(lambda: "orders" in page.shell(f"{publish} -so /dev/null; cat trace", check=False))
    assert "orders" in page.shell(commands(page.block("console", "vencejo rooms")))
    page.background("vencejo subscribe lobby")
    clients = page.enter_context(Page("operations/monitoring.md")).block("sh", "vencejo clients")
    until(lambda: '"lobby"' in page.shell(clients))


@example("operations/tls.md")
def certificates(page):
    page.shell(page.block("sh", "openssl req").rstrip() + " -addext subjectAltName=IP:127.0.0.1")
    page.shell("cp n1.crt node.crt; cp n1.key node.key; cp n1.crt fullchain.pem; cp n1.key privkey.pem")
    settings = "".join(blocks(page.path, "toml")[:2]).replace("/etc/vencejo/", "")
    operators = {"tls_client_ca": "ca.crt", "tls_client_certificates": "optional", "admin_operate_roles": "sre"}
    page.serve(settings, nodes=3, admin_password=SECRET, **operators)
    security = page.enter_context(Page("operations/security.md"))
    assert '"n1"' in page.shell(security.block("sh", "Bearer").splitlines()[1])
    page.await_health()
    del page.environment["VENCEJO_ADMIN_PASSWORD"]
    page.environment["SSL_CERT_FILE"] = "ca.crt"
    assert '"n1"' in page.shell(re.sub(r"https://[\d.]+", "https://localhost", security.block("sh", "carla")))


@example("operations/security.md")
def redis_users(page):
    page.serve()
    assert page.shell(page.block("sh", "ACL SETUSER")).split()[:3] == ["OK"] * 3
    assert "auth.api_key" in page.shell(page.block("sh", "--production"), check=False)


@example("web/permissions.md")
def tenants(page):
    page.environment.update(OPS_PASSWORD="ops", ACME_PASSWORD="acme")
    page.serve(auth_token_secret=SECRET)
    assert page.shell(page.block("sh", "ACL")).split() == ["OK"] * 3
    assert "NOPERM" in page.shell("redis-cli --user acme --pass acme get globex:key")
    # The page's namespaces replace those of the shipped file.
    (page.folder / "cluster.toml").write_text('[[node]]\nid = "n1"\ndata_dir = "data"\n' + page.block("toml", "acme:"))
    page.console(page.block("console", "acme:"))


if __name__ == "__main__":
    main(EXAMPLES)
