/**
 * The corrupt and missing objects of an archive, as its archiver knows them.
 *
 * Whatever fails to read an object reports it as a _suspect_. It counts as damaged once the archiver has failed to read
 * it too, and until the archiver finds it intact or deleted. So a wrong key on an operator's machine raises no alarm.
 *
 * @module
 */
import { isolateInvariants } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  checkObject,
  damagedCountMax,
  deleteDamageNotice,
  ignoreArchiveError,
  type ObjectDamage,
  putDamageNotice,
  readDamageNotices,
  trackedDamage,
} from "../../../storage/mod.ts";
import { archivedDeclarations } from "../../../sharding/backup/mod.ts";
import type { ArchiveContext } from "./archive_context.ts";
import type { MetadataRepair } from "./metadata_repair.ts";

/** Known damage is read again this often, to notice a repair. */
const recheckMs = 30_000;
/** A routine recheck ends after this many objects that are still damaged, which bounds its downloads. */
const stillDamagedCountMax = 3;
const suspectCountMax = 4_096;
const reasonLengthMax = 400;

/** The damage in one archive. */
export class DamagedObjects {
  readonly #context: ArchiveContext;
  readonly #metadata: MetadataRepair;
  readonly #suspects = new Map<string, ObjectDamage>();
  #all: readonly ObjectDamage[];
  #recheckedAtMs = -Infinity;
  #isFullRecheckDue = false;

  /** @param context Its store must have no observer. */
  constructor(context: ArchiveContext, metadata: MetadataRepair) {
    this.#metadata = metadata;
    this.#context = context;
    this.#all = context.state().window?.damaged ?? [];
  }

  /** The confirmed damage. */
  get all(): readonly ObjectDamage[] {
    return this.#all;
  }

  get hasSuspects(): boolean {
    return this.#suspects.size > 0;
  }

  /** Notes an object for the next `update`. */
  suspect(damage: ObjectDamage): void {
    if (this.#isKnown(damage.name)) return;
    if (this.#suspects.size >= suspectCountMax) {
      const tracked = trackedDamage(this.#suspects.values());
      this.#suspects.clear();
      for (const one of tracked) this.#suspects.set(one.name, one);
    }
    this.#suspects.set(damage.name, damage);
  }

  /** Has the next `update` read all damaged objects again. */
  recheckAll(): void {
    this.#isFullRecheckDue = true;
  }

  /**
   * Reads the suspects and the subjects of notices, and brings the notices up to date.
   *
   * @param isOwn Tells whether an object concerns this cluster. Others may share the archive.
   * @throws {ArchiveError} `store_unavailable`. @throws {StorageError} If the scratch directory fails.
   */
  async update(isOwn: (name: string) => boolean): Promise<void> {
    const { store } = this.#context;
    const notices = (await readDamageNotices(store, this.#all)).filter(({ name }) => isOwn(name));
    for (const notice of notices) this.suspect(notice);
    const suspects = [...this.#suspects.values()];
    // A takeover also writes records for the timelines of other clusters.
    for (const { name } of suspects) if (!isOwn(name)) await this.#metadata.repair(name);
    const damaged = await this.#recheck(this.#all.filter(({ name }) => isOwn(name)));
    let unchecked = suspects.filter(({ name }) => isOwn(name));
    // Suspects that prove intact must not displace the others.
    do {
      const batch = trackedDamage(unchecked);
      for (const { name } of batch) damaged.push(...await this.#check(name) ?? []);
      unchecked = unchecked.filter((one) => !batch.includes(one));
    } while (unchecked.length > 0 && damaged.length < damagedCountMax);
    for (const { name } of suspects) this.#suspects.delete(name);
    this.#all = trackedDamage(new Map(damaged.map((one) => [one.name, one])).values());
    // The store may be full. The cluster's own record of the damage does not depend on it.
    for (const { name } of notices.filter(({ name }) => !this.#isKnown(name))) {
      await deleteDamageNotice(store, name).catch(ignoreArchiveError);
    }
    for (const one of this.#all.filter(({ name }) => !notices.some((old) => old.name === name))) {
      await putDamageNotice(store, one).catch(ignoreArchiveError);
    }
  }

  #isKnown(name: string): boolean {
    return this.#all.some((one) => one.name === name);
  }

  /** Returns those of some damaged objects that are not known to be repaired or deleted. */
  async #recheck(known: readonly ObjectDamage[]): Promise<ObjectDamage[]> {
    const nowMs = this.#context.clock.monotonicMs();
    const countMax = this.#isFullRecheckDue ? Infinity : stillDamagedCountMax;
    if (!this.#isFullRecheckDue && nowMs - this.#recheckedAtMs < recheckMs) return [...known];
    this.#isFullRecheckDue = false;
    this.#recheckedAtMs = nowMs;
    const damaged: ObjectDamage[] = [];
    for (const one of known) {
      damaged.push(...damaged.length < countMax ? await this.#check(one.name) ?? [one] : [one]);
    }
    return damaged;
  }

  /** Returns the damage of an object that no copy can repair; undefined if the store or the keys do not let this node read it. */
  async #check(name: string): Promise<readonly ObjectDamage[] | undefined> {
    const { store, scratch, clock, signal } = this.#context;
    const options = { store, scratch, clock, signal, checkChanges: archivedDeclarations };
    await this.#metadata.repair(name);
    try {
      const reason = await isolateInvariants(() => checkObject(name, options));
      return reason === undefined ? [] : [{ name, reason: reason.slice(0, reasonLengthMax) }];
    } catch (error) {
      if (error instanceof ArchiveError && error.code !== "store_unavailable") return undefined;
      throw error;
    }
  }
}
