"""Restores a backup beside the systems that its cluster used. Usage: copies.py VENCEJO [TEST ...]"""

import select
import socket
import time

from ..harness.cluster import main
from ..harness.region import Region, until

ROOMS = [f"orders:{number}" for number in range(16)]


def back_up(region):
    """Leaves a backup with pending events, and a file with a webhook and a hook. Returns what they receive."""
    region.settings |= {"admin.password": "an-admin-password-of-the-tests", "auth.connect_headers": []}
    region.start()
    for room in ROOMS:
        region.publish(room, f"pending in {room}.")
    region.run("vencejo", "backup", "--to", "all.backup")
    region.kill(erase=True)
    bodies = region.receive_webhooks()
    region.tables = region.tables.replace('room = "orders"', 'room_prefix = "orders:"')
    region.tables += '[[namespace]]\nprefix = "asked"\nanonymous_publish = true\n'
    region.tables += f'publish_url = "http://{region.host}:7000/"\n'
    region.write()
    return bodies


def await_events(bodies):
    until(lambda: all(f"pending in {room}." in "".join(bodies) for room in ROOMS), lambda: f"all events: {bodies}")


def replacement(region):
    """The command asks what it is to make, and a replacement continues at once."""
    bodies = back_up(region)
    said = region.run("vencejo", "restore", "all.backup", "--node", "n1", check=False)
    assert all(word in said for word in ("webhook.url", "namespace.publish_url", "--as-copy")), said
    assert not (region.folder / "data").exists()
    region.run("vencejo", "restore", "all.backup", "--node", "n1", "--as-replacement")
    region.start()
    await_events(bodies)


def isolated_copy(region):
    """No node of a copy contacts anything before it is activated, even after a reload and a restart."""
    bodies = back_up(region)
    standby = region.enter_context(socket.create_server((region.add_standby().host, 7950)))
    region.size = 2
    region.write()
    region.run("vencejo", "restore", "all.backup", "--node", "n1", "--as-copy")
    region.restart_node(0)
    region.start_node(1, "--join", f"{region.host}:7947")
    region.await_ready(1)

    def was_dialled():
        return bool(select.select([standby], [], [], 0)[0])

    def check_silence():
        until(lambda: region.http(9010, "/health/cluster")[0] == 200, "all replicas")
        assert "error" in region.command(publish={"channel": "asked", "data": "a question"})
        time.sleep(2)
        assert not bodies and not was_dialled(), bodies
        assert "isolated copy" in region.run("vencejo", "status", check=False)

    region.run("vencejo", "reload")
    check_silence()
    region.kill()
    region.start()
    check_silence()

    region.run("vencejo", "activate")
    await_events(bodies)
    until(was_dialled, "the other region")
    region.command(publish={"channel": "asked", "data": "a question"})
    assert "a question" in "".join(bodies)
    region.kill()
    region.start()
    assert "isolated copy" not in region.run("vencejo", "status", check=False)


main({test.__name__: (test, Region) for test in (replacement, isolated_copy)})
