/**
 * Progress under lasting overload. Work takes no virtual time, so narrow links between the nodes are the
 * bottleneck: frames queue on them in order.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { isLongRun, numbersTo, withShare } from "../../support/share.ts";
import { statusOf } from "./faults/overload_faults.ts";
import { PlainCluster } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";

const bytesPerMs = 150;

function narrowLinks({ scheduler, network }: SimMember["world"]) {
  const freeAtMs = new Map<string, number>();
  network.tap = (frame, { source, target }) => {
    const link = `${source}>${target}`;
    const endMs = Math.max(scheduler.nowMs, freeAtMs.get(link) ?? 0) + frame.length / bytesPerMs;
    freeAtMs.set(link, endMs);
    return [{ frame, lateMs: endMs - scheduler.nowMs }];
  };
}

/** Runs clients that send transactions without a pause. */
async function load(member: SimMember, clientCount: number, durationMs: number) {
  const { scheduler, random } = member.world;
  const endMs = scheduler.nowMs + durationMs;
  const counts = { goodput: 0, shed: 0, failed: 0 };
  const value = "v".repeat(100);
  await scheduler.until(Promise.all(
    numbersTo(clientCount).map(async () => {
      while (scheduler.nowMs < endMs) {
        const mutations = [1, 2].map(() => ({ op: "set", key: `${random.below(1e9)}`, value }));
        const body = JSON.stringify({ mutations });
        const headers = {
          "content-type": "application/json",
          "content-length": `${body.length}`,
          "ankylo-timeout": "2s",
        };
        const status = await statusOf(member, "/v1/txn", { method: "POST", headers, body });
        if (status !== 200) counts[status === 429 ? "shed" : "failed"]++;
        else if (scheduler.nowMs <= endMs) counts.goodput += 1_000 / durationMs;
        await member.clock?.sleep(1);
      }
    }),
  ));
  return counts;
}

// Guarantee: AVL-5
Deno.test(
  "an overloaded cluster keeps its goodput, and sheds the excess with 429",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: 1 }, async (share) => {
    for (const seed of share.of(numbersTo(8))) {
      using cluster = new PlainCluster(seed);
      const member = (await cluster.settle())[seed <= 4 ? 0 : 1];
      narrowLinks(member.world);
      const few = await load(member, 16, 1_000);
      const many = await load(member, 2_000, 4_000);
      const told = JSON.stringify({ few, many });
      ok(many.goodput >= 0.8 * few.goodput && many.shed > 99 * many.failed, told);
    }
  }),
);
