/**
 * The keys of an import, in bounded memory. SQLite moves them to a temporary file that no crash
 * leaves behind.
 *
 * Keys are appended to a log in groups. Two Bloom filters of a fixed size rule out most repeats, so
 * that only the remaining candidates are sorted. The filters affect the speed, but never a result.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { DatabaseSync, type StatementSync } from "node:sqlite";
import { heapBound } from "../support/heap_bound.ts";

export interface Repeats {
  /** The number of calls to `add`. */
  readonly addedCount: number;
  readonly distinctCount: number;
  /** The most frequent of the keys that were added more than once. */
  readonly examples: readonly { readonly id: string; readonly count: number }[];
}

const groupSize = 500;
const exampleCountMax = 3;
/** 8 MiB. Of a million distinct keys, about a hundred become candidates. */
const filterWordCountDefault = 2 ** 21;

export class KeySet {
  readonly #database = new DatabaseSync(":memory:");
  readonly #append: StatementSync;
  readonly #find: StatementSync;
  readonly #added: BloomFilter;
  /** The keys that `#added` seemed to contain already. */
  #candidates: BloomFilter | undefined;
  readonly #filterWordCount: number;
  #recent: string[] = [];
  #addedCount = 0;
  #groupCount = 0;
  #indexedGroupCount = 0;

  /** @param filterWordCount A power of two. */
  constructor(filterWordCount: number = filterWordCountDefault) {
    this.#filterWordCount = filterWordCount;
    this.#added = new BloomFilter(filterWordCount);
    this.#database.exec(`PRAGMA temp_store = FILE; BEGIN; CREATE TEMP TABLE log (ids TEXT);
      CREATE TEMP TABLE keys (id TEXT PRIMARY KEY) WITHOUT ROWID`);
    this.#append = this.#database.prepare("INSERT INTO log VALUES (?)");
    this.#find = this.#database.prepare("SELECT 1 FROM keys WHERE id = ? ->> '$'");
  }

  add(id: string): void {
    this.#addedCount++;
    if (this.#added.test(id, true)) {
      (this.#candidates ??= new BloomFilter(Math.ceil(this.#filterWordCount / 4))).test(id, true);
    }
    if (this.#recent.push(id) >= groupSize) this.#flush();
  }

  has(id: string): boolean {
    if (!this.#added.test(id, false)) return false;
    if (this.#recent.includes(id)) return true;
    if (this.#indexedGroupCount < this.#groupCount) {
      this.#database.prepare(
        "INSERT OR IGNORE INTO keys SELECT value FROM log, json_each(ids) WHERE log.rowid > ?",
      ).run(this.#indexedGroupCount);
      this.#indexedGroupCount = this.#groupCount;
    }
    return this.#find.get(JSON.stringify(id)) !== undefined;
  }

  /** Returns exact counts. */
  repeats(): Repeats {
    const [database, candidates, addedCount] = [this.#database, this.#candidates, this.#addedCount];
    if (candidates === undefined) return { addedCount, distinctCount: addedCount, examples: [] };
    this.#flush();
    database.exec(`DROP TABLE IF EXISTS candidates; DROP TABLE IF EXISTS repeats;
      CREATE TEMP TABLE candidates (ids TEXT)`);
    const read = database.prepare("SELECT ids FROM log WHERE rowid = ?");
    const insert = database.prepare("INSERT INTO candidates VALUES (?)");
    const boundHeap = heapBound();
    for (let group = 1; group <= this.#groupCount; group++) {
      boundHeap();
      const ids = parseGroup(String(read.all(group)[0].ids));
      const found = ids.filter((id) => candidates.test(id, false));
      if (found.length > 0) insert.run(JSON.stringify(found));
    }
    database.exec(`CREATE TEMP TABLE repeats AS
      SELECT value id, count(*) n FROM candidates, json_each(ids) GROUP BY value HAVING n > 1`);
    const [{ surplus }] = database.prepare("SELECT total(n - 1) surplus FROM repeats").all();
    // Text would be cut off at a zero byte.
    const examples = database.prepare("SELECT hex(id) hex, n FROM repeats ORDER BY n DESC LIMIT ?")
      .all(exampleCountMax)
      .map(({ hex, n }) => ({ id: Buffer.from(String(hex), "hex").toString(), count: Number(n) }));
    return { addedCount, distinctCount: addedCount - Number(surplus), examples };
  }

  close(): void {
    this.#database.close();
  }

  #flush(): void {
    this.#append.run(JSON.stringify(this.#recent));
    this.#recent = [];
    this.#groupCount++;
  }
}

/** Avoids `JSON.parse` where it can: V8 interns short parsed strings, and millions of them take much memory. */
function parseGroup(json: string): string[] {
  if (json === "[]" || json.includes("\\")) return JSON.parse(json);
  return json.slice(2, -2).split('","');
}

/** Sets four bits of one word for each key, so that a key costs one cache miss. */
class BloomFilter {
  readonly #words: Int32Array;

  constructor(wordCount: number) {
    this.#words = new Int32Array(wordCount);
  }

  /** Returns whether the key may have been added before this call. */
  test(id: string, isAdding: boolean): boolean {
    let first = 0x811c9dc5 | 0;
    let second = id.length;
    for (let at = 0; at < id.length; at++) {
      const code = id.charCodeAt(at);
      first = Math.imul(first ^ code, 0x01000193);
      second = Math.imul(second ^ (second >>> 15) ^ code, 0x5bd1e995);
    }
    const index = (first ^ (first >>> 15)) & (this.#words.length - 1);
    // A shift uses the low five bits of its count.
    const mask = 1 << (second >>> 27) | 1 << (second >>> 22) | 1 << (second >>> 17) |
      1 << (second >>> 12);
    const word = this.#words[index];
    if (isAdding) this.#words[index] = word | mask;
    return (word & mask) === mask;
  }
}
