/**
 * A scenario in which a deposed oracle could give stale versions: it is partitioned together with one follower, which
 * still endorses it.
 *
 * A partition alone is not enough, because the next oracle waits until the old one's window has ended. So both nodes
 * are also suspended, and resume with their time still inside that window.
 *
 * @module
 */
import { text } from "../cluster_clients.ts";
import type { SimMember } from "../sim_member.ts";
import { type ClusterNemesis, cut, isWhole, sleepExactly } from "./fault.ts";

/** Enough keys to span several shards. */
const keyCount = 6;
const attemptCountMax = 4;
const requestMs = 1_000;
const readMs = 3_000;

/** Writes through the majority, and requires that a later read through the minority fails or sees the writes. */
export async function strandOracle(stage: ClusterNemesis): Promise<void> {
  const { members, network, random, scheduler } = stage;
  const shardCount = members.find(({ node }) => node?.cluster.holdsData)?.node?.cluster.shardMap
    .count;
  if ((shardCount ?? 1) === 1 || !await isWhole(stage)) return;
  const minority = await drawMinority(stage);
  const writers = members.filter((one) => !minority.includes(one) && one.node?.cluster.holdsData);
  const reader = minority.at(-1);
  if (reader === undefined || writers.length === 0) return;
  const prefix = `stranded/${Math.floor(scheduler.nowMs)}/`;
  const keys = Array.from({ length: keyCount }, (_, index) => prefix + index);
  const readKeys = () => {
    const reading = reader.node?.database.getMany(keys, reader.deadline(readMs)).catch(() => {});
    return Promise.race([reading, sleepExactly(stage, readMs)]);
  };
  // An idle oracle has no window.
  await readKeys();

  cut(stage, minority);
  for (const member of minority) member.suspend();
  const written = new Set<string>();
  for (let count = 0; count < attemptCountMax && written.size === 0; count++) {
    const writer = writers[random.below(writers.length)];
    const writes = keys.map(async (key) => {
      const put = { kind: "put", key, value: text("new") } as const;
      const result = await writer.node?.database.run(put, writer.deadline(requestMs));
      if (result?.outcome === "committed") written.add(key);
    });
    await Promise.race([Promise.allSettled(writes), sleepExactly(stage, 2 * requestMs)]);
  }
  // A shorter suspension would not be noticed, and the lease could outlive it.
  await sleepExactly(stage, 200);
  for (const member of minority) member.resume();
  await sleepExactly(stage, 1 + random.below(20));

  const expected = new Set(written);
  const reading = readKeys();
  // The read has its version by then, and needs the shards' leaders to finish.
  await sleepExactly(stage, 150);
  network.cuts.clear();
  // The first read fails if its calls were lost. The second races with the news of the next oracle.
  for (const read of await Promise.all([reading, readKeys()])) {
    const missed = read && keys.find((key, at) => expected.has(key) && !read.values[at]);
    if (missed) stage.wrong(`${reader.name} misses ${missed} after its oracle was deposed`);
  }
}

/** Returns the oracle and, if the other voters are still a majority, one follower. Empty if the oracle is unknown. */
async function drawMinority(stage: ClusterNemesis): Promise<SimMember[]> {
  const { members, random } = stage;
  const oracle = oracleOf(stage);
  const asking = oracle?.node?.cluster.view(oracle.deadline(requestMs)).catch(() => {});
  const view = await Promise.race([asking, sleepExactly(stage, requestMs)]);
  if (oracle === undefined || !view) return [];
  // A reserve has no vote. To suspend a majority of the votes would be a clock step.
  const voters = view.members.filter(({ state, isReserve }) =>
    (state === "voter" || state === "witness") && isReserve !== true
  );
  const followers = members.filter((member) =>
    member !== oracle && member.node?.cluster.holdsData &&
    (voters.length >= 5 || voters.every(({ name }) => name !== member.name))
  );
  return followers.length === 0 ? [oracle] : [oracle, followers[random.below(followers.length)]];
}

function oracleOf({ members }: ClusterNemesis): SimMember | undefined {
  return members.find(({ node }) => node?.cluster.isMetaLeader);
}
