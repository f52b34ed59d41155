/**
 * The archived entries of the linked keys in an undo's range. They are kept in a temporary file, like the ledger, and
 * read like a shard's tree to find the absorbed writes.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { DatabaseSync, type StatementSync } from "node:sqlite";
import {
  absorbedAt,
  type ArchivedEntry,
  archivedEnvelopes,
  type ArchiveReadOptions,
  type CatalogChanges,
  linkSpaces,
  userTreeKey,
  valueExpiry,
} from "../../node/lifecycle.ts";
import { linksOf } from "../../node/mod.ts";
import { CliError } from "../support/cli_error.ts";
import type { Ledger } from "./ledger.ts";

type Store = Parameters<typeof absorbedAt>[1]["store"];

const schema = `PRAGMA temp_store = FILE; PRAGMA temp.cache_size = -16384; BEGIN;
  CREATE TEMP TABLE entries (entry BLOB, version REAL, bytes BLOB, UNIQUE (entry, version))`;

export class ArchivedRecords implements Disposable {
  readonly #database = new DatabaseSync(":memory:");
  readonly #insert: StatementSync;
  readonly #select: StatementSync;
  readonly #declarations: CatalogChanges["declarations"][number][] = [];

  constructor() {
    this.#database.exec(schema);
    this.#insert = this.#database.prepare("INSERT OR IGNORE INTO entries VALUES (?, ?, ?)");
    this.#select = this.#database.prepare(`SELECT version, bytes FROM entries
      WHERE entry = ? AND version <= ? ORDER BY version DESC LIMIT 1`);
  }

  /** Adds a version of a key, of its record or of an envelope, in any order. */
  add({ entry, version, bytes }: ArchivedEntry): void {
    this.#insert.run(blobOf(entry), version, bytes ?? null);
  }

  /** Adds declarations, in any order. They include the settings of links. */
  declare({ declarations }: CatalogChanges): void {
    this.#declarations.push(...declarations);
  }

  /**
   * Adds the writes that were absorbed after a selected one, once the log is complete. That write has rewritten the key
   * and its record, so only envelopes and settings may be older than the log.
   *
   * @throws {CliError} `not_covered`. @throws {ArchiveError}
   */
  async copyAbsorbed(ledger: Ledger, reading: ArchiveReadOptions): Promise<void> {
    if (!this.#arrivals(ledger).some(() => true)) return;
    const keys = { to: ledger.selection.since, range: ledger.selection.request.range };
    const onChanges = (changes: CatalogChanges): void => this.declare(changes);
    for await (const entry of archivedEnvelopes(reading, { ...keys, onChanges })) this.add(entry);
    const declarations = this.#declarations.toSorted((left, right) => left.version - right.version);
    const links = linksOf({ declarations });
    if (links === undefined) {
      throw new CliError("not_covered", "the archive lacks the settings of the links");
    }
    const store: Store = { get: (entry, version) => this.#get(entry, version) };
    for (const { key, version } of this.#arrivals(ledger)) {
      for (const write of absorbedAt(key, { store, links, version })) {
        ledger.addAbsorbed(key, write);
      }
    }
  }

  [Symbol.dispose](): void {
    this.#database.close();
  }

  /** Yields the commits after a selected write that have written the record of its key, but not the key. */
  *#arrivals(ledger: Ledger): Generator<{ readonly key: string; readonly version: number }> {
    const text = "SELECT entry, version FROM entries WHERE entry >= ? AND bytes IS NOT NULL";
    for (const row of this.#database.prepare(text).iterate(blobOf(linkSpaces.record))) {
      const key = Buffer.from(row.entry as Uint8Array).toString("latin1", linkSpaces.record.length);
      const version = Number(row.version);
      if (ledger.mayHaveAbsorbed(key, version)) yield { key, version };
    }
  }

  #get(entry: string, at: number): ReturnType<Store["get"]> {
    const row = this.#select.get(blobOf(entry), at);
    const bytes = row?.bytes;
    if (!(bytes instanceof Uint8Array)) return undefined;
    const isExpired = entry.startsWith(userTreeKey("")) &&
      valueExpiry(bytes, 0, bytes.length) <= at;
    return isExpired ? undefined : { version: Number(row?.version), bytes };
  }
}

function blobOf(entry: string): Uint8Array {
  return Buffer.from(entry, "latin1");
}
