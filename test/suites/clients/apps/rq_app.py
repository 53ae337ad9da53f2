#!/usr/bin/python3
"""Enqueues jobs with rq until SIGTERM, then waits for all of them and checks their status, their results and how often
they ran. Two workers run them, each connected to a different node. One of them also runs rq's scheduler.

Rq guarantees that one worker runs each enqueued job. There is a gap: when a worker's connection breaks, rq may lose the
job that the worker was about to take or was running. This happens with Redis, too. The program enqueues such a job
again and counts it."""

import datetime
import itertools
import sys
import time

import redis
import rq
import rq_jobs
from application import Books, Workers, parse, run_quota
from rq.job import Job

options = parse(__doc__)


def connect(number):
    host, port = options.nodes[number % len(options.nodes)]
    return redis.Redis(host, port, socket_connect_timeout=2)


def work(number):
    """Runs a worker of rq. The first worker also runs the scheduler; the second runs jobs without forking."""
    kind = rq.Worker if number == 1 else rq.SimpleWorker
    worker = kind([options.prefix], connection=connect(number), default_worker_ttl=60)
    worker.work(with_scheduler=number == 1, logging_level="WARNING")


class Producer:
    def __init__(self):
        self.books = Books(options)
        self.connection = connect(0)
        self.queue = rq.Queue(options.prefix, connection=self.connection)
        self.jobs = {}

    def put(self, kind, number, value, **settings):
        """Enqueues a job with its number as the id. Enqueueing it again creates no second job."""
        function = getattr(rq_jobs, kind)
        self.books.orders[number] = kind

        def call():
            if kind == "later":
                return self.queue.enqueue_in(datetime.timedelta(seconds=2), function, number, value, job_id=number,
                                             result_ttl=3600, **settings)
            return self.queue.enqueue(function, number, value, job_id=number, result_ttl=3600, **settings)

        self.jobs[number] = self.books.until_accepted(number, "enqueue", call)
        return self.jobs[number]

    def produce(self):
        for n in itertools.count():
            if self.books.stopping.is_set():
                return
            number = f"{options.prefix}-{n}"
            first = self.put("plain", number, n)
            if n % 4 == 0:
                self.put("second", number + "-second", n, depends_on=first)
            if n % 4 == 1:
                self.put("flaky", number + "-flaky", n, retry=rq.Retry(max=5, interval=[0, 1, 1, 1, 1]))
            if n % 8 == 2:
                self.put("later", number + "-later", time.time() + 2)
            if n % 8 == 6:
                self.put("hopeless", number + "-hopeless", n)
            # On a busy machine the workers are slower than the producer, and a long queue would only prolong the test.
            waiting = len(self.books.orders) - len(self.books.done())
            self.books.stopping.wait(0.1 if waiting < 40 else 1)

    def open_jobs(self):
        """Returns the status of each job that has neither finished nor failed on purpose."""
        left = {}
        for number, job in self.jobs.items():
            status = job.get_status()
            if status == "failed" and self.books.orders[number] == "hopeless":
                continue
            if status != "finished":
                left[number] = str(status)
        return left

    def drain(self, workers):
        """Waits for all jobs, as long as there are fewer and fewer. If nothing has changed for some seconds, rq has lost
        the remaining jobs, and they are enqueued again."""
        lost, last, since, fewest = [], None, time.monotonic(), len(self.jobs) + 1
        limit = time.monotonic() + 120
        while time.monotonic() < limit:
            try:
                left = self.open_jobs()
            except redis.RedisError as error:
                self.books.trouble("status", error)
                continue
            if not left:
                return lost
            if len(left) < fewest:
                fewest, limit = len(left), time.monotonic() + 120
            if left != last:
                last, since = left, time.monotonic()
            if time.monotonic() - since > 8:
                for number, status in left.items():
                    if number.endswith("-second") and number.removesuffix("-second") in left:
                        continue  # rq runs it by itself after the job that it depends on
                    lost.append(f"{self.books.orders[number]} {status}")
                    self.books.doubtful.add(number)
                    self.queue.enqueue_job(self.jobs[number])
                last = None
            time.sleep(0.2)
        self.books.broken(f"no job was done for two minutes, and these are left: {list(left.items())[:10]}")
        print(workers.tail())
        return lost

    def verify(self, lost, restarts):
        done = self.books.done()
        for number, kind in self.books.orders.items():
            job = Job.fetch(number, connection=self.connection)
            if done[number] == 0:
                self.books.broken(f"{kind} {number} was not run")
            if done[number] > 1 and number not in self.books.doubtful:
                self.books.broken(f"{kind} {number} was done {done[number]} times")
            n = int(number[len(options.prefix) + 1:].split("-")[0])
            want = {"plain": n + 1, "second": n + 2, "flaky": n + 1, "hopeless": None}.get(kind)
            if kind == "later" and job.result < -1:  # rq schedules with a resolution of one second
                self.books.broken(f"{number} ran {-job.result} s too early")
            if kind != "later" and job.result != want:
                self.books.broken(f"{kind} {number} has the result {job.result}, not {want}")
            if kind == "hopeless" and "fails on purpose" not in (job.exc_info or ""):
                self.books.broken(f"hopeless {number} failed with {job.exc_info}")
        failed = set(self.queue.failed_job_registry.get_job_ids())
        odd = failed ^ {number for number, kind in self.books.orders.items() if kind == "hopeless"}
        if odd:
            self.books.broken(f"{len(failed)} jobs have failed; these differ from the expected ones: {odd}")
        if len(self.queue) or len(self.queue.started_job_registry) or len(self.queue.scheduled_job_registry):
            self.books.broken("jobs are left in the queue")
        if options.calm and (lost or restarts):
            self.books.broken(f"rq lost {lost}, {restarts} restarts")


def main():
    if options.worker is not None:
        return work(options.worker)
    producer = Producer()
    workers = Workers([[sys.executable, __file__, *sys.argv[1:], "--worker", str(n)] for n in (1, 2)])
    if options.quota:
        return run_quota(producer.books, workers, lambda *args: producer.queue.enqueue(rq_jobs.plain, *args))
    try:
        producer.produce()
        lost = producer.drain(workers)
    finally:
        workers.stop()
    producer.verify(lost, workers.restarts)
    return producer.books.report(
        f"{len(producer.jobs)} jobs, {workers.restarts} workers ended and were started again, "
        f"rq lost {len(lost)} {lost or ''}")


main()
