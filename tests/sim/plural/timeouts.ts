/**
 * A cluster in which any number of members have a much longer election timeout, as during a rolling change of that
 * setting. Members become the leader and are cut off, while clients read and write through every member.
 *
 * No read may miss a write that was acknowledged before it began.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { putText } from "../../support/sharding/entry_building.ts";
import { mendCluster } from "../cluster/cluster_nemesis.ts";
import { cut, cutHalfOpen } from "../cluster/faults/fault.ts";
import { PlainCluster } from "../cluster/plain_cluster.ts";
import type { SimMember } from "../cluster/sim_member.ts";
import { drawSome } from "../configuration/configuration.ts";
import { worldsFailure } from "../checkers/recovered.ts";
import type { Draws } from "./draws.ts";

/** The lower bound of `--election-timeout`. */
const shortTimeoutMs = 200;
const roundCount = 3;
const requestMs = 300;

export async function simulateTimeouts(draws: Draws): Promise<void> {
  const slowCount = draws.count("members with a long timeout", 2);
  const roles = Array<"data">(slowCount === 2 ? 5 : 3).fill("data");
  const slowNames = drawSome(draws.random, roles.map((_, at) => `n${at + 1}`), slowCount);
  using cluster = new PlainCluster(draws.seed, {
    ...{ roles, shardCount: draws.one(1, 1, 2), isHeadless: true },
    overridesOf(name) {
      const electionTimeoutMs = slowNames.includes(name)
        ? draws.one(1_500, 5_000, 60_000)
        : shortTimeoutMs;
      const raft = {
        electionTimeoutMs,
        heartbeatMs: draws.one(25, 50),
        quietAfterMs: draws.one(500, 3_000),
      };
      return { options: { raft } };
    },
  });
  const { scheduler, members } = cluster;
  await cluster.settle();
  let acknowledged = 0;
  const stale: string[] = [];
  const read = async (member: SimMember): Promise<void> => {
    const wanted = acknowledged;
    const result = await member.node?.database.get("key", member.deadline(requestMs));
    const version = result?.value?.version ?? 0;
    if (result && version < wanted) stale.push(`${member.name} reads ${version} after ${wanted}`);
  };
  const write = async (member: SimMember): Promise<void> => {
    const result = await member.node?.database.run(putText("key", ""), member.deadline(requestMs));
    if (result?.outcome === "committed") acknowledged = Math.max(acknowledged, result.version);
  };
  const load = async (writers: readonly SimMember[], durationMs: number): Promise<void> => {
    for (const endMs = scheduler.nowMs + durationMs; scheduler.nowMs < endMs;) {
      for (const request of [write(draws.one(...writers)), ...members.map(read)]) {
        request.catch(worldsFailure);
      }
      await scheduler.run(10 + draws.random.below(40));
    }
  };
  for (let round = 0; round < roundCount; round++) {
    const leader = members.find(({ name }) => name === slowNames[round]) ?? draws.one(...members);
    const transfer = { kind: "transfer", to: leader.name } as const;
    leader.node?.cluster.run(transfer, leader.deadline(1_000)).catch(worldsFailure);
    await scheduler.run(500);
    await load(members, 100);
    await scheduler.run(draws.one(10, 10, 1_000));
    const [before, isSlowLeader] = [
      acknowledged,
      leader.isLeading && slowNames.includes(leader.name),
    ];
    draws.one(cut, cutHalfOpen)(cluster, [leader]);
    await load(members.filter((member) => member !== leader), 1_200);
    draws.reach("a leader with a long timeout is replaced", isSlowLeader && acknowledged > before);
    deepEqual(stale.slice(0, 1), []);
    mendCluster(cluster);
    await cluster.write(leader, 180_000);
  }
}
