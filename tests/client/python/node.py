"""The node that python_test.ts has started. Tests share it, and each uses keys of its own."""

import os
import time

import httpx

URL = os.environ["ANKYLO_TEST_URL"]
TOKEN = os.environ["ANKYLO_TEST_TOKEN"]
PATIENCE = 60


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "The condition never held"
        time.sleep(0.02)


class LossyTransport(httpx.HTTPTransport):
    """Loses the successful responses to the requests that `loses` selects."""

    def __init__(self, loses):
        super().__init__()
        self.loses = loses

    def handle_request(self, request):
        response = super().handle_request(request)
        if response.status_code == 200 and self.loses(request):
            response.close()
            raise httpx.ReadError("The response is lost")
        return response
