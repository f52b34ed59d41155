/**
 * Reads the writes that a former primary committed after its successor branched off, for `ankylo fencing export`.
 *
 * The trees keep every write beyond the archive position. Earlier ones come from the archive once VACUUM has removed
 * them.
 *
 * @module
 */
import { Slices } from "../../../storage/env/mod.ts";
import {
  EntryKind,
  fetchSegment,
  ifIntact,
  listSegments,
  type ObjectStore,
  openScratch,
  removeFolder,
  type Scratch,
  type Segment,
  SegmentMerge,
  type SegmentWrite,
  type Span,
} from "../../../storage/mod.ts";
import {
  archiveOf,
  type ChangeSpan,
  cutPart,
  type Failover,
  type LogPart,
  type LogReadOptions,
  readLog,
  type StoredEntry,
  timelinesOf,
  treeRange,
  userKeyOf,
} from "../../../sharding/backup/mod.ts";
import { runScratchJob } from "../scratch_job.ts";
import type { FencingContext } from "./fencing_record.ts";
import { archivedValue } from "../restore/archived_keys.ts";

/** A write that the successor lacks. The key of a drop is its prefix. */
export type DivergedWrite =
  & { readonly key: string; readonly version: number }
  & ({ readonly op: "put"; readonly value: Omit<StoredEntry, "key"> } | {
    readonly op: "delete" | "drop";
  });

/** Complete commits, oldest first. */
export interface DivergedPage {
  readonly writes: readonly DivergedWrite[];
  /** The number of changes of indexes, partition rules and links. */
  readonly declarationCount: number;
  /** Set if neither the cluster nor the archive has the log of this page. */
  readonly gap: Span | undefined;
  /** The version after which the next page begins; undefined on the last one. */
  readonly next: number | undefined;
}

/** The places that may have the writes. */
export interface DivergedSources extends LogReadOptions {
  readonly store: ObjectStore;
  readonly timeline: string;
  /** The timelines with which the cluster has continued that one. */
  readonly laterTimelines?: readonly string[];
  /** The archive position. */
  readonly position: number;
  scratch(): Scratch;
}

const pageSizeBytesMax = 8_388_608;
const writeOverheadBytes = 128;
const userKeys = treeRange({});

/** Reads pages one at a time, which bounds the memory and lets them share a scratch directory. */
export class DivergedExport {
  /** Resolves when the pages requested so far are done. */
  idle: Promise<unknown> = Promise.resolve();
  readonly #node: FencingContext;

  constructor(node: FencingContext) {
    this.#node = node;
  }

  /** See {@linkcode readDiverged}. */
  page(
    { target, timeline: addressed, isAdopted }: Failover,
    span: ChangeSpan,
  ): Promise<DivergedPage> {
    const { machine, disk, clock, dataDirectory, storeOf } = this.#node;
    const directory = `${dataDirectory}/archives/export`;
    const archive = archiveOf(machine.state.archives, target);
    const own = archive === undefined ? [] : timelinesOf(archive);
    const timeline = isAdopted ? own.at(-1) ?? addressed : addressed;
    const sources = {
      ...{ ...this.#node, owner: "fencing export", store: storeOf(target), timeline },
      laterTimelines: own.slice(0, Math.max(0, own.indexOf(timeline))),
      position: archive?.position ?? 0,
      scratch: () => openScratch({ disk, directory }),
    };
    const page = this.idle.then(() => runScratchJob(() => readDiverged(sources, span)))
      .finally(() => removeFolder({ disk, clock, directory }));
    this.idle = page.catch(() => {});
    return page;
  }
}

/** Reads the first page of a span. @throws {ShardError} @throws {ArchiveError} */
export async function readDiverged(
  sources: DivergedSources,
  span: ChangeSpan,
): Promise<DivergedPage> {
  const { after, through } = span;
  if (after >= through) return pageOf({ writes: [], through }, span);
  const local = await readLog(sources, span);
  if (local !== undefined) return pageOf(local, span);
  const { store, timeline, laterTimelines = [], position } = sources;
  let log: readonly Segment[] = [];
  for (const name of [...laterTimelines, timeline]) {
    const { segments } = await listSegments(store, `${name}/`, { above: after });
    log = log.concat(segments.filter(({ job }) => job === undefined));
  }
  for (const segment of log.filter(({ from }) => from <= after)) {
    const part = await ifIntact(readSegment(sources, { segment, after }));
    if (part !== undefined) return pageOf(part, span);
  }
  // The gap ends where the next log segment, or the log in the trees, begins.
  const to = [position, ...log.map(({ from }) => from)]
    .reduce((end, start) => start > after ? Math.min(end, start) : end, through);
  return { ...pageOf({ writes: [], through: to }, span), gap: { from: after, to } };
}

/** A segment is ordered by key, so the page is limited by lowering its last version whenever it grows too large. */
async function readSegment(
  { store, clock, scratch: newScratch }: DivergedSources,
  { segment, after }: { readonly segment: Segment; readonly after: number },
): Promise<LogPart> {
  const scratch = newScratch();
  using fetched = await fetchSegment(segment, { store, scratch, clock });
  let [through, sizeBytes, limitBytes] = [segment.to, 0, pageSizeBytesMax];
  let writes: SegmentWrite[] = [];
  const options = { scratch, clock, keeps: "all", range: userKeys } as const;
  using merge = await SegmentMerge.open([{ fetched, after, to: through }], options);
  const slices = new Slices(clock);
  for (; merge.cursor !== undefined; merge.next()) {
    if (slices.isOver) await slices.pause();
    const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
    if (version > through) continue;
    const write = { key, version, kind, value: source.slice(valueStart, valueEnd) };
    writes.push(write);
    sizeBytes += sizeOf(write);
    if (sizeBytes <= limitBytes) continue;
    // Keep the older half. A single commit cannot be divided, so the limit may have to grow.
    through = writes.sort(byVersion)[(writes.length - 1) >> 1].version;
    writes = writes.filter(({ version }) => version <= through);
    sizeBytes = writes.reduce((total, write) => total + sizeOf(write), 0);
    limitBytes = Math.max(pageSizeBytesMax, 1.5 * sizeBytes);
  }
  return cutPart({ writes, changes: fetched.metadata.changes }, { after, through });
}

function pageOf({ writes, changes, through }: LogPart, span: ChangeSpan): DivergedPage {
  const isUserKey = (key: string): boolean => key >= userKeys.start && key < userKeys.end;
  const changed = writes.filter(({ key }) => isUserKey(key))
    .map(({ key, version, kind, value }): DivergedWrite =>
      kind === EntryKind.tombstone
        ? { op: "delete", key: userKeyOf(key), version }
        : { op: "put", key: userKeyOf(key), version, value: archivedValue(value, version) }
    );
  const dropped = (changes?.drops ?? []).filter(({ prefix }) => isUserKey(prefix))
    .map(({ prefix, version }): DivergedWrite => ({ op: "drop", key: userKeyOf(prefix), version }));
  return {
    writes: [...changed, ...dropped].sort(byVersion),
    declarationCount: changes?.declarations.length ?? 0,
    gap: undefined,
    next: through < span.through ? through : undefined,
  };
}

function sizeOf({ key, value }: SegmentWrite): number {
  return key.length + value.length + writeOverheadBytes;
}

function byVersion(left: { version: number }, right: { version: number }): number {
  return left.version - right.version;
}
