import { deepEqual } from "node:assert/strict";
import { SyncPacer, syncPieceSizeBytesMin } from "../../../storage/env/sync_pacer.ts";

/** Returns the sizes of eight pieces, as multiples of the minimum. */
async function piecesOn(syncMs: (size: number, index: number) => number): Promise<number[]> {
  let nowMs = 0;
  const pacer = new SyncPacer({ monotonicMs: () => nowMs });
  const sizes: number[] = [];
  for (let index = 0; index < 8; index++) {
    const size = pacer.pieceSizeBytes / syncPieceSizeBytesMin;
    sizes.push(size);
    await pacer.sync(() => Promise.resolve(void (nowMs += syncMs(size, index))));
  }
  return sizes;
}

Deno.test("SyncPacer keeps pieces small on a fast disk, despite one slow sync", async () => {
  deepEqual(await piecesOn((_, index) => index === 3 ? 200 : 1), [1, 1, 1, 1, 1, 1, 1, 1]);
});

Deno.test("SyncPacer enlarges pieces while syncs are slow", async () => {
  deepEqual(await piecesOn((_, index) => index < 4 ? 700 : 1), [1, 1, 700, 1, 700, 1, 1, 1]);
});

Deno.test("SyncPacer bounds pieces on a disk with little bandwidth", async () => {
  deepEqual(await piecesOn((size) => 4 * size), [1, 1, 4, 1, 4, 1, 4, 1]);
});
