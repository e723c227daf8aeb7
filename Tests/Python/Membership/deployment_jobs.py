"""The Celery application of the deployment drill. Its worker notes each job in a file, apart from the broker."""

from celery import Celery

# The broker is in CELERY_BROKER_URL.
app = Celery("deployment")


@app.task(name="note")
def note(number):
    with open("Celery.done", "a") as done:
        done.write(f"{number}\n")
