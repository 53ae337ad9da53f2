"""The tasks for celery's workers, and celery's settings. They come from environment variables, because each worker
process imports this module. Each task records its effect in the journal."""

import os
import time

from application import attempt, note
from celery import Celery

app = Celery("apps", broker=os.environ["APPS_BROKER"], backend=os.environ["APPS_BACKEND"])
app.conf.update(
    task_default_queue=os.environ["APPS_QUEUE"],
    task_acks_late=True,
    worker_prefetch_multiplier=1,
    broker_connection_retry=True,
    broker_connection_max_retries=None,
    # The visibility timeout is the time after which the message of a dead worker is delivered again.
    broker_transport_options={"master_name": "mymaster", "visibility_timeout": 10,
                              "socket_connect_timeout": 2, "unacked_restore_limit": 100},
    result_backend_transport_options={"master_name": "mymaster", "retry_policy": {
        "timeout": 30.0, "max_retries": 60, "interval_start": 0, "interval_step": 0.2, "interval_max": 0.5}},
    redis_retry_on_timeout=True,
    result_expires=3600,
)


@app.task
def plain(number, value):
    attempt(number)
    note("plain", number)
    return value + 1


@app.task(bind=True, max_retries=5)
def flaky(self, number, value):
    if attempt(number) <= 2:
        raise self.retry(countdown=0.5)
    note("flaky", number)
    return value + 1


@app.task
def hopeless(number, _value):
    attempt(number)
    note("hopeless", number)
    raise ValueError("fails on purpose")


@app.task
def later(number, due):
    attempt(number)
    note("later", number)
    return time.time() - due


@app.task
def total(values, number):
    """Ends a chord: celery runs it when all other tasks of the chord have results."""
    attempt(number)
    note("chord", number)
    return sum(values)
