"""Uses Django's cache with keys of many slots, and fails at the first error or wrong value. It writes through one shard
and reads through the other. Arguments: the plain ports of two shards, journal."""

import sys

import django
from django.conf import settings
from rounds import expect, rounds

settings.configure(CACHES={
    name: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://127.0.0.1:{port}/0", "TIMEOUT": 3600}
    for name, port in zip(("default", "second"), sys.argv[1:3])})
django.setup()
from django.core.cache import caches  # noqa: E402 (it reads the settings)

writer, reader = caches["default"], caches["second"]
writer.set("views", 0)
for n in rounds():
    pages = {f"page:{i}": {"page": i, "round": n} for i in range(8)}
    writer.set("title", f"round {n}")
    expect(f"round {n}", reader.get("title"))
    expect(n, writer.incr("views"))
    writer.set_many(pages)
    expect(pages, reader.get_many(pages))
    expect(len(pages), writer.delete_many(pages))
    expect({}, reader.get_many(pages))
    writer, reader = reader, writer
