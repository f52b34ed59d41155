/**
 * Races of the maintenance of queues.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { RaceScenario } from "./race.ts";
import { RaceCluster } from "./race_cluster.ts";

export const queueRaces: readonly RaceScenario[] = [
  {
    race: "queue record sweep",
    when: "a job is added under the ID of one that is gone",
    async run(race) {
      using cluster = await RaceCluster.open();
      const { id } = await cluster.ok("POST queue/q?job_id=a", 1);
      await cluster.commit({ kind: "delete", key: `q/${id}` });
      await race.lose({
        pass: cluster.pass,
        // Only a queue with consumers is swept.
        start: () => void cluster.send("POST queue/q/take?wait=3m"),
        interfere: () => cluster.ok("POST queue/q?job_id=a&delay=1h", 2),
      });
      equal((await cluster.ok("GET queues/q/jobs/a")).state, "delayed");
    },
  },
  {
    race: "queue burial",
    when: "the worker acknowledges its last attempt late",
    async run(race) {
      using cluster = await RaceCluster.open();
      const id = await takeLastAttempt(cluster);
      await race.lose({
        pass: cluster.pass,
        start: () => buryExpired(cluster),
        interfere: () => cluster.ok(`DELETE queue/q/${id}`),
      });
      deepEqual(await cluster.keys(), []);
    },
  },
  {
    race: "queue marker sweep",
    when: "a deleted item is written back",
    async run(race) {
      using cluster = await RaceCluster.open();
      const key = `q/${await takeLastAttempt(cluster)}`;
      const { value } = await cluster.ask(({ database }, options) => database.get(key, options));
      ok(value !== undefined);
      await cluster.commit({ kind: "delete", key });
      const { bytes, contentType } = value;
      await race.lose({
        pass: cluster.pass,
        start: () => buryExpired(cluster),
        interfere: () => cluster.commit({ kind: "put", key, value: { bytes, contentType } }),
      });
      // Only its marker shows that the job is to be buried.
      await cluster.ok("POST queues/q/redrive", {});
      equal((await cluster.ok("POST queue/q/take")).value, 1);
    },
  },
];

/** Returns the ID of the leased item. */
async function takeLastAttempt(cluster: RaceCluster): Promise<string> {
  await cluster.ok("POST queue/q?attempts=1", 1);
  return (await cluster.ok("POST queue/q/take?for=1s")).id;
}

/** Lets the lease expire. Whatever looks at the dead jobs then buries it first. */
async function buryExpired(cluster: RaceCluster): Promise<void> {
  await cluster.pass(3_000);
  void cluster.send("POST queues/q/redrive", { body: {} });
}
