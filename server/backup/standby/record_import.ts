/**
 * Imports the idempotency records of an archive, and chooses the retry scope at a promotion.
 *
 * A record holds the result of a write for ten minutes, so that a retry does not apply the write again. A missing
 * record proves that a write was not applied only if the standby has all records of that period. In that case a
 * switchover keeps the primary's _retry scope_. Any other promotion begins a new one, which refuses such retries.
 *
 * Each step also writes a marker at its last version, which says from where on the standby has all records. The marker
 * is stored as a record, so it is replicated with the step and expires with the records that it describes. A step
 * without one, such as that of an older release, interrupts the coverage.
 *
 * @module
 */
import { latin1Bytes } from "../../../storage/env/mod.ts";
import {
  EntryKind,
  type FetchedRoute,
  isBaseBackup,
  mergeIdempotencyRecords,
  requestMemoryMicros,
  SegmentMerge,
  versionMax,
} from "../../../storage/mod.ts";
import {
  importedName,
  isBatchRecordKey,
  isClientRecord,
  requestTreeKey,
  retryScopeId,
  retryScopeOf,
  unpackRecord,
} from "../../../sharding/backup/mod.ts";
import {
  coverageKey,
  decodeCoverage,
  encodeCoverage,
  type RecordCoverage,
} from "../record_coverage.ts";
import { runScratchJob } from "../scratch_job.ts";
import type { ReplayContext } from "./replay_context.ts";
import type { ShardImports } from "./shard_imports.ts";

// On disk: never change. The marker's fingerprint repeats its ID, which tells it from a client's record.
const markerId = "replay coverage.";
const markerKey = requestTreeKey("", { id: latin1Bytes(markerId) });
const markerHead = latin1Bytes(`\x01${markerId}`);

const recordsPerYield = 1_024;

/** Adds a route's records above `from` to the imports, and then the marker. */
export async function importRecords(
  context: ReplayContext,
  route: FetchedRoute,
  { from, imports }: { readonly from: number; readonly imports: ShardImports },
): Promise<void> {
  const { scratch, clock, signal } = context;
  const coverage = await coverageAfter(context, route, from);
  using merge = await runScratchJob(() => mergeIdempotencyRecords(route.steps, { scratch, clock }));
  let lastKey = coverageKey;
  for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
    if (count % recordsPerYield === 0) {
      signal.throwIfAborted();
      await clock.yield();
    }
    const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
    const value = source.subarray(valueStart, valueEnd);
    // Only a full backup has batch records, of which every version counts.
    const isCurrent = key !== lastKey || isBatchRecordKey(key);
    if (isCurrent && isClientRecord(key, value)) {
      for (const record of unpackRecord({ key, version, kind, value })) {
        if (record.version > from) await imports.add({ ...record, ...importedName(record.key) });
      }
    }
    lastKey = key;
  }
  const value = Uint8Array.of(...markerHead, ...encodeCoverage(coverage, route.reached));
  await imports.add({
    ...importedName(markerKey),
    version: route.reached,
    kind: EntryKind.value,
    value,
  });
}

/** Commits the scope in which a cluster that is promoted at `position` will execute writes. */
export async function chooseRetryScope(
  context: ReplayContext,
  { position, now }: { readonly position: number; readonly now: number },
): Promise<void> {
  const { node, signal } = context;
  const { from = position, scope, isByPosition } = await markerAt(context, position) ?? {};
  const isComplete = from <= Math.max(position - requestMemoryMicros, scope?.since ?? 0);
  // Clients retry for half of a record's life. With a clock further ahead, records would expire too early here.
  const isTimely = now - position < requestMemoryMicros / 2;
  const id = retryScopeId(node.config.identity.clusterId, now);
  const chosen = node.replay?.isSwitchover && isComplete && isTimely && scope !== undefined
    ? { since: 0, ...scope }
    : { id, since: now, ...scope && { previous: scope.id } };
  await node.commit({ kind: "retry_scope", scope: chosen, isByPosition }, signal);
}

/** Returns the standby's coverage once it has imported a route. */
async function coverageAfter(
  context: ReplayContext,
  route: FetchedRoute,
  position: number,
): Promise<RecordCoverage> {
  const spans = await coverageEntries(context, route);
  const marker = await markerAt(context, position);
  const { segment } = route.steps[0].fetched;
  const { scope, isByPosition } = spans.at(-1) ?? {};
  // A former primary has its own records, and a full backup has the tables with all of them.
  const hasOwn = marker === undefined && scope?.id === retryScopeOf(context.node.config).id;
  let from = hasOwn ? 0 : marker?.from ?? position;
  let to = isBaseBackup(segment) ? segment.to : position;
  // (from, to] is covered without interruption. It starts again after each hole.
  for (const span of spans) {
    if (span.from > to) from = span.from;
    to = Math.max(to, span.to);
  }
  return { from: to < route.reached ? route.reached : from, scope, isByPosition };
}

/** Returns the coverage entries for the last ten minutes of a route, oldest first. */
async function coverageEntries(
  { scratch, clock }: ReplayContext,
  { steps, reached }: FetchedRoute,
): Promise<(RecordCoverage & { readonly to: number })[]> {
  // An entry has its segment's last version, which lies beyond a route that ends within the segment.
  const uncut = steps.map(({ fetched, after }) => ({
    fetched,
    after: Math.max(after, reached - requestMemoryMicros),
    // An entry beyond a branch describes writes that the history has abandoned.
    to: fetched.segment.cutAt ?? versionMax,
  }));
  const range = { start: coverageKey, end: `${coverageKey}\0` };
  using merge = await runScratchJob(() =>
    SegmentMerge.open(uncut, { scratch, clock, keeps: "all", range })
  );
  const spans: (RecordCoverage & { readonly to: number })[] = [];
  for (; merge.cursor !== undefined; merge.next()) {
    const { version: to, source, valueStart, valueEnd } = merge.cursor;
    const coverage = decodeCoverage(source.subarray(valueStart, valueEnd));
    if (coverage.from <= reached) spans.push({ ...coverage, to });
  }
  return spans.reverse();
}

async function markerAt(
  { data }: ReplayContext,
  version: number,
): Promise<RecordCoverage | undefined> {
  const entry = await data.get({ key: "", treeKey: markerKey, version, isRaw: true });
  if (entry?.version !== version) return undefined;
  return decodeCoverage(entry.bytes.subarray(markerHead.length));
}
