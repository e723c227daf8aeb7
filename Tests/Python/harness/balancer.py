"""HAProxy, and its sample for nodes on one host."""

import re
import shutil

from harness.checkout import DEPLOY, ROOT

# The system's, or the one that scripts/test has unpacked.
HAPROXY = shutil.which("haproxy", path=f"/usr/sbin:{ROOT}/.build/haproxy/usr/sbin")


def haproxy_sample(host: str, nodes: int) -> str:
    """The shipped file, for whichever user runs it. The nodes' ports begin with the usual ones, and are ten apart."""

    def servers(match: re.Match) -> str:
        first = match[0].splitlines(keepends=True)[0]
        usual = int(match[1])
        lines = (first.replace(" n1", f" n{index + 1}") for index in range(nodes))
        return "".join(line.replace(f"instance1:{usual}", f"{host}:{usual + 10 * n}") for n, line in enumerate(lines))

    text = (DEPLOY / "haproxy/haproxy.cfg").read_text()
    text, lists = re.subn(r"(?m)(?:^ +server \w+ \w+:(\d+).*\n)+", servers, text)
    text, checks = re.subn(r"port 8000", "port srv_id,mul(10),add(7990)", text)
    text, binds = re.subn(r'bind ":\$', f'bind "{host}:$', text)
    assert (lists, checks, binds) == (3, 1, 1), "the sample has changed its form"
    return re.sub(r"(?m)^ +(user|group) .*\n| resolvers default$", "", text)
