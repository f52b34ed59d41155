/**
 * The lower bounds in time of a token's permissions, which let a tenant's name be reused.
 *
 * A token records them as versions when it is issued, so they depend on no clock, and a token without any pays nothing.
 *
 * - `historyFrom`: its keys were absent at this version, and count as absent before. An earlier version is raised to it.
 * - `lastDropVersion`: a drop up to this version hides the earlier versions of its prefix. A read of those is filtered
 *   like one of foreign keys, or refused. The catalog has the prefixes for as long as such a version is retained.
 *   Where a token cannot have recorded it, its creation time takes its place.
 *
 * A stale read is never older than either bound, because a replica may apply a token before an earlier drop.
 *
 * @module
 */
import { ignore } from "../../../storage/env/mod.ts";
import {
  commonRange,
  type Drop,
  type KeyHistory,
  type KeyRange,
  type MadeToken,
  prefixRange,
  type Right,
  ShardError,
  userDropsOf,
  type Watch,
  type WatchEvent,
  type WatchRequest,
} from "../../node/mod.ts";
import { isSecondary } from "../../formats/roles.ts";
import type { WorkerContext } from "../context/context.ts";
import type { Caller } from "./caller.ts";
import { Rights } from "./rights.ts";

/** The part of a request that decides which versions it may read. */
export interface Reader {
  readonly context: Pick<WorkerContext, "database" | "cluster" | "clock">;
  readonly caller: Caller;
  readonly deadlineMs: number;
}

/** Returns the version up to which a key's history is hidden; 0 if none is. */
export type KeyBounds = (key: string) => number;

/** A token can be issued while a shard is unavailable. */
const catalogWaitMsMax = 2_000;

/** Returns the bounds of a token that a caller issues now. */
export async function boundsOfNewToken(
  { context: { database, clock }, caller, deadlineMs }: Reader,
  granted: readonly Right[],
): Promise<Pick<MadeToken, "historyFrom" | "lastDropVersion">> {
  const rights = new Rights(granted);
  if (rights.isAll) return {};
  const nowMs = clock.monotonicMs();
  const waitMs = Math.min(catalogWaitMsMax, (deadlineMs - nowMs) / 2);
  const catalog = await database.catalog({ deadlineMs: nowMs + waitMs }).catch(ignore(ShardError));
  const versions = catalog === undefined
    ? [Math.floor(database.versionNow)]
    : userDropsOf(catalog).filter(({ prefix }) => rights.cut(prefixRange(prefix)).length > 0)
      .map(({ version }) => version);
  const historyFrom = caller.made?.historyFrom;
  const lastDropVersion = Math.max(
    0,
    ...versions.filter((version) => version > (historyFrom ?? 0)),
  );
  return { ...historyFrom !== undefined && { historyFrom }, lastDropVersion };
}

/** Returns the oldest version at which a caller's stale read may be served. */
export function staleSessionOf(reader: Pick<Reader, "context" | "caller">): number {
  const { caller, caller: { made }, context: { cluster } } = reader;
  if (made === undefined || made.lastDropVersion !== undefined) return staleVersionMin(caller);
  // A creation time is not always a version that reads can reach. The issuer's clock may have been ahead, and an
  // imported time may lie beyond the replayed data, or in a history that a promotion has abandoned.
  const isReachable = made.createdAtMicros <= cluster.nowMicros() && !mayBeImported(reader);
  return isReachable ? staleVersionMin(caller) : 0;
}

/** Returns the oldest version at which a caller's statistics may have been taken. */
export function staleVersionMin(caller: Caller): number {
  return Math.max(caller.made?.historyFrom ?? 0, lastDropVersionOf(caller));
}

/** Returns the version from which a caller reads all its keys. */
export function unrestrictedFrom(reader: Reader): number {
  return Math.max(reader.caller.made?.historyFrom ?? 0, hidingDropsThrough(reader));
}

/** Returns a version, or the first of the caller's history if that is later. */
export function raisedVersion({ made }: Caller, version: number): number {
  return Math.max(version, made?.historyFrom ?? 0);
}

/** Returns the prefixes in a range that are hidden at a version, each with the version at which that ends. */
export async function hiddenAt(
  reader: Reader,
  range: KeyRange,
  at: number,
): Promise<Drop[]> {
  const { context: { database }, caller, deadlineMs } = reader;
  const historyFrom = caller.made?.historyFrom ?? 0;
  const through = hidingDropsThrough(reader);
  const hidden = at < historyFrom ? [{ prefix: "", version: historyFrom }] : [];
  if (at >= through) return hidden;
  const freshness = { kind: "eventual", sessionVersion: staleSessionOf(reader) } as const;
  const drops = userDropsOf(await database.catalog({ deadlineMs, freshness }));
  return hidden.concat(
    drops.filter(({ prefix, version }) =>
      at < version && version <= through &&
      commonRange(range, prefixRange(prefix)) !== undefined
    ),
  );
}

/**
 * Returns the version at which to read a key or a whole range, for a request that names `version`.
 *
 * @throws {ShardError} `version_vacuumed` if a part is hidden.
 */
export async function permittedVersion(
  reader: Reader,
  subject: string | KeyRange,
  version: number,
): Promise<number> {
  const at = raisedVersion(reader.caller, version);
  const hidden = await hiddenAt(reader, rangeOf(subject), at);
  if (hidden.length > 0) throw hiddenVersionError(hidden);
  return at;
}

/** To the token, the version is as good as vacuumed, and clients recover from both in the same way. */
export function hiddenVersionError(hidden: readonly Drop[]): ShardError {
  const oldestVersion = Math.max(...hidden.map(({ version }) => version));
  const message = `Cannot read before ${oldestVersion}: the access token was issued after the ` +
    "keys were removed, so that needs an older token or an administrator of all keys";
  return new ShardError("version_vacuumed", message, { oldestVersion });
}

/** Returns the bounds of the keys in a range that lie above a version; undefined if there are none. */
export async function keyBoundsOf(
  reader: Reader,
  subject: string | KeyRange,
  after = 0,
): Promise<KeyBounds | undefined> {
  const hidden = await hiddenAt(reader, rangeOf(subject), after);
  if (hidden.length === 0) return undefined;
  const byPrefix = new Map(
    hidden.sort((left, right) => left.version - right.version)
      .map(({ prefix, version }) => [prefix, version]),
  );
  const lengths = [...new Set(byPrefix.keys().map(({ length }) => length))];
  return (key) => Math.max(...lengths.map((length) => byPrefix.get(key.slice(0, length)) ?? 0));
}

/** Returns a page of a key's history without the versions that the caller may not read. */
export async function visibleHistory(
  reader: Reader,
  key: string,
  history: KeyHistory,
): Promise<KeyHistory> {
  const oldest = history.versions.at(-1)?.version ?? Infinity;
  const bound = (await keyBoundsOf(reader, key, oldest - 1))?.(key);
  if (bound === undefined) return history;
  const versions = history.versions.filter(({ version }) => version > bound);
  return {
    ...history,
    versions,
    hasMore: history.hasMore && versions.length === history.versions.length,
    oldestVersion: Math.max(history.oldestVersion, bound),
  };
}

/** Opens a watch that omits hidden changes. It reports drops, which a consumer with older state needs. */
export async function openVisibleWatch(reader: Reader, request: WatchRequest): Promise<Watch> {
  const watch = await reader.context.database.watch(request);
  const bounds = await keyBoundsOf(reader, request.range, request.from ?? watch.version)
    .catch((error) => {
      watch.close();
      throw error;
    });
  if (bounds === undefined) return watch;
  const isVisible = ({ kind, key, version }: WatchEvent): boolean =>
    kind === "drop" || version > bounds(key);
  return {
    get version(): number {
      return watch.version;
    },
    async next() {
      for (;;) {
        const batch = await watch.next();
        if (batch?.kind !== "events") return batch;
        const events = batch.events.filter(isVisible);
        if (events.length > 0) return { kind: "events", events };
      }
    },
    requestProgress: watch.requestProgress?.bind(watch),
    close: () => watch.close(),
  };
}

/** Releases before 0.7.0 recorded none, so any drop before the creation of their tokens may be the last. */
function lastDropVersionOf({ made, rights }: Caller): number {
  return made === undefined || rights.isAll ? 0 : made.lastDropVersion ?? made.createdAtMicros;
}

/**
 * Returns the version up to which drops hide keys from a caller. The cluster that issued the token may have vacuumed
 * or erased a drop whose versions its standby still retains, also after a switchover.
 */
function hidingDropsThrough(reader: Reader): number {
  const { caller, caller: { made, rights } } = reader;
  if (made === undefined || rights.isAll) return 0;
  return Math.max(lastDropVersionOf(caller), mayBeImported(reader) ? made.createdAtMicros : 0);
}

function mayBeImported(
  { context: { database }, caller: { made } }: Pick<Reader, "context" | "caller">,
): boolean {
  return made !== undefined &&
    (isSecondary(database.role) || made.createdAtMicros < (database.abandoned?.before ?? 0));
}

function rangeOf(subject: string | KeyRange): KeyRange {
  return typeof subject === "string" ? { start: subject, end: `${subject}\0` } : subject;
}
