/**
 * The index work of a standby that a single shard cannot do while it applies an import: backfills, and the claims of
 * unique indexes, which belong to other shards than their keys.
 *
 * A _claim_ is an entry that names the key which holds a unique value. Replay only adds claims, so one becomes stale
 * when its key changes. An hourly _sweep_ removes those.
 *
 * The primary has enforced uniqueness, so the newest write that holds a value owns its claim. Claims therefore need no
 * transactions, and may arrive in any order.
 *
 * Backfills and sweeps run between two replay steps, and write at the replay position. All later imports have higher
 * versions.
 *
 * @module
 */
import { type Clock, latin1Bytes, Slices } from "../../storage/env/mod.ts";
import {
  type Catalog,
  claimSpace,
  coversKey,
  type DeclaredIndex,
  endOfPrefix,
  EntryKind,
} from "../../storage/mod.ts";
import type { ImportedWrite } from "../shard/commands/import.ts";
import { claimsIn, claimsOf, isOversized, ownerIn } from "../shard/indexes/claims.ts";
import { collapseMarkerOf, isCollapseMarker } from "../shard/indexes/collapse.ts";
import { documentIn, entriesOf, entryValue } from "../shard/indexes/entries.ts";
import { withIndex } from "../shard/indexes/maintenance.ts";
import { unbuiltIndexes } from "../shard/indexes/replayed_catalog.ts";
import { claimantOf } from "../shard/model/claim_plan.ts";
import { indexOfVersion, joinedCatalog } from "../shard/model/declarations.ts";
import { treeKeyOf, userKeyOf } from "../shard/model/key_codec.ts";
import type { StoreValue } from "../shard/model/replica_store.ts";
import { valueExpiry } from "../shard/model/value.ts";
import type { BatchRequest, ReplayedData } from "./replayed_data.ts";

/** Dependencies of {@linkcode StandbyIndexes}. */
export interface StandbyIndexesConfig {
  readonly data: ReplayedData;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Returns the catalog of each shard. */
  catalogs(): readonly Catalog[];
  add(write: ImportedWrite): Promise<void>;
  /** Resolves once all shards have applied the added writes, and the catalog if there is one. */
  flush(catalog?: Catalog): Promise<void>;
}

/** A batch of a backfill. */
interface Backfill {
  index: DeclaredIndex;
  readonly version: number;
  /** The owners of the claims that the batch has taken, by name. */
  readonly owners: Map<string, string>;
}

const batchClaimCount = 16_384;
const sweepEveryMs = 3_600_000;
const noBytes = new Uint8Array(0);

/** Returns the claims that a replayed write takes in some unique indexes. */
export function claimWrites(
  indexes: readonly DeclaredIndex[],
  { key, entry, kind, value, version }: ImportedWrite,
): ImportedWrite[] {
  if (indexes.length === 0 || entry !== undefined || kind !== EntryKind.value) return [];
  return Array.from(
    claimsOf(indexes, key, value).keys(),
    (name) => claimWrite(name, { key, version }),
  );
}

/** Each method needs all shards to be current, and to have exactly the writes up to its version. */
export class StandbyIndexes {
  readonly #config: StandbyIndexesConfig;
  #sweepAtMs: number;
  #sweepStart: string = claimSpace;

  constructor(config: StandbyIndexesConfig) {
    this.#config = config;
    this.#sweepAtMs = config.clock.monotonicMs() + sweepEveryMs;
  }

  /** The indexes that some shard has yet to build. */
  get unbuilt(): readonly DeclaredIndex[] {
    return this.#config.catalogs().flatMap(unbuiltIndexes);
  }

  /** True if a sweep is due. It waits for backfills, which could not rewrite a claim that it deleted at the same version. */
  get isSweepDue(): boolean {
    return this.#config.clock.monotonicMs() >= this.#sweepAtMs && this.unbuilt.length === 0;
  }

  /** Indexes the next batch of keys. */
  async backfill(unbuilt: DeclaredIndex, version: number): Promise<void> {
    const { catalogs, flush } = this.#config;
    const catalog = joinedCatalog(catalogs()) as Catalog;
    const index = indexOfVersion(catalog, unbuilt.version) as DeclaredIndex;
    const batch: Backfill = { index, version, owners: new Map() };
    const range = { start: index.position, end: endOfPrefix(index.prefix), version };
    const next = await this.#visit(range, async (treeKey, { bytes }) => {
      if (batch.index.clash !== undefined || batch.owners.size >= batchClaimCount) return false;
      if (!coversKey(index, treeKey)) return true;
      await this.#indexKey(batch, { key: userKeyOf(treeKey), envelope: bytes });
      return true;
    });
    // No shard may record the progress before all others have the claims of its keys.
    if (index.isUnique) await flush();
    const progress = next === undefined
      ? { position: "", wholeVersion: version }
      : { position: next };
    const built = batch.index.clash === undefined ? { ...batch.index, ...progress } : batch.index;
    await flush({ ...withIndex(catalog, built), drops: [] });
  }

  /** Examines the next batch of claims, and removes those whose owner no longer holds the value. */
  async sweep(version: number): Promise<void> {
    const { clock, add, flush } = this.#config;
    const range = { start: this.#sweepStart, end: endOfPrefix(claimSpace), version };
    let hasStale = false;
    const next = await this.#visit(range, async (entry, claim) => {
      const name = entry.slice(claimSpace.length);
      if (await this.#holds(ownerIn(claim), { name, version })) return true;
      hasStale = true;
      await add({ key: name, entry, version, kind: EntryKind.tombstone, value: noBytes });
      return true;
    });
    if (hasStale) await flush();
    this.#sweepStart = next ?? claimSpace;
    if (next === undefined) this.#sweepAtMs = clock.monotonicMs() + sweepEveryMs;
  }

  /** Visits one batch of a range, until the visitor declines an entry. Returns the first key that remains. */
  async #visit(
    range: BatchRequest,
    visitor: (treeKey: string, value: StoreValue) => Promise<boolean>,
  ): Promise<string | undefined> {
    const { data, clock, signal } = this.#config;
    const found = await data.batch(range);
    const slices = new Slices(clock);
    for (const entry of found.entries) {
      signal.throwIfAborted();
      if (!await visitor(entry.key, entry)) return entry.key;
      await slices.next();
    }
    return found.nextKey;
  }

  /** Adds a key's claims and index entries. A duplicate or oversized unique value sets `clash`, which fails the index. */
  async #indexKey(
    batch: Backfill,
    { key, envelope }: { readonly key: string; readonly envelope: Uint8Array },
  ): Promise<void> {
    const { data, add } = this.#config;
    const { index, version, owners } = batch;
    const document = documentIn(envelope);
    for (const name of claimsIn([index], key, document).keys()) {
      // After a forced recovery, even a completed index may have duplicates.
      const other = isOversized(index, name)
        ? ""
        : owners.get(name) ?? await this.#holderOf(name, version);
      if (other !== undefined && other !== key) {
        batch.index = { ...index, clash: [key, other] };
        return;
      }
      owners.set(name, key);
      await add(claimWrite(name, { key, version }));
    }
    // A key whose lease is ending may already have one marker in place of its entries: see `collapse.ts`.
    const treeKey = collapseMarkerOf(index, { key, envelope });
    if (treeKey !== undefined && isCollapseMarker(await data.get({ key, treeKey, version }))) {
      return;
    }
    const entries = entriesOf(index, key, document);
    const value = entryValue(entries, valueExpiry(envelope, 0, envelope.length));
    for (const entry of entries.keys) {
      await add({ key, entry, version, kind: EntryKind.value, value });
    }
    batch.index = { ...index, arrayFields: index.arrayFields | entries.arrayFields };
  }

  /** Returns the owner of a claim, unless the claim is stale. */
  async #holderOf(name: string, version: number): Promise<string | undefined> {
    const claim = await this.#config.data.get({ key: name, treeKey: claimSpace + name, version });
    const owner = claim && ownerIn(claim);
    return owner !== undefined && await this.#holds(owner, { name, version }) ? owner : undefined;
  }

  /** Tells whether a key's value still has the unique value of a claim. */
  async #holds(
    key: string,
    { name, version }: { readonly name: string; readonly version: number },
  ): Promise<boolean> {
    const { data, catalogs } = this.#config;
    const value = await data.get({ key, treeKey: treeKeyOf(key), version });
    return claimsOf(catalogs()[0].indexes, key, value?.bytes).has(name);
  }
}

function claimWrite(
  name: string,
  { key, version }: Pick<ImportedWrite, "key" | "version">,
): ImportedWrite {
  const value = latin1Bytes(claimantOf(key));
  return { key: name, entry: claimSpace + name, version, kind: EntryKind.value, value };
}
