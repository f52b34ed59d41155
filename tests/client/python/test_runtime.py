"""Tests the blocking runtime's waits."""

import signal
import threading
import time
import unittest

from ankylo._core.runtime import Event
from ankylo._runtimes import BlockingRuntime, run


class Waits(unittest.TestCase):
    def test_a_wait_ends_if_its_timeout_passes_while_the_thread_is_delayed(self):
        rescued = Event()
        rescue = threading.Timer(10, rescued.set)
        rescue.start()
        self.addCleanup(rescue.cancel)
        handler = signal.signal(signal.SIGALRM, lambda *_: time.sleep(0.2))
        self.addCleanup(signal.signal, signal.SIGALRM, handler)
        signal.setitimer(signal.ITIMER_REAL, 0.02)
        self.assertFalse(run(BlockingRuntime(None, None).wait(0.1, rescued)))
