#!/usr/bin/python3
"""Runs a chat room with channels-redis until SIGTERM, and then checks that everybody has heard everything. Three servers,
each at a different node, have a member in the room and send messages to all of them.

Channels promises at most one delivery. There is a gap: a server may lose the message that it was just taking when its
connection broke, as with Redis. So a member may miss as many messages as it has lost connections. If the connection
breaks on which a server says that it has taken a message, the message comes again."""

import asyncio
import collections
import itertools
import logging
import time

from application import Books, note, parse
from channels_redis.core import RedisChannelLayer

logging.disable()  # asyncio logs every lost connection
options = parse(__doc__)
books = Books(options)


def layer(number):
    host, port = options.nodes[number % len(options.nodes)]
    server = {"host": host, "port": port, "socket_connect_timeout": 2}
    if options.face == "sentinel":
        server = {"master_name": "mymaster", "sentinels": options.nodes, "sentinel_kwargs": {"socket_timeout": 2}}
    # While a node is down, the messages for its server wait. By default there is room for only a hundred.
    return RedisChannelLayer(hosts=[server], prefix=options.prefix, capacity=100_000, expiry=600)


class Server:
    sent = []  # what was acknowledged to any server

    def __init__(self, number):
        self.number, self.layer = number, layer(number)
        self.heard, self.breaks = collections.Counter(), 0

    async def join(self):
        self.channel = await self.layer.new_channel()
        await self.layer.group_add("room", self.channel)
        self.listening = asyncio.create_task(self.listen())

    async def listen(self):
        while True:
            try:
                message = await self.layer.receive(self.channel)
                self.heard[message["text"]] += 1
            except Exception as error:  # pylint: disable=broad-except
                books.trouble("receive", error)
                self.breaks += "connecting to" not in str(error)
                await asyncio.sleep(0.1)

    async def talk(self):
        for n in itertools.count():
            if books.stopping.is_set():
                return
            text = f"{self.number}:{n}"
            while True:
                try:
                    await self.layer.group_send("room", {"type": "chat.message", "text": text})
                    break
                except Exception as error:  # pylint: disable=broad-except
                    books.trouble("send", error)
                    books.doubtful.add(text)
                    await asyncio.sleep(0.1)
            self.sent.append(text)
            note("message", text)
            await asyncio.sleep(0.05)

    def missed(self):
        return [text for text in self.sent if text not in self.heard]

    def verify(self):
        if len(self.missed()) > self.breaks:
            books.broken(f"member {self.number} lost {self.breaks} connections and missed {self.missed()[:10]}")
        twice = [text for text, count in self.heard.items() if count > 1 and text not in books.doubtful]
        if options.calm and twice:
            books.broken(f"member {self.number} heard these twice: {twice[:10]}")


async def drain(servers):
    """Waits until nobody misses a message, or until nothing has come for some seconds."""
    last, since = None, time.monotonic()
    while time.monotonic() - since < 8:
        missed = [len(server.missed()) for server in servers]
        if not any(missed):
            return
        if missed != last:
            last, since = missed, time.monotonic()
        await asyncio.sleep(0.1)


async def main():
    servers = [Server(number) for number in range(3)]
    for server in servers:
        await server.join()
    await asyncio.gather(*(server.talk() for server in servers))
    await drain(servers)
    return servers


def report(servers):
    for server in servers:
        server.verify()
    if options.calm and books.troubles:
        books.broken("there were errors")
    missed = [len(server.missed()) for server in servers]
    books.report(f"{len(Server.sent)} messages to three members, who missed {missed}")


# asyncio.run would also wait until the members have stopped listening, and sometimes channels-redis does not stop.
report(asyncio.new_event_loop().run_until_complete(main()))
