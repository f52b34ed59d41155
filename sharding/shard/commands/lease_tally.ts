/**
 * The number of leases in a shard, in total and by tenant, as commands see it.
 *
 * It is a function of the tree. The first grant counts the records, and later writes update the result. So whoever
 * changes the tree in another way than through `Commit` must call `forget`.
 *
 * @module
 */
import { ByteReader, StepMeter, type Steps } from "../../../storage/env/mod.ts";
import { entriesOf } from "../model/cursor_entries.ts";
import { decodeLeaseRecord, type LeaseWrite, recordRange } from "../model/lease.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { skippedPerStep } from "./footprint.ts";

/** The leases of a shard, and those of one tenant. */
export interface LeaseUse {
  readonly usedCount: number;
  readonly ownCount: number;
}

interface Counts {
  total: number;
  readonly byTenant: Map<string, number>;
}

/** Counts the lease records of one tree. */
export class LeaseTally {
  readonly #store: ReadStore;
  #counts: Counts | undefined;

  constructor(store: ReadStore) {
    this.#store = store;
  }

  /** Returns the counts before the command at a version. @throws {StorageError} */
  *useOf(tenant: string, version: number): Steps<LeaseUse> {
    const { total, byTenant } = this.#counts ??= yield* this.#count(version);
    return { usedCount: total, ownCount: byTenant.get(tenant) ?? 0 };
  }

  /** Notes the write of a record, before the command at a version makes it. @throws {StorageError} */
  willWrite({ entry, bytes }: LeaseWrite, version: number): void {
    if (this.#counts === undefined) return;
    const old = this.#store.get(entry, version)?.bytes;
    if (old !== undefined && bytes === undefined) add(this.#counts, new ByteReader(old), -1);
    if (old === undefined && bytes !== undefined) add(this.#counts, new ByteReader(bytes), 1);
  }

  forget(): void {
    this.#counts = undefined;
  }

  *#count(version: number): Steps<Counts> {
    const counts: Counts = { total: 0, byTenant: new Map() };
    const meter = new StepMeter();
    const range = { ...recordRange, version, pauseAfterCount: skippedPerStep };
    for (const found of entriesOf(this.#store, range)) {
      if (found) add(counts, new ByteReader(found.source, found.valueStart, found.valueEnd), 1);
      if (found === undefined || meter.isDue()) yield;
    }
    return counts;
  }
}

function add(counts: Counts, record: ByteReader, change: 1 | -1): void {
  const { tenant } = decodeLeaseRecord(record);
  const count = (counts.byTenant.get(tenant) ?? 0) + change;
  counts.total += change;
  if (count === 0) counts.byTenant.delete(tenant);
  else counts.byTenant.set(tenant, count);
}
