/**
 * The writes that clients have sent to one cluster, and so its true state at any version.
 *
 * @module
 */

/** A key of a cluster or of a restore. */
export interface Entry {
  readonly key: string;
  /** Unique to its write. */
  readonly value: number;
  readonly version: number;
}

/** The data with which a cluster began, and the cluster that it came from. */
export interface Inheritance {
  readonly entries: readonly Entry[];
  readonly parent: History;
}

/** The history of a cluster. Its clients never delete. */
export class History {
  /** In the order of their responses. */
  readonly acknowledged: Entry[] = [];
  /** The keys of the writes without an acknowledgment, by value. Each may or may not have committed. */
  readonly #undecided = new Map<number, string>();
  readonly #inheritance: Inheritance | undefined;

  constructor(inheritance?: Inheritance) {
    this.#inheritance = inheritance;
  }

  noteSent(key: string, value: number): void {
    this.#undecided.set(value, key);
  }

  noteAcknowledged(entry: Entry): void {
    this.#undecided.delete(entry.value);
    this.acknowledged.push(entry);
  }

  /** Describes each key in which some data differs from the state at a version. */
  differences(found: readonly Entry[], version: number): string[] {
    const { entries: inherited = [], parent } = this.#inheritance ?? {};
    if (parent && version < newestVersion(inherited)) return parent.differences(found, version);
    const expected = new Map<string, Entry>();
    for (const entry of [...inherited, ...this.acknowledged]) {
      const isNewer = entry.version > (expected.get(entry.key)?.version ?? 0);
      if (isNewer && entry.version <= version) expected.set(entry.key, entry);
    }
    const actual = new Map(found.map((entry) => [entry.key, entry]));
    return [...new Set([...expected.keys(), ...actual.keys()])].flatMap((key) => {
      const [right, given] = [expected.get(key), actual.get(key)];
      const mayHaveCommitted = given !== undefined && this.#undecided.get(given.value) === key &&
        given.version > (right?.version ?? 0) && given.version <= version;
      return mayHaveCommitted || textOf(right) === textOf(given)
        ? []
        : `${key} is ${textOf(given)} instead of ${textOf(right)}`;
    });
  }
}

/** Returns the highest version of some entries, or 0. */
export function newestVersion(entries: readonly Entry[]): number {
  return entries.reduce((newest, { version }) => Math.max(newest, version), 0);
}

/** Converts a stored key whose value is a number. */
export function entryOf(
  { key, bytes, version }: Omit<Entry, "value"> & { readonly bytes: Uint8Array },
): Entry {
  return { key, value: Number(new TextDecoder().decode(bytes)), version };
}

function textOf(entry: Entry | undefined): string {
  return entry === undefined ? "absent" : `${entry.value} at ${entry.version}`;
}
