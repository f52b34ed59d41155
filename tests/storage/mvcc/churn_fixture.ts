/**
 * Engines with expiring values, and scans that count their work.
 *
 * @module
 */
import type { Engine } from "../../../storage/engine.ts";
import { ByteWriter, latin1Decode } from "../../../storage/env/mod.ts";
import type { VisibleRange } from "../../../storage/reads/visible_cursor.ts";
import type { TreeOptions } from "../../../storage/model/options.ts";
import type { EngineConfig } from "../../../storage/lsm/tree.ts";
import {
  applyEntry,
  memoryDisk,
  openEngine,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";
import { bring } from "../../support/storage/snapshot_fixture.ts";

const expiryFlag = 0x80;

/** Opens an engine in which values can expire. */
export async function openChurnEngine(
  given: Partial<TreeOptions> = {},
  config: Partial<EngineConfig> = {},
): Promise<Engine & AsyncDisposable> {
  const options = { ...tinyOptions, table: { ...tinyOptions.table, expiryFlag }, ...given };
  const engine = await openEngine({ disk: memoryDisk(), options, ...config });
  return Object.assign(engine, { [Symbol.asyncDispose]: () => engine.close() });
}

/** Returns a value that expires at a version. */
export function expiringAt(version: number): string {
  const out = new ByteWriter();
  out.u8(expiryFlag);
  out.u64(version);
  return latin1Decode(out.view(), 0, out.length);
}

/** Deletes keys in one entry and returns its version. */
export function remove(engine: Engine, keys: readonly string[]): number {
  return applyEntry(engine, keys.map((key) => ({ key, value: undefined })));
}

/** Returns the live keys of a range, and how many dead keys the scan stepped over. */
export function scan(
  engine: Engine,
  range: Partial<VisibleRange> = {},
): { keys: string[]; stepCount: number } {
  const version = engine.applied.lastVersion;
  const cursor = engine.cursor({
    start: "",
    end: undefined,
    version,
    pauseAfterCount: 1,
    ...range,
  });
  const keys: string[] = [];
  let stepCount = 0;
  while (cursor.isValid || cursor.isPaused) {
    if (cursor.isValid) {
      keys.push(cursor.key);
      cursor.next();
    } else {
      stepCount++;
      cursor.resume();
    }
  }
  cursor.close();
  return { keys, stepCount };
}

/** Replaces the content of an engine with a newer snapshot that has only the given keys. */
export async function installKeys(engine: Engine, keys: readonly string[]): Promise<void> {
  await using sender = await openChurnEngine();
  sender.commit({ ...engine.applied, index: engine.applied.index + 1 });
  applyEntry(sender, keys.map((key) => ({ key, value: "installed" })));
  await sender.flush();
  const snapshot = sender.snapshot();
  const sink = engine.receive(snapshot.head);
  await bring(snapshot, sink);
  await sink.install();
  snapshot.release();
}
