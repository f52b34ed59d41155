/**
 * A store to which entries are applied as a replica does it, without one: the state beside the keys
 * goes on from entry to entry, and reads go by its horizons.
 *
 * @module
 */
import { asClientResult } from "../../../sharding/shard/model/command_result.ts";
import { type AppliedEntry, Applier } from "../../../sharding/shard/commands/apply.ts";
import type { UpkeepCommand } from "../../../sharding/shard/commands/command.ts";
import type { AppliedChange } from "../../../sharding/shard/commands/commit.ts";
import type {
  Command,
  CommandResult,
  RetentionTerm,
  StoredValue,
} from "../../../sharding/shard/api/database.ts";
import { readEntryHeader } from "../../../sharding/shard/commands/entry_header.ts";
import { decodeValue } from "../../../sharding/shard/model/value.ts";
import { EntryKind, type Horizons, versionMax } from "../../../storage/mod.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import { withCounts } from "../../../storage/mvcc/retention.ts";
import { buildEntry } from "./entry_building.ts";
import { ModelStore } from "./model_store.ts";

/** A store with what applying keeps beside it. */
export class AppliedStore {
  readonly store: ModelStore;
  horizons: Horizons = noHorizons;
  applier: Applier;

  constructor(store: ModelStore = new ModelStore()) {
    this.store = store;
    this.applier = new Applier(store);
  }

  /** Applies an entry. */
  apply(payload: Uint8Array, changes?: AppliedChange[]): AppliedEntry {
    const { base } = readEntryHeader(payload);
    const applied = this.applier.apply(payload, { base, horizons: this.horizons, changes });
    this.horizons = withCounts(applied.horizons, this.store.horizons);
    this.store.horizons = this.horizons;
    return applied;
  }

  /** Applies an entry of these commands. */
  run(base: number, ...commands: readonly (Command | UpkeepCommand)[]): CommandResult[] {
    const entry = buildEntry({ base }, commands.map((command) => ({ command })));
    return this.apply(entry).results.map(asClientResult);
  }

  /** Sets a rule of a prefix of user keys. */
  setRule(base: number, prefix: string, rule: RetentionTerm): void {
    this.run(base, { kind: "retention", prefix, rule });
  }

  /** Moves the horizon of a rule. */
  advance(base: number, prefix: string, version: number): void {
    this.run(base, { kind: "advance", horizons: [{ prefix: `k${prefix}`, version }] });
  }

  /** Moves the watermark. */
  moveWatermark(userVersion: number): void {
    this.horizons = { ...this.horizons, userVersion };
    this.store.horizons = this.horizons;
  }

  /** Returns what a key holds, as text; undefined where it holds nothing. */
  text(key: string, version = versionMax): string | undefined {
    const found = this.store.get(`k${key}`, version);
    if (found === undefined) return undefined;
    return new TextDecoder().decode(decodeValue(found.bytes, 0).bytes);
  }

  /** Returns what each user key holds, as seen at a version, in order. */
  live(version: number): [string, StoredValue][] {
    const cursor = this.store.cursor({ start: "k", end: "l", version });
    const live: [string, StoredValue][] = [];
    for (; cursor.isValid; cursor.next()) {
      live.push([cursor.key.slice(1), decodeValue(cursor.source, cursor.version)]);
    }
    return live;
  }

  /** Returns all that a user key was, oldest first: `1 set x`, `2 delete`. */
  story(key: string): string[] {
    return (this.store.written.get(`k${key}`) ?? []).map(({ version, kind, bytes }) => {
      if (kind === EntryKind.tombstone) return `${version} delete`;
      return `${version} set ${new TextDecoder().decode(decodeValue(bytes, version).bytes)}`;
    });
  }
}

/** Returns a put of text that lives for so long behind its commit. */
export function putLiving(key: string, text: string, ttlMicros: number): Command {
  const value = { bytes: new TextEncoder().encode(text), contentType: "text/plain", ttlMicros };
  return { kind: "put", key, value };
}
