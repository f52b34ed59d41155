/**
 * Helpers for workloads that run beside others in a simulated cluster.
 *
 * @module
 */
import { prefixRange, type StoredEntry } from "../../../server/node/mod.ts";
import { allKeys, scanToLimit } from "../checkers/scan_to_limit.ts";
import { ask, type ClusterStage, memberOf, sleep } from "./cluster_clients.ts";

const readMs = 8_000;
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

/** Reads all entries under a prefix at one version, and retries until it succeeds. */
export async function readPrefix(stage: ClusterStage, prefix: string): Promise<StoredEntry[]> {
  for (;; await sleep(stage, 100)) {
    const member = memberOf(stage);
    if (member === undefined) continue;
    const options = { ...member.deadline(readMs), limit: allKeys };
    const read = await ask(
      stage,
      member,
      (node) => scanToLimit(node.database, prefixRange(prefix), options),
    );
    if (read !== undefined) return [...read.entries];
  }
}
