"""The rules. Each is one function, which runs once for every way in that `exemptions.py` does not excuse."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from ..cells import HOOK, NotApplied

# The order of this package's modules in the table. Others come last.
SUBJECTS = ["credentials", "revocation", "expiry", "hooks", "rights", "limits", "drain", "audit", "senders", "cases"]
RULES = []


@dataclass
class Rule:
    check: Callable
    # What a way in and a mode must have, as named in `exemptions.py`.
    needs: list
    # The reasons for a refusal and the hooks that it tests, as the product names them.
    covers: str = ""
    # The settings of the nodes, of the cell's namespace and of its role, and the namespace's hooks.
    nodes: dict = field(default_factory=dict)
    namespace: dict = field(default_factory=dict)
    role: dict = field(default_factory=dict)
    hooks: tuple = ()
    # The Pusher app among whose rooms the namespace is, and the kind of channel if not the way in's own.
    app: str = "shop"
    marker: str = ""
    # The cell's room mirrors Redis keys.
    is_mirror: bool = False
    # It mostly waits, for a time to pass or for other cells.
    waits: bool = False
    # A case beside the table concerns only this way in.
    only: type = None

    @property
    def name(self):
        return self.check.__name__


def rule(needs="", **options):
    def register(check):
        RULES.append(Rule(check, needs.split(), **options))
        return check

    return register


def applies(condition, otherwise):
    if not condition:
        raise NotApplied(otherwise)


def result(**members):
    return {"result": members}


def past():
    return int(time.time()) - 3600


def future():
    return int(time.time()) + 3600


# Rules with equal settings share their nodes.
LOGIN = {"auth_connect_url": HOOK + "connect", "auth_refresh_url": HOOK + "refresh", "limits_rooms_per_user": 1}
HANDSHAKE = {"auth_stage": "upgrade"}
PER_USER = {"limits_connections_per_user": 1, "limits_publishes_per_user": 1, "limits_upgrades_per_address": 1}
PER_ADDRESS = {"limits_connections_per_address": 1, "limits_publishes_per_address": 1, "limits_rooms_per_connection": 2}
QUOTAS = {"limits_cluster_connections_per_user": 1, "limits_cluster_publishes_per_user": 1}
DRAINED = {"drain_budget": "2m"}

SUBSCRIBE_HOOK, PUBLISH_HOOK = {"hooks": ["subscribe_url"]}, {"hooks": ["publish_url"]}
GUESTS = {"anonymous_subscribe": True, "anonymous_publish": True}
MEMBERS = {"subscribe_roles": ["member"], "publish_roles": ["member"]}
AUDITED = {"class": "retained"}
ONE_PER_SECOND = {"publish_rate": 1, "publish_burst": 1}

DENY = {"error": {"code": 403, "message": "not for you"}}
BUSY = {"error": {"code": 1000, "message": "busy", "temporary": True}}
BAN = {"disconnect": {"code": 4501, "reason": "banned"}}
COME_BACK = {"disconnect": {"code": 4444, "reason": "come back"}}
OUTAGE = 500
