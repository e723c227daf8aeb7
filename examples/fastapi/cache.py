"""The connection to Redis, and the cache of users' names. The same in all stages."""

import asyncio
import os

from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import ExponentialWithJitterBackoff

# One URL is all that the application knows. After a broken connection, it connects to that URL again.
redis = Redis.from_url(
    os.environ["REDIS_URL"],
    decode_responses=True,
    socket_timeout=5,
    retry=Retry(ExponentialWithJitterBackoff(base=0.01, cap=0.5), retries=20),
)


async def display_name(user: int) -> str:
    name = await redis.get(f"name:{user}")
    if name is None:
        name = await query_name(user)
        await redis.set(f"name:{user}", name, ex=300)
    return str(name)


async def query_name(user: int) -> str:
    """Stands for a query of your database."""
    await asyncio.sleep(0.02)
    return f"User {user}"
