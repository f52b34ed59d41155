import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { PeerCallError } from "../../../consensus/mod.ts";
import {
  ContentExchange,
  type ContentExchangeConfig,
} from "../../../server/node/content_exchange.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimMember } from "../../sharding/cluster/sim_members.ts";
import { keyOf, openFilled, rot } from "./filled_members.ts";
import { compareWithMembers } from "../../support/server/node_inspection.ts";

const request = { index: 1, lastVersion: 1, start: "a", startVersion: 1, end: "b" };

/** Returns an exchange whose tree wants three pieces, and the members that it asks. */
function exchangeOf(answers: (nodeId: number) => boolean) {
  const scheduler = new Scheduler();
  const asked: number[] = [];
  const config = {
    clock: new SimClock(scheduler),
    group: {},
    calls: {
      atNode: (nodeId: number) => {
        asked.push(nodeId);
        return answers(nodeId)
          ? Promise.resolve(new Uint8Array(1))
          : Promise.reject(new PeerCallError("storage_failed", `${nodeId} is damaged`));
      },
    },
    engine: {
      async repair(ask: (wanted: typeof request) => Promise<Uint8Array>) {
        for (let piece = 0; piece < 3; piece++) await ask(request);
        return { blockCount: 1, leftCount: 0, fetchedBytes: 3 };
      },
    },
  } as unknown as ContentExchangeConfig;
  return { exchange: new ContentExchange(config), scheduler, asked };
}

Deno.test("ContentExchange.repair() asks the next member if one cannot give a piece, and stays with it", async () => {
  const { exchange, scheduler, asked } = exchangeOf((nodeId) => nodeId === 3);
  equal((await scheduler.until(exchange.repair([2, 3, 4]))).blockCount, 1);
  deepEqual(asked, [2, 3, 3, 3]);
});

Deno.test("ContentExchange.repair() fails if nobody can give a piece, or the node stops", async () => {
  const { exchange, scheduler, asked } = exchangeOf(() => false);
  await rejects(scheduler.until(exchange.repair([2, 3])), { message: "3 is damaged" });
  deepEqual(asked, [2, 3]);
  exchange.stop();
  await rejects(scheduler.until(exchange.repair([2, 3])), { code: "stopped" });
});

// Guarantee: DUR-5
Deno.test("Members that are damaged in different places repair each other, block by block", async () => {
  const { scheduler, members, leader } = await openFilled();
  for (const [place, { disk }] of members.entries()) rot(disk.image, 0.2 + place * 0.3);
  const treeBytes = (leader.node.statistics().tree?.levels ?? [])
    .reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  for (const member of members) {
    for (let at = 0; at < 200; at++) equal((await member.text(keyOf(at)))?.length, 1_000);
  }
  for (const { node, name, fatal } of members) {
    deepEqual(fatal, []);
    deepEqual((await scheduler.until(node.check())).problems, [], name);
    const { damage, host } = node.statistics();
    equal(damage.repairedCount, 1, name);
    ok(damage.fetchedBytes < treeBytes / 5, `${damage.fetchedBytes} of ${treeBytes} bytes`);
    equal(host.fetchedCount, 0, "no raft snapshot");
  }
  const { comparedCount, differences } = await scheduler.until(
    compareWithMembers(leader.node, leader.soon),
  );
  deepEqual([comparedCount, differences], [2, []]);
  for (const member of members) member.kill();
});

Deno.test("A member that starts with a table that cannot be opened stays who it is, and fetches its keys", async () => {
  const { world, scheduler, leader, follower, third } = await openFilled();
  await scheduler.until(follower.node.close());
  const image = follower.kill();
  // The last bytes of a table are its footer.
  rot(image, 0.9999);
  const states = await leader.states();
  const again = await scheduler.until(SimMember.open(world, follower.name, image));
  for (let at = 0; at < 200; at++) equal((await again.text(keyOf(at)))?.length, 1_000);
  deepEqual(await leader.states(), states);
  const { damage, host } = again.node.statistics();
  deepEqual([damage.repairedCount, damage.isDamaged, host.fetchedCount], [1, false, 0]);
  deepEqual((await scheduler.until(again.node.check())).problems, []);
  for (const member of [leader, third, again]) member.kill();
});
