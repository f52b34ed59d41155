"""Tests which node serves the reads that any replica may serve, in virtual time."""

import asyncio
import unittest
from dataclasses import dataclass, field

import httpx

import ankylo.asyncio
from node import PATIENCE, URL, NodeTest, until
from stub_server import Stub, relay
from virtual_time import run


@dataclass
class Node:
    seconds: float
    leader: str = "n1"
    is_router: bool = False
    is_up: bool = True
    is_ready: bool = True
    serves_reads: bool = True
    headers: dict = field(default_factory=dict)


def connect(**nodes):
    """Every key's value is the name of the node that has served it."""

    async def handle(request):
        name, path = request.url.host, request.url.path
        node = nodes[name]
        await asyncio.sleep(node.seconds)
        if not node.is_up:
            raise httpx.ConnectError("down")
        body = {
            "nodes": [{"id": node.leader}],
            "shards": [] if node.is_router else [{"start": 0, "leader": 0}],
            "results": [{"status": 200, "key": "k", "value": name, "versionstamp": "1"}],
        }
        is_ok = {"/readyz": node.is_ready, "/v1/batch": node.serves_reads}.get(path, True)
        return httpx.Response(200 if is_ok else 503, json=body, headers=node.headers)

    urls = [f"http://{name}" for name in nodes]
    return ankylo.asyncio.Client(urls, transport=httpx.MockTransport(handle))


async def settled(db, seconds=25):
    """Read for a while, and return the node that has served the last read."""
    for _ in range(seconds):
        await db.get("k", max_staleness=5)
        await asyncio.sleep(1)
    return await db.get("k", max_staleness=5)


class Choice(unittest.TestCase):
    def test_stale_reads_go_to_the_nearest_node_and_others_do_not(self):
        async def main():
            db = connect(far=Node(0.1), near=Node(0.002))
            self.assertEqual((await settled(db, 3), await db.get("k")), ("near", "far"))
            self.assertEqual(await db.get_many(["k"], max_staleness=5), ["near"])

        run(main())

    def test_stale_reads_leave_a_router_for_a_node_with_data(self):
        async def main():
            db = connect(router=Node(0.001, is_router=True), far=Node(0.1), near=Node(0.02))
            self.assertEqual(await settled(db), "near")

        run(main())

    def test_stale_reads_return_after_a_restart_and_follow_a_change_of_distance(self):
        async def main():
            db = connect(near=(near := Node(0.002)), far=Node(0.1))
            self.assertEqual(await settled(db), "near")
            near.is_up = False
            self.assertEqual(await settled(db, 0), "far")
            near.is_up = True
            self.assertEqual(await settled(db), "near")
            near.seconds = 0.3
            self.assertEqual(await settled(db), "far")

        run(main())

    def test_a_near_node_that_should_not_serve_is_left_out(self):
        async def main(other):
            self.assertEqual(await settled(connect(own=Node(0.1), other=other)), "own")

        for other in (
            Node(0.002, leader="another cluster"),
            Node(0.002, is_ready=False),
            Node(0.002, serves_reads=False),
            Node(0.002, headers={"ankylo-role": "former-primary"}),
            Node(0.09),
        ):
            with self.subTest(other):
                run(main(other))


class OnNode(NodeTest):
    def test_the_blocking_client_measures_a_real_node(self):
        with Stub(relay) as stub:
            db = self.connect([stub.url, URL])
            db.set(self.key, 1)

            def is_measured():
                self.assertEqual(db.get(self.key, max_staleness=PATIENCE), 1)
                found = db._connection.nearest()._measurements.values()
                return all(one.leaders and one.round_trip_seconds < PATIENCE for one in found)

            until(is_measured)
