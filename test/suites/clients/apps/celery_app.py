#!/usr/bin/python3
"""Sends tasks to celery until SIGTERM, then waits for all of them and checks their results and how often they ran.
Two workers run them, each connected to a different node. The cluster is both broker and result backend.

Celery guarantees that tasks with late acknowledgement run at least once: the broker delivers the message of a dead
worker again after the visibility timeout. There is a gap. When one connection of a worker breaks, kombu closes the
others and may forget a message that BRPOP has just returned, which the server no longer has. This happens with Redis,
too. The program sends such a task again and counts it."""

import itertools
import os
import sys
import time

from application import Books, Workers, parse, run_quota

options = parse(__doc__)


def urls(number):
    """Returns the environment that tells the producer (0) or a worker where the broker and the results are."""
    nodes = options.nodes[number % len(options.nodes):] + options.nodes[:number % len(options.nodes)]
    if options.face == "sentinel":
        url = ";".join(f"sentinel://{host}:{port}" for host, port in nodes)
        return {"APPS_BROKER": url, "APPS_BACKEND": url, "APPS_QUEUE": options.prefix}
    # A single address is named twice. Otherwise kombu 5.2 keeps its transport after a refused connection, and stops
    # polling when that connection is collected as garbage.
    broker = ";".join(f"redis://{host}:{port}/0" for host, port in (nodes if len(nodes) > 1 else nodes * 2))
    # The result backend takes only one address, so it has to be that of a node that will not be killed.
    host, port = options.nodes[number % 2 % len(options.nodes)]
    return {"APPS_BROKER": broker, "APPS_BACKEND": f"redis://{host}:{port}/0", "APPS_QUEUE": options.prefix}


books = Books(options)
os.environ.update(urls(0))
import celery_tasks  # noqa: E402 (it reads the environment)
from celery import chord  # noqa: E402
from kombu.exceptions import OperationalError  # noqa: E402
from redis.exceptions import ConnectionError as Unconnected, TimeoutError as Unanswered  # noqa: E402

CONNECTION_ERRORS = (OperationalError, Unconnected, Unanswered, OSError)


class Producer:
    def __init__(self):
        self.results = {}
        self.sent = {}

    def send(self, kind, number, value, **settings):
        """Sends a task with its number as the id, so that a repeated task stores its result under the same id."""
        books.orders[number] = kind
        if kind == "chord":
            for i in range(3):
                books.orders[f"{number}-{i}"] = "part"

            def call():
                """Makes a new chord of the same tasks. If a part runs twice, the old chord's count stays wrong."""
                parts = [celery_tasks.plain.s(f"{number}-{i}", value).set(task_id=f"{number}-{i}") for i in range(3)]
                return chord(parts, celery_tasks.total.s(number).set(task_id=number)).apply_async()
        else:
            task = getattr(celery_tasks, kind)

            def call():
                return task.apply_async((number, value), task_id=number, **settings)
        self.sent[number] = call
        self.results[number] = books.until_accepted(number, "send", call)
        return self.results[number]

    def produce(self):
        for n in itertools.count():
            if books.stopping.is_set():
                return
            number = f"{options.prefix}-{n}"
            self.send("plain", number, n)
            if n % 4 == 1:
                self.send("flaky", number + "-flaky", n)
            if n % 8 == 2:
                self.send("later", number + "-later", time.time() + 1, countdown=1)
            if n % 8 == 6:
                self.send("hopeless", number + "-hopeless", n)
            if n % 8 == 4:
                self.send("chord", number + "-chord", n)
            if n % 10 == 9:
                self.wait_for(number, n)
            books.stopping.wait(0.1)

    def wait_for(self, number, n):
        """Waits for one result, which celery delivers by pub/sub."""
        try:
            if self.results[number].get(timeout=5) != n + 1:
                books.broken(f"{number} has the result {self.results[number].result}")
        except Exception as error:  # pylint: disable=broad-except
            books.trouble("get", error)

    def drain(self, workers):
        """Waits for all results, as long as fewer and fewer are missing, and sends tasks again that celery has lost. A
        worker looks for unacknowledged messages ten seconds after it has connected, and then only every hundred
        seconds. To save time, an additional worker starts as soon as nothing changes any more."""
        lost, last, since, fewest = [], None, time.monotonic(), len(self.results) + 1
        limit = time.monotonic() + 120
        while time.monotonic() < limit:
            try:
                left = [number for number in self.results if not self.ended(number)]
            except Exception as error:  # pylint: disable=broad-except
                books.trouble("state", error)
                time.sleep(0.2)
                continue
            if not left:
                return lost
            if len(left) < fewest:
                fewest, limit = len(left), time.monotonic() + 120
            if left != last:
                last, since = left, time.monotonic()
            if time.monotonic() - since > 3 and len(workers.commands) == 2:
                workers.commands.append(worker(3))
            if time.monotonic() - since > 20:
                for number in left:
                    lost.append(books.orders[number])
                    self.doubt(number)
                    self.sent[number]()
                last = None
            time.sleep(0.2)
        books.broken(f"no task was done for two minutes, and these are left: {left[:10]}")
        print(workers.tail())
        return lost

    @staticmethod
    def ended(number):
        """Reports whether a task has its final result. When a worker loses its connection, celery may store the
        connection's error as the result. That is not final: the tasks here never raise such errors themselves. A
        chord has the error of its part only as text."""
        result = celery_tasks.app.AsyncResult(number)
        error = result.result
        of_part = type(error).__name__ == "ChordError" and any(f"raised {e.__name__}(" in str(error) for e in CONNECTION_ERRORS)
        cut_off = not options.calm and (isinstance(error, CONNECTION_ERRORS) or of_part)
        return result.state == "SUCCESS" or result.state == "FAILURE" and not cut_off

    def doubt(self, number):
        books.doubtful.add(number)
        for i in range(3):
            books.doubtful.add(f"{number}-{i}")

    def verify(self, lost):
        done = books.done()
        twice = 0
        for number, kind in books.orders.items():
            if done[number] == 0:
                books.broken(f"{kind} {number} was not run")
            twice += done[number] > 1
            if done[number] > 1 and options.calm:
                books.broken(f"{kind} {number} was done {done[number]} times")
            if kind != "part":
                self.verify_result(number, kind)
        if options.calm and lost:
            books.broken(f"celery lost {lost}")
        return twice

    def verify_result(self, number, kind):
        n = int(number[len(options.prefix) + 1:].split("-")[0])
        result = celery_tasks.app.AsyncResult(number)
        want = {"plain": n + 1, "flaky": n + 1, "chord": 3 * n + 3}.get(kind)
        if kind == "hopeless":
            if result.state != "FAILURE" or "fails on purpose" not in str(result.result):
                books.broken(f"{number} is {result.state}: {result.result}")
        elif result.state != "SUCCESS":
            books.broken(f"{kind} {number} is {result.state}: {result.result}")
        elif kind == "later":
            if result.result < -0.05:
                books.broken(f"{number} ran {-result.result} s too early")
        elif result.result != want:
            books.broken(f"{kind} {number} has the result {result.result}, not {want}")


def worker(number):
    """Returns the command of a worker. The first worker has a pool of two processes; the others run tasks themselves."""
    pool = ["--pool", "prefork", "--concurrency", "2"] if number == 1 else ["--pool", "solo"]
    settings = [f"{name}={value}" for name, value in urls(number).items()]
    return ["env", *settings, sys.executable, "-m", "celery", "-A", "celery_tasks", "worker", "--loglevel", "WARNING",
            "--hostname", f"{options.prefix}-{number}@apps", *pool]


def main():
    os.chdir(os.path.dirname(os.path.abspath(__file__)))
    producer = Producer()
    workers = Workers([worker(1), worker(2)])
    if options.quota:  # a worker that loses its connection puts back the tasks that it is running
        run_quota(books, workers, lambda *args: celery_tasks.plain.apply_async(args, ignore_result=True), at_least_once=True)
    try:
        producer.produce()
        lost = producer.drain(workers)
    finally:
        workers.stop()
    twice = producer.verify(lost)
    books.report(f"{len(books.orders)} tasks, {workers.restarts} workers ended and were started again, {twice} tasks were "
                 f"done twice, celery lost {len(lost)} {lost or ''}")


main()
