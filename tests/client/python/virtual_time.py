"""Runs a coroutine on a clock that jumps to the next timer, with repeatable jitter."""

import asyncio
import random
import selectors
from unittest.mock import patch


class _Selector(selectors.DefaultSelector):
    now = 1000.0

    def select(self, timeout=None):
        assert timeout is not None and self.now < 3000, "The test waits forever"
        self.now += timeout + 1e-6
        return []


def run(coroutine):
    selector = _Selector()
    loop = asyncio.SelectorEventLoop(selector)
    # Without sockets or threads, the loop needs no system calls.
    loop.call_soon_threadsafe = loop.call_soon
    with (
        patch("time.monotonic", lambda: selector.now),
        patch("time.time", lambda: selector.now),
        patch("random.SystemRandom.random", random.Random(1).random),
    ):
        try:
            return loop.run_until_complete(coroutine)
        finally:
            while tasks := asyncio.all_tasks(loop):
                for task in tasks:
                    task.cancel()
                loop.run_until_complete(asyncio.wait(tasks))
            loop.run_until_complete(loop.shutdown_asyncgens())
            loop.close()


def stall(seconds):
    """Let time pass without running a timer, as in a busy process."""
    asyncio.get_running_loop()._selector.now += seconds


async def until(condition):
    while not condition():
        await asyncio.sleep(0.05)
