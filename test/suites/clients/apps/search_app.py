#!/usr/bin/python3
"""Adds products to a search index with redis-py until SIGTERM. Each search must find all that were added."""

import redis
from application import Books, parse, steadily
from redis.commands.search.field import NumericField, TextField
from redis.commands.search.indexDefinition import IndexDefinition
from redis.commands.search.query import Query

options = parse(__doc__)
books = Books(options)
client = redis.Redis(*options.nodes[0])
index = client.ft(options.prefix)
index.create_index([TextField("name"), NumericField("number")], definition=IndexDefinition(prefix=[f"{options.prefix}:"]))


def add(n):
    keys = [f"{options.prefix}:{name}:{n}" for name in ("lamp", "chair")]
    transaction = client.pipeline()
    for key in keys:
        transaction.hset(key, mapping={"name": key.split(":")[1], "number": n})
    transaction.execute()
    found = [document.id for document in index.search(f"@number:[{n} {n}]").docs]
    lamps = index.search(Query("lamp").paging(0, 0)).total
    if sorted(found) != sorted(keys) or lamps != n + 1:
        books.broken(f"round {n} finds {found} and {lamps} lamps")


books.report(f"{steadily(books, add)} rounds")
