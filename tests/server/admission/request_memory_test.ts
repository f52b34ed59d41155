import { equal, throws } from "node:assert/strict";
import { type MemoryUser, RequestMemory } from "../../../server/admission/request_memory.ts";
import { Shares } from "../../../server/middleware/shares.ts";

const mebibyte = 1_048_576;
const userOf = (tenant: string): MemoryUser => ({ caller: { tenant }, workingSizeBytes: 0 });

/** Returns the memory of a node with several tenants and a budget of about 205 MiB. */
function setUp(): { memory: RequestMemory; heap: { rss: number; collectionCount: number } } {
  const heap = {
    rss: 0,
    collectionCount: 0,
    usage: () => ({ rss: heap.rss as number, heapUsed: 0, external: 0 }),
    startCollection: (): void => void heap.collectionCount++,
  };
  const memory = new RequestMemory(512 * mebibyte, (max) => new Shares(max, () => true), heap);
  return { memory, heap };
}

Deno.test("RequestMemory tells a request that never fits from one that must wait", () => {
  const { memory } = setUp();
  const [first, second] = [userOf("a"), userOf("b")];
  throws(() => memory.reserve(first, 206 * mebibyte), { code: "request_too_large" });
  for (const total of [100, 150, 200]) memory.reserve(first, total * mebibyte);
  throws(() => memory.reserve(second, 20 * mebibyte), { code: "overloaded" });
  memory.reserve(second, 16 * mebibyte);
  equal(second.workingSizeBytes, 0, "a small request needs no reservation");
  throws(() => memory.reserve(second, mebibyte, 10 * mebibyte), { code: "overloaded" });
  memory.release(first);
  memory.reserve(second, 200 * mebibyte);
});

Deno.test("RequestMemory leaves room for other tenants, and for the rival of a refused request", () => {
  const { memory } = setUp();
  const [first, second, other] = [userOf("a"), userOf("a"), userOf("b")];
  memory.reserve(first, 100 * mebibyte);
  throws(() => memory.reserve(second, 50 * mebibyte), { code: "overloaded" });
  memory.reserve(other, 100 * mebibyte);
  throws(() => memory.reserve(first, 110 * mebibyte), { code: "overloaded" });
  memory.reserve(other, 110 * mebibyte);
});

Deno.test("RequestMemory collects garbage after a large request only in a large process", () => {
  const { memory, heap } = setUp();
  const user = userOf("a");
  for (const [rss, collectionCount] of [[200, 0], [300, 1]]) {
    heap.rss = rss * mebibyte;
    memory.reserve(user, 60 * mebibyte);
    memory.release(user);
    equal(heap.collectionCount, collectionCount);
  }
});

Deno.test("RequestMemory refuses a reservation that the resident size leaves no room for", () => {
  const { memory, heap } = setUp();
  const [user, other] = [userOf("a"), userOf("b")];
  memory.reserve(user, 150 * mebibyte);
  heap.rss = 300 * mebibyte;
  memory.checkResident(user, 0);
  heap.rss = 400 * mebibyte;
  throws(() => memory.checkResident(user, 0), { code: "overloaded" });
  memory.reserve(other, 20 * mebibyte);
  throws(() => memory.checkResident(user, 0), { code: "overloaded" });
  memory.checkResident(other, 0);
});

Deno.test("RequestMemory refuses a body finally only if the resident size never falls", () => {
  const { memory, heap } = setUp();
  const user = userOf("a");
  memory.reserve(user, 150 * mebibyte);
  memory.countConnections(mebibyte);
  const checkAt = (second: number, mebibytes = 400): void => {
    heap.rss = mebibytes * mebibyte;
    memory.checkResident(user, 1_000 * second);
  };
  for (const second of [0, 60]) throws(() => checkAt(second), { code: "overloaded" });
  checkAt(70, 300);
  for (const second of [100, 160]) throws(() => checkAt(second), { code: "overloaded" });
  throws(() => checkAt(190), { code: "request_too_large" });
  throws(() => checkAt(1_000), { code: "overloaded" });
});
