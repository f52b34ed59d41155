/**
 * Reports the records that a later record with the same key replaces.
 *
 * @module
 */
import { grouped, shorten } from "../support/output.ts";
import { keyLabel } from "./changes.ts";
import type { Repeats } from "./key_set.ts";
import type { ImportReport } from "./report.ts";

interface Findings {
  /** Undefined if the keys could not be kept. */
  readonly repeats: Repeats | undefined;
  /** The records that were replaced within their own batch. */
  readonly replacedCountMin: number;
  readonly format: string;
  readonly hasTemplate: boolean;
}

const replacedNote = "records replaced by a later one with the same key";

export function reportRepeats(
  report: ImportReport,
  { repeats, replacedCountMin, format, hasTemplate }: Findings,
): void {
  const count = repeats === undefined
    ? replacedCountMin
    : repeats.addedCount - repeats.distinctCount;
  // The keys of a server are distinct, so nothing is lost if its scan returns one twice.
  if (format === "redis") return report.note("keys that the scan returned again", count);
  if (repeats === undefined) {
    report.note("imports not fully checked for repeated keys (cannot write to TMPDIR)");
    report.note(`${replacedNote}, at least`, count);
    if (count > 0) report.repeats = { replacedAtLeast: count };
    return;
  }
  if (count === 0) return;
  const { addedCount, distinctCount } = repeats;
  const repeatedKeys = repeats.examples.map(({ id, count }) => ({ key: keyLabel(id), count }));
  const list = repeatedKeys.map(({ key, count }) =>
    `${shorten(key, 100)} (${grouped(count)} records)`
  );
  report.repeats = { replaced: count, distinctKeys: distinctCount, repeatedKeys };
  report.note(replacedNote, count);
  report.warn(
    `the source has ${grouped(addedCount)} records but only ${grouped(distinctCount)} distinct ` +
      `${distinctCount === 1 ? "key" : "keys"}, and only the last record of each key is kept. ` +
      `Repeated most often: ${list.join(", ")}` +
      (hasTemplate ? ". To keep every record, add another field or {#} to --key" : ""),
  );
}
