import { deepEqual, equal, notEqual } from "node:assert/strict";
import { FairQueue, type Lane } from "../../../../server/requests/admission/fair_queue.ts";

interface Item {
  lane: Lane<Item>;
  name: string;
}

Deno.test("FairQueue serves the tenant with the least in flight, each in arrival order", () => {
  const queue = new FairQueue<Item>();
  for (const name of ["a1", "a2", "b1", "b2", "b3"]) {
    queue.add({ lane: queue.laneOf(name[0]), name });
  }
  queue.laneOf("a").activeCount = 2;
  const served = [];
  for (let item; (item = queue.peek());) {
    queue.remove(item);
    item.lane.activeCount++;
    served.push(item.name);
  }
  deepEqual(served, ["b1", "b2", "a1", "b3", "a2"]);
  equal(queue.size, 0);
});

Deno.test("FairQueue forgets idle tenants only", () => {
  const queue = new FairQueue<Item>();
  const [idle, active, waiting] = ["idle", "active", "waiting"].map((name) => queue.laneOf(name));
  active.activeCount++;
  queue.add({ lane: waiting, name: "" });
  for (let at = 0; at < 2_000; at++) queue.laneOf(`${at}`);
  notEqual(queue.laneOf("idle"), idle);
  equal(queue.laneOf("active"), active);
  equal(queue.laneOf("waiting"), waiting);
});
