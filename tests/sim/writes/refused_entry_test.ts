import { deepEqual, ok } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { Replica } from "../../../sharding/shard/replica/replica.ts";
import { simulation } from "../../../storage/env/buggify.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import { Sites } from "../switchover/sites.ts";

Deno.test("writes to one key keep their order when one entry gets no versions from the oracle", async () => {
  const sites = new Sites(1);
  const clients = new SiteClients(sites);
  const { prepareHeader } = Replica.prototype;
  using cleanup = new DisposableStack();
  cleanup.defer(() => {
    Replica.prototype.prepareHeader = prepareHeader;
    delete simulation.takesRareWay;
  });
  let countdown = 0;
  Replica.prototype.prepareHeader = function (count) {
    if (--countdown !== 0) return prepareHeader.call(this, count);
    return { ready: Promise.reject(new ConsensusError("unreachable", "Cut")), select: () => false };
  };
  await sites.run(() =>
    clients.enter(async () => {
      const site = await sites.open("east", { nodeCount: 3, shardCount: 2, isArchiving: false });
      await sites.clock.sleep(5_000);
      simulation.takesRareWay = (point) => point === "entry_alone";
      for (const url of urlsOf(site)) {
        const db = clients.connect([url], { routing: false });
        const expected = Array.from({ length: 12 }, (_, at) => at + 1);
        countdown = 6;
        deepEqual(await Promise.all(expected.map(() => db.add(url, 1))), expected);
        ok(countdown < 0);
      }
    })
  );
});
