#!/usr/bin/python3
"""Increments counters through a redis-py client with default settings, and fails if a write fails or runs twice.
tally.py --library NAME --addrs HOST:PORT,... --journal FILE --prefix PREFIX --workers N"""

import argparse
import logging
import signal
import socket
import sys
import threading
import time

import redis
from redis.cluster import ClusterNode, RedisCluster
from redis.sentinel import Sentinel

logging.disable()  # redis-py logs every redirection

parser = argparse.ArgumentParser()
for flag in ("library", "addrs", "journal", "prefix", "workers"):
    parser.add_argument("--" + flag, required=True)
options = parser.parse_args()
nodes = [(host, int(port)) for host, port in
         (address.rsplit(":", 1) for address in options.addrs.split(","))]


def connect():
    if options.library == "redis-py":  # with a host name that resolves to all nodes
        socket.getaddrinfo = lambda *_: [(socket.AF_INET, socket.SOCK_STREAM, 0, "", node) for node in nodes]
        return redis.Redis()
    if options.library == "redis-py-cluster":
        return RedisCluster(startup_nodes=[ClusterNode(*node) for node in nodes])
    if options.library == "redis-py-sentinel":
        return Sentinel(nodes).master_for("mymaster")
    sys.exit(f"unknown library {options.library}")


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
steps, errors = [], []


def work(key, client, journal):
    last = 0
    while not stopping.wait(0.01):  # leaves CPU time to the nodes
        try:
            n = client.incr(key)
        except Exception as error:  # pylint: disable=broad-except
            errors.append(f"{time.strftime('%X')} {error!r}")
            continue
        steps.append(n - last)
        last = n
        journal.write(b"done\n")


def main():
    # Threads that share a Sentinel object lose nodes from its list: see docs/reference/client-libraries.md.
    shared = None if options.library == "redis-py-sentinel" else connect()
    with open(options.journal, "ab", buffering=0) as journal:
        running = [threading.Thread(target=work, args=(f"{options.prefix}:{i}", shared or connect(), journal))
                   for i in range(int(options.workers))]
        for thread in running:
            thread.start()
        for thread in running:
            thread.join()
    repeated = sum(abs(step - 1) for step in steps)
    print(*errors, f"{len(steps)} acknowledged, {repeated} repeated, {len(errors)} failed", sep="\n")
    sys.exit(bool(repeated or errors))


main()
