"""For `bench redis counts --client`: adds jobs with BullMQ, and works them off. Needs the package bullmq."""

import asyncio
import sys

from bullmq import Job, Queue, Worker

JOBS = 100


async def main(port: int) -> None:
    options = {"connection": {"host": "127.0.0.1", "port": port}}
    completed: asyncio.Queue[None] = asyncio.Queue()

    async def send_mail(job: Job, token: str) -> dict[str, bool]:
        return {"sent": True}

    queue = Queue("mail", options)
    keeping = {"attempts": 3, "removeOnComplete": {"count": 20}}
    await asyncio.gather(*(queue.add("welcome", {"to": f"user{n}", "text": "v" * 300}, keeping) for n in range(JOBS)))
    worker = Worker("mail", send_mail, options | {"concurrency": 20})
    worker.on("completed", lambda *_: completed.put_nowait(None))
    for _ in range(JOBS):
        await asyncio.wait_for(completed.get(), 60)
    await worker.close(force=True)
    await queue.close()
    print(JOBS)


asyncio.run(main(int(sys.argv[1])))
