/**
 * Imports the idempotency records of an archive, and chooses the retry scope at a promotion.
 *
 * Each step also writes a marker at its last version, which says from where on the standby has all records. The marker
 * is stored as a record, so it is replicated with the step and expires with the records that it describes. A step
 * without one, such as that of an older release, interrupts the coverage.
 *
 * @module
 */
import { type Clock, latin1Bytes } from "../../../storage/env/mod.ts";
import {
  EntryKind,
  type FetchedRoute,
  isBaseBackup,
  mergeIdempotencyRecords,
  requestMemoryMicros,
  type Scratch,
  SegmentMerge,
  versionMax,
} from "../../../storage/mod.ts";
import {
  type GateSources,
  importedName,
  type ImportedWrite,
  isClientRecord,
  isInUse,
  type MetaCommand,
  type ReplayedData,
  requestTreeKey,
  type RetryScope,
  retryScopeId,
  retryScopeOf,
  whyUnavailable,
} from "../../../sharding/backup/mod.ts";
import {
  coverageKey,
  decodeCoverage,
  encodeCoverage,
  type RecordCoverage,
} from "../record_coverage.ts";
import { runScratchJob } from "../scratch_job.ts";

/** The retry scope in the meta group. */
export interface RetryScopeStore {
  /** Returns false while a member may run a release that cannot import records. */
  enable(): Promise<boolean>;
  get(): RetryScope;
  set(scope: RetryScope): Promise<void>;
}

/** Dependencies of the import. */
export interface RecordImportConfig {
  readonly clusterId: string;
  readonly data: Pick<ReplayedData, "get">;
  readonly retryScope: RetryScopeStore;
  readonly scratch: Scratch;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

// On disk: never change. The fingerprint repeats the ID, so the marker is no client's record.
const markerId = "replay coverage.";
const markerKey = requestTreeKey("", { id: latin1Bytes(markerId) });
const markerHead = latin1Bytes(`\x01${markerId}`);

const recordsPerTurn = 1_024;

/** Returns the scope of the cluster that a node belongs to. */
export function retryScopeStore(
  node: GateSources & Parameters<typeof retryScopeOf>[0],
  commit: (command: MetaCommand) => Promise<void>,
): RetryScopeStore {
  return {
    async enable() {
      // A former primary must replace its scope even while a member is down. It already requires the same protocol.
      if (isInUse(node, "retryScopes") || isInUse(node, "timelines")) return true;
      if (whyUnavailable(node, "retryScopes") !== undefined) return false;
      await commit({ kind: "feature", feature: "retryScopes" });
      return true;
    },
    get: () => retryScopeOf(node),
    set: (scope) => commit({ kind: "retry_scope", scope }),
  };
}

/** Passes the records of a route above `from` to `add`, and then the marker. */
export async function importRecords(
  config: RecordImportConfig,
  route: FetchedRoute,
  { from, add }: { readonly from: number; add(write: ImportedWrite): Promise<void> },
): Promise<void> {
  const { scratch, clock, signal, retryScope } = config;
  if (!await retryScope.enable()) return;
  const coverage = await coverageAfter(config, route, from);
  using merge = await runScratchJob(() => mergeIdempotencyRecords(route.steps, { scratch, clock }));
  let lastKey = coverageKey;
  for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
    if (count % recordsPerTurn === 0) {
      signal.throwIfAborted();
      await clock.yield();
    }
    const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
    const value = source.subarray(valueStart, valueEnd);
    if (key !== lastKey && version > from && isClientRecord(key, value)) {
      await add({ ...importedName(key), version, kind, value });
    }
    lastKey = key;
  }
  const value = Uint8Array.of(...markerHead, ...encodeCoverage(coverage));
  await add({ ...importedName(markerKey), version: route.reached, kind: EntryKind.value, value });
}

/** Commits the scope in which a cluster that is promoted at `position` will execute writes. */
export async function chooseRetryScope(
  config: RecordImportConfig,
  { position, now, isSwitchover }: {
    readonly position: number;
    readonly now: number;
    readonly isSwitchover: boolean;
  },
): Promise<void> {
  const { retryScope, clusterId } = config;
  // Then it has never been a primary, so no client knows its initial scope.
  if (!await retryScope.enable()) return;
  const { from = position, scope } = await markerAt(config, position) ?? {};
  const isComplete = from <= Math.max(position - requestMemoryMicros, scope?.since ?? 0);
  // Clients retry for half of a record's life. With a clock further ahead, records would expire too early here.
  const isTimely = now - position < requestMemoryMicros / 2;
  await retryScope.set(
    isSwitchover && isComplete && isTimely && scope !== undefined
      ? { since: 0, ...scope }
      : { id: retryScopeId(clusterId, now), since: now, ...scope && { previous: scope.id } },
  );
}

/** Returns the standby's coverage once it has imported a route. */
async function coverageAfter(
  config: RecordImportConfig,
  route: FetchedRoute,
  position: number,
): Promise<RecordCoverage> {
  const spans = await coverageEntries(config, route);
  const marker = await markerAt(config, position);
  const { segment } = route.steps[0].fetched;
  const scope = spans.at(-1)?.scope;
  // A former primary has its own records, and a full backup has the tables with all of them.
  const hasOwn = marker === undefined && scope?.id === config.retryScope.get().id;
  let from = hasOwn ? 0 : marker?.from ?? position;
  let to = isBaseBackup(segment) ? segment.to : position;
  for (const span of spans) {
    if (span.from > to) from = span.from;
    to = Math.max(to, span.to);
  }
  return { from: to < route.reached ? route.reached : from, scope };
}

/** Returns the coverage entries for the last ten minutes of a route, oldest first. */
async function coverageEntries(
  { scratch, clock }: RecordImportConfig,
  { steps, reached }: FetchedRoute,
): Promise<(RecordCoverage & { readonly to: number })[]> {
  // A route can end within a segment, below the version of its entry.
  const uncut = steps.map(({ fetched, after }) => ({
    fetched,
    after: Math.max(after, reached - requestMemoryMicros),
    to: versionMax,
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
  { data }: RecordImportConfig,
  version: number,
): Promise<RecordCoverage | undefined> {
  const entry = await data.get({ key: "", treeKey: markerKey, version, isRaw: true });
  if (entry?.version !== version) return undefined;
  return decodeCoverage(entry.bytes.subarray(markerHead.length));
}
