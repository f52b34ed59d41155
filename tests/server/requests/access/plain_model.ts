/**
 * A plain model of rights and keys: prefixes are tried one by one, and all changes stand in one list.
 *
 * @module
 */
import type { RightLevel } from "../../../../server/node/mod.ts";

/** Keys from `start` up to before `end`. */
export interface Bounds {
  readonly start: string;
  readonly end: string;
}

/** A value. Its `mark` comes once, so a search finds it anywhere. */
export interface Value {
  readonly n: number;
  readonly g: number;
  readonly mark: string;
}

/** A change of a key, or the drop of a prefix. */
export interface Change {
  readonly kind: "set" | "delete" | "drop";
  readonly key: string;
  readonly versionstamp: string;
  readonly value?: Value;
}

/** Lies behind all keys. */
export const behindAll = "\uffff";

/** Returns the keys that begin so. */
export function under(prefix: string): Bounds {
  if (prefix === "") return { start: "", end: behindAll };
  const next = String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
  return { start: prefix, end: prefix.slice(0, -1) + next };
}

/** Tells whether a key lies in a range. */
export function isIn({ start, end }: Bounds, key: string): boolean {
  return start <= key && key < end;
}

/** A token. */
export class PlainToken {
  readonly name: string;
  readonly rights: Readonly<Record<string, RightLevel>>;

  constructor(name: string, rights: Readonly<Record<string, RightLevel>>) {
    this.name = name;
    this.rights = rights;
  }

  may(level: "read" | "write", key: string): boolean {
    return Object.entries(this.rights)
      .some(([prefix, can]) => key.startsWith(prefix) && (level === "read" || can !== "read"));
  }

  /** Tells how much of a range it may use. The answer for a key can change only where a prefix begins or ends. */
  share(level: "read" | "write", range: Bounds): "all" | "some" | "none" {
    const borders = Object.keys(this.rights).map(under).flatMap(({ start, end }) => [start, end]);
    const answers = [range.start, ...borders].filter((key) => isIn(range, key))
      .map((key) => this.may(level, key));
    return !answers.includes(true) ? "none" : answers.includes(false) ? "some" : "all";
  }
}

/** All that was written. */
export class PlainKeys {
  readonly changes: Change[] = [];

  /** The versionstamp of the last change. */
  get newest(): string {
    return this.changes[this.changes.length - 1].versionstamp;
  }

  /** Notes a value, or a delete. The delete of a key without a value changes nothing. */
  write(versionstamp: string, key: string, value?: Value): void {
    if (value !== undefined) this.changes.push({ kind: "set", key, versionstamp, value });
    else if (this.get(key) !== undefined) this.changes.push({ kind: "delete", key, versionstamp });
  }

  /** Returns the `set` that counts for a key at a versionstamp. */
  get(key: string, at = behindAll): Change | undefined {
    const last = this.changes.findLast((one) =>
      one.versionstamp <= at && (one.kind === "drop" ? key.startsWith(one.key) : key === one.key)
    );
    return last?.kind === "set" ? last : undefined;
  }

  /** Returns the entries of a range, in order. */
  list(range: Bounds, at = behindAll): Change[] {
    return [...new Set(this.changes.map(({ key }) => key))].filter((key) => isIn(range, key)).sort()
      .flatMap((key) => this.get(key, at) ?? []);
  }
}
