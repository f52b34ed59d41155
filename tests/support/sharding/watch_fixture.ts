/**
 * A replica in memory under a hub of watches: commits, vacuums, and what every watch should hear.
 *
 * @module
 */
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { ChangeKind, ChangeRecordBuilder } from "../../../sharding/shard/model/change_record.ts";
import type { AppliedChange } from "../../../sharding/shard/commands/commit.ts";
import type {
  HoldOptions,
  KeyRange,
  SnapshotHold,
  SnapshotHolder,
  Watch,
  WatchBatch,
  WatchEvent,
  WatchRequest,
} from "../../../sharding/shard/api/database.ts";
import type {
  StoreCursor,
  StoreEntry,
  StoreRange,
  StoreValue,
} from "../../../sharding/shard/model/replica_store.ts";
import { expiryTreeKey, parseExpiryKey } from "../../../sharding/shard/model/expiry_index.ts";
import { encodeHead, TombstoneCause, valueExpiry } from "../../../sharding/shard/model/value.ts";
import { WatchHub } from "../../../sharding/shard/watch/hub.ts";
import type { WatchOptions } from "../../../sharding/shard/watch/queue.ts";
import { ByteWriter } from "../../../storage/env/mod.ts";
import { EntryKind, type Horizons } from "../../../storage/mod.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import { ManualClock } from "../manual_clock.ts";
import { isInRange } from "../../sharding/shard/watch/in_range.ts";

/**
 * One change: a text puts it, with a ttl for so many versions; null deletes the key; `expire` records
 * that its time had passed, as older programs did.
 */
export type Draft = readonly [
  key: string,
  value:
    | string
    | null
    | { readonly expire: true }
    | { readonly text: string; readonly ttl: number },
];

interface Stored {
  readonly version: number;
  readonly kind: EntryKind;
  readonly bytes: Uint8Array;
}

/** A hold of the fixture. */
export interface FixtureHold extends SnapshotHold {
  readonly holder: SnapshotHolder;
  readonly options: HoldOptions;
}

/** A clock on which every look takes as long as the test says. */
export class LookingClock extends ManualClock {
  stepMs = 0;
  /** Number of turns that other work had. */
  yieldCount = 0;

  override monotonicMs(): number {
    if (this.stepMs > 0) this.advance(this.stepMs);
    return super.monotonicMs();
  }

  override yield(): Promise<void> {
    this.yieldCount++;
    return super.yield();
  }
}

/** Store, replica and hub in one. Versions begin at 1,000,000. */
export class WatchFixture {
  readonly clock = new LookingClock();
  readonly hub: WatchHub;
  readonly holds = new Set<FixtureHold>();
  /** All commits, as events of a watch on everything. */
  readonly history: { readonly version: number; readonly events: readonly WatchEvent[] }[] = [];
  lastVersion = 1_000_000;
  /** Thrown by reads of the version before. */
  failure: Error | undefined;
  /** Number of reads of previous values. */
  previousCount = 0;
  /** Number of reads of values. */
  entryCount = 0;
  #closed = 0;
  #watermark = 0;
  readonly #entries = new Map<string, Stored[]>();
  /** The versions at which the current values expire, by key. */
  readonly #dues = new Map<string, number>();

  constructor(options: Partial<WatchOptions> = {}) {
    this.hub = new WatchHub({ store: this, replica: this, clock: this.clock, options });
  }

  get closedVersion(): number {
    return Math.max(this.lastVersion, this.#closed);
  }

  set closedVersion(version: number) {
    this.#closed = version;
  }

  get horizons(): Horizons {
    return { ...noHorizons, userVersion: this.#watermark, changeVersion: this.#watermark };
  }

  hold(holder: SnapshotHolder, options: HoldOptions = {}): SnapshotHold {
    const { version = this.closedVersion } = options;
    if (version < this.#watermark) {
      throw new ShardError("version_vacuumed", "Cannot hold", { oldestVersion: this.#watermark });
    }
    const hold: FixtureHold = {
      id: String(this.holds.size),
      version,
      isEnded: false,
      holder,
      options,
      release: () => void this.holds.delete(hold),
    };
    this.holds.add(hold);
    return hold;
  }

  /** Ends a hold as an operator does. */
  endHold(hold: FixtureHold): void {
    this.holds.delete(hold);
    hold.options.onEnded?.();
  }

  get(key: string, version: number): StoreValue | undefined {
    if (this.failure !== undefined) throw this.failure;
    this.previousCount++;
    if (version < this.#watermark) throw new Error(`${version} lies below ${this.#watermark}`);
    const entry = this.#newest(key, version);
    return entry?.kind === EntryKind.value && dueOf(entry) > version ? entry : undefined;
  }

  entry(key: string, version: number): StoreEntry | undefined {
    this.entryCount++;
    const entry = this.#newest(key, version);
    if (entry === undefined) return undefined;
    const { kind, bytes } = entry;
    return { version: entry.version, kind, source: bytes, valueStart: 0, valueEnd: bytes.length };
  }

  cursor({ start, end = "", version }: StoreRange): StoreCursor {
    const found = [...this.#entries].filter(([key]) => key >= start && key < end).sort()
      .map(([key, entries]) => ({ key, entry: entries[0] }))
      .filter(({ entry }) => entry.version <= version);
    return new ListCursor(found);
  }

  /** Applies an entry of the log with these commits. */
  apply(...commits: readonly (readonly Draft[])[]): void {
    const changes: AppliedChange[] = [];
    let earliestDue = Infinity;
    const builder = new ChangeRecordBuilder((treeKey, version, bytes) => {
      this.#entries.set(treeKey, [{ version, kind: EntryKind.value, bytes: bytes.slice() }]);
    });
    for (const drafts of commits) {
      const version = this.closedVersion + 10;
      this.#letExpire(version - 1);
      builder.begin(version, { writer: "", changeCount: drafts.length });
      for (const [key, value] of drafts) {
        const change = changeKindOf(value);
        builder.add(key, change);
        const kind = change === ChangeKind.set ? EntryKind.value : EntryKind.tombstone;
        const entries = this.#entries.get(`k${key}`) ?? [];
        const bytes = envelopeOf(value, version);
        const due = version + ttlOf(value);
        this.#dues.set(key, due);
        if (due < Infinity) {
          const indexed = { version, kind: EntryKind.value, bytes: new Uint8Array(0) };
          this.#entries.set(expiryTreeKey(due, key), [indexed]);
          earliestDue = Math.min(earliestDue, due);
        }
        entries.push({ version, kind, bytes });
        changes.push({
          key,
          kind: change,
          version,
          envelope: kind === EntryKind.value ? bytes : undefined,
        });
        this.#entries.set(`k${key}`, entries);
      }
      this.lastVersion = version;
      this.#remember(drafts, version);
    }
    builder.flush();
    this.hub.applied({ changes, earliestDue });
  }

  /** Applies an entry of the log that changes nothing. */
  pass(versionCount: number): void {
    this.lastVersion = this.closedVersion + versionCount;
    this.#letExpire(this.lastVersion);
    this.hub.applied({ changes: [], earliestDue: Infinity });
  }

  /** Moves the watermark as far up to `version` as holds let it, and drops what lies behind. */
  vacuum(version: number): void {
    const held = Math.min(...[...this.holds].map((hold) => hold.version));
    this.#watermark = Math.max(this.#watermark, Math.min(version, this.lastVersion, held));
    for (const [key, entries] of this.#entries) {
      const behind = entries.findLastIndex((entry) => entry.version <= this.#watermark);
      const isDead = key[0] === "c" ||
        key[0] === "e" && parseExpiryKey(key).due <= this.#watermark ||
        key[0] === "k" && dueOf(entries[behind]) <= this.#watermark;
      if (behind >= 0 && isDead) entries.splice(0, behind + 1);
      else if (behind > 0 && key[0] === "k") entries.splice(0, behind);
      if (entries.length === 0) this.#entries.delete(key);
    }
  }

  /** Returns what a watch of a range should hear behind a version. */
  expected(range: KeyRange, options: { after: number; withPrevious?: boolean }): string[] {
    return this.history.filter(({ version }) => version > options.after)
      .flatMap(({ events }) => events)
      .filter(({ key }) => isInRange(key, range))
      .map((event) => eventText(event, options.withPrevious));
  }

  /** Opens a watch of all keys, unless told otherwise. */
  watch(request: Partial<WatchRequest> = {}): Watch {
    return this.hub.watch({ range: {}, withPrevious: false, owner: "test", ...request });
  }

  #newest(key: string, version: number): Stored | undefined {
    return this.#entries.get(key)?.findLast((entry) => entry.version <= version);
  }

  /** Remembers what expires up to a version. */
  #letExpire(upTo: number): void {
    const due = [...this.#dues].filter(([, due]) => due <= upTo)
      .sort(([one, left], [other, right]) => left - right || (one < other ? -1 : 1));
    for (const [key, version] of due) {
      this.#dues.delete(key);
      const event = { key, version, kind: "expire" as const, value: undefined };
      const previous = this.#lastEvent(key)?.value;
      const last = this.history.at(-1);
      if (last?.version === version) this.history.pop();
      const events = last?.version === version ? last.events : [];
      this.history.push({ version, events: [...events, { ...event, previous }] });
    }
  }

  #lastEvent(key: string): WatchEvent | undefined {
    return this.history.flatMap(({ events }) => events).findLast((event) => event.key === key);
  }

  #remember(drafts: readonly Draft[], version: number): void {
    // What was put at this version is not due yet, so only what was put before can be.
    this.#letExpire(version);
    const last = this.history.at(-1);
    const expired = last?.version === version ? last.events : [];
    if (expired.length > 0) this.history.pop();
    const events = drafts.map(([key, value]): WatchEvent => {
      const before = this.#lastEvent(key);
      return {
        key,
        version,
        kind: kindOf(value),
        value: kindOf(value) === "set" ? storedOf(textOf(value), version) : undefined,
        previous: before?.value,
      };
    });
    this.history.push({ version, events: [...expired, ...events] });
  }
}

/** Returns an event as text, to be compared. */
export function eventText(event: WatchEvent, withPrevious = false): string {
  const { key, kind, version, value, previous } = event;
  const shown = value === undefined ? "" : ` ${new TextDecoder().decode(value.bytes)}`;
  const before = !withPrevious
    ? ""
    : ` was ${previous === undefined ? "-" : new TextDecoder().decode(previous.bytes)}`;
  return `${version} ${kind} ${key}${shown}${before}`;
}

/** Lets everything run that does not wait for time. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 400; turn++) await Promise.resolve();
}

/** Returns what a watch tells now; "waits" where it tells nothing yet. */
export async function told(watch: Watch): Promise<WatchBatch | "waits" | undefined> {
  let batch: WatchBatch | "waits" | undefined = "waits";
  void watch.next().then((next) => batch = next);
  await settle();
  return batch;
}

function dueOf(entry: Stored | undefined): number {
  if (entry?.kind !== EntryKind.value) return Infinity;
  return valueExpiry(entry.bytes, 0, entry.bytes.length);
}

function textOf(value: Draft[1]): string {
  if (typeof value === "string") return value;
  return value !== null && "text" in value ? value.text : "";
}

function ttlOf(value: Draft[1]): number {
  return typeof value === "object" && value !== null && "ttl" in value ? value.ttl : Infinity;
}

function kindOf(value: Draft[1]): "set" | "delete" | "expire" {
  if (typeof value === "string" || (value !== null && "text" in value)) return "set";
  return value === null ? "delete" : "expire";
}

function changeKindOf(value: Draft[1]): ChangeKind {
  return ChangeKind[kindOf(value)];
}

function storedOf(value: string, version: number) {
  const bytes = new TextEncoder().encode(value);
  return { bytes, contentType: "text/plain", version, expiresAt: undefined };
}

function envelopeOf(value: Draft[1], version: number): Uint8Array {
  const out = new ByteWriter(16);
  if (kindOf(value) === "set") {
    const due = version + ttlOf(value);
    encodeHead(out, { contentType: "text/plain", expiry: due === Infinity ? undefined : due });
    out.bytes(new TextEncoder().encode(textOf(value)));
  } else if (value !== null) {
    out.u8(TombstoneCause.expired);
  }
  return out.copy();
}

class ListCursor implements StoreCursor {
  readonly isPaused = false;
  readonly valueStart = 0;
  readonly #found: readonly { readonly key: string; readonly entry: Stored }[];
  #slot = 0;

  constructor(found: readonly { readonly key: string; readonly entry: Stored }[]) {
    this.#found = found;
  }

  get isValid(): boolean {
    return this.#slot < this.#found.length;
  }

  get key(): string {
    return this.#found[this.#slot].key;
  }

  get version(): number {
    return this.#found[this.#slot].entry.version;
  }

  get source(): Uint8Array {
    return this.#found[this.#slot].entry.bytes;
  }

  get valueEnd(): number {
    return this.source.length;
  }

  next(): void {
    this.#slot++;
  }

  resume(): void {}

  close(): void {}
}
