#!/usr/bin/python3
"""Serves pages from django's cache with django-redis until SIGTERM, and then looks for all of them through every node.
Three threads work like web servers, each at a different node. A request that fails is made again at the next node, as by
a name that has several addresses."""

import itertools
import threading
import time

import django
from application import Books, note, parse
from django.conf import settings

options = parse(__doc__)
books = Books(options)


def cache(number):
    """Returns the settings of a cache at one node. With Sentinels, it writes to the leader and reads from the others."""
    host, port = options.nodes[number % len(options.nodes)]
    connection = {"SOCKET_CONNECT_TIMEOUT": 2, "SOCKET_TIMEOUT": 15}
    if options.face == "sentinel":
        connection.update(CLIENT_CLASS="django_redis.client.SentinelClient", SENTINELS=options.nodes)
        host = "mymaster"
    return {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://{host}:{port}/0",
            "KEY_PREFIX": options.prefix, "TIMEOUT": 3600, "OPTIONS": connection}


settings.configure(
    CACHES={"default": cache(0), "second": cache(1), "third": cache(2)},
    DJANGO_REDIS_CONNECTION_FACTORY="django_redis.pool.SentinelConnectionFactory" if options.face == "sentinel"
    else "django_redis.pool.ConnectionFactory")
django.setup()
from django.core.cache import caches  # noqa: E402 (it reads the settings)

NAMES = ("default", "second", "third")
pages = [{} for _ in NAMES]  # what each server has stored and been told so
views = [0] * len(NAMES)
attempts = [0] * len(NAMES)
sold = []


def request(number, what, work):
    nodes = itertools.count(number)
    books.until_accepted(number, what, lambda: work(caches[NAMES[next(nodes) % len(NAMES)]]))


def visit(store, number, key, n):
    store.set(key, {"number": n})
    if store.get(key) != {"number": n}:
        books.broken(f"{key} is {store.get(key)} after it was set")
    if not 3500 < store.ttl(key) <= 3600:
        books.broken(f"{key} expires in {store.ttl(key)} s")
    attempts[number] += 1
    store.incr("views")
    views[number] += 1


def sell(store):
    """Sells the next piece. Only the lock keeps two servers from selling the same one."""
    with store.lock("stock-lock", timeout=10, blocking_timeout=30, sleep=0.02):
        left = store.get("stock")
        store.set("stock", left - 1, timeout=None)
    sold.append(left)  # the lock was held until here, or releasing it would have failed


def forget(store, key):
    """Deletes what belongs together by a pattern, as after a change of a template. Without itersize, django-redis makes a
    request for every ten keys of the server."""
    store.set_many({f"part:{key}:{i}": i for i in range(20)})
    found = len(store.keys(f"part:{key}:*"))
    if found != 20 or sum(1 for _ in store.iter_keys(f"part:{key}:*", itersize=1000)) != 20:
        books.broken(f"{found} parts of 20 were found")
    store.delete_pattern(f"part:{key}:*", itersize=1000)
    if store.keys(f"part:{key}:*"):
        books.broken("parts are left after delete_pattern")


def serve(number):
    for n in itertools.count():
        if books.stopping.is_set():
            return
        key = f"page:{number}:{n}"
        request(number, "visit", lambda store, key=key, n=n: visit(store, number, key, n))
        pages[number][key] = {"number": n}
        note("page", key)
        if n % 5 == 0:
            request(number, "sell", sell)
        if n % 10 == 0:
            request(number, "forget", lambda store, key=key: forget(store, key))
        time.sleep(0.05)


def verify():
    for name in NAMES:
        store = caches[name]
        for stored in pages:
            found = store.get_many(stored)
            lost = [key for key in stored if found.get(key) != stored[key]]
            if lost:
                books.broken(f"{len(lost)} pages are missing for the server {name}: {lost[:5]}")
        if not sum(views) <= store.get("views") <= sum(attempts):
            books.broken(f"{store.get('views')} views, not {sum(views)} to {sum(attempts)}")
    if len(set(sold)) != len(sold):
        books.broken("two holders of the lock have sold the same piece")


def main():
    caches["default"].set_many({"views": 0, "stock": 1_000_000}, timeout=None)
    servers = [threading.Thread(target=serve, args=(number,)) for number in range(len(NAMES))]
    for server in servers:
        server.start()
    for server in servers:
        server.join()
    verify()
    if options.calm and books.troubles:
        books.broken("there were errors")
    books.report(f"{sum(map(len, pages))} pages, {sum(attempts) - sum(views)} views without an answer")


main()
