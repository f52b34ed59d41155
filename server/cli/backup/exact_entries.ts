/**
 * Reads the entries of a running cluster with the exact bytes of their values.
 *
 * @module
 */
import { parseTime } from "../../formats/times.ts";
import { readImportLine } from "../import/import_line.ts";
import { withoutLease } from "../support/entry_text.ts";
import { prefixText } from "../support/key_argument.ts";

/** A key with its value, from a cluster or an archive. */
export interface ExactEntry {
  /** One character per byte. */
  readonly key: string;
  readonly versionstamp: string;
  readonly valueBase64: string;
  readonly contentType: string;
  /** The version at which the value expires, if it does. */
  readonly expiresAt: number | undefined;
  readonly isLeased: boolean;
}

/** Yields the entries of a list that was requested with `exact`. */
export async function* exactEntries(
  lines: AsyncIterable<string>,
): AsyncGenerator<ExactEntry, void, undefined> {
  for await (const line of lines) {
    const { versionstamp, expiresAt } = JSON.parse(line) as {
      readonly versionstamp: string;
      readonly expiresAt: string | null;
    };
    const plain = withoutLease(line);
    // Nothing has expired at time 0, so no entry is left out.
    const entry = readImportLine(plain, 0);
    if (entry === undefined) continue;
    const { key, keyBase64, valueBase64, contentType } = entry;
    yield {
      key: prefixText(key ?? keyBase64, key === undefined),
      versionstamp,
      valueBase64,
      contentType,
      expiresAt: parseTime(expiresAt ?? ""),
      isLeased: plain !== line,
    };
  }
}
