"""HAProxy, and its sample for nodes on one host."""

import re
import shutil

from .checkout import DEPLOY, ROOT

SAMPLE = DEPLOY / "haproxy/haproxy.cfg"
# The system's, or the one that scripts/test has unpacked.
HAPROXY = shutil.which("haproxy", path=f"/usr/sbin:{ROOT}/.build/haproxy/usr/sbin")


def haproxy_sample(host: str, nodes: int) -> str:
    """The shipped file, for whichever user runs it. The nodes' ports begin with the usual ones, and are ten apart."""

    def server(line: str, index: int) -> str:
        line = re.sub(r"\b(8000|6379)\b", lambda port: str(int(port[0]) + 10 * index), line)
        return line.replace(" n1", f" n{index + 1}").replace("instance1", host)

    text = re.sub(r"(?m)^ +(user|group|server n[23]) .*\n| resolvers default$", "", SAMPLE.read_text())
    text = re.sub(r"(?m)^ +server n1 .*\n", lambda line: "".join(server(line[0], n) for n in range(nodes)), text)
    text, binds = re.subn(r'bind ":\$', f'bind "{host}:$', text)
    assert binds == 1, "the sample has changed its form"
    return text
