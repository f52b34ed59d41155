/**
 * Merges the settings, quotas and tokens of an archived cluster into the state of a standby.
 *
 * The merge is three-way, against the previous import: whatever an operator has set, rotated or revoked on the
 * standby itself stays. Of two changes of a token's rate limit, the later one stays.
 *
 * @module
 */
import { type AccessState, tokenCountMax, withLimit, withTokens } from "./access_state.ts";
import type { MadeToken, TokenLimit } from "./made_token.ts";
import type { PolicyHandover } from "./archive_state.ts";
import { type ClusterSettings, clusterSettingsDefault } from "./member.ts";
import { changesBetween, itemOf, type ListChanges, withChanges } from "./prefix_list.ts";
import { isSameQuota, type Quota } from "./quota_state.ts";
import type { RetiredToken } from "./retired_tokens.ts";

/** The part of the meta state that is archived. */
export interface Configuration {
  readonly settings: ClusterSettings;
  readonly quotas: readonly Quota[];
  readonly tokens: readonly MadeToken[];
  /** Only in snapshots, for a standby or a restore of release 0.6.0. */
  readonly features?: readonly string[];
  /** See `MetaState`. Absent in archives of earlier releases. */
  readonly namingKey?: string;
  /** Only in snapshots. The command `retired_tokens` imports them. */
  readonly retiredTokens?: readonly RetiredToken[];
  /** Only in snapshots, since release 0.5.0. An import carries it as the setting `policyHandover`. */
  readonly backupPolicy?: PolicyHandover;
}

/** The result of all imports so far. */
export interface ImportedConfiguration extends Omit<Configuration, "tokens"> {
  /** The snapshot that the settings and quotas come from. */
  readonly version: number;
  /** The snapshot that the digests come from. */
  readonly tokenVersion: number;
  /** Digests by token id. */
  readonly digests: Readonly<Record<string, string>>;
}

/** One import. `tokens` holds only new and rotated tokens. */
export interface ConfigurationImport
  extends Configuration, Pick<ImportedConfiguration, "version" | "tokenVersion"> {
  readonly removedIds: readonly string[];
  /** The changes since the previous import, in place of `quotas`. From protocol 20. */
  readonly quotaChanges?: ListChanges<Quota>;
  /** The rate limits that were changed in place. Always present from protocol 20. */
  readonly limits?: readonly TokenLimit[];
}

/** The state before the first import. */
export const nothingImported: ImportedConfiguration = {
  version: 0,
  tokenVersion: 0,
  settings: clusterSettingsDefault,
  quotas: [],
  digests: {},
};

interface MergedState {
  readonly settings: ClusterSettings;
  readonly access: AccessState;
  readonly imported: ImportedConfiguration;
}

/** Applies an import. A repeated or outdated one changes nothing. */
export function withImport(
  state: MergedState,
  change: ConfigurationImport,
  protocol?: number,
): MergedState {
  const { access, imported } = state;
  const { version, tokenVersion, settings, removedIds } = change;
  if (version < imported.version || tokenVersion < imported.tokenVersion) return state;
  const revoked = new Set([...access.revokedIds ?? [], ...removedIds]);
  let tokens = access.tokens.without(removedIds);
  const digests = { ...imported.digests };
  for (const id of removedIds) delete digests[id];
  for (const token of change.tokens) {
    const known = tokens.get(token.id);
    const isMissing = !(token.id in digests) || hasOnlyExpired(access, token, digests[token.id]);
    const isNew = isMissing && !revoked.has(token.id) && !tokens.named(token.name);
    if (isNew || (known && known.digest === digests[token.id])) tokens = tokens.with(token);
    digests[token.id] = token.digest;
  }
  // A rotation has replaced the whole token, and a new descendant does not know of a local limit.
  const ownLimits = [...new Set(change.tokens.flatMap(({ id, makers }) => [id, ...makers]))]
    .flatMap((id) => access.tokens.get(id) ?? [])
    .filter(({ limitedAtMicros }) => limitedAtMicros !== undefined);
  const limits = change.limits === undefined ? [] : [...ownLimits, ...change.limits];
  const { set, removed } = change.quotaChanges ??
    changesBetween(imported.quotas, change.quotas, isSameQuota);
  const quotas = withChanges(imported.quotas, { set, removed });
  const isInherited = (prefix: string): boolean =>
    isSameQuota(itemOf(access.quotas, prefix), itemOf(imported.quotas, prefix));
  const values = merged(
    [state.settings, imported.settings, settings].map((one) => new Map(Object.entries(one))),
  );
  return {
    settings: { ...nothingImported.settings, ...Object.fromEntries(values) },
    access: {
      ...withTokens(access, limits.reduce(withLimit, tokens)),
      isClosed: access.isClosed || tokens.size > 0,
      revokedIds: [...revoked].slice(-tokenCountMax(protocol)),
      quotas: withChanges(access.quotas, {
        set: set.filter(({ prefix }) => isInherited(prefix)),
        removed: removed.filter(isInherited),
      }),
    },
    imported: { version, tokenVersion, settings, quotas, digests },
  };
}

/**
 * Tells whether a token has expired here as it was imported, so that a late extension applies. Such expiries are
 * recorded from version 20, and alike on every replica.
 */
function hasOnlyExpired(
  { endedTokens = [], revokedIds = [] }: AccessState,
  { id, makers }: MadeToken,
  importedDigest: string,
): boolean {
  // An imported revocation passes over an expired descendant.
  return endedTokens.findLast((one) => one.id === id)?.expired?.digest === importedDigest &&
    !makers.some((maker) => revokedIds.includes(maker));
}

/** Takes each value from `next`, unless it was changed locally. Sorted by name. */
function merged<Value>(
  [local, previous, next]: readonly ReadonlyMap<string, Value>[],
): (readonly [string, Value])[] {
  return [...new Set([...local.keys(), ...next.keys()])].sort().flatMap((name) => {
    const value = (local.get(name) === previous.get(name) ? next : local).get(name);
    return value === undefined ? [] : [[name, value] as const];
  });
}
