import { equal, ok } from "node:assert/strict";
import { CopyPacer } from "../../../storage/archive/copy_pacer.ts";
import { SystemClock } from "../../../storage/env/mod.ts";

/** A clock that tells how it was waited on. */
class WaitClock extends SystemClock {
  nowMs = 0;
  othersMs = 0;
  sleptMs = 0;

  override monotonicMs(): number {
    return this.nowMs;
  }
  override yield(): Promise<void> {
    this.nowMs += this.othersMs;
    return Promise.resolve();
  }
  override sleep(delayMs: number): Promise<void> {
    this.sleptMs += delayMs;
    this.nowMs += delayMs;
    return Promise.resolve();
  }
}

Deno.test("CopyPacer takes a tenth of the thread while others want it, and all of an idle one", async () => {
  const waited = new WaitClock();
  const pacer = new CopyPacer(waited);
  waited.nowMs += 2;
  await pacer.pause(1_000);
  equal(waited.sleptMs, 0);
  waited.othersMs = 1;
  waited.nowMs += 2;
  await pacer.pause(1_000);
  equal(waited.sleptMs, 18);
});

Deno.test("CopyPacer does not count the time for which a copy has waited for its store", async () => {
  const waited = new WaitClock();
  const pacer = new CopyPacer(waited);
  waited.othersMs = 1;
  waited.nowMs += 3_600_000;
  await pacer.pause(1_000);
  ok(waited.sleptMs < 1_000, String(waited.sleptMs));
});
