import { ok } from "node:assert/strict";
import { RandomCluster } from "./random_cluster.ts";
import type { ClusterShape } from "./random_run.ts";
import { numbersTo, withShare } from "../../support/share.ts";

const shapes: readonly ClusterShape[] = [
  { voters: [1, 2, 3], learners: [], witnesses: [], nodeCount: 3 },
  { voters: [1, 2, 3], learners: [], witnesses: [], nodeCount: 5 },
  { voters: [1, 2, 3, 4, 5], learners: [], witnesses: [], nodeCount: 5 },
  { voters: [1, 2, 3], learners: [4], witnesses: [3], nodeCount: 4 },
  { voters: [1], learners: [], witnesses: [], nodeCount: 3 },
  { voters: [1, 2, 3], learners: [4, 5], witnesses: [], nodeCount: 6 },
];

/** Runs the core by chance, and adds what happened to `counts`. */
function run(seed: number, counts: Map<string, number>): void {
  const cluster = new RandomCluster(seed, shapes[seed % shapes.length]);
  cluster.run(2_000);
  for (const [name, count] of Object.entries(cluster.counts)) {
    counts.set(name, (counts.get(name) ?? 0) + count);
  }
}

Deno.test(
  "RaftNode keeps the invariants of Raft in random runs",
  withShare({ few: 100, sweep: Infinity }, (share) => {
    const counts = new Map<string, number>();
    for (const seed of share.of(numbersTo(3_000))) run(seed, counts);
    if (!share.isWhole) return;
    for (const [name, count] of counts) ok(count > 20, `${name}: ${count}`);
  }),
);
