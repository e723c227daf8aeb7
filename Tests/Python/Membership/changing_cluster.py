"""A cluster whose nodes are restarted, added and removed. Each of its processes has a log of its own."""

from ..harness.processes import TIED
from ..harness.region import Region

GATEWAY, REDIS = 8000, 6379
# How many seconds anything may take on a busy machine.
PATIENCE = 90


def changing_cluster():
    cluster = Region()
    cluster.wrapper, cluster.has_own_logs, cluster.patience = TIED, True, PATIENCE
    return cluster
