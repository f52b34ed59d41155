/**
 * Elections on a machine that is starved of CPU time for long, where every tick comes late.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { type ShardProgress, shardProgress } from "../../support/server/node_inspection.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { cutGroup } from "./faults/group_cut.ts";
import { isolate } from "./leases/lease_cluster.ts";
import { PlainCluster } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";
import { starve } from "./starvation.ts";

const electionTimeoutMs = 2_000;
const shardCount = 4;

/** A cluster whose members are all starved. */
interface StarvedCluster {
  readonly cluster: PlainCluster;
  /** The member that led all shards at first. */
  readonly leader: SimMember;
  /** Returns the shards that members lead, as of their last runs. */
  ledBy(members: readonly SimMember[]): ShardProgress[];
  /** Waits for a condition, and fails after the documented bound of an election. */
  within(what: string, isSo: () => boolean): Promise<void>;
}

const scenarios: Record<string, (starved: StarvedCluster) => Promise<void>> = {
  "replaces a leader that is killed": async (starved) => {
    starved.leader.kill();
    await expectSuccessors(starved);
  },
  "replaces a leader that is cut off": async (starved) => {
    isolate(starved.cluster, starved.leader);
    await expectSuccessors(starved);
  },
  // No closed connection shortens these timeouts, as after a split vote.
  "elects a leader for one shard that has lost its own": async (starved) => {
    const { cluster: { members, network }, ledBy, within } = starved;
    await within("all are seen", () => ledBy(members).length === shardCount);
    const { groupId } = ledBy(members)[1];
    const isLed = (): boolean => ledBy(members).some((shard) => shard.groupId === groupId);
    {
      using _ = cutGroup(network, groupId);
      await within("the leader steps down", () => !isLed());
    }
    await within("the shard has a leader", isLed);
  },
  "keeps its healthy leaders": async ({ cluster: { members, scheduler }, ledBy, within }) => {
    await within("all are seen", () => ledBy(members).length === shardCount);
    const terms = (): number[] => ledBy(members).map(({ term }) => term);
    const before = terms();
    await scheduler.run(30 * electionTimeoutMs);
    deepEqual(terms(), before);
  },
};

for (const [name, scenario] of Object.entries(scenarios)) {
  // Guarantee: AVL-1
  Deno.test(
    `a starved cluster ${name}`,
    withShare({ few: 2, sweep: 12 }, async (share) => {
      for (const seed of share.of(numbersTo(36))) await simulateStarvation(seed, scenario);
    }),
  );
}

async function expectSuccessors(starved: StarvedCluster): Promise<void> {
  const { cluster, leader, ledBy, within } = starved;
  const others = cluster.members.filter((member) => member !== leader);
  const ledCount = (): number => new Set(ledBy(others).map(({ groupId }) => groupId)).size;
  await within("every shard has a leader", () => ledCount() === shardCount);
}

async function simulateStarvation(
  seed: number,
  scenario: (starved: StarvedCluster) => Promise<void>,
): Promise<void> {
  using cluster = new PlainCluster(seed, {
    roles: ["data", "data", "data"],
    shardCount,
    isHeadless: true,
    // A shard that sleeps would not notice that its messages are lost.
    options: { raft: { electionTimeoutMs, heartbeatMs: 50, quietAfterMs: Infinity } },
  });
  const { scheduler, members } = cluster;
  const [leader, other] = await cluster.settle();
  // Even with this timeout, the leaders have gathered by then.
  await scheduler.run(5 * electionTimeoutMs);
  const stallMsMax = [0.5, 1, 3][seed % 3] * electionTimeoutMs;
  const seen = new Map<SimMember, readonly ShardProgress[]>();
  {
    using _ = starve(members, {
      scheduler,
      random: new SeededRandom(seed),
      stallMsMax,
      runMs: seed % 2 === 0 ? 2 : 20,
      onRun: (member) => seen.set(member, member.node ? shardProgress(member.node) : []),
    });
    await scheduler.run(3 * stallMsMax);
    await scenario({
      cluster,
      leader,
      ledBy: (some) => some.flatMap((one) => seen.get(one) ?? []).filter((one) => one.isLeader),
      async within(what, isSo) {
        const limitMs = 4 * electionTimeoutMs + 12 * stallMsMax;
        for (const endMs = scheduler.nowMs + limitMs; !isSo(); await scheduler.run(100)) {
          ok(scheduler.nowMs < endMs, `Seed ${seed}: not within ${limitMs} ms: ${what}`);
        }
      },
    });
  }
  await cluster.write(other, 10 * electionTimeoutMs);
}
