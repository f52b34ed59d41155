import { deepEqual } from "node:assert/strict";
import { isLongRun, numbersTo, withShare } from "../../support/share.ts";
import { pluralKinds, simulatePlural } from "./plural_kinds.ts";

for (const [name, kind] of Object.entries(pluralKinds)) {
  Deno.test(
    `${name}: the invariants hold for none, one and several, and the seeds reach each case`,
    { ignore: !isLongRun },
    withShare(kind.gateSeedCount, async (share) => {
      const totals = new Map<string, number>();
      for (const seed of share.of(numbersTo(kind.gateSeedCount))) {
        for (const [name, count] of await simulatePlural(seed, kind)) {
          totals.set(name, (totals.get(name) ?? 0) + count);
        }
      }
      if (share.isWhole) deepEqual([...totals].filter(([, count]) => count === 0), []);
    }),
  );
}
