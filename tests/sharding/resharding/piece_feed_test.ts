import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { CopyWindow, windowPieceCountMax } from "../../../sharding/resharding/copy_window.ts";
import { PieceFeed, type PieceFeedConfig } from "../../../sharding/resharding/piece_feed.ts";
import { EntryKind } from "../../../storage/mod.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";

const keys = Array.from({ length: 50 }, (_, at) => `k${at}`);

/** Copies one round, with a piece for each key. */
async function copy(clock: SimClock, send: PieceFeedConfig["send"]): Promise<void> {
  const feed = new PieceFeed({ clock, send, pieceSizeBytes: 100, number: 0, writeShare: () => 0 });
  feed.span = { after: 0, through: 1 };
  for (const key of keys) {
    await feed.add({ key, version: 1, kind: EntryKind.value, value: new Uint8Array(70) }, key, 0);
  }
  await feed.flush();
}

Deno.test("PieceFeed resends pieces that overtook their predecessor", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const applied: string[] = [];
  let sentCount = 0;
  await scheduler.until(copy(clock, async (piece) => {
    ok(piece.step === "copy");
    await clock.sleep(++sentCount % 7 === 0 ? 20 : 1);
    if (piece.number !== applied.length + 1) return false;
    applied.push(piece.entries[0].key);
    return true;
  }));
  deepEqual(applied, keys);
  ok(sentCount > keys.length);
});

Deno.test("PieceFeed fails the round if any piece is refused for good", async () => {
  for (const lost of [1, 49, 50]) {
    const copying = copy(
      new SimClock(new Scheduler()),
      (piece) => Promise.resolve(piece.step === "copy" && piece.number !== lost),
    );
    await rejects(copying, { code: "no_leader" });
  }
});

Deno.test("CopyWindow opens on a slow disk, and yields to clients unless the copy falls behind", () => {
  const settled = (baseMs: number, latencyMs: number, writeShare: number) => {
    const window = new CopyWindow();
    for (const ms of [baseMs, ...Array(50).fill(latencyMs)]) window.observe(ms, writeShare);
    return window.pieceCount;
  };
  equal(settled(200, 400, 0.1), windowPieceCountMax);
  equal(settled(5, 60, 0.1), 1);
  ok(settled(5, 60, 0.5) > 4);
});
