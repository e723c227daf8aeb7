import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest


@pytest.fixture
def vencejo(pytestconfig: pytest.Config) -> Iterator[dict[str, Any]]:
    """An empty node for one test. The value has its addresses and secrets."""
    config = pytestconfig.rootpath / "cluster.toml"
    command = ["vencejo", "dev", "--free-ports", "--json", "--config", str(config)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as node:
        assert node.stdout
        try:
            ready = node.stdout.readline()
            if not ready:
                pytest.fail("vencejo dev did not start: see its stderr", pytrace=False)
            yield json.loads(ready)
        finally:
            node.terminate()
