/**
 * Records which log entry made each late write that is not yet in a table.
 *
 * A split makes millions of late writes, while only repairs and rollbacks look them up. Recording therefore just
 * appends, and lookups build the index.
 *
 * @module
 */

/** The late writes of one log entry. */
interface EntryWrites {
  readonly index: number;
  readonly keys: string[];
  readonly versions: number[];
  /** Number of these writes that are in the lookup index. */
  indexedCount: number;
}

/** Writes whose version is below that of their log entry. */
export class LateWrites {
  /** In log order. */
  #entries: EntryWrites[] = [];
  readonly #indexes = new Map<string, number>();
  #isIndexed = true;

  add(key: string, version: number, index: number): void {
    let entry = this.#entries.at(-1);
    if (entry?.index !== index) {
      this.#entries.push(entry = { index, keys: [], versions: [], indexedCount: 0 });
    }
    entry.keys.push(key);
    entry.versions.push(version);
    this.#isIndexed = false;
  }

  /** Returns the log index of a write; 0 if it is not recorded. */
  indexOf(key: string, version: number): number {
    if (this.#entries.length === 0) return 0;
    if (!this.#isIndexed) this.#buildIndex();
    return this.#indexes.get(nameOf(key, version)) ?? 0;
  }

  /** Keeps only the writes of some log entries. */
  retain(isKept: (index: number) => boolean): void {
    this.#entries = this.#entries.filter(({ index }) => isKept(index));
    for (const [name, index] of this.#indexes) if (!isKept(index)) this.#indexes.delete(name);
  }

  #buildIndex(): void {
    for (const entry of this.#entries) {
      const { index, keys, versions } = entry;
      for (let at = entry.indexedCount; at < keys.length; at++) {
        this.#indexes.set(nameOf(keys[at], versions[at]), index);
      }
      entry.indexedCount = keys.length;
    }
    this.#isIndexed = true;
  }
}

function nameOf(key: string, version: number): string {
  return `${version} ${key}`;
}
