/**
 * The history that an undo has read, and its plan, in bounded memory. SQLite moves them to a temporary file that no crash
 * leaves behind. Keys are stored in hex, which keeps their order.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { DatabaseSync, type SQLInputValue, type StatementSync } from "node:sqlite";
import type { Origin } from "../../node/mod.ts";
import { isCompanion } from "../../queues/formats/job_copy.ts";
import { isItemKey } from "../../queues/formats/queue_item.ts";
import { roleInType } from "../../queues/formats/role_type.ts";
import type { ExactEntry } from "../backup/exact_entries.ts";
import { isLockEntry } from "../support/lock_entry.ts";
import {
  type Cause,
  type KeyEvent,
  KeyReplay,
  type LostEvent,
  type Outcome,
  type ValueSummary,
} from "./key_replay.ts";
import { digestOf, rebaserOf } from "./rebaser.ts";
import { parseLabel, type Selection, timeOf, type Write } from "./selection.ts";
import { WriteTally } from "./tally.ts";

/** A value from the retained history or the archive. Its content type includes its role (`role_type.ts`). */
export type PastValue = Omit<ExactEntry, "key" | "versionstamp"> & {
  readonly version: number;
  /** Of a received value: when it was written at its site. */
  readonly originTime?: number;
};

/** A key with a selected write. */
export interface PlannedKey {
  readonly key: string;
  readonly outcome: Outcome;
  /** The version of its last selected write. */
  readonly commit: number;
  readonly current: Pick<ValueSummary, "version" | "expiresAt"> | undefined;
  /** The value to write back; undefined to delete the key. */
  readonly target:
    | (Pick<PastValue, "valueBase64" | "contentType"> & Pick<ValueSummary, "version" | "expiresAt">)
    | undefined;
  /** Set if the target includes writes that merged with the selected ones, or lost to them. */
  readonly keepsOthers: boolean;
}

type VersionRow = Omit<ValueSummary, "digest"> & Pick<KeyEvent, "role"> & {
  readonly key: string;
  readonly digest: string | null;
  readonly time: number | null;
  /** JSON. */
  readonly causes: string | null;
};

type PlanRow = NonNullable<PlannedKey["target"]> & {
  readonly key: string;
  readonly outcome: Outcome;
  readonly last: number;
  readonly current: number | null;
  readonly currentExpiresAt: number | null;
  readonly target: number | null;
  readonly keepsOthers: number;
};

const schema = `PRAGMA temp_store = FILE; PRAGMA temp.cache_size = -16384; BEGIN;
  CREATE TEMP TABLE versions (key TEXT, version REAL, role TEXT, digest TEXT, expiresAt REAL,
    owner TEXT, contentType TEXT, valueBase64 TEXT, time REAL, causes TEXT, UNIQUE (key, version));
  CREATE TEMP TABLE lost (key TEXT, version REAL, time REAL, event TEXT);
  CREATE INDEX temp.lostByKey ON lost (key, version, time);
  CREATE TEMP TABLE late (key TEXT PRIMARY KEY) WITHOUT ROWID;
  CREATE TEMP TABLE computed (key TEXT PRIMARY KEY, expiresAt REAL, contentType TEXT,
    valueBase64 TEXT);
  CREATE TEMP TABLE commits (version INTEGER PRIMARY KEY, keyCount INTEGER);
  CREATE TEMP TABLE items (key TEXT, prefix TEXT, name TEXT, payload TEXT, role TEXT);
  CREATE INDEX temp.itemsByName ON items (name);
  CREATE TEMP TABLE plan (key TEXT PRIMARY KEY, outcome TEXT, last REAL, current REAL,
    currentExpiresAt REAL, target REAL) WITHOUT ROWID`;

const selectPlan = `SELECT plan.*, target AS version, computed.key IS NOT NULL AS keepsOthers,
    coalesce(computed.expiresAt, versions.expiresAt) AS expiresAt,
    coalesce(computed.contentType, versions.contentType) AS contentType,
    coalesce(computed.valueBase64, versions.valueBase64) AS valueBase64
  FROM plan LEFT JOIN computed ON computed.key = plan.key
  LEFT JOIN versions ON computed.key IS NULL AND versions.key = plan.key AND version = target`;

/** Selects from `plan` the copies that would be deleted. */
const isDeletedCopy = `outcome = 'pending' AND target IS NULL AND EXISTS (SELECT 1 FROM versions
  WHERE versions.key = plan.key AND version = plan.current AND contentType LIKE '%;ankylo-copy')`;

export class Ledger {
  readonly selection: Selection;
  readonly tally: WriteTally;
  /** False if `countKeys` has missed commits. */
  knowsCommitSizes = true;
  /** Set if a selected write may have absorbed one that the history lacks. */
  hasUnverified = false;
  readonly #database = new DatabaseSync(":memory:");
  readonly #statements = new Map<string, StatementSync>();
  readonly #drops: (KeyEvent & { readonly prefix: string })[] = [];

  constructor(selection: Selection) {
    this.selection = selection;
    this.tally = new WriteTally(selection);
    this.#database.exec(schema);
  }

  /** Adds a version of a key once, in any order. The key of a drop is its prefix. */
  addWrite(
    key: string,
    commit: Write & { readonly origins?: readonly Omit<Origin, "node">[] },
    value?: PastValue,
  ): void {
    const { version, op, origins } = commit;
    const writes: readonly Write[] = origins?.map((one) => ({ ...one, version, op })) ?? [commit];
    const causes = writes.map((write): Cause => {
      this.tally.add(write);
      this.#markIfLate(key, write);
      const { effect, increment } = write;
      const isAmbiguous = this.selection.isAmbiguous(write);
      return { role: this.#roleOf(write), effect, increment, isAmbiguous };
    });
    const role = causes.some((one) => one.role === "selected") ? "selected" : causes[0].role;
    if (op === "drop") this.#drops.push({ prefix: key, version, role, value: undefined });
    else {
      this.#insert(
        key,
        { version, role, ...origins && { time: timeOf(writes[0]), causes } },
        value,
      );
    }
  }

  /** Adds a write that has lost a conflict at its `version`. If it `isPartial`, the value has only the lost fields. */
  addLost(
    key: string,
    given: Write & Pick<LostEvent, "isPartial">,
    past?: PastValue,
  ): void {
    const isOwn = given.cluster === this.selection.ownSite;
    const write = isOwn ? { ...given, cluster: undefined } : given;
    if (this.#roleOf(write) !== "other") return;
    const { version, increment, isPartial } = write;
    const isCounted = this.#sql("SELECT 1 FROM versions WHERE key = ? AND time = ?")
      .get(hexOf(key), timeOf(write)) !== undefined;
    if (!isCounted) this.tally.addIfLate(write);
    if (!isOwn) this.#markIfLate(key, write);
    const value = past && {
      version,
      digest: digestOf(past),
      expiresAt: past.expiresAt ?? null,
      owner: ownerOf(key, past),
      content: { valueBase64: past.valueBase64, contentType: past.contentType },
    };
    this.#insertLost(key, { version, time: timeOf(write), increment, value, isPartial });
  }

  /** Adds a write that has arrived at its `version`, and left the value as it was. */
  addAbsorbed(key: string, write: Write): void {
    if (this.#roleOf(write) !== "other") return;
    const times = { version: write.version, time: timeOf(write) };
    this.#insertLost(key, { ...times, value: undefined, isPartial: false, absorbed: "known" });
  }

  /** Notes that the history may lack writes which a version has absorbed. A copy reverts nothing, so it only warns. */
  markUnverified(key: string, version: number): void {
    const text = "SELECT 1 FROM versions WHERE key = ? AND version = ? AND role = 'selected'";
    if (this.#sql(text).get(hexOf(key), version) === undefined) return;
    this.hasUnverified = true;
    if (this.selection.request.isCopy) return;
    this.#insertLost(key, {
      version,
      time: version,
      value: undefined,
      isPartial: false,
      absorbed: "possible",
    });
  }

  /** Tells whether a commit follows a selected write of a key, and has made no version of the key. */
  mayHaveAbsorbed(key: string, version: number): boolean {
    const latest = this.#sql(`SELECT max(version) AS version FROM versions
      WHERE key = ? AND version <= ?`).get(hexOf(key), version);
    return latest?.version !== version && this.#sql(`SELECT 1 FROM versions
      WHERE key = ? AND version < ? AND role = 'selected'`).get(hexOf(key), version) !== undefined;
  }

  /** Adds the value that a key had at the start of the period. */
  addBase(key: string, value: PastValue): void {
    this.#insert(key, { version: value.version, role: "other", time: value.originTime }, value);
  }

  /** The prefixes of the selected drops. */
  get droppedPrefixes(): readonly string[] {
    return this.#drops.filter(({ role }) => role === "selected").map(({ prefix }) => prefix);
  }

  hasWrites(key: string): boolean {
    return this.#sql("SELECT 1 FROM versions WHERE key = ? LIMIT 1").get(hexOf(key)) !== undefined;
  }

  /** Adds to the number of keys that a commit wrote, inside the range or not. */
  countKeys(version: number, keyCount: number): void {
    this.#sql(`INSERT INTO commits VALUES (?, ?)
      ON CONFLICT DO UPDATE SET keyCount = keyCount + excluded.keyCount`).run(version, keyCount);
  }

  /** Decides about every key, once the history is complete. */
  decide(now: number, onKey: () => void): void {
    this.#markQueuedCopies();
    const newestFirst = this.#drops.toSorted((left, right) => right.version - left.version);
    const rows = this.#rows<VersionRow>(
      "SELECT key, version, role, digest, expiresAt, owner, time, causes FROM versions ORDER BY key, version",
    );
    for (let row = rows.next().value; row !== undefined; onKey()) {
      const hex: string = row.key;
      const key = keyOf(hex);
      const replay = new KeyReplay(rebaserOf((version) => this.#valueAt(hex, version)));
      const lost = this.#lostNewestFirst(hex);
      const drops = newestFirst.filter(({ prefix }) => key.startsWith(prefix));
      const dropBefore = (version: number): void => {
        while ((drops.at(-1)?.version ?? Infinity) < version) replay.add(drops.pop() as KeyEvent);
        while ((lost.at(-1)?.version ?? Infinity) < version) {
          replay.addLost(lost.pop() as LostEvent);
        }
      };
      for (; row !== undefined && row.key === hex; row = rows.next().value) {
        const { version, role, digest, expiresAt, owner } = row;
        const value = digest === null ? undefined : { version, digest, expiresAt, owner };
        dropBefore(version);
        const causes: Cause[] | undefined = row.causes === null
          ? undefined
          : JSON.parse(row.causes);
        replay.add({ version, role, value, time: row.time ?? undefined, causes });
      }
      dropBefore(Infinity);
      const verdict = replay.verdict(now);
      if (verdict === undefined) continue;
      const { outcome, commit, current, target } = verdict;
      const numbers = [commit, current?.version, current?.expiresAt, target?.version];
      this.#sql("INSERT INTO plan VALUES (?, ?, ?, ?, ?, ?)")
        .run(hex, outcome, ...numbers.map((number) => number ?? null));
      if (target?.content === undefined) continue;
      this.#sql("INSERT INTO computed VALUES (?, ?, ?, ?)")
        .run(hex, target.expiresAt, target.content.contentType, target.content.valueBase64);
    }
  }

  /** Tells whether the writes of other sites keep a key from being reverted. */
  isUndecided(key: string): boolean {
    const text =
      "SELECT 1 FROM plan WHERE key = ? AND outcome IN ('changed', 'received', 'unverified')";
    return this.#sql(text).get(hexOf(key)) !== undefined;
  }

  /** Yields the keys with late writes, in order, each with the value that it has without the selected writes. */
  *lateKeys(): Generator<{ readonly key: string; readonly value?: PastValue }, undefined> {
    for (const { key: hex } of this.#rows<{ key: string }>("SELECT key FROM late ORDER BY key")) {
      const key = keyOf(hex);
      if (this.isUndecided(key)) continue;
      const text = `${selectPlan} WHERE plan.key = ? AND outcome != 'unchanged'`;
      const row = this.#sql(text).get(hex) ??
        this.#sql("SELECT * FROM versions WHERE key = ? ORDER BY version DESC LIMIT 1").get(hex);
      if (row === undefined) continue;
      const { version, contentType, valueBase64, expiresAt } = row as unknown as PlanRow;
      const value = { version, contentType, valueBase64, expiresAt: expiresAt ?? undefined };
      yield valueBase64 === null ? { key } : { key, value: { ...value, isLeased: false } };
    }
  }

  /** Returns the number of keys by outcome. */
  counts(): Partial<Record<Outcome, number>> {
    const rows = this.#sql("SELECT outcome, count(*) AS count FROM plan GROUP BY outcome").all();
    return Object.fromEntries(rows.map(({ outcome, count }) => [outcome, count]));
  }

  /** Returns the number of pending keys that will be deleted. */
  deletionCount(): number {
    const text = "SELECT count(*) AS count FROM plan WHERE outcome = 'pending' AND target IS NULL";
    return Number(this.#sql(text).get()?.count);
  }

  /** Tells whether the plan deletes a copy, which may be a job that was moved into the range. */
  deletesCopies(): boolean {
    return this.#sql(`SELECT 1 FROM plan WHERE ${isDeletedCopy} LIMIT 1`).get() !== undefined;
  }

  /** Skips the deletion of the copies that have the name and the payload of an item outside the range. */
  keepCopiesOf(key: string, { valueBase64 }: Pick<PastValue, "valueBase64">): void {
    this.#sql(`UPDATE plan SET outcome = 'job'
      WHERE key IN (SELECT key FROM items WHERE name = ? AND payload = ?) AND ${isDeletedCopy}`)
      .run(key.slice(key.lastIndexOf("/") + 1), digestOf({ valueBase64, contentType: "" }));
  }

  /** Skips the deletion of every copy. */
  keepAllCopies(): void {
    this.#sql(`UPDATE plan SET outcome = 'job' WHERE ${isDeletedCopy}`).run();
  }

  /** Yields the keys with some outcomes, in order. */
  *keys(outcomes: readonly Outcome[]): Generator<PlannedKey, undefined> {
    const text = `${selectPlan} WHERE outcome IN (${outcomes.map(() => "?")}) ORDER BY plan.key`;
    for (const row of this.#rows<PlanRow>(text, ...outcomes)) yield plannedKeyOf(row);
  }

  /** Yields the pending keys in order, except that the others of a commit follow its first one. */
  pendingByCommit(): Generator<PlannedKey, undefined> {
    return this.#pendingBy("min(key) OVER (PARTITION BY last), key");
  }

  /** Yields the pending keys in the reverse order of their commits. */
  pendingNewestFirst(): Generator<PlannedKey, undefined> {
    return this.#pendingBy("last DESC, key");
  }

  *#pendingBy(order: string): Generator<PlannedKey, undefined> {
    const text = `SELECT key FROM plan WHERE outcome = 'pending' ORDER BY ${order}`;
    for (const { key } of this.#rows<{ key: string }>(text)) {
      const planned = this.pending(keyOf(key));
      if (planned !== undefined) yield planned;
    }
  }

  /** Returns a key if it has yet to be written. */
  pending(key: string): PlannedKey | undefined {
    const text = `${selectPlan} WHERE plan.key = ? AND outcome = 'pending'`;
    const row = this.#sql(text).get(hexOf(key));
    return row && plannedKeyOf(row as unknown as PlanRow);
  }

  settle(key: string, outcome: Outcome): void {
    this.#sql("UPDATE plan SET outcome = ? WHERE key = ?").run(outcome, hexOf(key));
  }

  /** Counts the commits of which some writes are reverted while others stay, and names a reverted key of one. */
  partialCommits(): { readonly count: number; readonly key: string } {
    const row = this.#sql(`SELECT count(*) AS count, min(reverted) AS key FROM (
        SELECT version, count(*) AS total,
          min(iif(role = 'selected' AND outcome IN ('pending', 'reverted'), key, NULL)) AS reverted,
          total(role = 'selected' AND outcome IN ('pending', 'reverted', 'unchanged', 'expired')) AS gone
        FROM versions LEFT JOIN plan USING (key) WHERE version > ? GROUP BY version
      ) LEFT JOIN commits USING (version)
      WHERE reverted IS NOT NULL AND gone < max(total, coalesce(keyCount, 0))`)
      .get(this.selection.since);
    return { count: Number(row?.count), key: keyOf(String(row?.key ?? "")) };
  }

  [Symbol.dispose](): void {
    this.#database.close();
  }

  /**
   * A copy, such as `paid/{jobId}`, is ordinary data unless it may have been taken, or is a moved job. A take deletes it
   * and writes a job under the same prefix. If that job may be outside the range, only the size of the commit tells.
   */
  #markQueuedCopies(): void {
    const mark = "UPDATE items SET role = 'job' WHERE role = 'copy' AND";
    this.#sql(`${mark} prefix IN (SELECT prefix FROM items WHERE role = 'job')`).run();
    this.#sql(`${mark} prefix < ? AND EXISTS (
      SELECT 1 FROM versions LEFT JOIN commits USING (version)
      WHERE versions.key = items.key AND digest IS NULL AND coalesce(keyCount, ?) > 1)`)
      .run(hexOf(this.selection.request.range.start), this.knowsCommitSizes ? 1 : 2);
    this.#database.exec(`
      ${mark} name || payload IN (SELECT name || payload FROM items WHERE role = 'job');
      UPDATE versions SET owner = 'job' WHERE owner IS NULL AND contentType LIKE '%;ankylo-copy'
        AND key IN (SELECT key FROM items WHERE role = 'job')`);
  }

  #roleOf(write: Write): KeyEvent["role"] {
    if (this.selection.has(write)) return "selected";
    // To a restore, an earlier undo of another site is a write like any other.
    return parseLabel(write.label) && !this.selection.request.isRestore ? "undo" : "other";
  }

  #markIfLate(key: string, write: Write): void {
    if (!this.selection.isLate(write)) return;
    this.#sql("INSERT OR IGNORE INTO late VALUES (?)").run(hexOf(key));
  }

  #insertLost(key: string, event: LostEvent): void {
    this.#sql("INSERT INTO lost VALUES (?, ?, ?, ?)")
      .run(hexOf(key), event.version, event.time, JSON.stringify(event));
  }

  #lostNewestFirst(hex: string): LostEvent[] {
    if (this.selection.ownSite === undefined) return [];
    return this.#sql("SELECT event FROM lost WHERE key = ? ORDER BY version DESC, time DESC")
      .all(hex).map(({ event }) => JSON.parse(String(event)));
  }

  #valueAt(hex: string, version: number): NonNullable<ValueSummary["content"]> {
    const text = "SELECT valueBase64, contentType FROM versions WHERE key = ? AND version = ?";
    const row = this.#sql(text).get(hex, version);
    return { valueBase64: String(row?.valueBase64 ?? ""), contentType: String(row?.contentType) };
  }

  #insert(key: string, event: Omit<KeyEvent, "value">, value?: PastValue): void {
    const { version, role, time, causes } = event;
    const { until, ownSite } = this.selection;
    if (value !== undefined && isItemKey(key)) {
      const end = key.lastIndexOf("/") + 1;
      const payload = digestOf({ ...value, contentType: "" });
      this.#sql("INSERT INTO items VALUES (?, ?, ?, ?, ?)")
        .run(hexOf(key), hexOf(key.slice(0, end)), key.slice(end), payload, roleInType(value));
    }
    this.#sql("INSERT OR IGNORE INTO versions VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)").run(
      hexOf(key),
      version,
      role,
      value === undefined ? null : digestOf(value),
      value?.expiresAt ?? null,
      value === undefined ? null : ownerOf(key, value),
      value?.contentType ?? null,
      // Without links, no later value can be a target.
      value !== undefined && (version <= until || ownSite !== undefined) ? value.valueBase64 : null,
      time ?? null,
      causes === undefined ? null : JSON.stringify(causes),
    );
  }

  #sql(text: string): StatementSync {
    return this.#statements.getOrInsertComputed(text, () => this.#database.prepare(text));
  }

  *#rows<Row>(text: string, ...parameters: SQLInputValue[]): Generator<Row, undefined> {
    for (const row of this.#sql(text).iterate(...parameters)) yield row as Row;
  }
}

function plannedKeyOf(row: PlanRow): PlannedKey {
  const { outcome, current, version, expiresAt, contentType, valueBase64 } = row;
  return {
    key: keyOf(row.key),
    outcome,
    commit: row.last,
    current: current === null ? undefined : { version: current, expiresAt: row.currentExpiresAt },
    target: row.target === null ? undefined : { version, expiresAt, contentType, valueBase64 },
    keepsOthers: row.keepsOthers === 1,
  };
}

/** The acknowledgement of a job looks like any other delete, so no job is restored. */
function ownerOf(key: string, value: PastValue): ValueSummary["owner"] {
  if (isItemKey(key) && roleInType(value) === "job") return "job";
  if (isCompanion(key, value.contentType)) return "job";
  if (value.isLeased) return "leased";
  return isLockEntry(value) ? "lock" : null;
}

function hexOf(key: string): string {
  return Buffer.from(key, "latin1").toString("hex");
}

function keyOf(hex: string): string {
  return Buffer.from(hex, "hex").toString("latin1");
}
