"""For `bench redis counts --client`: the three strategies of Flask-Limiter. Needs the packages limits and redis."""

import sys
from concurrent.futures import ThreadPoolExecutor

from limits import parse, storage, strategies

HITS = 600

store = storage.storage_from_string(f"redis://127.0.0.1:{sys.argv[1]}")
limiters = [strategy(store) for strategy in strategies.STRATEGIES.values()]
with ThreadPoolExecutor(20) as pool:
    hits = pool.map(lambda n: limiters[n % len(limiters)].hit(parse("100/minute"), f"user{n % 60}"), range(HITS))
    print(sum(hits))
