"""The node that python_test.ts has started. Tests share it, and each uses keys of its own."""

import os
import ssl
import subprocess
import sys
import textwrap
import time
import unittest
from pathlib import Path
from urllib.parse import quote

import httpx

import ankylo

URL = os.environ["ANKYLO_TEST_URL"]
TOKEN = os.environ["ANKYLO_TEST_TOKEN"]
# It has gevent, pytest and the like, which the wheel's environment lacks.
FULL_PYTHON = os.environ["ANKYLO_TEST_PYTHON"]
IS_SWEEP = os.environ.get("ANKYLO_TEST_TIER") in ("sweep", "whole")
PATIENCE = 60
# Loading the default certificates is slow, and the node needs none.
NO_AUTHORITIES = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
api = httpx.Client(
    base_url=URL,
    headers={"authorization": f"Bearer {TOKEN}"},
    timeout=PATIENCE,
    verify=NO_AUTHORITIES,
    trust_env=False,
)


def job_counts(queue):
    """Return the numbers of live and dead jobs."""
    counts = api.get(f"/v1/queue/{quote(queue, safe='')}").json()
    return counts["ready"] + counts["delayed"] + counts["leased"], counts["dead"]


def take(queue):
    path = f"/v1/queue/{quote(queue, safe='')}/take?limit=1&wait=30s&for=60s"
    return api.post(path).json()["items"][0]


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "The condition never held"
        time.sleep(0.02)


class NodeTest(unittest.TestCase):
    def setUp(self):
        self.db = self.connect()
        self.key = self._testMethodName
        self.prefix = f"{self.key}:"
        self.queue = f"{self.key}/a queue"

    def connect(self, urls=URL, token=TOKEN, transport=None, timeout=PATIENCE, **options):
        db = ankylo.Client(urls, token=token, timeout=timeout, transport=transport, **options)
        if transport:
            self.addCleanup(transport.close)
        self.addCleanup(db.close)
        return db

    def fill(self, count):
        keys = [f"{self.prefix}{number:03}" for number in range(count)]
        with self.db.atomic() as atomic:
            for number, key in enumerate(keys):
                atomic.set(key, {"n": number, "tag": f'a+b, "{number}"'})
        return keys


class LossyTransport(httpx.HTTPTransport):
    """Loses the successful responses to the requests that `loses` selects."""

    def __init__(self, loses):
        super().__init__(verify=NO_AUTHORITIES)
        self.loses = loses

    def handle_request(self, request):
        response = super().handle_request(request)
        if response.status_code == 200 and self.loses(request):
            response.close()
            raise httpx.ReadError("The response is lost")
        return response


def run_program(code, *, python=sys.executable, **variables):
    """Run a program in a process of its own, in which `connect` returns a blocking client."""
    prelude = (
        f"def connect(url={URL!r}, module='ankylo', **options):\n"
        "    import importlib\n"
        f"    options = dict(token={TOKEN!r}, timeout={PATIENCE}) | options\n"
        "    return importlib.import_module(module).Client(url, **options)\n"
    )
    env = {**os.environ, "PYTHONPATH": str(Path(ankylo.__file__).parents[1]), **variables}
    command = [python, "-u", "-c", prelude + textwrap.dedent(code)]
    return subprocess.run(command, env=env, capture_output=True, text=True, timeout=3 * PATIENCE)


def output_of(code, **options):
    done = run_program(code, **options)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout + done.stderr
    return done.stdout.strip()
