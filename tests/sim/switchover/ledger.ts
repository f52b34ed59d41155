/**
 * Records what clients were told, and checks a cluster's data against it.
 *
 * Every write appends its own number to some keys, so a value lists the writes that took effect, in their order.
 *
 * @module
 */
import { deepEqual, equal, fail, ok } from "node:assert/strict";

/** Tells whether a failover has discarded a version. */
export type IsLost = (version: number) => boolean;

/** An atomic write. Those of one key begin in the order of their numbers. */
export interface Write {
  readonly number: number;
  readonly keys: readonly string[];
  outcome: "unknown" | "refused" | "acknowledged";
  /** Its version, or an upper bound of that. */
  version: number;
}

/** Returns the version of a versionstamp or a session. */
export function versionOf(versionstamp: string): number {
  return parseInt(versionstamp.slice(0, 16), 16);
}

/** Returns the numbers in a text or an array. */
export function numbersIn(value: unknown): number[] {
  const text = value instanceof Uint8Array ? new TextDecoder().decode(value) : String(value ?? "");
  return text.match(/\d+/g)?.map(Number) ?? [];
}

/** The writes and reads of one run. */
export class Ledger {
  readonly #writes: Write[] = [];
  /** Reads that lacked an acknowledged write. Only a failover that has lost the write excuses them. */
  readonly #misses: { readonly write: Write; readonly read: string }[] = [];

  begin(keys: readonly string[]): Write {
    const write: Write = { number: this.#writes.length, keys, outcome: "unknown", version: 0 };
    this.#writes.push(write);
    return write;
  }

  /** Begins a linearizable read. The result takes the value that was read. */
  beginRead(key: string, read: string): (value: unknown) => void {
    const due = this.#writes.filter(({ keys, outcome }) =>
      outcome === "acknowledged" && keys.includes(key)
    );
    return (value) => {
      const found = new Set(numbersIn(value));
      for (const write of due) if (!found.has(write.number)) this.#misses.push({ write, read });
    };
  }

  /** Checks that a snapshot has all or none of each write. */
  checkAtomic(values: ReadonlyMap<string, string>): void {
    const applied = new Map([...values].map(([key, text]) => [key, new Set(numbersIn(text))]));
    for (const write of this.#writes) {
      const { length } = write.keys.filter((key) => applied.get(key)?.has(write.number));
      if (length > 0 && length < write.keys.length) {
        fail(`Partly applied: ${JSON.stringify(write)}`);
      }
    }
  }

  /** Checks that a fenced primary exports each acknowledged write that its successor lacks. */
  checkExport(lines: readonly string[], isLost: IsLost): void {
    const exported = new Map(lines.map((line) => line.split("=", 2) as [string, string]));
    for (const { number, keys, outcome, version } of this.#writes) {
      if (outcome !== "acknowledged" || !isLost(version)) continue;
      for (const key of keys) {
        ok(numbersIn(exported.get(key)).includes(number), `Not exported: ${number} of ${key}`);
      }
    }
  }

  /** Checks the final values. */
  check(values: ReadonlyMap<string, string>, isLost: IsLost): void {
    this.checkAtomic(values);
    const keys = new Set(this.#writes.flatMap(({ keys }) => keys));
    const applied = new Map([...keys].map((key) => [key, numbersIn(values.get(key))]));
    for (const [key, numbers] of applied) {
      const repeated = numbers.filter((number, at) => numbers.indexOf(number) !== at);
      deepEqual(repeated, [], `Writes of ${key} were applied twice: ${repeated}`);
      // A write whose client has given up may still be in flight.
      const known = numbers.filter((number) => this.#writes[number].outcome === "acknowledged");
      const late = known.filter((number, at) => number < known[at - 1]);
      deepEqual(late, [], `Writes of ${key} were reordered: ${late}`);
    }
    const countOf = ({ keys, number }: Write): number =>
      keys.filter((key) => applied.get(key)?.includes(number)).length;
    for (const write of this.#writes) {
      const [count, text] = [countOf(write), JSON.stringify(write)];
      if (write.outcome === "refused") equal(count, 0, `Applied although refused: ${text}`);
      if (write.outcome !== "acknowledged") continue;
      ok(count === write.keys.length || isLost(write.version), `Lost: ${text}`);
    }
    for (const { write, read } of this.#misses) {
      equal(countOf(write), 0, `Stale read: ${read} missed ${JSON.stringify(write)}`);
    }
  }
}
