/**
 * @module
 */
import { deepEqual, equal, match, throws } from "node:assert/strict";
import { setImmediate } from "node:timers";
import { checkReach } from "../../../../server/requests/access/authenticator.ts";
import type { AccessChange } from "../../../../server/node/mod.ts";
import { type Harness, harness, problem } from "../../../support/server/harness.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import type { MemoryCluster } from "../../../support/server/memory_cluster.ts";
import { grant } from "./made_tokens.ts";

Deno.test("callerOf() knows every token, and returns no name without tokens", () => {
  const tokens = [{ name: "a", token: "one" }, { name: "b", token: "two" }];
  const { authenticator } = harness({ tokens }).server;
  equal(authenticator.isOpen, false);
  equal(authenticator.callerOf("Bearer one").id, "a");
  equal(authenticator.callerOf("Bearer two").id, "b");
  equal(harness().server.authenticator.callerOf(null).id, "");
});

for (const header of [null, "", "Bearer ", "Bearer on", "Bearer onee", "Bearer ONE", "Token one"]) {
  Deno.test(`callerOf() refuses ${header}`, () => {
    const { authenticator } = harness({ tokens: [{ name: "a", token: "one" }] }).server;
    throws(() => authenticator.callerOf(header), { code: "unauthorized" });
  });
}

Deno.test("checkReach() lets a token of a database into that one only", () => {
  for (const path of ["/db/shop", "/db/shop/v2/watch"]) checkReach("db.shop", path);
  for (const name of ["", "shop", "db"]) checkReach(name, "/v1/kv/a");
  for (const path of ["/", "/db/", "/db/shopping", "/v1/kv/db/shop/a", "/v2/watch"]) {
    throws(() => checkReach("db.shop", path), { code: "forbidden" }, path);
  }
});

Deno.test("checkReach() makes no operator of a token whose database has no name", () => {
  for (const path of ["/", "/v1/kv/a", "/db/shop"]) {
    throws(() => checkReach("db.", path), { code: "forbidden" }, path);
  }
});

const given = { tokens: [{ name: "root", token: "root" }] };
const root = { authorization: "Bearer root" };

function change(cluster: MemoryCluster, change: AccessChange): Promise<unknown> {
  return cluster.run({ kind: "access", change });
}

/** Lets all work go on that waits for no timer. */
function settle(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Opens all that a client can keep open. Returns a function that waits for their ends, and checks them. */
async function openAll(h: Harness, headers: Record<string, string>): Promise<() => Promise<void>> {
  for (const key of Array(8).keys()) {
    const value = { bytes: new Uint8Array(100_000).fill(97), contentType: "text/plain" };
    await h.database.run({ kind: "put", key: `k${key}`, value }, { deadlineMs: Infinity });
  }
  const send = (method: string, path: string, more = {}, body?: BodyInit) =>
    h.send(method, path, { headers: { ...headers, "ankylo-timeout": "10m", ...more }, body });
  const watch = await send("GET", "/v1/watch");
  const list = await send("GET", "/v1/kv", { accept: "application/x-ndjson" });
  const frames = await send("POST", "/v2/watch", {}, message([1, message([1, textKey("a")])]));
  deepEqual([watch.status, list.status, frames.status], [200, 200, 200]);
  const waits = [
    send("GET", "/v1/kv/none?wait=1m"),
    send("POST", "/v1/queue/q/take?wait=1m"),
    send("PUT", "/v1/kv/a", {}, new ReadableStream()),
    send("PUT", "/v1/kv/a", { "content-length": "5" }, new ReadableStream()),
  ];
  await settle();
  return async () => {
    for (const wait of waits) await problem(await wait, 401, "unauthorized");
    match(await watch.text(), /: unauthorized\n\n$/);
    match(await list.text(), /"code":"unauthorized".*\n$/);
    await frames.bytes();
    deepEqual([h.server.watches.used, h.server.streams.used], [0, 0]);
  };
}

const ends: Readonly<Record<string, (h: Harness) => unknown>> = {
  "its revocation": (h) => change(h.cluster, { step: "revoke", id: "a", withMade: false }),
  "its expiry": (h) => h.clock.advance(11_000),
  "the end of keepOld": async (h) => {
    const { id, digest: from } = h.cluster.access.tokens.all[0];
    await change(h.cluster, { step: "rotate", id, from, digest: "new", keepOldMicros: 1e6 });
    h.clock.advance(2_000);
  },
};
for (const [name, end] of Object.entries(ends)) {
  Deno.test(`what a secret has open ends with ${name}, and with no other change`, async () => {
    const h = harness(given);
    const expiresAtMicros = h.clock.wallMicros() + 10e6;
    const headers = await grant(h.cluster, { name: "a", expiresAtMicros }, { "": "write" });
    const ended = await openAll(h, headers);
    await grant(h.cluster, { name: "b" }, { "": "read" });
    await change(h.cluster, { step: "revoke", id: "b", withMade: true });
    h.server.authenticator.renew([{ name: "other", token: "other" }]);
    await settle();
    deepEqual([h.server.watches.used, h.server.streams.used], [4, 1]);
    await end(h);
    await ended();
    await problem(await h.send("GET", "/v1/token", { headers }), 401, "unauthorized");
  });
}

Deno.test("what a given token has open ends when it leaves the file", async () => {
  const h = harness(given);
  const ended = await openAll(h, root);
  h.server.authenticator.renew([{ name: "new", token: "new" }, ...given.tokens]);
  equal(h.server.streams.used, 1);
  h.server.authenticator.renew([{ name: "root", token: "new" }]);
  await ended();
});

Deno.test("what strangers have open ends when the cluster is closed, and it stays closed", async () => {
  const h = harness();
  const ended = await openAll(h, {});
  await grant(h.cluster, { name: "a" }, { "": "read" });
  await ended();
  await change(h.cluster, { step: "revoke", id: "a", withMade: false });
  await problem(await h.send("GET", "/v1/token"), 401, "unauthorized");
});

Deno.test("a made token waits until a node has heard from its cluster, and a given one does not", async () => {
  const h = harness(given);
  const headers = await grant(h.cluster, { name: "a" }, { "": "read" });
  h.cluster.isAccessBehind = true;
  h.cluster.tellAccess();
  equal((await h.send("GET", "/v1/token", { headers: root })).status, 200);
  const early = h.send("GET", "/v1/token", { headers });
  h.clock.advance(3_000);
  await problem(await early, 503, "no_leader");
  const later = h.send("GET", "/v1/token", { headers });
  h.cluster.isAccessBehind = false;
  h.cluster.tellAccess();
  equal((await later).status, 200);
});

Deno.test("uses of tokens are told together and once an hour, and an idle node tells nothing", async () => {
  const h = harness(given);
  const tokens = [
    await grant(h.cluster, { name: "a" }, {}),
    await grant(h.cluster, { name: "b" }, {}),
  ];
  const hourMs = 3_600_000;
  const toldAfter = async (used: typeof tokens) => {
    h.cluster.commands.length = 0;
    for (const { authorization } of [...used, ...used]) {
      h.server.authenticator.callerOf(authorization);
    }
    h.clock.advance(10_000);
    await settle();
    return h.cluster.commands.length;
  };
  deepEqual([await toldAfter([]), await toldAfter(tokens), await toldAfter(tokens)], [0, 1, 0]);
  await grant(h.cluster, { name: "c" }, {});
  equal(await toldAfter(tokens), 0);
  h.clock.advance(hourMs);
  h.cluster.failure = new Error("There is no leader");
  await toldAfter([tokens[0]]);
  h.cluster.failure = undefined;
  equal(await toldAfter([tokens[0]]), 1);
  const [a = 0, b = 0] = h.cluster.access.tokens.all.map(({ usedAtMicros }) => usedAtMicros);
  deepEqual([a - b, a % (hourMs * 1_000)], [hourMs * 1_000, 0]);
});

Deno.test("a new derived ID keeps a token's requests open until the token is removed", () => {
  const { authenticator } = harness({ tokens: [{ name: "file-1", token: "one" }] }).server;
  const before = authenticator.callerOf("Bearer one");
  authenticator.renew([{ name: "file-2", token: "one" }]);
  const after = authenticator.callerOf("Bearer one");
  deepEqual([before.isEnded, after.id, authenticator.isShared], [false, "file-2", false]);
  authenticator.renew([{ name: "file-2", token: "two" }]);
  deepEqual([before.isEnded, after.isEnded], [true, true]);
});
