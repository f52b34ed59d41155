/**
 * Progress of whole nodes while their disks stay slow. The random runs of `simulate_cluster.ts` check safety
 * under the same fault, but require progress only after it has ended.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { isLongRun, numbersTo, withShare } from "../../support/share.ts";
import { PlainCluster } from "./plain_cluster.ts";

// Guarantee: AVL-1
Deno.test(
  "a cluster whose disks are all slow commits writes and replaces its leader",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(12))) {
      using cluster = new PlainCluster(seed);
      const [leader, other] = await cluster.settle();
      const latencyMs = [300, 700, 1_200][seed % 3];
      for (const member of cluster.members) member.latencyMs = latencyMs;
      for (let count = 0; count < 3; count++) await cluster.write(other, 12 * latencyMs);
      leader.kill();
      await cluster.write(other, 2_000 + 25 * latencyMs);
    }
  }),
);

Deno.test(
  "a node whose disk alone is slow hands over its shards and does not get them back",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(6))) {
      using cluster = new PlainCluster(seed);
      const [leader, other] = await cluster.settle();
      leader.latencyMs = [700, 3_000, 1e9][seed % 3];
      for (const withinMs of [8_000, 200]) {
        const endMs = cluster.scheduler.nowMs + 12_000;
        while (cluster.scheduler.nowMs < endMs) {
          await cluster.write(other, withinMs);
          await cluster.scheduler.run(500);
        }
      }
      equal(leader.isLeading, false);
      ok(leader.node?.cluster.slowSyncMs !== undefined);
      equal(other.node?.cluster.slowSyncMs, undefined);
    }
  }),
);

Deno.test(
  "the oracle's next leader does not wait out a window sized for one slow disk",
  { ignore: !isLongRun },
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(4))) {
      // Odd seeds have several shards, and so an oracle.
      using cluster = new PlainCluster(2 * seed - 1);
      const [leader, other] = await cluster.settle();
      leader.latencyMs = [1_400, 1_800][seed % 2];
      const { scheduler } = cluster;
      // The handover takes up to three slow syncs and a second, so the wait is counted from there.
      let ledAtMs = 0;
      const observe = () => {
        if (!leader.isLeading) return;
        ledAtMs = scheduler.nowMs;
        scheduler.after(10, observe);
      };
      observe();
      for (const endMs = scheduler.nowMs + 8_000; scheduler.nowMs < endMs;) {
        const startMs = scheduler.nowMs;
        await cluster.write(other, 8_000);
        const waitedMs = scheduler.nowMs - Math.max(startMs, ledAtMs);
        ok(waitedMs < 1_500, `A write waited ${waitedMs} ms after the handover`);
        await scheduler.run(200);
      }
      equal(leader.isLeading, false);
    }
  }),
);
