/**
 * Two trees for the tests of snapshots: one that gives, one that takes, and how the bytes get across.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import type { Engine } from "../../../storage/engine.ts";
import type { EngineSnapshot } from "../../../storage/transfer/engine_snapshot.ts";
import { latin1Decode } from "../../../storage/env/mod.ts";
import type { EngineSnapshotSink } from "../../../storage/transfer/snapshot_receiver.ts";
import { applyEntry, directory, EngineModel, expectSame } from "./engine_fixture.ts";
import type { MemoryDisk } from "./memory_disk.ts";

/** Returns the writes of an entry. Histories with different salts share no value. */
export function writesOf(entry: number, salt: string) {
  return [0, 1, 2].map((slot) => ({
    key: `k${String((entry * 7 + slot * 5) % 23).padStart(2, "0")}`,
    value: (entry + slot) % 6 === 0 ? undefined : `${salt}${entry}.${slot}`.padEnd(90, "x"),
  }));
}

/** Applies entries up to an index, flushing now and then; returns what must be there. */
export async function fill(
  engine: Engine,
  through: number,
  options: { salt: string; flushEvery?: number },
): Promise<EngineModel> {
  const model = new EngineModel();
  const { salt, flushEvery = 5 } = options;
  while (engine.applied.index < through) {
    const entry = engine.applied.index + 1;
    model.write(applyEntry(engine, writesOf(entry, salt)), writesOf(entry, salt));
    if (entry % flushEvery === 0) await engine.flush();
  }
  return model;
}

/** Brings over what is not there yet, a piece at a time. */
export async function bring(
  source: EngineSnapshot,
  sink: EngineSnapshotSink,
  pieceSizeBytes = 700,
): Promise<void> {
  for (const [part, sizeBytes] of source.parts.entries()) {
    for (let at = sink.received[part]; at < sizeBytes; at = sink.received[part]) {
      await sink.write(part, source.read(part, at, Math.min(pieceSizeBytes, sizeBytes - at)));
    }
  }
}

/** Checks that a tree holds a history up to its state. */
export function expectTree(engine: Engine, model: EngineModel): void {
  const { index, machine, lastVersion } = engine.applied;
  if (index > 0) equal(latin1Decode(machine, 0, machine.length), `machine ${index}`);
  expectSame(engine, model, lastVersion);
}

/** The names in the tree's folder that end in some way. */
export function namesEnding(disk: Pick<MemoryDisk, "list">, ending: string): string[] {
  return disk.list(directory).map(({ name }) => name).filter((name) => name.endsWith(ending));
}
