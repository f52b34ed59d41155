import { deepEqual, equal, ok } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { clusterFaultNames } from "./cluster_nemesis.ts";
import { featureNames, missingPairs, pairsOf } from "./feature_pairs.ts";
import { drawRunKind, hasOneShard, isIdleSeed } from "./run_kind.ts";
import { drawSwarm } from "./swarm.ts";
import { workloadNames, workloads } from "./workloads.ts";

function draw(count: number) {
  return Array.from({ length: count }, (_, index) => index + 1)
    .filter((seed) => !isIdleSeed(seed)).map((seed) => {
      const random = new SeededRandom(seed);
      const kind = drawRunKind(random);
      return { kind, swarm: drawSwarm(random.fork("swarm"), kind) };
    });
}

Deno.test("half of all seeds begin with several shards, without counting the idle ones", () => {
  const count = draw(2_000).filter(({ kind }) => kind.shardCount > 1).length;
  ok(count > 950 && count < 1_100, `${count} of 2,000`);
});

Deno.test("100 seeds run each workload and each fault often, and often omit it", () => {
  const swarms = draw(100).map(({ swarm }) => [...swarm.workloads, ...swarm.faults]);
  for (const name of [...workloadNames, ...clusterFaultNames]) {
    const count = swarms.filter((names) => names.includes(name)).length;
    ok(count >= 15 && count <= swarms.length - 15, `${name}: ${count} of ${swarms.length}`);
  }
  ok(swarms.some((names) => workloadNames.every((name) => names.includes(name))));
});

Deno.test("a run with one shard has no workload that needs several", () => {
  const names = draw(100).filter(({ kind }) => hasOneShard(kind))
    .flatMap(({ swarm }) => swarm.workloads);
  ok(names.length > 0);
  deepEqual(names.filter((name) => workloads[name].needsShards), []);
});

Deno.test("missingPairs() reports features that ran, but never together", () => {
  const without = (name: string) => pairsOf(featureNames.filter((other) => other !== name));
  deepEqual(missingPairs(new Set([...without("zones"), ...without("TTLs")])), ["TTLs + zones"]);
});

Deno.test("missingPairs() omits the pairs that no run can have", () => {
  const missing = missingPairs(new Set());
  equal(missing.includes("one shard + several shards"), false);
  equal(missing.includes("one shard + zones"), true);
});
