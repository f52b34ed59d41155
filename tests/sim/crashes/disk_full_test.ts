import { ok } from "node:assert/strict";
import { numbersTo, withShare } from "../../support/share.ts";
import { runFull } from "./disk_full.ts";

const stepBytes = 700;

// Guarantee: DUR-4
Deno.test(
  "a disk that is full refuses writes, answers reads, and goes on when freed",
  withShare({ few: 4, sweep: Infinity }, async (share) => {
    const seed = 21;
    const { usedBytes } = await runFull({ seed, capacityBytes: Infinity });
    let refusedRunCount = 0;
    let fullVacuumCount = 0;
    for (const step of share.of(numbersTo(Math.floor(usedBytes / stepBytes)))) {
      const { refusedCount, isVacuumed } = await runFull({ seed, capacityBytes: step * stepBytes });
      if (refusedCount > 0) refusedRunCount++;
      if (!isVacuumed) fullVacuumCount++;
    }
    if (!share.isWhole) return;
    ok(fullVacuumCount > 5, `${fullVacuumCount} times VACUUM met the end of the disk`);
    ok(refusedRunCount > 5, `${refusedRunCount} runs met the end of the disk`);
  }),
);

Deno.test(
  "a disk that tells only at the sync of a new file that it is full ends no node",
  withShare({ few: 8, sweep: Infinity }, async (share) => {
    const seed = 22;
    const { usedBytes } = await runFull({ seed, capacityBytes: Infinity });
    let refusedRunCount = 0;
    for (const step of share.of(numbersTo(Math.floor(usedBytes / stepBytes)))) {
      const capacityBytes = step * stepBytes;
      const { refusedCount } = await runFull({ seed, capacityBytes, isFullLate: true });
      if (refusedCount > 0) refusedRunCount++;
    }
    if (share.isWhole) ok(refusedRunCount > 5, `${refusedRunCount} runs met the end of the disk`);
  }),
);
