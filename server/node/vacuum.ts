/**
 * VACUUM by request, and its report, over all shards of a node: one after the other.
 *
 * @module
 */
import {
  bloatOf,
  type VacuumFigures,
  type VacuumOutcome,
  type VacuumProgress,
  type VacuumReport,
} from "../../storage/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { prefixRange, treeRange } from "../../sharding/shard/model/key_codec.ts";
import { SharedProgress, sumOf } from "./figures.ts";
import type { ShardParts } from "./shard.ts";

/** Options of a vacuum. */
export interface VacuumRequest {
  /** Prefix of the keys (default all keys). */
  readonly prefix?: string;
  /** Bytes to read and write per second at most (default the node's option). */
  readonly ioBytesPerSecond?: number;
  /** Called now and then. */
  onProgress?(progress: VacuumProgress): void;
}

/** The result of a vacuum, together with other compactions of that time. */
export interface VacuumView extends VacuumOutcome {
  /** Size of all tables, also those of other keys. */
  readonly sizeBytesBefore: number;
  readonly sizeBytesAfter: number;
}

type Vacuumed = Pick<ShardParts, "engine" | "replica" | "upkeep">;

/** Frees the space of all versions that may no longer be read. */
export async function vacuum(
  shards: readonly Vacuumed[],
  request: VacuumRequest,
): Promise<VacuumView> {
  checkAny(shards);
  const views: VacuumView[] = [];
  for (const [place, onProgress] of progressOf(shards, request).entries()) {
    views.push(await vacuumShard(shards[place], { ...request, onProgress }));
  }
  return sumOf(views);
}

async function vacuumShard(
  { engine, replica, upkeep }: Vacuumed,
  { prefix, ioBytesPerSecond, onProgress }: VacuumRequest,
): Promise<VacuumView> {
  const before = engine.statistics();
  const sizeBytesBefore = engine.tableSizeBytes;
  // Only the leader draws horizons. Other replicas use those in the log.
  if (replica.isLeading) await upkeep.advance();
  else await engine.flush();
  const outcome = await engine.vacuum({ ...rangeOf(prefix), ioBytesPerSecond, onProgress });
  if (prefix === undefined) await engine.rewriteManifest();
  const after = engine.statistics();
  return {
    ...outcome,
    // Other compactions count too: the flush may have started one.
    droppedCount: after.droppedCount - before.droppedCount,
    droppedBytes: after.droppedBytes - before.droppedBytes,
    sizeBytesBefore,
    sizeBytesAfter: engine.tableSizeBytes,
  };
}

/** Counts live, held and dead versions exactly, by reading all of them. */
export async function vacuumReport(
  shards: readonly (Pick<Vacuumed, "engine"> & Partial<Vacuumed>)[],
  request: Pick<VacuumRequest, "prefix" | "onProgress">,
): Promise<VacuumReport> {
  checkAny(shards);
  const reports: VacuumReport[] = [];
  for (const [place, onProgress] of progressOf(shards, request).entries()) {
    const { engine, replica, upkeep } = shards[place];
    // The applied horizons of an idle shard stand still.
    const horizons = replica?.isLeading ? upkeep?.wantedHorizons() : undefined;
    reports.push(await engine.vacuumReport({ ...rangeOf(request.prefix), horizons, onProgress }));
  }
  return joinedReports(reports);
}

/** Returns the reports of several shards or threads as one. */
export function joinedReports(reports: readonly VacuumReport[]): VacuumReport {
  if (reports.length === 1) return reports[0];
  const sizeBytes = sumOf(reports.map((report) => report.sizeBytes));
  const storedLiveBytes = sumOf(
    reports.map(({ totals, memory }) => totals.liveBytes - memory.liveBytes),
  );
  return {
    ...sumOf(reports.map((report) => ({ ...report, prefixes: [], horizons: undefined }))),
    horizons: reports[0].horizons,
    prefixes: prefixesOf(reports),
    sizeBytes,
    bloat: bloatOf(sizeBytes, storedLiveBytes),
  };
}

/**
 * Adds up the prefixes of all reports. Each report names its first ones in order, and counts the rest together.
 * So a prefix is named only if all reports name it if they have it.
 */
function prefixesOf(reports: readonly VacuumReport[]): VacuumReport["prefixes"] {
  const ends = reports.map(({ prefixes }) => {
    const isCut = prefixes.at(-1)?.prefix === restPrefix;
    return isCut ? prefixes.at(-2)?.prefix ?? "" : restPrefix;
  });
  const end = ends.reduce((left, right) => left < right ? left : right);
  const found = new Map<string, VacuumFigures[]>();
  for (const { prefix, ...figures } of reports.flatMap(({ prefixes }) => prefixes)) {
    const name = prefix <= end ? prefix : restPrefix;
    found.set(name, [...found.get(name) ?? [], figures]);
  }
  return [...found].map(([prefix, figures]) => ({ prefix, ...sumOf(figures) }))
    .sort((left, right) => left.prefix < right.prefix ? -1 : 1);
}

/** The name under which a report counts all further prefixes. */
const restPrefix = "…other";

/** Checks that there is something to vacuum. @throws {ShardError} `no_shard`. */
export function checkAny(shards: readonly unknown[]): void {
  if (shards.length > 0) return;
  throw new ShardError("no_shard", "Cannot vacuum: this node holds no shard; use a node that does");
}

function rangeOf(prefix: string | undefined): Partial<ReturnType<typeof treeRange>> {
  return prefix === undefined ? {} : treeRange(prefixRange(prefix));
}

/** Returns for each shard who takes its progress. */
function progressOf(
  shards: readonly Pick<ShardParts, "engine">[],
  { onProgress }: Pick<VacuumRequest, "onProgress">,
): ((progress: VacuumProgress) => void)[] {
  const shared = new SharedProgress(shards.map(({ engine }) => engine.tableSizeBytes));
  return shards.map((_, place) => ({ doneBytes, totalBytes }) =>
    onProgress?.(shared.at(place, [doneBytes, totalBytes]))
  );
}
