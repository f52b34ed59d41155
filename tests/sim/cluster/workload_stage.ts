/**
 * Helpers for workloads that run beside others in a simulated cluster.
 *
 * @module
 */
import { prefixRange, type StoredEntry } from "../../../server/node/mod.ts";
import { ask, type ClusterStage, memberOf, sleep } from "./cluster_clients.ts";

const requestMs = 3_000;
const apartKeyCount = 6;

/** Returns a view of a stage with its own random numbers, so that one workload does not shift the draws of another. */
export function forkStage(stage: ClusterStage, name: string): ClusterStage {
  return {
    ...stage,
    random: stage.random.fork(name),
    get isOver(): boolean {
      return stage.isOver;
    },
  };
}

/** Returns a key under a prefix that is in a different shard than another key, if one of a few candidates is. */
export function keyApart(stage: ClusterStage, prefix: string, other: string): string {
  const map = memberOf(stage)?.node?.cluster.shardMap;
  const first = stage.random.below(apartKeyCount);
  const keys = Array.from(
    { length: apartKeyCount },
    (_, at) => `${prefix}${(first + at) % apartKeyCount}`,
  );
  return keys.find((key) => map?.shardOf(key) !== map?.shardOf(other)) ?? keys[0];
}

/** Reads all entries under a prefix, and retries until it succeeds. */
export async function readPrefix(stage: ClusterStage, prefix: string): Promise<StoredEntry[]> {
  const entries: StoredEntry[] = [];
  const range = { ...prefixRange(prefix) };
  for (;;) {
    const member = memberOf(stage);
    const page = member && await ask(
      stage,
      member,
      (node) => node.database.scan({ ...range }, { ...member.deadline(requestMs), limit: 10_000 }),
    );
    if (page === undefined) {
      await sleep(stage, 100);
      continue;
    }
    entries.push(...page.entries);
    if (!page.hasMore) return entries;
    range.start = `${page.entries.at(-1)?.key}\0`;
  }
}
