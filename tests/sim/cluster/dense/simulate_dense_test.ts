import { isLongRun, isSweep, numbersTo, withShare } from "../../../support/share.ts";
import { type DenseKindName, denseKinds } from "./dense_kinds.ts";
import { simulateDense } from "./simulate_dense.ts";

const seedCount = 30;
/** Kinds of which `deno task test` runs a seed. The sweep runs every kind. */
const everyday: readonly string[] = [
  "leaders that come back",
  "expiry beside locks",
] satisfies DenseKindName[];
/** The gate also needs this kind, which catches a mutant that general seeds rarely reach. */
const longKind: DenseKindName = "values that expire in transactions";

for (const [name, kind] of Object.entries(denseKinds)) {
  Deno.test(
    `shards keep their word in dense runs with ${name}`,
    { ignore: !(name === longKind ? isLongRun : isSweep) && !everyday.includes(name) },
    withShare({ few: kind.durationMs < 1_000 ? 3 : 1, sweep: 4 }, async (share) => {
      for (const seed of share.of(numbersTo(seedCount))) await simulateDense(seed, { kind });
    }),
  );
}
