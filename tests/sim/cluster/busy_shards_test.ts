import { isSweep, numbersTo, withShare } from "../../support/share.ts";
import { busyKind } from "./run_kind.ts";
import { simulateCluster } from "./simulate_cluster.ts";

Deno.test(
  "transactions over shards that meet all the time have one order",
  { ignore: !isSweep },
  withShare({ few: 1, sweep: 3 }, async (share) => {
    for (const seed of share.of(numbersTo(200))) await simulateCluster(seed, { kind: busyKind });
  }),
);
