"""Raises counters with the Cluster client of redis-py, and fails at the first error or wrong value.
Arguments: port, and the journal to which rounds.py appends each completed round."""

import sys

from redis.cluster import RedisCluster
from rounds import expect, rounds

client = RedisCluster(host="127.0.0.1", port=int(sys.argv[1]))
for n in rounds():
    for key in (f"redis-py:{i}" for i in range(8)):
        expect(n, client.incr(key))
        expect(n, int(client.get(key)))
