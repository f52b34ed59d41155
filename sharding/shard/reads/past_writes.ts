/**
 * Lists the retained writes of a range, and the sizes of commits, for `ankylo undo`.
 *
 * Writes come from the versions of the keys, because a retention rule keeps those longer than the change records.
 * Tables without a recent version are skipped. Both reads fail rather than omit something that was vacuumed.
 *
 * @module
 */
import { Slices } from "../../../storage/env/mod.ts";
import {
  dropsOf,
  endOfPrefix,
  EntryKind,
  horizonOver,
  linkSpaces,
  ReadTask,
  StorageError,
  userSpace,
  versionMax,
} from "../../../storage/mod.ts";
import type {
  AbsorbedWrite,
  CommitsPage,
  CommitsQuestion,
  PastWrite,
  WritePosition,
  WritesPage,
  WritesQuestion,
} from "../api/past_writes.ts";
import { contains, oldestRecorded } from "../commands/range_check.ts";
import { retainedAttribution } from "../conflicts/causes.ts";
import { type Links, linksOf } from "../conflicts/settings.ts";
import { ChangeKind, changesOf } from "../model/change_record.ts";
import { ShardError } from "../model/errors.ts";
import { checkDeadline, resharding } from "../model/failures.ts";
import { roleFlagsOf } from "../model/item_role.ts";
import { commonRange, prefixRange, treeKeyOf, treeRange, userKeyOf } from "../model/key_codec.ts";
import { attributionOf, originTimeOf } from "../model/origin.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { decodeTombstone, decodeValue, valueWriter } from "../model/value.ts";
import { absorbedAt, mayHaveAbsorbedUnseen } from "./absorbed_writes.ts";
import { waitForDisk } from "./cold_reads.ts";
import { completedWithin, type DeferringRequest, defers } from "./deferred_values.ts";
import type { ReadContext } from "./dispatcher.ts";
import { type KeyRead, type RangeAt, type RangeRead, rangeRead } from "./range_read.ts";

type WritesRequest = WritesQuestion & RangeAt & DeferringRequest;

const entriesPerPause = 64;
/** Ends a page that passes many older entries. */
const examinedPerWriteMax = 100;
const writeOverheadBytes = 256;

/** Lists the writes of a key range. */
export const writesRead: RangeRead<WritesRequest, WritesPage> = rangeRead({
  name: "past_writes",
  async read(request, context) {
    const { range, after, at } = request;
    const { replica } = context;
    const { start, end } = treeRange(range);
    using task = openTask(context, after, () => horizonOver(replica.horizons, start, end));
    const drops = dropsOf(replica.horizons)
      .filter(({ prefix, version }) => prefix[0] === userSpace && after < version && version <= at)
      .map(({ prefix, version }) => ({ prefix: userKeyOf(prefix), version }))
      .filter(({ prefix }) => commonRange(range, prefixRange(prefix)) !== undefined);
    const pages: WritesPage[] = [{ writes: [], drops, version: at }];
    const links = linksOf(replica.horizons.catalog);
    const trees = after < at ? replica.store.shards ?? [replica.store] : [];
    const part = {
      ...splitWrites(request, trees.length),
      ...trees.length > 1 && { mayDefer: true },
    };
    for (const tree of trees) {
      pages.push(await readTree(tree, part, { task, links }));
      // A retention rule keeps old values, but not their records.
      const recorded = { ...part, after: Math.max(after, replica.horizons.userVersion) };
      if (links !== undefined) pages.push(await readAbsorbed(tree, recorded, { task, links }));
      await task.pause();
    }
    const merged = mergeWrites(pages, request);
    const treeOf = (key: string): ReadStore =>
      replica.store.treeOf?.(treeKeyOf(key)) ?? replica.store;
    const page = trees.length <= 1 ? merged : await completeWrites(
      merged,
      request,
      (key, one) =>
        readTree(
          treeOf(key),
          { ...one, range: { start: key, end: `${key}\0` } },
          { task, links },
        ),
    );
    // The watermark may have risen during the read.
    if (links === undefined || after >= replica.horizons.userVersion) return page;
    const writes: PastWrite[] = [];
    for (const write of page.writes) {
      if (writes.length % entriesPerPause === 0) await task.pause();
      const isUnverified = await task.lookup(() =>
        mayHaveAbsorbedUnseen(write, {
          store: treeOf(write.key),
          links,
          version: replica.horizons.userVersion,
        })
      );
      writes.push(isUnverified ? { ...write, isUnverified } : write);
    }
    return { ...page, writes };
  },
  complete: completeWrites,
  split: splitWrites,
  merge: mergeWrites,
});

/** Counts the keys of a range that each commit wrote. */
export const commitsRead: RangeRead<CommitsQuestion & RangeAt, CommitsPage> = rangeRead({
  name: "past_commits",
  async read({ range, after, at, limit }, context): Promise<CommitsPage> {
    const { replica } = context;
    using task = openTask(context, after, () => oldestRecorded(replica.horizons));
    const commits: [number, number][] = [];
    let [examinedCount, stepCount] = [0, 0];
    for (const commit of changesOf(replica.store, { after, through: at }, task)) {
      if (commit === undefined || ++stepCount % entriesPerPause === 0) await task.pause();
      if (commit === undefined || commit.version <= after) continue;
      const written = commit.changes.filter(({ key, kind }) =>
        (kind === ChangeKind.set || kind === ChangeKind.delete) && contains(range, key)
      );
      if (written.length > 0) commits.push([commit.version, written.length]);
      examinedCount += commit.changes.length;
      if (examinedCount >= limit) return { commits, through: commit.version };
    }
    return { commits, through: at };
  },
  split: (request, partCount) => ({ ...request, limit: Math.ceil(request.limit / partCount) }),
  merge(pages, { at }): CommitsPage {
    const through = Math.min(at, ...pages.map((page) => page.through));
    const counts = new Map<number, number>();
    for (const [version, keyCount] of pages.flatMap(({ commits }) => commits)) {
      if (version <= through) counts.set(version, (counts.get(version) ?? 0) + keyCount);
    }
    return { commits: [...counts].sort(([left], [right]) => left - right), through };
  },
});

/** Returns a task that fails, now or after a pause, once the horizon has passed a version. */
function openTask(
  { clock, deadlineMs, onStep }: ReadContext,
  version: number,
  horizon: () => number,
): ReadTask {
  const check = (): void => {
    checkDeadline(clock.monotonicMs(), deadlineMs);
    onStep?.(0);
    const oldestVersion = horizon();
    if (version >= oldestVersion) return;
    const message = "Cannot list the writes: some may have been vacuumed";
    throw new ShardError("version_vacuumed", message, { oldestVersion });
  };
  check();
  const limitWait = (wait: Promise<unknown>) => waitForDisk(wait, { clock, deadlineMs });
  return new ReadTask({ slices: new Slices(clock), limitWait, check });
}

async function readTree(
  tree: ReadStore,
  request: WritesRequest,
  { task, links }: { readonly task: ReadTask; readonly links: Links | undefined },
): Promise<WritesPage> {
  const { range, from, after, at, limit, sizeBytesMax } = request;
  const writes: PastWrite[] = [];
  const page = { writes, drops: [], version: at };
  const { start, end } = treeRange(range);
  const first = from !== undefined && treeKeyOf(from.key) >= start
    ? { start: treeKeyOf(from.key), startVersion: from.version }
    : { start, startVersion: versionMax };
  if (first.start >= end) return page;
  if (tree.rawEntries === undefined) {
    throw new ShardError("no_shard", "Cannot list the writes: this node stores no data");
  }
  let [examinedCount, sizeBytes] = [0, 0];
  for (const entry of tree.rawEntries({ ...first, end, after, through: at, task })) {
    if (entry === undefined || ++examinedCount % entriesPerPause === 0) await task.pause();
    if (entry === undefined) continue;
    const { key: treeKey, version, kind, source, valueStart, valueEnd } = entry;
    const key = userKeyOf(treeKey);
    const isListed = after < version && version <= at;
    const isFull = writes.length >= limit || examinedCount > limit * examinedPerWriteMax ||
      (isListed && sizeBytes > sizeBytesMax);
    if (isFull) return { ...page, next: { key, version } };
    if (!isListed) continue;
    const tombstone = kind === EntryKind.tombstone
      ? decodeTombstone(source, valueStart, valueEnd)
      : undefined;
    // Early releases wrote a tombstone for an expiry.
    if (tombstone?.isExpired) continue;
    const text = tombstone?.writer ?? valueWriter(source, valueStart, valueEnd);
    const isLarge = defers(request, valueEnd - valueStart);
    const value = tombstone || isLarge
      ? undefined
      : valueIn(source.slice(valueStart, valueEnd), version);
    const writer = await task.lookup(() =>
      retainedAttribution(key, text, { store: tree, links, version })
    );
    const base = isLarge || writes.at(-1)?.key === key ? undefined : await task.lookup(() => {
      const found = tree.get(treeKey, after);
      if (found && defers(request, found.bytes.length)) return "deferred";
      return found && valueIn(found.bytes.slice(), found.version);
    });
    if (isLarge || base === "deferred") {
      writes.push({ key, version, ...writer, isDeferred: true });
      sizeBytes = Infinity;
      continue;
    }
    const values = { ...value && { value }, ...base && { base } };
    const write = { key, version, ...writer, ...values };
    writes.push(write);
    sizeBytes += sizeOf(write);
  }
  return page;
}

/** Lists the absorbed writes, from the versions of the records. Their keys may have no version in the period. */
async function readAbsorbed(
  tree: ReadStore,
  { range, from, after, at, limit, sizeBytesMax }: WritesRequest,
  { task, links }: { readonly task: ReadTask; readonly links: Links },
): Promise<WritesPage> {
  const { record } = linkSpaces;
  const absorbed: AbsorbedWrite[] = [];
  const page = { writes: [], absorbed, drops: [], version: at };
  const { start: firstKey = "" } = range;
  const first = from !== undefined && from.key >= firstKey
    ? { start: record + from.key, startVersion: from.version }
    : { start: record + firstKey, startVersion: versionMax };
  const end = range.end === undefined ? endOfPrefix(record) : record + range.end;
  if (first.start >= end) return page;
  let [examinedCount, listedCount, sizeBytes] = [0, 0, 0];
  for (const entry of tree.rawEntries?.({ ...first, end, after, through: at, task }) ?? []) {
    if (entry === undefined || ++examinedCount % entriesPerPause === 0) await task.pause();
    if (entry === undefined) continue;
    const { version, kind } = entry;
    const key = entry.key.slice(record.length);
    const isFull = listedCount >= limit || examinedCount > limit * examinedPerWriteMax ||
      sizeBytes > sizeBytesMax;
    if (isFull) return { ...page, next: { key, version } };
    if (version <= after || version > at || kind === EntryKind.tombstone) continue;
    listedCount++;
    try {
      const found = await task.lookup(() =>
        tree.entry(treeKeyOf(key), version)?.version === version
          ? []
          : absorbedAt(key, { store: tree, links, version })
      );
      absorbed.push(...found);
      sizeBytes += found.length * sizeOf({ key });
    } catch (error) {
      // Vacuum has advanced since, so the writes before this one are listed as `isUnverified`.
      if (!(error instanceof StorageError && error.code === "version_vacuumed")) throw error;
    }
  }
  return page;
}

/** Reads the deferred values of a merged page, and ends it at its size. */
async function completeWrites(
  page: WritesPage,
  request: WritesRequest,
  readKey: KeyRead<WritesRequest, WritesPage>,
): Promise<WritesPage> {
  const writes = await completedWithin<PastWrite>(page.writes, {
    sizeBytesMax: request.sizeBytesMax,
    sizeOf,
    async read(deferred) {
      const { key, version } = deferred;
      const { writes: [found] } = await readKey(key, {
        ...request,
        from: { key, version },
        limit: 1,
      });
      if (found?.version !== version) throw resharding();
      const { base: _base, ...write } = found;
      return page.writes.find((one) => one.key === key) === deferred ? found : write;
    },
  });
  const next = page.writes.at(writes.length);
  if (next === undefined) return { ...page, writes };
  const absorbed = page.absorbed?.filter((write) => comparePositions(write, next) < 0) ?? [];
  return { ...page, writes, absorbed, next: { key: next.key, version: next.version } };
}

function sizeOf({ key, value, base }: Pick<PastWrite, "key" | "value" | "base">): number {
  return writeOverheadBytes + key.length + (value?.bytes.length ?? 0) + (base?.bytes.length ?? 0);
}

function valueIn(envelope: Uint8Array, version: number): PastWrite["base"] {
  const writer = valueWriter(envelope, 0, envelope.length);
  const originTime = writer.includes("\n") && originTimeOf(attributionOf(writer, version));
  return {
    ...decodeValue(envelope, version),
    ...roleFlagsOf(writer),
    ...originTime && { originTime },
  };
}

function splitWrites(request: WritesRequest, partCount: number): WritesRequest {
  const { limit, sizeBytesMax } = request;
  return {
    ...request,
    limit: Math.ceil(limit / partCount),
    sizeBytesMax: sizeBytesMax / partCount,
  };
}

/** The merged page ends where the first of the parts ends. */
function mergeWrites(pages: readonly WritesPage[], { at, limit }: WritesRequest): WritesPage {
  const end = pages.flatMap(({ next }) => next ?? []).sort(comparePositions).at(0);
  const writes = pages.flatMap((page) => page.writes)
    .filter((write) => end === undefined || comparePositions(write, end) < 0)
    .sort(comparePositions);
  const next = writes.at(limit) ?? end;
  const drops = new Map(
    pages.flatMap((page) => page.drops).map((drop) => [`${drop.version} ${drop.prefix}`, drop]),
  );
  const absorbed = pages.flatMap((page) => page.absorbed ?? [])
    .filter((write) => next === undefined || comparePositions(write, next) < 0)
    .sort(comparePositions);
  return {
    writes: writes.slice(0, limit),
    ...absorbed.length > 0 && { absorbed },
    drops: [...drops.values()],
    ...next && { next: { key: next.key, version: next.version } },
    version: at,
  };
}

function comparePositions(left: WritePosition, right: WritePosition): number {
  if (left.key === right.key) return right.version - left.version;
  return left.key < right.key ? -1 : 1;
}
