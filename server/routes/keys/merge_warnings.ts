/**
 * Warns when a merge patch has replaced a whole value, as RFC 7396 requires if either side is not an object, and
 * when it has names that look like paths.
 *
 * The result of the command cannot say so, because replicas of older releases must compute the same result. So the
 * previous value is read after the commit. A failure of that read only loses the warning.
 *
 * @module
 */
import type { Exchange } from "../../middleware/exchange.ts";
import { Mark, newValueOf, type Patch, traitsOf } from "../../node/mod.ts";
import { firstJsonByteOf } from "../../wire/json_validity.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt, type Write } from "../../wire/warnings.ts";
import { mayHavePaths, warnOfPaths } from "./merge_paths.ts";
import { isMerge, isPlainMerge } from "./mutations.ts";

/** A merge that has committed. */
interface Merged {
  readonly merge: Patch;
  readonly hasPaths: boolean;
  readonly version: number;
}

const readCountAtOnce = 32;
const readsMsMax = 500;
const kinds: ReadonlyMap<number, string> = new Map([
  [Mark.arrayStart, "an array"],
  [Mark.quote, "a string"],
  ["n".charCodeAt(0), "null"],
  ["t".charCodeAt(0), "a boolean"],
  ["f".charCodeAt(0), "a boolean"],
]);
const adviceByStart: ReadonlyMap<number, string> = new Map([
  [Mark.arrayStart, "send a JSON Patch as op patch, or as application/json-patch+json"],
  [Mark.quote, "send the object itself, without encoding it twice"],
]);

/**
 * Examines the merges among some writes. Returns undefined at once if there is nothing to read.
 *
 * @param versionAt Returns the version of the write at an index; undefined if it has failed.
 */
export function warnOfReplacingMerges(
  exchange: Exchange,
  writes: readonly Write[],
  versionAt: (index: number) => number | undefined,
): Promise<void> | undefined {
  if (!writes.some(isMerge)) return undefined;
  const unknown: Merged[] = [];
  const latest = new Map<string | undefined, Write & { readonly version: number }>();
  for (const [at, write] of writes.entries()) {
    const version = versionAt(at);
    const written = traitsOf(write)?.writes;
    if (version === undefined || written === undefined || written === "expiry") continue;
    const earlier = latest.get(write.key);
    latest.set(write.key, { ...write, version });
    if (!isMerge(write)) continue;
    const { key, patch: [start] } = write;
    const merged = { merge: write, version, hasPaths: mayHavePaths(write) };
    const isFirst = earlier?.version !== version;
    if (start !== Mark.objectStart) warnOfPatch(exchange, key, start);
    else if (!isFirst && traitsOf(earlier)?.writes !== "document") {
      // No version holds a value that the same transaction has set.
      const isSet = traitsOf(earlier)?.writes === "value";
      warnOfTarget(exchange, merged, isSet ? newValueOf(earlier)?.bytes : undefined);
    } else if (merged.hasPaths || (isFirst && isPlainMerge(write))) unknown.push(merged);
  }
  return unknown.length === 0 ? undefined : examineTargets(exchange, unknown);
}

async function examineTargets(exchange: Exchange, merges: readonly Merged[]): Promise<void> {
  const { database, clock } = exchange.context;
  const nowMs = clock.monotonicMs();
  const deadlineMs = nowMs + Math.min(readsMsMax, (exchange.deadlineMs - nowMs) / 2);
  const examine = async (merged: Merged): Promise<void> => {
    try {
      const { value } = await database.get(merged.merge.key, {
        deadlineMs,
        at: merged.version - 1,
      });
      warnOfTarget(exchange, merged, value?.bytes);
    } catch {
      // A failed read only loses the warning.
    }
  };
  for (let at = 0; at < merges.length && clock.monotonicMs() < deadlineMs; at += readCountAtOnce) {
    if (at > 0) await clock.yield();
    await Promise.all(merges.slice(at, at + readCountAtOnce).map(examine));
  }
}

function warnOfPatch(exchange: Exchange, key: string, start: number): void {
  exchange.warn(
    "merge_replaces_document",
    `the merge patch is ${kindOf(start)}, not an object, so it has replaced the whole value of ` +
      `${excerpt(keyText(key) ?? key)}; ${
        adviceByStart.get(start) ?? "send an object of fields"
      }. ` +
      "The key's history has the old value",
  );
}

function warnOfTarget(
  exchange: Exchange,
  { merge, hasPaths }: Merged,
  before: Uint8Array | undefined,
): void {
  const { key } = merge;
  if (hasPaths) warnOfPaths(exchange, merge, before);
  const start = before && firstJsonByteOf(before);
  if (start === undefined || start === Mark.objectStart) return;
  exchange.warn(
    "merge_replaces_document",
    `the value of ${excerpt(keyText(key) ?? key)} was ${kindOf(start)}, not an object, so the ` +
      "merge patch has replaced all of it. The key's history has the old value",
  );
}

function kindOf(start: number): string {
  return kinds.get(start) ?? "a number";
}
