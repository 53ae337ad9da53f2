"""Shared by the programs with rq and celery: options, the journal, the supervision of worker processes, and the records
of all orders. An order is a job or task that the producer has enqueued."""

import argparse
import collections
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time

import redis


def parse(description):
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--addrs", required=True, help="nodes; the producer uses the first, the workers use the others")
    parser.add_argument("--face", choices=("plain", "sentinel"), default="plain")
    parser.add_argument("--journal", required=True, help="file that gets a line for each completed piece of work")
    parser.add_argument("--prefix", default="apps", help="name of the queue")
    parser.add_argument("--calm", action="store_true", help="no server will be killed, so nothing may run twice")
    parser.add_argument("--quota", help="enqueue only plain jobs, as many as this growing file has bytes")
    parser.add_argument("--worker", type=int, help="run as the worker process with this number")
    options = parser.parse_args()
    options.nodes = [(host, int(port)) for host, port in
                     (address.rsplit(":", 1) for address in options.addrs.split(","))]
    return options


class Books:
    """Records the orders, the errors that the application saw, and what the library did wrong."""

    def __init__(self, options):
        self.options = options
        self.orders = {}  # id: kind
        self.doubtful = set()  # ids of repeated orders, which may run twice
        self.troubles = collections.Counter()
        self.wrong = []
        self.lock = threading.Lock()
        self.stopping = threading.Event()
        signal.signal(signal.SIGTERM, self.stop)
        self.attempts = tempfile.mkdtemp(dir=os.path.dirname(os.path.abspath(options.journal)))
        os.environ.update(APPS_JOURNAL=options.journal, APPS_ATTEMPTS=self.attempts)

    def stop(self, *_):
        """The first SIGTERM lets the program finish its work, the second ends it at once."""
        if self.stopping.is_set():
            sys.exit("ended before all work was done")
        self.stopping.set()

    def trouble(self, what, error):
        with self.lock:
            self.troubles[f"{what}: {type(error).__name__}: " + re.sub(r"\d+", "", str(error))[:200]] += 1

    def broken(self, text):
        self.wrong.append(text)

    def until_accepted(self, number, what, call):
        """Repeats a call of the producer until it succeeds. A repeated call may take effect twice."""
        limit = time.monotonic() + 60
        while True:
            try:
                return call()
            except Exception as error:  # pylint: disable=broad-except
                self.trouble(what, error)
                self.doubtful.add(number)
                if time.monotonic() > limit:
                    raise
                time.sleep(0.1)

    def done(self):
        """Returns how often each order took effect, according to the workers' journal."""
        with open(self.options.journal, encoding="ascii") as journal:
            return collections.Counter(line.split()[1] for line in journal)

    def report(self, summary):
        print(summary)
        for text, count in sorted(self.troubles.items())[:20]:
            print(f"{count:6} x {text}")
        for text in self.wrong[:20]:
            print("wrong:", text)
        sys.exit(1 if self.wrong else 0)


class Workers:
    """Runs worker processes and restarts each one that exits, as a service manager would do."""

    def __init__(self, commands):
        self.commands, self.processes, self.restarts = commands, {}, 0
        self.log = tempfile.TemporaryFile()
        self.closing = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        """A worker whose node is down exits at once, and every start is expensive. So restarts are delayed."""
        running = {}  # when each worker was last seen running
        while not self.closing.is_set():
            for number, command in enumerate(self.commands):
                process = self.processes.get(number)
                if process is not None and process.poll() is None:
                    running[number] = time.monotonic()
                elif process is None or time.monotonic() - running[number] > 3:
                    running[number] = time.monotonic()
                    self.restarts += process is not None
                    self.processes[number] = subprocess.Popen(
                        command, stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log, start_new_session=True)
            self.closing.wait(0.3)

    def stop(self):
        self.closing.set()
        self.thread.join()
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

    def tail(self):
        self.log.seek(0)
        return self.log.read().decode(errors="replace")[-4000:]


def run_quota(books, workers, enqueue, at_least_once=False):
    """Implements --quota. No job may be lost or enqueued twice, and no worker may exit."""
    try:
        while not books.stopping.is_set() or len(books.orders) < os.path.getsize(books.options.quota):
            for n in range(len(books.orders), os.path.getsize(books.options.quota)):
                books.orders[str(n)] = "plain"
                books.until_accepted(str(n), "enqueue", lambda n=n: enqueue(str(n), n))
            time.sleep(0.05)
        count, since = 0, time.monotonic()
        while count < len(books.orders) and time.monotonic() - since < 120:
            time.sleep(0.5)
            before, count = count, len(books.done())
            if count > before:
                since = time.monotonic()
        exits = workers.restarts + sum(process.poll() is not None for process in workers.processes.values())
    finally:
        workers.stop()
    done = books.done()
    lost, twice = len(books.orders) - len(done), sum(count > 1 for count in done.values())
    if lost or exits or twice and not at_least_once:
        books.broken(workers.tail())
    books.report(f"{len(books.orders)} jobs, {lost} lost, {twice} done twice, {exits} workers exited")


def steadily(books, work):
    """Calls work with 0, 1, 2 and so on until SIGTERM, and returns the number of rounds. A round that fails is repeated.
    Every error is wrong, except that of the connection while a file says that the program's own node restarts."""
    notice = os.path.join(os.path.dirname(books.options.journal), f"restarting.{books.options.nodes[0][1]}")
    n = 0
    while not books.stopping.wait(0.1):
        try:
            work(n)
        except redis.RedisError as error:
            books.trouble("round", error)
            if type(error) is not redis.ConnectionError or not os.path.exists(notice):  # LOADING is a subclass
                books.broken(f"round {n} at {time.strftime('%X')}: {error!r}")
        else:
            note("round", n)
            n += 1
    return n


def attempt(number):
    """Counts the attempts at an order. The count is in a file, so that it does not depend on the server under test."""
    file = os.open(os.path.join(os.environ["APPS_ATTEMPTS"], number), os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    os.write(file, b".")
    size = os.fstat(file).st_size
    os.close(file)
    return size


def note(kind, number):
    """Records in the journal that an order took effect."""
    file = os.open(os.environ["APPS_JOURNAL"], os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    os.write(file, f"{kind} {number}\n".encode())
    os.close(file)
