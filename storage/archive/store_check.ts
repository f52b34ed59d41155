/**
 * A trial of a store: an object is put, listed, read and deleted.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { versionName } from "./segment.ts";

/** The result of {@linkcode checkStore}. */
export interface StoreCheck {
  readonly tookMs: number;
  /** Habits of the store that its owner must know of. */
  readonly remarks: readonly string[];
}

/** Tries all that an archive needs of a store. @throws {ArchiveError} The first thing that failed. */
export async function checkStore(
  { store, clock }: { readonly store: ObjectStore; readonly clock: Clock },
): Promise<StoreCheck> {
  const startMs = clock.monotonicMs();
  const name = `check/${versionName(clock.wallMicros())}`;
  const bytes = new TextEncoder().encode(name);
  await store.put(name, bytes);
  const found = await store.list("check/");
  const read = await store.get(name);
  await store.delete(name);
  const isSame = read?.length === bytes.length && read.every((byte, at) => byte === bytes[at]);
  if (!isSame) {
    throw new ArchiveError(
      "object_damaged",
      `Cannot read ${name}: the content differs from what was written`,
    );
  }
  if (await store.get(name) !== undefined) {
    throw new ArchiveError("store_refused", `Cannot delete ${name}: it is still there`);
  }
  const remarks = [...store.remarks ?? []];
  if (!found.some((object) => object.name === name)) {
    remarks.push(
      "Its listings are eventually consistent: a restore may temporarily miss the latest writes",
    );
  }
  return { tookMs: Math.round(clock.monotonicMs() - startMs), remarks };
}
