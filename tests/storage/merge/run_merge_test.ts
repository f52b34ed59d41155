import { deepEqual } from "node:assert/strict";
import { type RunCursor, RunMerge } from "../../../storage/merge/run_merge.ts";
import * as fc from "../../support/fast_check.ts";

/** A sorted run in memory. */
class ListRun implements RunCursor {
  #at = 0;

  constructor(readonly rank: number, readonly entries: readonly (readonly [string, number])[]) {}

  get isValid(): boolean {
    return this.#at < this.entries.length;
  }

  get key(): string {
    return this.entries[this.#at][0];
  }

  get version(): number {
    return this.entries[this.#at][1];
  }

  next(): void {
    this.#at++;
  }
}

Deno.test("RunMerge shows all entries in order, of equal ones the newest run first", async () => {
  const entry = fc.tuple(fc.constantFrom("a", "b", "c"), fc.nat(4));
  const run = fc.uniqueArray(entry, { selector: String })
    .map((list) =>
      list.sort((left, right) =>
        left[0] < right[0] ? -1 : left[0] > right[0] ? 1 : right[1] - left[1]
      )
    );
  await fc.assert(fc.property(fc.array(run, { maxLength: 6 }), (runs) => {
    const merge = new RunMerge(runs.map((entries, rank) => new ListRun(rank, entries)));
    const seen: string[] = [];
    for (; merge.cursor !== undefined; merge.next()) {
      const { key, version, rank } = merge.cursor;
      seen.push(`${key}${9 - version}${rank}`);
    }
    const wanted = runs.flatMap((entries, rank) =>
      entries.map(([key, version]) => `${key}${9 - version}${rank}`)
    );
    deepEqual(seen, wanted.sort());
  }));
});
