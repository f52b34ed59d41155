/**
 * Tests the access to an archive by using it. Neither S3 nor a network file system can be asked reliably what it
 * would permit.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import { ArchiveError, corrupt, ignoreArchiveError, type ObjectStore } from "./object_store.ts";
import { versionName } from "./segment.ts";

/**
 * Something that a cluster does in an archive, and needs permissions for:
 *
 *  - `follow`: a standby lists the archive, and reads it.
 *  - `register`: a standby publishes its position, and deletes the previous one.
 *  - `fence`: a promoted standby writes the record that fences the old primary.
 *  - `archive`: a primary writes and expires segments, and reads promotion records.
 */
export type Duty = "follow" | "register" | "fence" | "archive";

/** The result of {@linkcode checkStore}. */
export interface StoreCheck {
  readonly tookMs: number;
  /** Warnings about the store's configuration. */
  readonly remarks: readonly string[];
}

/**
 * Makes the kinds of request that a duty needs. Only `follow` lists objects.
 *
 * The probe objects are empty, and no reader interprets their names. The names are fixed, so that they cannot pile up
 * where deletion is refused. Any number of nodes may probe at once.
 *
 * @throws {ArchiveError} The first request that failed.
 */
export async function probeAccess(store: ObjectStore, duty: Duty): Promise<void> {
  const empty = new Uint8Array();
  switch (duty) {
    case "follow":
      await store.list("past/");
      await store.get("past/absent");
      return;
    case "register":
      await store.put("standby/check", empty);
      return await store.delete("standby/check");
    case "fence":
      await probePromotionRead(store);
      await store.put("promoted/check", empty);
      // Fencing itself never deletes, so it works even if this is refused.
      return await store.delete("promoted/check").catch(ignoreArchiveError);
    case "archive":
      await probePromotionRead(store);
      // `checkStore` in another process removes this directory, which fails the next put into it.
      await store.put("check/probe", empty).catch(() => store.put("check/probe", empty));
      return await store.delete("check/probe");
  }
}

/**
 * Writes, lists, reads and deletes an object, and verifies each result. This is the first part of `archive check`.
 *
 * @throws {ArchiveError} The first step that failed.
 */
export async function checkStore(
  { store, clock }: { readonly store: ObjectStore; readonly clock: Clock },
): Promise<StoreCheck> {
  const startMs = clock.monotonicMs();
  const name = `check/${versionName(clock.wallMicros())}`;
  const bytes = new TextEncoder().encode(name);
  await store.put(name, bytes);
  const listed = await store.list("check/");
  const read = await store.get(name);
  await store.delete(name);
  const isSame = read?.length === bytes.length && read.every((byte, at) => byte === bytes[at]);
  if (!isSame) throw corrupt(name, "the content differs from what was written");
  if (await store.get(name) !== undefined) {
    throw new ArchiveError("store_refused", `Cannot delete ${name}: it is still there`);
  }
  await probePromotionRead(store);
  const remarks = [...store.remarks ?? []];
  if (!listed.some((object) => object.name === name)) {
    remarks.push(
      "Its listings are eventually consistent: a restore may temporarily miss the latest writes",
    );
  }
  return { tookMs: Math.round(clock.monotonicMs() - startMs), remarks };
}

/** Fencing reads records that usually do not exist. S3 refuses such a read unless listing is permitted too. */
async function probePromotionRead(store: ObjectStore): Promise<void> {
  await store.get("promoted/absent");
}
