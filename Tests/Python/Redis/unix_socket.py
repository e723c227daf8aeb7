"""Redis clients on a Unix socket. Usage: unix_socket.py VENCEJO"""

import re
import stat

import redis

from ..harness.checkout import ROOT
from ..harness.cluster import Cluster, main
from ..harness.processes import halt


def serves(cluster):
    path = cluster.folder / "redis.sock"
    text = cluster.base.read_text().replace('id = "n1"\n', f'id = "n1"\nresp_socket = "{path}"\n')
    cluster.base = cluster.folder / "base.toml"
    cluster.base.write_text(text)
    cluster.serve(resp_socket_mode="660", resp_password="a-password-of-the-tests")
    assert stat.S_IMODE(path.stat().st_mode) == 0o660
    try:
        redis.Redis(unix_socket_path=str(path)).get("a")
        raise AssertionError("the socket needs no password")
    except redis.AuthenticationError:
        pass
    client = redis.Redis(unix_socket_path=str(path), password="a-password-of-the-tests")
    assert client.set("a", 1) and client.client_info()["addr"] == f"{path}:0"
    # A killed node leaves the file behind, and one that exits removes it.
    halt(cluster.nodes[0])
    cluster.serve()
    assert client.get("a") == b"1"
    client.close()
    cluster.nodes[0].terminate()
    assert cluster.nodes[0].wait(60) == 0 and not path.exists()


def has_a_place_under_systemd(_):
    """The unit makes the rest of the file system read-only. The manual must name the directory that it provides."""
    unit = dict(re.findall(r"(?m)^(\w+)=(.*)", (ROOT / "deploy/systemd/vencejo@.service").read_text()))
    assert f"put it in `/run/{unit['RuntimeDirectory']}`" in (ROOT / "docs/redis/connecting.md").read_text()
    assert unit["RuntimeDirectoryPreserve"] == "yes", "a node that stops would remove the others' sockets"


main({test.__name__: (test, Cluster) for test in (serves, has_a_place_under_systemd)})
