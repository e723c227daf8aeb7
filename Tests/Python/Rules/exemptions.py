"""Every cell in which a rule does not hold, and why. Whatever is not listed here has to hold."""

from .ways import (
    BACKENDS,
    PUSHER,
    SDKS,
    SIGNED,
    WAYS,
    DurableStream,
    EventSource,
    Outbox,
    Plain,
    PusherAPI,
    PusherPresence,
    PusherPrivate,
    PusherPublic,
    Redis,
)

TRUSTED = [*BACKENDS, Redis]
NOT_SDKS = [way for way in WAYS if way not in SDKS]

# Ways in, the reason, and rules. These cells run, and must find that the client is served regardless of the rule,
# because programs rely on that.
EXEMPT = [
    (
        TRUSTED,
        "Namespaces restrict neither backends nor Redis clients, which have keys and ACL rules instead",
        """subscribing_needs_role history_needs_role publishing_needs_role access_is_denied_by_default
        private_rooms_need_grant personal_rooms_are_their_owners""",
    ),
    (
        TRUSTED,
        "Hooks are not asked about backends and Redis clients",
        "subscribe_hook_decides subscribe_hook_guards_history publish_hook_decides",
    ),
    (
        TRUSTED,
        "Backends and Redis clients may publish in any user's name",
        "ws_readers_see_true_sender sdk_readers_see_true_sender pusher_readers_see_true_sender",
    ),
    (
        BACKENDS,
        "A backend is no user, and is exempt from the limits per address",
        "publish_rate_per_user publish_quota_per_user rooms_per_user publish_rate_per_address",
    ),
    (
        [Redis],
        "Limits and quotas do not count Redis clients, which have the limits in [resp]",
        """publish_rate_per_connection publish_rate_per_user publish_rate_per_address publish_quota_per_user
        publish_quota_per_namespace connections_per_user connections_per_address connection_quota_per_user
        connection_quota_per_namespace new_connections_per_address rooms_per_connection rooms_per_user
        audit_records_full_namespace""",
    ),
    (
        SIGNED,
        "The app's signature grants a channel, whatever the login, the namespace and the subscribe hook would say",
        """stage_upgrade_refuses_guests connect_hook_refuses_guests subscribe_hook_decides subscribing_needs_role
        publishing_needs_role guests_need_anonymous_subscribe guests_need_anonymous_publish
        access_is_denied_by_default private_rooms_need_grant""",
    ),
    (
        [DurableStream],
        "Reads of a stream are not extended: they end, and the next request is authorized again",
        "refresh_hook_extends_connection sub_refresh_hook_extends_subscription",
    ),
    ([Outbox], "A row has the rights of the main API key", "grant_covers_only_its_rooms"),
    (BACKENDS, "A draining node still answers requests", "drain_refuses_new_clients"),
    (
        [DurableStream],
        "A read of a stream is a request, and does not count as a new connection",
        "new_connections_per_address",
    ),
]

# Ways in, the reason, and what they lack. The cells of rules that need any of that cannot run.
LACKS = [
    (BACKENDS, "Backends do not subscribe", "subscribe"),
    ([EventSource, PusherPublic], "These clients only listen", "publish"),
    ([Plain, EventSource, *PUSHER, PusherAPI, Redis], "The protocol has no request for a room's history", "history"),
    ([*PUSHER, *TRUSTED], "They have signatures, keys or passwords, which carry neither times nor roles", "token"),
    (BACKENDS, "A backend is neither a user nor a guest. Its key is rotated, not revoked", "user guest"),
    ([Outbox], "PostgreSQL decides who may insert a row, and a row gets no answer", "credentials http history"),
    ([Redis], "Redis clients have ACL users and CLIENT KILL, and do not speak HTTP", "guest http connection_api"),
    (TRUSTED, "Follows from their exemptions", "connect_hook subscribe_hook publish_hook namespace_rights"),
    (SIGNED, "Follows from the exemption of signed channels", "connect_hook subscribe_hook namespace_rights"),
    (NOT_SDKS, "Only Centrifugo's protocol has subscription tokens and data, cursors and calls", "sdk"),
    ([DurableStream], "Each request stands alone, and names one room", "session several_rooms"),
    ([*PUSHER, PusherAPI], "Channel names have no '#', and cannot leave the app's room_prefix", "any_room"),
    ([PusherPrivate], "Only presence channels name the sender", "presence_channel"),
]
# An exempt cell cannot run either if its client has no means to try.
MEANS = ("subscribe", "publish", "history", "any_room")

# What a mode lacks, as in docs/reference/comparison.md#features-by-mode: ways in, and features.
MODE_LACKS = {"redis": ([Redis, PusherPresence, Outbox], "presence quotas own_log")}

# What nodes list as a route, a reason for refusals or a hook, and the table leaves out on purpose.
ELSEWHERE = {
    "/outbox.js": "A static file",
    "/connection/uni_sse": "A session of /connection/sse that can only connect. See Sidebar/backends.py",
    "overload": "Shedding depends on timing, and has OverloadTests and SheddingTests",
    "webhook_url": "Webhooks report what has happened, and decide nothing",
}
