/**
 * Reads the configuration that a restore or a standby takes from an archive.
 *
 * Settings and quotas are those of the recovery target. Tokens are not rolled back: a token must have existed at the
 * target and still be valid at the end of the archive, and it gets its newest digest.
 *
 * @module
 */
import {
  getConfiguration,
  ifIntact,
  listConfigurations,
  type ListedConfiguration,
  listHistoryConfigurations,
  listRevocations,
  type ObjectStore,
  readHistory,
  readingCopies,
  timelineNames,
  timelineOf,
} from "../../../storage/mod.ts";
import {
  type Configuration,
  isNamingKey,
  type MadeToken,
  nothingImported,
} from "../../../sharding/backup/mod.ts";
import { inheritedSettings, lastSnapshots } from "../policy/inheritance.ts";
import { readRetirements, retirementsIn } from "./archived_retirements.ts";

/** The recovery target whose configuration is read. */
export interface ConfigurationRequest {
  /** The archive itself, not a view with a pending log. */
  readonly store: ObjectStore;
  /** Where to look for tokens that were revoked or rotated, if `store` shows an earlier time. */
  readonly revocationStore?: ObjectStore;
  /** The timeline or long-term backup, with a trailing "/". */
  readonly folder: string;
  readonly pendingLog?: string;
  readonly to: number;
  readonly nowMicros: number;
  /** Set to leave all tokens out: the reason, for the report. */
  readonly withoutTokens?: string;
  /** Set by a standby that polls: snapshots already read. Rotations in other timelines are not looked for. */
  readonly cache?: Map<string, Configuration>;
}

/** The configuration to restore. */
export interface ArchivedConfiguration extends Configuration {
  /** The version of the snapshot with the settings and quotas; 0 if none is readable. */
  readonly version: number;
  /** The version of the snapshot with the token digests; 0 if none is readable. */
  readonly tokenVersion: number;
  /** The things that are not restored, each with its reason. */
  readonly notRestored: readonly string[];
  /** Tells whether the archive shows that a token is no longer valid. */
  hasEnded(id: string): boolean;
}

/** The things that no archive contains. */
export const neverArchived =
  "members, shard placement, node flags and token files, the audit log: " +
  "they are not archived";

const namedCountMax = 10;

/** Reads the configuration. Missing and corrupt snapshots are reported, not thrown. @throws {ArchiveError} */
export async function readConfiguration(
  given: ConfigurationRequest,
): Promise<ArchivedConfiguration> {
  // A standby's polls need no copies, because its promotion reads once more.
  const request = given.cache !== undefined ? given : {
    ...given,
    store: readingCopies(given.store),
    revocationStore: given.revocationStore && readingCopies(given.revocationStore),
  };
  const { store, to, cache = new Map<string, Configuration>() } = request;
  const snapshots = await snapshotsOf(request);
  const target = snapshots.findLast(({ version }) => version <= to);
  const last = snapshots.at(-1);
  const needed = [target, last].flatMap((one) => [one?.name, one?.baseName]);
  for (const name of cache.keys()) if (!needed.includes(name)) cache.delete(name);
  const atTarget = target && await readSnapshot(store, target, cache);
  const newest = last && await readSnapshot(store, last, cache);
  const { tokens, hasEnded, omissions } = await chooseTokens(request, { atTarget, newest, last });
  const whyMissing = target === undefined
    ? "the archive has no record of them at that time"
    : `${target.name} is corrupt`;
  const notRestored = atTarget
    ? omissions
    : [`quotas, cluster settings and API tokens: ${whyMissing}`];
  const { quotas } = atTarget ?? nothingImported;
  const namingKey = (newest ?? atTarget)?.namingKey;
  const retiredTokens = request.cache === undefined
    ? await readRetirements(request.revocationStore ?? store, [atTarget, newest])
    : retirementsIn([atTarget, newest]);
  return {
    settings: inheritedSettings(atTarget, newest),
    quotas,
    ...isNamingKey(namingKey) && { namingKey },
    ...retiredTokens && { retiredTokens },
    tokens,
    version: (atTarget && target?.version) ?? 0,
    tokenVersion: (newest && last?.version) ?? 0,
    notRestored: [...notRestored, neverArchived],
    hasEnded,
  };
}

/** Returns the report line for tokens that are not restored; none for an empty list. */
export function tokenReport(tokens: readonly MadeToken[], reason: string): string[] {
  if (tokens.length === 0) return [];
  const names = tokens.slice(0, namedCountMax).map(({ name }) => name).join(", ");
  const more = tokens.length > namedCountMax ? ` and ${tokens.length - namedCountMax} more` : "";
  return [`API ${tokens.length === 1 ? "token" : "tokens"} ${names}${more}: ${reason}`];
}

/**
 * Selects the tokens that existed at the target and are still valid, and explains each omission.
 *
 * @param snapshots.newest The content of the history's `last` snapshot; undefined if that is corrupt.
 */
async function chooseTokens(
  request: ConfigurationRequest,
  { atTarget, newest, last }: {
    readonly atTarget?: Configuration;
    readonly newest?: Configuration;
    readonly last?: ListedConfiguration;
  },
): Promise<Pick<ArchivedConfiguration, "tokens" | "hasEnded"> & { readonly omissions: string[] }> {
  const { revocationStore: store = request.store, nowMicros, withoutTokens, cache } = request;
  const current = new Map(newest?.tokens.map((token) => [token.id, token]));
  let corrupt = newest === undefined ? last : undefined;
  const mayHaveTokens = corrupt !== undefined || current.size > 0;
  const ended = mayHaveTokens ? await listRevocations(store) : new Set<string>();
  // If another timeline has rotated a token since, the secret that this history knows may have leaked.
  const checksOthers = mayHaveTokens && cache === undefined && withoutTokens === undefined;
  const timelines = checksOthers ? await timelineNames(store) : [];
  const others = await Array.fromAsync(timelines, (timeline) => lastSnapshots(store, timeline));
  for (const other of others.flat()) {
    if (other.version <= (last?.version ?? 0)) continue;
    const later = await readSnapshot(store, other, new Map());
    if (later === undefined) corrupt = other;
    for (const { id, digest } of later?.tokens ?? []) {
      if (current.get(id)?.digest !== digest) ended.add(id);
    }
  }
  const hasEnded = (id: string): boolean =>
    ended.has(id) || (newest !== undefined && !current.has(id));
  const isUnexpired = ({ expiresAtMicros = Infinity }: MadeToken): boolean =>
    expiresAtMicros > nowMicros;
  // A token may have been extended since the target.
  const existed = atTarget?.tokens.filter((one) => isUnexpired(current.get(one.id) ?? one)) ?? [];
  const valid = existed.filter(({ id }) => !hasEnded(id));
  const existedIds = new Set(existed.map(({ id }) => id));
  const issuedLater = [...current.values()].filter((one) =>
    isUnexpired(one) && !existedIds.has(one.id)
  );
  const refusal = withoutTokens ??
    (corrupt && `${corrupt.name} is corrupt, so they may have been revoked or rotated`);
  const omissions = [
    ...refusal === undefined ? [] : tokenReport(valid, refusal),
    ...tokenReport(existed.filter(({ id }) => hasEnded(id)), "revoked or replaced since"),
    ...tokenReport(issuedLater, "issued after that time"),
  ];
  const tokens = refusal === undefined ? valid.flatMap(({ id }) => current.get(id) ?? []) : [];
  return { tokens, hasEnded, omissions };
}

/** Lists the snapshots of the target's history, oldest first. */
async function snapshotsOf(
  { store, folder, pendingLog, to }: ConfigurationRequest,
): Promise<readonly ListedConfiguration[]> {
  const timeline = timelineOf(folder);
  const history = await readHistory(store, timeline, { pendingLog });
  const snapshots = await listHistoryConfigurations(store, history, to);
  if (folder === `${timeline}/`) return snapshots;
  // A long-term backup has a copy of its snapshot, and its timeline may still have later ones.
  return [...await listConfigurations(store, folder), ...snapshots].sort((left, right) =>
    left.version - right.version
  );
}

async function readSnapshot(
  store: ObjectStore,
  snapshot: ListedConfiguration,
  cache: Map<string, Configuration>,
): Promise<Configuration | undefined> {
  const found = await ifIntact(getConfiguration(store, snapshot, cache)) as
    | Configuration
    | undefined;
  // An object without a checksum is accepted as it is, so its shape is checked here.
  const isValid = typeof found?.settings?.autoReplaceAfterMs === "number" &&
    Array.isArray(found.quotas) && Array.isArray(found.tokens) &&
    found.quotas.every((quota) => typeof quota?.prefix === "string") &&
    found.tokens.every((token) => Array.isArray(token?.rights) && Array.isArray(token.makers));
  if (isValid) return found;
  // The archiver may repair either.
  for (const name of [snapshot.name, snapshot.baseName ?? ""]) cache.delete(name);
  return undefined;
}
