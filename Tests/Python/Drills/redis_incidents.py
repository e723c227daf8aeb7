"""How to provoke the conditions about Redis mode, Redis clients and keys."""

from .incidents import drill
from .lab import Lab
from .provocations import random_names, redis

REDIS_MODE = {"cluster.backplane": "redis", "redis.url": "redis://127.0.0.1:6500"}


def fill_keys(lab: Lab, kibibytes: int) -> None:
    lab.cluster(1, {"keys.max_memory": "10MiB", "keys.partitions": 1})
    redis(lab, *(f"SETRANGE {key} 102400 x" for key in random_names(kibibytes // 100)))


@drill("RedisUnavailable", "refused|closed|reset")
def kill_redis(lab):
    server = lab.redis_server()
    lab.cluster(1, REDIS_MODE)
    server.kill()


@drill("RedisServersDiffer", "n2 responds but is not registered|n1 responds but is not registered")
def use_two_redis_servers(lab: Lab) -> None:
    lab.redis_server()
    lab.redis_server(6501)
    lab.cluster(2, REDIS_MODE)
    lab.stop(2, gently=True)
    lab.start(2, VENCEJO_REDIS_URL="redis://127.0.0.1:6501")


@drill("RedisLostRooms", "the stream of lobby was reset")
def flush_redis(lab: Lab) -> None:
    lab.redis_server()
    lab.cluster(1, REDIS_MODE)
    lab.listeners()
    lab.every(1, lab.publish)
    lab.every(30, lambda: lab.run("redis-cli -p 6500 FLUSHALL"))


@drill("RedisCommandsFailing", r"unknown command 'JSON\.SET'")
def use_a_module(lab: Lab) -> None:
    lab.cluster()
    connection = redis(lab, "PING")
    lab.every(0.5, lambda: redis(lab, "JSON.SET cart $ 1", connection=connection))


@drill("RedisCommandsSlow", "reasons: eval", also=["RedisCommandsFailing"])
def run_a_long_script(lab: Lab) -> None:
    lab.cluster(settings={"keys.script_instructions": 100_000_000})
    connection = redis(lab, "PING")
    lab.every(8, lambda: redis(lab, 'EVAL "while true do end" 0', connection=connection))


@drill("RedisCommandsDenied", "no permission for a key.*users: shop")
def write_without_permission(lab: Lab) -> None:
    lab.cluster()
    connection = redis(lab, "ACL SETUSER shop on >secret ~shop:* +@all")
    redis(lab, "AUTH shop secret", connection=connection)
    lab.every(0.5, lambda: redis(lab, "SET cart 1", connection=connection))


@drill("KeysMemoryHigh", r"use [89]\d % of maxmemory")
def fill_most_of_the_memory_for_keys(lab: Lab) -> None:
    fill_keys(lab, 9000)


@drill("KeysMemoryFull", "n1 refuses writes to Redis keys with OOM: they have reached maxmemory")
def fill_the_memory_for_keys(lab: Lab) -> None:
    fill_keys(lab, 11000)


@drill("KeysEvicted", r"maxmemory:1048576\b")
def overfill_the_cache(lab):
    lab.cluster(1, {"keys.max_memory": "1MiB", "keys.max_memory_policy": "allkeys-lru"})
    connection = redis(lab, "PING")
    lab.every(1, lambda: redis(lab, *(f"SETRANGE {key} 20000 x" for key in random_names(20)), connection=connection))


@drill("KeysFlushed", "FLUSHALL.*users: default")
def flush_all_keys(lab: Lab) -> None:
    lab.cluster()
    lab.every(60, lambda: redis(lab, "SET a 1", "FLUSHALL"))


@drill("RedisClientsGrowing", "name=leaky")
def leak_connections(lab):
    lab.cluster()
    lab.every(0.5, lambda: redis(lab, "CLIENT SETNAME leaky"))


@drill("ChannelsGrowing", "reply:")
def leak_subscriptions(lab):
    lab.cluster()
    connection = redis(lab, "PING")
    lab.every(1, lambda: redis(lab, *(f"SUBSCRIBE reply:{name}" for name in random_names(6)), connection=connection))


@drill("RedisClientsBlocked", "name=worker .*cmd=blpop")
def starve_a_worker(lab):
    lab.cluster()
    redis(lab, "CLIENT SETNAME worker").sendall(b"BLPOP jobs 0\r\n")
