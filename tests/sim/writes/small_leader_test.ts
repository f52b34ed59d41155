import { deepEqual, equal, ok } from "node:assert/strict";
import { PeerBudget } from "../../../sharding/shard/rpc/peer_budget.ts";
import { isSweep } from "../../support/share.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import { type SiteOptions, Sites } from "../switchover/sites.ts";

const shapes: readonly SiteOptions[] = [
  { nodeCount: 4, shardCount: 2, replicaCount: 3 },
  { nodeCount: 5, shardCount: 1 },
  { nodeCount: 5, shardCount: 4, replicaCount: 3 },
];

Deno.test("small nodes serve a burst of forwarded writes and transactions, each once", async () => {
  const { acquireOrDefer } = PeerBudget.prototype;
  let deferredCount = 0;
  using stack = new DisposableStack();
  stack.defer(() => PeerBudget.prototype.acquireOrDefer = acquireOrDefer);
  PeerBudget.prototype.acquireOrDefer = function (demand, id) {
    const grant = acquireOrDefer.call(this, demand, id);
    if (grant instanceof Promise) deferredCount++;
    return grant;
  };
  for (const shape of isSweep ? shapes : [shapes[0]]) {
    deferredCount = 0;
    const sites = new Sites(1);
    const clients = new SiteClients(sites);
    await sites.run(() =>
      clients.enter(async () => {
        const options = { peerPoolSizeBytes: 1_000 };
        const site = await sites.open("east", { ...shape, isArchiving: false, options });
        await sites.clock.sleep(3_000);
        const all = urlsOf(site).map((url) => clients.connect([url], { routing: false }));
        const large = "x".repeat(70_000);
        const keys = all.map((_, at) => `large/${at}`);
        const startMs = sites.clock.monotonicMs();
        await Promise.all(all.flatMap((db, at) => [
          db.set(keys[at], large),
          ...[1, 2, 3].map((turn) => db.set(`ordered/${at}`, `${turn}`.repeat(2_000))),
          ...[1, 2].map((turn) =>
            db.atomic().set(`a/${at}/${turn}`, large.slice(0, 2_000))
              .set(`b/${at}/${turn}`, large.slice(0, 2_000)).add("count", 1).commit()
          ),
        ]));
        await Promise.all(all.map(async (db, at) => {
          ok((await Promise.all(keys.map((key) => db.get(key)))).every((one) => one === large));
          deepEqual(await Array.fromAsync(db.list({ prefix: "large/" }), ({ key }) => key), keys);
          equal(await db.get(`ordered/${at}`), "3".repeat(2_000));
          equal(await db.get("count"), 2 * all.length);
        }));
        // A leaked grant or a deadlock would last until a timeout.
        const tookMs = sites.clock.monotonicMs() - startMs;
        ok(tookMs < 1_000, `${tookMs} ms`);
      })
    );
    ok(deferredCount > 0, "some writes waited for memory");
  }
});
