"""The node that python_test.ts has started. Tests share it, and each uses keys of its own."""

import os
import ssl
import time
from urllib.parse import quote

import httpx

URL = os.environ["ANKYLO_TEST_URL"]
TOKEN = os.environ["ANKYLO_TEST_TOKEN"]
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
