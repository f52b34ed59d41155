/**
 * Races of the archiver, of a standby's replay, and of fencing.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { override, promote, whileDown } from "../../server/backup/fencing/failover.ts";
import { withPair } from "../../server/backup/switchover/pair.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import type { Site } from "../switchover/sites.ts";
import type { RaceScenario } from "./race.ts";

export const backupRaces: readonly RaceScenario[] = [
  {
    race: "archive state",
    when: "another node becomes the archiver",
    async run(race) {
      await using cluster = await ArchivedCluster.open(["a", "b", "c"]);
      const archiver = await cluster.shipping();
      const [[name], [other]] = [...cluster.members]
        .sort(([, left], [, right]) => Number(right === archiver) - Number(left === archiver));
      const { archiverId } = cluster.state(other);
      let epoch = 0;
      await race.lose({
        pass: (durationMs) => cluster.run(durationMs),
        start: () => cluster.put("k", "1"),
        async interfere() {
          cluster.world.hub.isolate(name);
          await cluster.until(() => cluster.state(other).archiverId !== archiverId);
          cluster.world.hub.heal();
          await cluster.run(5_000);
          epoch = cluster.state().epoch;
        },
      });
      equal(cluster.state().epoch, epoch);
      await cluster.put("k", "2");
      await cluster.run(5_000);
      const writes = await cluster.store.writes(cluster.state().past);
      equal(writes.filter((write) => write.startsWith("k@")).length, 2, writes.join());
    },
  },
  {
    race: "standby import",
    when: "the next leader replays the same writes, and later ones",
    run: (race) =>
      withPair({ west: { nodeCount: 3 } }, async ({ sites: { clock }, sites, east, west }) => {
        // Once the leaders have gathered, a transfer moves the replay too.
        await clock.sleep(8_000);
        await race.lose({
          pass: (durationMs) => clock.sleep(durationMs),
          start: () => put(east, "2"),
          async interfere() {
            await west.insist(({ cluster }, options) => cluster.run({ kind: "transfer" }, options));
            await put(east, "3");
            await sites.until(async () => (await west.contents()).get("k") === "3");
          },
        });
        deepEqual(await west.contents(), await east.contents());
      }),
  },
  {
    race: "fence",
    when: "an operator lifts it",
    run: (race) =>
      withPair({}, async ({ sites: { clock }, east, west }) => {
        await race.lose({
          pass: (durationMs) => clock.sleep(durationMs),
          start: () => whileDown(east, () => promote(west)),
          interfere: () => override(east),
        });
        await put(east, "2");
        ok(east.members.values().every(({ node }) => node.clusterRole.role === "primary"));
      }),
  },
];

async function put(site: Site, text: string): Promise<void> {
  const result = await site.insist(({ database }, given) =>
    database.run(putText("k", text), given)
  );
  equal(result.outcome, "committed");
}
