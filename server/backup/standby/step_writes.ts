/**
 * Merges the segments of a replay step into the writes that the shards must import. `step_import.ts` explains the cut.
 *
 * After a gap in the archive, the step begins with a base backup, which replaces the standby's data. A key that the
 * standby has and the backup lacks was deleted during the gap, so a deletion is generated for it.
 *
 * @module
 */
import {
  carriedKeys,
  EntryKind,
  type FetchedRoute,
  isBaseBackup,
  SegmentMerge,
} from "../../../storage/mod.ts";
import {
  encodeTombstone,
  type EntryBatch,
  importedName,
  type ImportedWrite,
  type Links,
  mayRenew,
  TombstoneCause,
  valueExpiry,
  withLaterExpiry,
} from "../../../sharding/backup/mod.ts";
import { runScratchJob } from "../scratch_job.ts";
import type { ReplayContext } from "./replay_context.ts";

/** The writes to read. */
export interface StepWrites {
  readonly route: FetchedRoute;
  /** Writes up to this version are left out. */
  readonly from: number;
  /** Up to this version, only each key's newest write is read. */
  readonly cut: number;
  /** See `ShardImports.historyFrom`. */
  readonly historyFrom: number | undefined;
  readonly links: Links | undefined;
}

const keysPerYield = 1_024;
const tombstone = { kind: EntryKind.tombstone, value: encodeTombstone(TombstoneCause.deleted, "") };

/** Passes the writes of a step to `add`, those of each key oldest first. */
export async function readWrites(
  context: ReplayContext,
  step: StepWrites,
  add: (write: ImportedWrite) => Promise<void>,
): Promise<void> {
  const addAll = async (writes: readonly ImportedWrite[]): Promise<void> => {
    for (const write of writes) await add(withRenewedTtl(write, context.source, step.links));
  };
  if (step.cut > step.from) {
    const { segment: first } = step.route.steps[0].fetched;
    const existing = isBaseBackup(first) ? new ExistingKeys(context, step.historyFrom) : undefined;
    const deleteBefore = async (end: string): Promise<void> => {
      for await (const key of existing?.takeBefore(end) ?? []) {
        await add({ ...importedName(key), ...tombstone, version: first.to });
      }
    };
    for await (const [treeKey, writes] of mergeByKey(context, step, "newest")) {
      await deleteBefore(treeKey);
      const mayExist = existing?.take(treeKey) ?? true;
      if (mayExist || writes.at(-1)?.kind === EntryKind.value) await addAll(writes);
    }
    await deleteBefore(carriedKeys.end);
  }
  for await (const [, writes] of mergeByKey(context, step, "all")) await addAll(writes);
}

/** Yields each key in order, with its `newest` write up to the cut, or `all` its writes after the cut. */
async function* mergeByKey(
  { scratch, clock, signal }: ReplayContext,
  { route, from, cut }: StepWrites,
  keeps: "newest" | "all",
): AsyncGenerator<readonly [treeKey: string, writes: readonly ImportedWrite[]]> {
  const [after, to] = keeps === "newest" ? [0, cut] : [cut, route.reached];
  const steps = route.steps.filter((step) => step.to > after && step.after < to)
    .map((step) => ({ ...step, after: Math.max(step.after, after), to: Math.min(step.to, to) }));
  // The keys of a partition that was dropped after the cut are imported, because reads before the drop see them.
  const drops = route.changes?.drops.filter(({ version }) => version <= cut);
  const options = { scratch, clock, keeps, drops: keeps === "newest" ? drops : undefined };
  using merge = await runScratchJob(() => SegmentMerge.open(steps, options));
  for (let keyCount = 1; merge.cursor !== undefined; keyCount++) {
    if (keyCount % keysPerYield === 0) {
      signal.throwIfAborted();
      await clock.yield();
    }
    if (merge.isDropped) {
      merge.next();
      continue;
    }
    const treeKey = merge.cursor.key;
    const name = importedName(treeKey);
    const writes: ImportedWrite[] = [];
    for (; merge.cursor?.key === treeKey; merge.next()) {
      const { version, kind, source, valueStart, valueEnd } = merge.cursor;
      const value = source.subarray(valueStart, valueEnd);
      if (version > from) writes.push({ ...name, version, kind, value });
    }
    yield [treeKey, writes.reverse()];
  }
}

/** Postpones the expiry for `restore --renew-ttl`, except for linked keys and those that had expired at the target. */
function withRenewedTtl(
  write: ImportedWrite,
  { renewMicros, until = Infinity }: ReplayContext["source"],
  links: Links | undefined,
): ImportedWrite {
  const { key, entry, kind, value } = write;
  if (renewMicros === undefined || kind !== EntryKind.value || entry !== undefined) return write;
  const expiry = valueExpiry(value, 0, value.length);
  if (expiry === Infinity || expiry <= until || !mayRenew(links, key)) return write;
  return { ...write, value: withLaterExpiry(value, renewMicros) };
}

/** A cursor over the live keys and link entries in the shards, including those of an interrupted step. */
class ExistingKeys {
  readonly #data: ReplayContext["data"];
  readonly #version: number;
  #batch: EntryBatch = { entries: [], nextKey: carriedKeys.start };
  #index = 0;

  constructor({ data, shards }: ReplayContext, historyFrom: number | undefined) {
    const versions = shards.map(({ replica: { following, horizons } }) =>
      Math.max(horizons.userVersion, historyFrom ?? following?.target ?? 0)
    );
    this.#data = data;
    this.#version = Math.max(...versions);
  }

  /** Advances to a key, and yields the keys before it. */
  async *takeBefore(treeKey: string): AsyncGenerator<string> {
    for (;; this.#index++) {
      while (this.#index === this.#batch.entries.length) {
        if (this.#batch.nextKey === undefined) return;
        const range = { start: this.#batch.nextKey, end: carriedKeys.end };
        this.#batch = await this.#data.batch({ ...range, version: this.#version });
        this.#index = 0;
      }
      const { key } = this.#batch.entries[this.#index];
      if (key >= treeKey) return;
      yield key;
    }
  }

  /** After `takeBefore`, advances past the key itself. Returns whether it exists. */
  take(treeKey: string): boolean {
    if (this.#batch.entries.at(this.#index)?.key !== treeKey) return false;
    this.#index++;
    return true;
  }
}
