/**
 * Shares of clients, and that one client leaves room for the others wherever a node has bounds.
 *
 * @module
 */
import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { afterWaiting } from "../../../support/server/held_calls.ts";
import { Shares } from "../../../../storage/env/shares.ts";
import { until } from "../../../cluster/cluster_life.ts";
import { isLongRun, withShare } from "../../../support/share.ts";
import { grant } from "../access/made_tokens.ts";
import { withNode } from "../../cli/harness.ts";
import { type Harness, harness, problem } from "../../../support/server/harness.ts";
import { UnfinishedBodies } from "./unfinished_bodies.ts";
import { expectedInvariant } from "../../../support/invariants.ts";

const tokens = [{ name: "alice", token: "a" }, { name: "bob", token: "b" }];
const alice = { authorization: "Bearer a" };
const bob = { authorization: "Bearer b" };

/** Takes as much for a client as it can get. */
function fill(shares: Shares, client: string): number {
  let count = 0;
  for (; shares.hasRoom(client); count++) shares.take(client);
  return count;
}

Deno.test("Shares: each client leaves room for the next one", () => {
  const shares = new Shares(1_000, () => true);
  equal(fill(shares, "alice"), 500);
  equal(fill(shares, "bob"), 250);
  equal(fill(shares, "carol"), 125);
  equal(shares.used, 875);
  shares.give("alice", 500);
  equal(shares.hasRoom("bob", 375), true);
  equal(shares.hasRoom("bob", 376), false);
});

Deno.test("Shares: a client that is alone may take everything, and no more", () => {
  const shares = new Shares(10, () => false);
  equal(fill(shares, "alice"), 10);
  shares.give("alice");
  equal(shares.hasRoom("alice"), true);
  throws(() => shares.give("alice", 10), expectedInvariant(/gives back 1 more/));
});

Deno.test("Shares: one place is enough for one client", () => {
  equal(fill(new Shares(1, () => true), "alice"), 1);
});

/** Sends a body that never ends. */
function unfinished(h: Harness): { answer: Promise<Response>; stop: () => void } {
  let controller: ReadableStreamDefaultController<Uint8Array> | undefined;
  const body = new ReadableStream<Uint8Array>({ start: (started) => void (controller = started) });
  const answer = h.send("PUT", "/v1/kv/slow", { body, headers: alice });
  return { answer, stop: () => controller?.error(new Error("gone")) };
}

// Guarantee: SEC-3
Deno.test("unfinished bodies of one token leave places for another's requests", async () => {
  const h = harness({ tokens, requestCountMax: 8 });
  const bodies = Array.from({ length: 8 }, () => unfinished(h));
  await problem(await h.send("GET", "/v1/kv", { headers: alice }), 429, "overloaded");
  equal((await h.send("GET", "/v1/kv", { headers: bob })).status, 200);
  for (const { stop } of bodies) stop();
  for (const { answer } of bodies) await problem(await answer, 400, "invalid_request");
  equal((await h.send("GET", "/v1/kv", { headers: alice })).status, 200);
});

for (
  const { name, path, accept } of [
    {
      // Guarantee: SEC-3
      name: "idle streams of one token leave room for another's",
      path: "/v1/kv",
      accept: "application/x-ndjson",
    },
    {
      name: "quiet watches of one token leave room for another's",
      path: "/v1/watch",
      accept: "text/event-stream",
    },
  ]
) {
  Deno.test(name, async () => {
    const h = harness({ tokens, streamCountMax: 2, watchCountMax: 2 });
    const open = (who: Record<string, string>) =>
      h.send("GET", path, { headers: { ...who, accept } });
    // More than a stream reads ahead.
    for (const key of ["a", "b", "c"]) {
      const body = new Uint8Array(300_000);
      equal((await h.send("PUT", `/v1/kv/${key}`, { body, headers: bob })).status, 200);
    }
    const held = [await open(alice), await open(alice)];
    await problem(await open(alice), 429, "overloaded");
    const other = await open(bob);
    equal(other.status, 200);
    for (const { body } of [held[0], other]) await body?.cancel();
    const next = await open(alice);
    equal(next.status, 200);
    for (const { body } of [held[1], next]) await body?.cancel();
  });
}

Deno.test("Shares forgets clients that have nothing, and no others", () => {
  const shares = new Shares(10, () => true);
  shares.take("alice", 3);
  for (let count = 0; count < 5_000; count++) {
    shares.take(`gone${count}`);
    shares.give(`gone${count}`);
  }
  ok(shares.clientCount <= 1_024, String(shares.clientCount));
  equal(shares.usedBy("alice"), 3);
});

Deno.test("the tokens of a tenant have one share, also of the reads and workers that wait", async () => {
  const h = harness({ tokens, watchCountMax: 2 });
  const shop = await grant(h.cluster, { name: "shop" }, { "": "write" });
  const made = { name: "till", tenant: "shop", makers: ["shop", "root"] };
  const till = await grant(h.cluster, made, { "": "write" });
  const waiting = [
    h.send("GET", "/v1/kv/a?wait=1m", { headers: shop }),
    h.send("POST", "/v1/queue/q/take?wait=1m", { headers: shop }),
  ];
  while (h.server.watches.used < 2) await new Promise((resolve) => setTimeout(resolve));
  await problem(await h.send("GET", "/v1/watch", { headers: till }), 429, "overloaded");
  const other = await h.send("GET", "/v1/watch", { headers: bob });
  equal(other.status, 200);
  h.closing.abort();
  await Promise.all([...waiting, other.body?.cancel()]);
});

// Guarantee: SEC-3
Deno.test("unread answers to the writes of one token stop no reads of another", async () => {
  const h = harness({ tokens, answerSizeBytesInFlightMax: 2_000_000 });
  await h.send("PUT", "/v1/kv/large", { body: new Uint8Array(600_000), headers: bob });
  const body = { mutations: [{ op: "delete", key: "other" }], reads: ["large"] };
  const unread = await Promise.all([1, 2, 3, 4].map(() => h.post("/v1/txn", body, alice)));
  deepEqual(unread.map(({ status }) => status), [200, 200, 200, 200]);
  await unread[0].body?.cancel();
  await problem(
    await afterWaiting(h, h.send("GET", "/v1/kv/large", { headers: alice })),
    429,
    "overloaded",
  );
  const other = await h.send("GET", "/v1/kv/large", { headers: bob });
  equal(other.status, 200);
  for (const { body } of [...unread, other]) await body?.cancel();
  equal(h.server.memory.responses.usedBytes, 0);
});

// Guarantee: SEC-3
Deno.test(
  "of 4,200 unfinished bodies of one token a node takes its limit, and answers another token",
  { ignore: !isLongRun },
  withShare(1, async (share) => {
    for (const count of share.of([4_200])) {
      await withNode(async (_run, { url }) => {
        const body = JSON.stringify({ name: "other", rights: [{ all: true, can: "write" }] });
        const headers = { ...alice, "content-type": "application/json" };
        const made = await fetch(`${url}/v1/admin/tokens`, { method: "POST", body, headers });
        const other = { authorization: `Bearer ${(await made.json()).token}` };
        await using bodies = new UnfinishedBodies(url, { count, ...alice });
        await until(
          "the refusals",
          () => Promise.resolve(bodies.statuses.length >= count - 4_096),
        );
        deepEqual(new Set(bodies.statuses), new Set([429]));
        const statuses = [];
        for (const [method, headers] of [["PUT", other], ["GET", other], ["GET", alice]] as const) {
          const answer = await fetch(`${url}/v1/kv/a`, { method, headers });
          statuses.push(answer.status);
          await answer.body?.cancel();
        }
        deepEqual(statuses, [200, 200, 429]);
      }, { accessToken: "a" });
    }
  }),
);
