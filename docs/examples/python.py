"""Usage: python3 python.py [URL]. Needs the requests package."""
import json
import os
import sys
import time
from itertools import islice
from urllib.parse import quote

import requests

URL = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:4512"
PREFIX = "python demo/"
http = requests.Session()
if os.environ.get("ANKYLO_TOKEN"):
    http.headers["Authorization"] = "Bearer " + os.environ["ANKYLO_TOKEN"]


def call(method, path, **options):
    """Sends a request. Raises for any error except a failed condition."""
    response = http.request(method, URL + path, timeout=30, **options)
    if response.status_code != 412:
        response.raise_for_status()
    return response


def path_of(key):
    return "/v1/kv/" + quote(key, safe="")


def put(key, text, condition=None, ttl=None):
    headers = {"Content-Type": "text/plain", **(condition or {})}
    return call("PUT", path_of(key), data=text.encode(), headers=headers, params={"ttl": ttl})


def if_unchanged(write):
    return {"If-Match": '"%s"' % write.json()["versionstamp"]}


def watch(prefix, last_id):
    """Yields the changes after a versionstamp, and reconnects when the stream ends."""
    while True:
        try:
            with call("GET", "/v1/watch", params={"prefix": prefix},
                      headers={"Last-Event-ID": last_id}, stream=True) as response:
                fields = {}
                for line in response.iter_lines():
                    if line:
                        name, _, text = line.decode().partition(": ")
                        fields[name] = text
                        continue
                    if fields.get("event") == "reset":
                        raise RuntimeError("List again: " + fields["data"])
                    if fields.get("event") not in (None, "progress"):
                        yield fields["event"], json.loads(fields["data"])
                    last_id, fields = fields.get("id", last_id), {}
        except requests.RequestException as error:
            status = 503 if error.response is None else error.response.status_code
            if status < 500 and status != 429:
                raise
        time.sleep(0.5)


# Put and get.
first = put(PREFIX + "a", "Grüße").json()["versionstamp"]
read = call("GET", path_of(PREFIX + "a"))
print("get:", read.text)

# Compare-and-set. The second attempt has a stale ETag.
for value in ("one", "stale"):
    print("cas:", put(PREFIX + "a", value, {"If-Match": read.headers["ETag"]}).status_code)

# Paging.
put(PREFIX + "b", "two")
put(PREFIX + "c", "three")
query = {"prefix": PREFIX, "limit": 2}
while query:
    page = call("GET", "/v1/kv", params=query).json()
    print("page:", *(entry["value"] for entry in page["entries"]))
    query = page["cursor"] and {"cursor": page["cursor"]}

# Watch, starting after the first write.
for event, change in islice(watch(PREFIX, first), 3):
    print("watch:", change["value"] if event == "set" else event)

# Lock: acquire, fail to acquire again, renew, release.
while not (held := put("lock/python", "me", {"If-None-Match": "*"}, "30s")).ok:
    time.sleep(0.5)
print("lock:", put("lock/python", "rival", {"If-None-Match": "*"}, "30s").status_code)
held = put("lock/python", "me", if_unchanged(held), "30s")
held.raise_for_status()  # 412 means that the lock was lost.
print("unlock:", call("DELETE", path_of("lock/python"), headers=if_unchanged(held)).status_code)
