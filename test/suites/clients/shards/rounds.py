"""Shared by the programs in Python, whose last argument is the journal."""

import itertools
import signal
import sys
import time


def rounds():
    """Yields the numbers from 1 until SIGTERM, and records each completed round in the journal."""
    signals = []
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    with open(sys.argv[-1], "a", buffering=1, encoding="ascii") as journal:
        for n in itertools.count(1):
            if signals:
                return
            yield n
            print(n, file=journal)
            time.sleep(0.01)


def expect(want, got):
    if got != want:
        raise AssertionError(f"want {want!r}, got {got!r}")
