import { deepEqual, equal, fail, ok } from "node:assert/strict";
import { simulation } from "../../../../storage/env/buggify.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { replayOffer } from "../../../../sharding/backup/mod.ts";
import { decodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { follows, openThree, PairArchive, url } from "../pair_archive.ts";
import { assertFollow, scenario, write } from "./pair.ts";

scenario("a switchover and the rejoin succeed although some shard is always overloaded", {
  east: { shardCount: 4 },
  west: { shardCount: 4 },
}, async (pair) => {
  const { sites, east, west } = pair;
  const rule = { kind: "versions", versionCount: 2 } as const;
  equal(await write(east, { kind: "retention", prefix: "k", rule }), "committed");
  await assertFollow(sites, [east, west]);

  // No four proposals in a row are admitted, so starting over in all shards would never succeed.
  let proposalCount = 0;
  simulation.takesRareWay = (point) => point === "proposal_refused" && ++proposalCount % 3 === 0;
  using _faults = { [Symbol.dispose]: () => delete simulation.takesRareWay };
  ok((await pair.switchOver()).hasRejoined);
  await assertFollow(sites, [west, east]);
  ok(proposalCount > 12);
});

Deno.test("a former replay worker does not retry a retention rule over a newer one", async () => {
  const pairs = await PairArchive.begun();
  const members = await openThree(pairs, { url, delayMs: 0 });
  const [{ scheduler, clock }] = members;
  const logRule = (versionCount: number) =>
    pairs.log(3, [
      { prefix: "ka", versionCount, retentionMicros: undefined, isRetired: false, version: 1 },
    ]);
  await scheduler.until(clock.sleep(10_000));
  const worker = members.find(({ node }) => node.parts.shards[0].group.isLeader) ?? fail();
  const successor = members.find((member) => member !== worker) ?? fail();
  const [{ leader, group }] = worker.node.parts.shards;
  const runStep = leader.runStep.bind(leader);
  let refusedCount = 0;
  leader.runStep = (offer, options) => {
    const out = new ByteWriter();
    offer.encode(out);
    const { command } = decodeCommand(out.copy(), 0, out.length);
    if (command.kind !== "retention") return runStep(offer, options);
    refusedCount++;
    return Promise.reject(new ShardError("overloaded", "The queue is full"));
  };
  await logRule(2);
  while (refusedCount === 0) await scheduler.until(clock.sleep(10));

  await logRule(9);
  await scheduler.until(group.transfer(successor.node.cluster.identity.nodeId, worker.soon));
  await follows(successor, pairs);
  leader.runStep = runStep;
  await scheduler.until(clock.sleep(200));
  deepEqual(
    successor.node.parts.shards.map(({ replica }) => replica.horizons.rules[0].versionCount),
    [9, 9, 9],
  );
});

Deno.test("the next replay step repairs a retention rule that arrived late", async () => {
  const pairs = await PairArchive.begun();
  const members = await openThree(pairs, { url, delayMs: 0 });
  const [{ scheduler, clock }] = members;
  const rules = [
    { prefix: "ka", versionCount: 9, retentionMicros: undefined, isRetired: false, version: 1 },
  ];
  await scheduler.until(clock.sleep(10_000));
  const worker = members.find(({ node }) => node.parts.shards[0].group.isLeader) ?? fail();
  const { shards } = worker.node.parts;
  const counts = () => shards.map(({ replica }) => replica.horizons.rules[0].versionCount);
  await pairs.log(3, rules);
  await follows(worker, pairs);

  const rule = { kind: "versions", versionCount: 2 } as const;
  const late = replayOffer({ kind: "retention", prefix: "a", rule });
  await scheduler.until(shards[1].leader.runStep(late, worker.soon));
  await scheduler.until(clock.sleep(200));
  deepEqual(counts(), [9, 2, 9]);

  await pairs.log(3, rules);
  await follows(worker, pairs);
  deepEqual(counts(), [9, 9, 9]);
});
