"""The jobs for the workers of redis_programs.py, which import this module by name."""

import os
import time

from celery import Celery

url = os.environ["REDIS_URL"]
app = Celery("jobs", broker=url + "/0", backend=url + "/1")

# Another application, whose worker is killed.
killed = Celery("killed", broker=url + "/4", backend=url + "/5")
killed.conf.update(task_track_started=True, broker_transport_options={"visibility_timeout": 3})

for each in app, killed:
    each.conf.update(task_acks_late=True, broker_connection_retry_on_startup=True)


@app.task
def add(one, two):
    return one + two


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True, max_retries=3)
def doubled_at_last(self, number):
    if self.request.retries < 2:
        raise self.retry(countdown=0.1)
    return 2 * number


@killed.task(bind=True)
def redelivered(self):
    if not self.request.delivery_info["redelivered"]:
        time.sleep(60)
    return "redelivered"
