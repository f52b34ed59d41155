import { ok } from "node:assert/strict";
import { combinations, numbersTo, withShare } from "../../support/share.ts";
import { ringOf } from "../../support/storage/key_fixture.ts";
import { crashEverywhere, type ReferenceRun, referenceRun } from "./crash_points.ts";

/** The changes of the disk are spread over so many parts. A case crashes at those of one part. */
const partCount = 100;

// Guarantee: DUR-2
Deno.test(
  "a crash at any change of the disk loses nothing acknowledged",
  withShare({ few: 1, sweep: 60 }, async (share) => {
    const runs = new Map<number, ReferenceRun>();
    const counts = { caseCount: 0, compoundCount: 0 };
    const cases = combinations({ part: numbersTo(partCount), seed: [1, 3, 6, 8] });
    for (const { part, seed } of share.of(cases)) {
      const run = runs.get(seed) ?? await referenceRun({ seed, commandCount: 100 });
      runs.set(seed, run);
      ok(Math.min(...Object.values(run.events)) >= 3, JSON.stringify(run.events));
      const { caseCount, compoundCount } = await crashEverywhere(run, { part, partCount });
      counts.caseCount += caseCount;
      counts.compoundCount += compoundCount;
    }
    ok(counts.caseCount > share.scaled(4 * 2_800), `${counts.caseCount} crashes`);
    if (!share.hasRun(60)) return;
    ok(
      counts.compoundCount > share.scaled(4 * 300),
      `${counts.compoundCount} crashes of a recovery`,
    );
  }),
);

Deno.test(
  "a crash with keys loses nothing, also if the next start has a new key",
  withShare({ few: 1, sweep: 15 }, async (share) => {
    const changes = [[["a"], ["a"]], [["old"], ["new", "old"]], [[], ["new"]]];
    for (
      const { part, ids } of share.of(combinations({ part: numbersTo(partCount), ids: changes }))
    ) {
      const [keys, keysAfter] = ids.map((some) => some.length === 0 ? undefined : ringOf(...some));
      const run = await referenceRun({ seed: 3, commandCount: 60, keys, keysAfter });
      await crashEverywhere(run, { part, partCount });
    }
  }),
);
