/**
 * Counts the outcomes of an import, and keeps the first failures.
 *
 * @module
 */
import { grouped, shorten, visible } from "../support/output.ts";
import { keyLabel } from "./changes.ts";
import type { ImportRejection } from "./source.ts";

const failuresShownMax = 20;

export class ImportReport {
  doneCount = 0;
  deletedCount = 0;
  failedCount = 0;
  expiredCount = 0;
  readonly notes: Map<string, number> = new Map();
  /** The kinds of data that the source has or may have, but that were not read. */
  readonly omittedKinds: Set<string> = new Set();
  /** The file being read, if there are several, as a prefix for messages. */
  where = "";
  /** The fields of the JSON summary about replaced records, if there are any. */
  repeats: object | undefined;
  readonly #failures: string[] = [];
  readonly #explanations: string[] = [];

  note(text: string, count = 1): void {
    if (count > 0) this.notes.set(text, (this.notes.get(text) ?? 0) + count);
  }

  /** Like `note`, for data that is or may be missing. */
  omit(kind: string, text: string, count = 1): void {
    this.note(text, count);
    if (count > 0) this.omittedKinds.add(kind);
  }

  /** Takes over the findings of a check that has refused the import. */
  adopt(check: ImportReport): void {
    for (const [text, count] of check.notes) this.notes.set(text, count);
    for (const kind of check.omittedKinds) this.omittedKinds.add(kind);
    this.#failures.push(...check.#failures);
    this.failedCount += check.failedCount;
  }

  explain(text: string): void {
    this.#explanations.push(this.where + text);
  }

  fail({ line, key = "", reason }: ImportRejection): void {
    if (++this.failedCount > failuresShownMax) return;
    const label = shorten(typeof key === "string" ? key : keyLabel(key), 100);
    const text = shorten(reason, 600);
    if (line === undefined) this.#failures.push(`${this.where}key ${label}: ${text}`);
    else {
      this.#failures.push(
        `${this.where}line ${line}: ${text}${label === "" ? "" : ` (key ${label})`}`,
      );
    }
  }

  /** Returns the failures and explanations since the last call, for stderr. */
  takeFailures(): string {
    return [...this.#failures.splice(0), ...this.#explanations.splice(0)].map((text) =>
      `${visible(text)}\n`
    ).join("");
  }

  /** Returns the remaining failures and the notes, for stderr. */
  finalText(): string {
    const lines = [...this.notes].map(([text, count]) => `${visible(text)}: ${grouped(count)}\n`);
    const hiddenCount = this.failedCount - failuresShownMax;
    if (hiddenCount > 0) lines.unshift(`and ${grouped(hiddenCount)} more failures\n`);
    return this.takeFailures() + lines.join("");
  }
}
