import { deepEqual, ok } from "node:assert/strict";
import { prefixRange } from "../../../server/node/mod.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { identityOf, text } from "./cluster_clients.ts";
import { PlainCluster } from "./plain_cluster.ts";

Deno.test("Of many bookings in one range one commits, and most of the others never take a lock", async () => {
  using cluster = new PlainCluster(1, { roles: ["data", "data", "data"], shardCount: 4 });
  await cluster.settle();
  const { scheduler, members } = cluster;
  const nodeOf = (at: number) => {
    const member = members[at % members.length];
    ok(member.node !== undefined);
    return { database: member.node.database, soon: member.deadline(5_000) };
  };
  const range = prefixRange("booking/");
  for (let round = 0; round < 2; round++) {
    const { database, soon } = nodeOf(round);
    const { version: since } = await scheduler.until(database.scan(range, { ...soon, limit: 1 }));
    const outcomes = await scheduler.until(Promise.all(Array.from({ length: 32 }, async (_, at) => {
      const { database, soon } = nodeOf(at);
      const mutations = [{ op: "set" as const, key: `booking/${round}.${at}`, value: text("") }];
      const request = round === 0 ? undefined : identityOf({ id: at, count: 0 });
      const command = transaction({ checks: [{ range, since }], mutations });
      return (await database.run(command, { ...soon, request })).outcome;
    })));
    deepEqual(outcomes.sort(), [...Array(31).fill("check_failed"), "committed"]);
  }
  const prepareCount = members[0].node?.statistics().commands?.prepare ?? 0;
  ok(prepareCount > 0 && prepareCount < 64, `${prepareCount} prepares`);
});
