import { isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { type DenseKindName, denseKinds } from "./dense_kinds.ts";
import { simulateDense } from "./simulate_dense.ts";

const seedCount = 30;
/** Kinds of which `deno task test` runs a seed. The long tests run one of each at least. */
const everyday: readonly string[] = [
  "leaders that come back",
  "expiry beside locks",
] satisfies DenseKindName[];

for (const [name, kind] of Object.entries(denseKinds)) {
  Deno.test(
    `shards keep their word in dense runs with ${name}`,
    { ignore: !isLongRun && !everyday.includes(name) },
    withShare({ few: kind.durationMs < 1_000 ? 3 : 1, sweep: 4 }, async (share) => {
      for (const seed of share.of(numbersTo(seedCount))) await simulateDense(seed, { kind });
    }),
  );
}
