import { deepEqual, equal, ok } from "node:assert/strict";
import type { Client } from "../../../client/mod.ts";
import { simulation } from "../../../storage/env/buggify.ts";
import { isSweep } from "../../support/share.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import { type SiteOptions, Sites } from "../switchover/sites.ts";
import { withoutBatchCommands } from "../../support/sharding/unbatched.ts";

const shapes: readonly (SiteOptions & { readonly isUnbatched?: true })[] = [
  { nodeCount: 3, shardCount: 4 },
  { nodeCount: 3, shardCount: 1 },
  { nodeCount: 4, shardCount: 2, replicaCount: 3 },
  // Without batch commands, the order depends on the queue of each key.
  { nodeCount: 3, shardCount: 4, isUnbatched: true },
  { nodeCount: 3, shardCount: 1, isUnbatched: true },
];

/** Checks that concurrent additions to a new key all succeed, once each and in the order of the calls. */
async function addAtOnce(db: Client, key: string, count: number): Promise<void> {
  const expected = Array.from({ length: count }, (_, at) => at + 1);
  deepEqual(await Promise.all(expected.map(() => db.add(key, 1, { window: "10m" }))), expected);
  equal(await db.get(key), count);
}

Deno.test("concurrent writes to one key succeed through every node of a distant cluster", async () => {
  for (const shape of isSweep ? shapes : [shapes[0], shapes[3]]) {
    using _ = shape.isUnbatched && withoutBatchCommands();
    const sites = new Sites(1);
    const clients = new SiteClients(sites);
    await sites.run(() =>
      clients.enter(async () => {
        const site = await sites.open("east", { ...shape, isArchiving: false, peerDelayMs: 10 });
        await sites.clock.sleep(10_000);
        for (const url of urlsOf(site)) {
          const db = clients.connect([url], { routing: false });
          await addAtOnce(db, url, 600);
        }
      })
    );
  }
});

// Guarantee: REQ-3
Deno.test("retries keep the order of a key's writes through locks, refusals, lost responses and crashes", async () => {
  for (let seed = 0; seed < (isSweep ? 12 : 1); seed++) {
    const shape = shapes[seed % shapes.length];
    using _unbatched = shape.isUnbatched && withoutBatchCommands();
    const sites = new Sites(seed);
    const { clock, random } = sites;
    const clients = new SiteClients(sites);
    using _ = { [Symbol.dispose]: () => void delete simulation.takesRareWay };
    await sites.run(() =>
      clients.enter(async () => {
        const site = await sites.open("east", {
          ...shape,
          isArchiving: false,
          peerDelayMs: 5,
        });
        const [db, other] = [0, 1].map(() =>
          clients.connect(urlsOf(site), { routing: false, timeout: "4m" })
        );
        simulation.takesRareWay = (point) =>
          point === "proposal_refused" && random.below(150) === 0;
        clients.losesResponse = () => random.below(8) === 0;
        let round = 0;
        let isOver = false;
        const repeat = async (work: () => Promise<unknown>) => {
          while (!isOver) await work().then(() => clock.sleep(random.below(60)));
        };
        const crash = async () => {
          for (const name of site.names) {
            await clock.sleep(2_000 + random.below(1_000));
            await site.restart(500, [name]);
          }
          isOver = true;
        };
        await Promise.all([
          repeat(() => addAtOnce(db, `hot/${round}`, 20).then(() => round++)),
          repeat(() =>
            other.atomic().add(`other/${random.below(9)}`, 1).add(`hot/${round}`, 0).commit()
          ),
          crash(),
        ]);
        ok(round > 1, `seed ${seed}`);
      })
    );
  }
});
