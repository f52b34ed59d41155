import { deepEqual, ok } from "node:assert/strict";
import { simulation } from "../../../storage/env/buggify.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { isLongRun } from "../../support/share.ts";
import { damages } from "../disk/disk_damage.ts";
import { LeaseCluster } from "./leases/lease_cluster.ts";

const keys = Array.from({ length: 4 }, (_, at) => `k${at}`);
const roundCount = 6;
const incrementCount = 5;
const options = { log: { segmentSizeBytes: 1_048_576 }, tree: { memtableSizeBytesMax: 65_536 } };

// Guarantee: REQ-2
for (const [seed, shardCount] of [[1, 1], [2, 2]]) {
  Deno.test({
    name:
      `power losses between the spills of an entry neither lose nor repeat a write (shards: ${shardCount})`,
    ignore: !isLongRun,
    async fn() {
      const random = new SeededRandom(seed);
      using cluster = await LeaseCluster.open({ shardCount, options });
      const { scheduler, members } = cluster;
      for (const key of keys) await cluster.ok(`PUT kv/${key}`, { n: 0, text: "x".repeat(33_000) });
      const operations = keys.flatMap((key) =>
        Array(incrementCount).fill({ op: "add", key, field: "n", value: 1 })
      );
      let spillsUntilCrash = Infinity;
      let crashCount = 0;
      simulation.onMark = (name) => {
        if (name !== "entry_spilled" || --spillsUntilCrash !== 0) return;
        crashCount++;
        const victims = random.below(2) === 0 ? members : [members[random.below(members.length)]];
        scheduler.after(
          0,
          () => victims.forEach((one) => one.kill(damages[random.below(damages.length)])),
        );
        scheduler.after(100, () => victims.forEach((one) => one.start()));
      };
      using _ = { [Symbol.dispose]: () => delete simulation.onMark };

      for (let round = 1; round <= roundCount; round++) {
        spillsUntilCrash = 1 + random.below(8);
        const sending = { body: { operations }, headers: { "idempotency-key": `round-${round}` } };
        // A killed node never responds, so this does not wait.
        cluster.send("POST batch", sending).catch(() => {});
        await scheduler.run(5_000);
        await cluster.settle();
        await cluster.call("POST batch", sending);
        for (const via of members) {
          const counts = [];
          for (const key of keys) {
            counts.push((await cluster.call(`GET kv/${key}`, { via })).body.n);
          }
          deepEqual(counts, keys.map(() => round * incrementCount));
        }
      }
      ok(crashCount === roundCount, `${crashCount} crashes`);
    },
  });
}
