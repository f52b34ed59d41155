/**
 * One writer of indexed documents: values of many sizes, TTLs, deletes and range deletes, over a moving range of keys.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import type { Client } from "../../../client/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { type Configuration, drawOne, drawSize } from "../configuration/configuration.ts";
import { KeyRange } from "../workloads/key_range.ts";
import type { IsLost, Write } from "./ledger.ts";
import type { Site } from "./sites.ts";

/** The prefix of the documents. Their field `n` has an index. */
export const documentPrefix = "doc/";

/** Sends a write and records its outcome. `send` returns its versionstamp, or a later one. */
export type RecordWrite = (send: () => Promise<string>) => Promise<Write>;

/** What a write does to one key. Without a document, it deletes the key. */
interface Change {
  readonly key: string;
  readonly document?: { readonly n: number; readonly padding: string };
  readonly ttlMs?: number;
}

/** A command must fit into a log entry of the simulated nodes. */
const commandSizeBytesMax = 12_000;

/** The writer and its record. */
export class Documents {
  readonly #random: Random;
  readonly #load: Configuration;
  readonly #keys: KeyRange;
  readonly #record: RecordWrite;
  readonly #history: (Change & { readonly write: Write })[] = [];
  #count = 0;

  constructor(random: Random, { load, record }: { load: Configuration; record: RecordWrite }) {
    this.#random = random;
    this.#load = load;
    this.#keys = new KeyRange(random, load);
    this.#record = record;
  }

  /** Sends a transaction, a batch or a range delete. */
  async step(db: Client): Promise<void> {
    const { keysPerTransactionMax, batchSizeMax } = this.#load;
    const choice = this.#random.below(8);
    if (choice === 0) return await this.#deleteRange(db);
    if (choice < 4) return await this.#commit(db, this.#drawChanges(keysPerTransactionMax));
    await Promise.all(
      this.#drawChanges(batchSizeMax).map((change) => {
        const { key, document, ttlMs } = change;
        if (document === undefined) return this.#commit(db, [change]);
        return this.#write([change], () => db.set(key, document, ttlOption(ttlMs)));
      }),
    );
  }

  /** Checks that each key shows its last write that was not lost, or one whose outcome is unknown. */
  async check(primary: Site, isLost: IsLost): Promise<void> {
    const { entries, version } = await primary.scan();
    const stored = new Map(entries.map((entry) => [entry.key, entry]));
    for (const [key, changes] of Map.groupBy(this.#history, ({ key }) => key)) {
      const last = changes.findLastIndex(({ write }) =>
        write.outcome === "acknowledged" && !isLost(write.version)
      );
      // The version of a range delete is an upper bound, so one that seems lost may have been kept.
      const possible = changes.filter(({ write, document }, at) =>
        at === last || write.outcome === "unknown" || (at > last && document === undefined)
      );
      const entry = stored.get(key);
      if (entry === undefined) {
        const isExplained = possible.some(({ document, write, ttlMs = Infinity }) =>
          document === undefined || write.version + 1_000 * ttlMs <= version
        );
        ok(last < 0 || isExplained, `${key} is missing: ${JSON.stringify(possible)}`);
        continue;
      }
      const found = JSON.parse(new TextDecoder().decode(entry.bytes));
      const change = possible.find(({ document }) => document?.n === found.n);
      ok(change !== undefined, `${key} has document ${found.n}: ${JSON.stringify(possible)}`);
      const { document, ttlMs, write } = change;
      deepEqual(
        [key, found, entry.version, entry.expiresAt],
        [key, document, write.version || entry.version, ttlMs && entry.version + 1_000 * ttlMs],
      );
    }
  }

  #drawChanges(countMax: number): Change[] {
    const random = this.#random;
    const length = drawSize(random, 1, countMax);
    const keys = new Set(Array.from({ length }, () => keyOf(this.#keys.next())));
    const shareBytes = Math.floor(commandSizeBytesMax / keys.size);
    return [...keys].map((key) => {
      if (random.below(5) === 0) return { key };
      const sizeBytes = drawSize(random, 0, Math.min(this.#load.valueSizeBytesMax, shareBytes));
      const document = { n: this.#count++, padding: "x".repeat(sizeBytes) };
      return { key, document, ttlMs: drawOne(random, [undefined, undefined, 2_000, 3_600_000]) };
    });
  }

  #commit(db: Client, changes: readonly Change[]): Promise<void> {
    const atomic = db.atomic();
    for (const { key, document, ttlMs } of changes) {
      if (document === undefined) atomic.delete(key);
      else atomic.set(key, document, ttlOption(ttlMs));
    }
    return this.#write(changes, () => atomic.commit());
  }

  #deleteRange(db: Client): Promise<void> {
    const [first, length] = [this.#keys.next(), drawSize(this.#random, 1, 8)];
    const changes = Array.from({ length }, (_, at) => ({ key: keyOf(first + at) }));
    return this.#write(changes, async () => {
      await db.deleteAll({ start: keyOf(first), end: keyOf(first + length) });
      return db.session;
    });
  }

  async #write(changes: readonly Change[], send: () => Promise<string>): Promise<void> {
    const write = await this.#record(send);
    if (write.outcome === "refused") return;
    this.#history.push(...changes.map((change) => ({ ...change, write })));
  }
}

function keyOf(number: number): string {
  return documentPrefix + String(number).padStart(4, "0");
}

function ttlOption(ttlMs: number | undefined): { ttl?: `${number}ms` } {
  return ttlMs === undefined ? {} : { ttl: `${ttlMs}ms` };
}
