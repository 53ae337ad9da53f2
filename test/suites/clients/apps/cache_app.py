#!/usr/bin/python3
"""Overfills Django's cache in database 1 until SIGTERM. A page may be evicted at any time, but it must never be outdated,
nor return after it was deleted."""

import collections
import random

import django
from application import Books, parse, steadily
from django.conf import settings

PAGES = 5000
PAGE_BYTES = 4000

options = parse(__doc__)
books = Books(options)
settings.configure(CACHES={"default": {
    "BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://{options.addrs}/1", "KEY_PREFIX": options.prefix}})
django.setup()
from django.core.cache import cache  # noqa: E402 (it reads the settings)

latest = {}  # the round that has written each page
counts = collections.Counter()


def read(kind, keys):
    found = cache.get_many(keys)
    counts[f"{kind} hits"] += len(found)
    counts[f"{kind} misses"] += sum(key in latest and key not in found for key in keys)
    for key, page in found.items():
        if page[:2] != (key, latest.get(key)):
            books.broken(f"{key} is {page[:2]}, but was last written in round {latest.get(key)}")


def serve(n):
    chance = random.Random(n)  # a repeated round writes the same pages
    keys = [f"page:{i}" for i in chance.sample(range(PAGES), 40)]
    new, old = keys[:20], keys[20:]
    pages = {key: (key, n, chance.randbytes(PAGE_BYTES)) for key in new}
    cache.set(*pages.popitem())
    cache.set_many(pages)
    latest.update(dict.fromkeys(new, n))
    cache.touch(new[0])
    cache.delete_many(new[:3])
    if n % 10 == 0:
        cache.delete_pattern(new[3], itersize=1000)
        del latest[new[3]]
    for key in new[:3]:
        del latest[key]
    read("new", new)
    read("old", old)


rounds = steadily(books, serve)
if counts["new hits"] <= counts["new misses"] or not counts["old hits"] or not counts["old misses"]:
    books.broken("the cache must keep most new pages, and evict some old ones")
books.report(f"{rounds} rounds, {dict(counts)}")
