/**
 * Copies the archived cluster's settings, quotas and API tokens into the meta group: continuously on a standby, and
 * once more at the end of a promotion or a restore.
 *
 * Settings and quotas are those of the replay position. Revoked tokens and the backup policy are taken from the end of
 * the archive, even on a delayed standby. The meta group remembers the last import, so that it can tell an operator's
 * local changes from imported values, and keep them.
 *
 * @module
 */
import { batchesOf } from "../../../storage/env/mod.ts";
import { ArchiveError } from "../../../storage/mod.ts";
import {
  changesBetween,
  clusterVersion,
  type Configuration,
  type ConfigurationImport as ImportCommand,
  emptyAccess,
  isSameQuota,
  type MadeToken,
  mergedRetirements,
  type MetaCommand,
  nothingImported,
  type RetiredToken,
  type TokenLimit,
} from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { archivedSettings } from "../policy/inheritance.ts";
import {
  type ArchivedConfiguration,
  neverArchived,
  readConfiguration,
  tokenReport,
} from "../restore/archived_configuration.ts";
import { readRetirements } from "../restore/archived_retirements.ts";
import type { ReplayContext } from "./replay_context.ts";
import type { StandbyNode } from "./standby_node.ts";

/** The reason why a cluster without a configured token takes no API tokens. */
export const noRootToken = "this cluster has no token from --access-token or " +
  "--access-token-file, so its operators would be locked out";

/** The final import has no later chance, so it retries briefly. */
const finalRetryMs = 500;
const finalRetryMsMax = 1_000;
/** Keeps a command well below the size limit of a log entry. */
const batchLengthMax = 262_144;
const quotaBatchLengthMax = 8_192;

/** Returns the command that adds an archive's retirements of root tokens, if the cluster lacks any and can store them. */
export function retirementImport(
  { config }: StandbyNode,
  tokens: readonly RetiredToken[] = [],
): MetaCommand | undefined {
  const { retiredTokens: known } = config.machine.state;
  if (clusterVersion(config) < 20 || mergedRetirements(known, tokens) === known) return undefined;
  return { kind: "retired_tokens", tokens };
}

/** The imports of one attempt. The methods throw `ArchiveError` and `ShardError`. */
export class ConfigurationImport {
  readonly #context: ReplayContext;
  readonly #node: StandbyNode;
  /** The snapshots that were already downloaded, by name. */
  readonly #cache = new Map<string, Configuration>();
  #newestSnapshotVersion = 0;

  constructor(context: ReplayContext) {
    this.#context = context;
    this.#node = context.node;
  }

  /** Imports the configuration of a standby. Returns `changed` if the archive has a new snapshot. */
  async update(position: number): Promise<"changed" | "unchanged"> {
    const archived = await this.#read(position, this.#cache);
    await this.#inheritRetirements(archived);
    await this.#import(archived);
    await this.#inheritNamingKey(archived);
    if (archived.tokenVersion === this.#newestSnapshotVersion) return "unchanged";
    this.#newestSnapshotVersion = archived.tokenVersion;
    return "changed";
  }

  /** Imports only the retired root tokens, for a standby that has no data yet. */
  async updateRetirements(): Promise<undefined> {
    const { archive, clock } = this.#context;
    const retiredTokens = await readRetirements(withCallTimeout(archive, clock));
    await this.#inheritRetirements({ retiredTokens });
  }

  /** Makes the final import. Returns what was not restored. */
  async finish(position: number): Promise<readonly string[]> {
    const { clock, source } = this.#context;
    for (const endMs = clock.monotonicMs() + finalRetryMsMax;; await clock.sleep(finalRetryMs)) {
      try {
        return await this.#importAndReport(await this.#read(position));
      } catch (error) {
        // A restore waits for the archive, but a promotion must work without it.
        if (!(error instanceof ArchiveError) || source.until !== undefined) throw error;
        if (error.code === "store_unavailable" && clock.monotonicMs() < endMs) continue;
        const stale = "recent changes of quotas, cluster settings and API tokens";
        return [`${stale}, including revocations: ${error.message}`, neverArchived];
      }
    }
  }

  /** Imports a configuration, and returns the items in which the cluster still differs from it. */
  async #importAndReport(archived: ArchivedConfiguration): Promise<readonly string[]> {
    await this.#inheritRetirements(archived);
    await this.#import(archived);
    await this.#inheritNamingKey(archived);
    const { access, settings } = this.#node.config.machine.state;
    const digests = new Set(access?.tokens.all.map(({ digest }) => digest));
    const values = new Map(Object.entries(settings));
    const local = "overridden on this cluster";
    return [
      ...tokenReport(archived.tokens.filter(({ digest }) => !digests.has(digest)), local),
      ...changesBetween(access?.quotas ?? [], archived.quotas, isSameQuota).set
        .map(({ prefix }) => `the quota of ${JSON.stringify(prefix)}: ${local}`),
      ...Object.entries(archivedSettings(archived.settings)).filter(([name, value]) =>
        values.get(name) !== value
      )
        .map(([name]) => `the setting ${name}: ${local}`),
      ...archived.notRestored,
    ];
  }

  async #inheritRetirements(
    { retiredTokens }: Pick<Configuration, "retiredTokens">,
  ): Promise<void> {
    const command = retirementImport(this.#node, retiredTokens);
    if (command !== undefined) await this.#commit(command);
  }

  /** Gives unnamed tokens the IDs that own the archived leases and idempotency records. */
  async #inheritNamingKey({ namingKey: key }: ArchivedConfiguration): Promise<void> {
    if (key === undefined || key === this.#node.config.machine.state.namingKey) return;
    await this.#commit({ kind: "naming_key", key, isInherited: true });
  }

  #read(to: number, cache?: Map<string, Configuration>): Promise<ArchivedConfiguration> {
    const { source: { past, pendingLog, until, withTokens }, archive, earlier, clock } =
      this.#context;
    let withoutTokens: string | undefined;
    if (until !== undefined && withTokens !== true) withoutTokens = "--with-tokens was not given";
    else if (!this.#node.config.hasRootToken) withoutTokens = noRootToken;
    const store = withCallTimeout(earlier?.store ?? archive, clock);
    const revocationStore = earlier?.revocationStore &&
      withCallTimeout(earlier.revocationStore, clock);
    const target = { store, revocationStore, folder: `${past}/`, pendingLog, to };
    return readConfiguration({ ...target, nowMicros: clock.wallMicros(), withoutTokens, cache });
  }

  /** Commits the difference to the previous import, if there is one. */
  async #import(archived: ArchivedConfiguration): Promise<void> {
    const standby = this.#node.replay;
    if (standby === undefined) return;
    const { imported = nothingImported } = standby;
    // A new timeline may have no snapshot yet. The previous values then stay, except for the backup policy.
    const isOutdated = archived.version === 0 || archived.version < imported.version;
    const { version, settings: base, quotas } = isOutdated ? imported : archived;
    const { policyHandover } = archived.settings;
    const settings = policyHandover === undefined ? base : { ...base, policyHandover };
    const tokenVersion = archived.tokenVersion || imported.tokenVersion;
    // A stale listing must not undo the rotation of a token.
    if (tokenVersion < imported.tokenVersion) return;
    const removedIds = Object.keys(imported.digests).filter(archived.hasEnded);
    const changed = archived.tokens.filter(({ id, digest }) => imported.digests[id] !== digest);
    const limits = this.#newerLimits(archived);
    const [firstQuotas, ...laterQuotas] = this.#quotaBatches(imported.quotas, quotas);
    const isSame = removedIds.length + changed.length + (limits?.length ?? 0) === 0 &&
      firstQuotas === undefined && JSON.stringify(settings) === JSON.stringify(imported.settings);
    if (isSame) return;
    const unchanged = clusterVersion(this.#node.config) < 20
      ? { quotas: imported.quotas }
      : { quotas: [], quotaChanges: { set: [], removed: [] } };
    // Removals come first, because a new token may have the name of a removed one.
    const parts: { removedId?: string; token?: MadeToken; limit?: TokenLimit }[] = [
      ...removedIds.map((removedId) => ({ removedId })),
      ...changed.map((token) => ({ token })),
      ...(limits ?? []).map((limit) => ({ limit })),
    ];
    const batches = batchesOf(parts, batchLengthMax + 1, (part) => JSON.stringify(part).length);
    for (const batch of parts.length === 0 ? [[]] : batches) {
      const configuration = {
        ...{ version, tokenVersion, settings, ...firstQuotas ?? unchanged },
        tokens: batch.flatMap(({ token }) => token ?? []),
        removedIds: batch.flatMap(({ removedId }) => removedId ?? []),
        limits: limits && batch.flatMap(({ limit }) => limit ?? []),
      };
      await this.#commit({ kind: "import", configuration });
    }
    for (const batch of laterQuotas) {
      const configuration = {
        version,
        tokenVersion,
        settings,
        tokens: [],
        removedIds: [],
        ...batch,
      };
      await this.#commit({ kind: "import", configuration });
    }
  }

  /** Returns the fields of the commands that turn one list of quotas into another. Each may be repeated. */
  #quotaBatches(
    before: Configuration["quotas"],
    after: Configuration["quotas"],
  ): Pick<ImportCommand, "quotas" | "quotaChanges">[] {
    if (clusterVersion(this.#node.config) < 20) {
      // Members of release 0.6.0 know no patterns. The first import after the upgrade marks them.
      const quotas = after.map(({ prefix, sizeBytesMax }) => ({ prefix, sizeBytesMax }));
      return JSON.stringify(quotas) === JSON.stringify(before) ? [] : [{ quotas }];
    }
    const { set, removed } = changesBetween(before, after, isSameQuota);
    const lengthOf = (item: unknown): number => JSON.stringify(item).length;
    return [
      ...[...batchesOf(removed, quotaBatchLengthMax, lengthOf)].map((removed) => ({
        set: [],
        removed,
      })),
      ...[...batchesOf(set, quotaBatchLengthMax, lengthOf)].map((set) => ({ set, removed: [] })),
    ].map((quotaChanges) => ({ quotas: [], quotaChanges }));
  }

  /** Returns the rate limits that were changed later than this cluster's; undefined if it cannot import any yet. */
  #newerLimits({ tokens }: ArchivedConfiguration): TokenLimit[] | undefined {
    const { config } = this.#node;
    if (clusterVersion(config) < 20) return undefined;
    const { tokens: own } = config.machine.state.access ?? emptyAccess;
    return tokens.filter(({ id, limitedAtMicros }) => {
      const known = limitedAtMicros === undefined ? undefined : own.get(id);
      return known !== undefined && (limitedAtMicros ?? 0) > (known.limitedAtMicros ?? 0);
    })
      .map(({ id, requestsPerSecond, limitedAtMicros }) => ({
        id,
        requestsPerSecond,
        limitedAtMicros,
      }));
  }

  #commit(command: MetaCommand): Promise<void> {
    return this.#node.commit(command, this.#context.signal);
  }
}
