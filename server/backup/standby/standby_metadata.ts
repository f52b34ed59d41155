/**
 * The standby worker's changes to the meta group: it imports the archived configuration, and selects the pending log
 * that a promotion applies. `archive_follower.ts` imports the data.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  type ObjectStore,
  planRoute,
  selectPendingLogs,
  withPendingLog,
} from "../../../storage/mod.ts";
import {
  type Configuration,
  emptyAccess,
  type GateSources,
  inheritedFeatures,
  isConfirmed,
  isInUse,
  knownOlderMember,
  type MadeToken,
  type MetaCommand,
  nothingImported,
  pause,
  replayOf,
  ShardError,
  type StandbyState,
  unlessAborted,
  whyUnavailable,
  withImport,
} from "../../../sharding/backup/mod.ts";
import {
  type ArchivedConfiguration,
  neverArchived,
  readConfiguration,
  tokenReport,
} from "../restore/archived_configuration.ts";
import { wrapStore } from "../abortable_store.ts";

/** Dependencies of {@linkcode StandbyMetadata}. */
export type StandbyMetadataConfig = GateSources & {
  readonly standby: StandbyState;
  readonly store: ObjectStore;
  readonly clock: Clock;
  readonly hasRootToken: boolean;
  /** Returns the version up to which the data has been imported. */
  position(): number;
  /** Called after each poll, with the reason if it has failed. */
  onPoll(failure: string | undefined): void;
  /** Commits a command, and waits until it is applied on this node. @throws {ShardError} */
  commit(command: MetaCommand): Promise<void>;
};

/** The reason why a cluster without a configured token takes no API tokens. */
export const noRootToken = "this cluster has no token from --access-token or " +
  "--access-token-file, so its operators would be locked out";

const pollMs = 2_000;
const responseMsMax = 5_000;
const attemptCountMax = 3;
const retryMs = 500;
/** Keeps a command well below the size limit of a log entry. */
const batchLengthMax = 262_144;

/** Lives as long as one attempt of the worker. */
export class StandbyMetadata {
  readonly #config: StandbyMetadataConfig;
  readonly #store: ObjectStore;

  constructor(config: StandbyMetadataConfig) {
    this.#config = config;
    this.#store = wrapStore(config.store, (call) => this.#request(call));
  }

  /** Keeps the configuration of a standby current, until the signal is aborted. */
  async poll(signal: AbortSignal): Promise<void> {
    const { clock, onPoll, position, standby } = this.#config;
    const cache = new Map<string, Configuration>();
    while (standby.until === undefined && !signal.aborted) {
      try {
        if (position() > 0 && this.#isUpgraded) {
          const archived = await unlessAborted(signal, () => this.#read(position(), cache));
          await this.#import(archived);
          if (whyUnavailable(this.#config, "tokenNaming") === undefined) {
            await this.#inheritNamingKey(archived);
          }
        }
        onPoll(undefined);
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof ArchiveError) && !(error instanceof ShardError)) throw error;
        onPoll(`the configuration is not current: ${error.message}`);
      }
      await pause(position() > 0 ? pollMs : retryMs, { clock, signal });
    }
  }

  /**
   * Selects the pending log that continues the data of a promoted standby towards `to`.
   *
   * @returns False if there is none. @throws {ArchiveError} @throws {ShardError}
   */
  async selectPendingLog(
    { position, to }: { readonly position: number; readonly to: number },
  ): Promise<boolean> {
    const { standby: { past, pendingLog, until }, commit } = this.#config;
    if (pendingLog !== undefined || until !== undefined) return false;
    const { selected } = await selectPendingLogs(this.#store, { timeline: past });
    // After the base, this standby may have applied the writes of another cluster.
    const log = selected.find(({ base }) => position <= base && base < to);
    // An absent member does not prevent this: that would lose writes. If it is older, it needs an upgrade to return.
    const older = whyUnavailable(this.#config, "configurationImport");
    if (log === undefined || older !== undefined) return false;
    // It is of no use behind a gap.
    const store = withPendingLog(this.#store, log);
    const { reached } = await planRoute({ store, folder: `${past}/`, from: position, to });
    if (reached <= log.base) return false;
    await commit({ kind: "import", pendingLog: log.name });
    return true;
  }

  /**
   * Imports the configuration for the last time.
   *
   * @returns The things that were not restored; undefined if a member is too old for an import.
   * @throws {ArchiveError} only in a restore: a promotion does not need the archive. @throws {ShardError}
   */
  async finish(position: number): Promise<readonly string[] | undefined> {
    const { machine, standby } = this.#config;
    if (whyUnavailable(this.#config, "configurationImport") !== undefined) {
      return undefined;
    }
    let archived: ArchivedConfiguration;
    try {
      archived = await this.#read(position);
    } catch (error) {
      if (!(error instanceof ArchiveError) || standby.until !== undefined) throw error;
      const stale = "recent changes of quotas, cluster settings and API tokens, " +
        `including revocations: ${error.message}`;
      return [stale, neverArchived];
    }
    const isUpgraded = this.#isUpgraded;
    await (isUpgraded ? this.#import(archived) : this.#importCompatibly(archived));
    const { access, settings } = machine.state;
    const digests = new Set(access?.tokens.map(({ digest }) => digest));
    const sizes = new Map(access?.quotas.map(({ prefix, sizeBytesMax }) => [prefix, sizeBytesMax]));
    const values = new Map(Object.entries(settings));
    const local = "overridden on this cluster";
    const refused = isUpgraded
      ? local
      : `${local}, or its issuer is gone and a member that may run an older version was down`;
    return [
      ...await this.#inheritFeatures(archived),
      ...await this.#inheritNamingKey(archived),
      ...tokenReport(archived.tokens.filter(({ digest }) => !digests.has(digest)), refused),
      ...archived.quotas.filter(({ prefix, sizeBytesMax }) => sizes.get(prefix) !== sizeBytesMax)
        .map(({ prefix }) => `the quota of ${JSON.stringify(prefix)}: ${local}`),
      ...Object.entries(archived.settings).filter(([name, value]) => values.get(name) !== value)
        .map(([name]) => `the setting ${name}: ${local}`),
      ...archived.notRestored,
    ];
  }

  /** Enables the features that the archived cluster used, also while a member is down. Returns what it cannot enable. */
  async #inheritFeatures({ features }: ArchivedConfiguration): Promise<readonly string[]> {
    const { commit } = this.#config;
    const omitted: string[] = [];
    for (const feature of inheritedFeatures) {
      if (!features?.includes(feature) || isInUse(this.#config, feature)) continue;
      const older = knownOlderMember(this.#config, feature);
      if (older === undefined) await commit({ kind: "feature", feature });
      else omitted.push(`support for ${feature}: ${older} runs an older version`);
    }
    return omitted;
  }

  /** Gives unnamed tokens the IDs that own the archived leases and idempotency records. Returns why it cannot. */
  async #inheritNamingKey({ namingKey: key }: ArchivedConfiguration): Promise<readonly string[]> {
    const { machine, commit } = this.#config;
    if (key === undefined || key === machine.state.namingKey) return [];
    const older = knownOlderMember(this.#config, "tokenNaming");
    if (older !== undefined) return [`the IDs of unnamed tokens: ${older} runs an older version`];
    await commit({ kind: "naming_key", key, isInherited: true });
    return [];
  }

  /** The first import waits for absent members, which may be older. Later ones carry revocations, and do not. */
  get #isUpgraded(): boolean {
    const { state } = this.#config.machine;
    return isInUse(this.#config, "configurationImport") ||
      state.members.every(({ nodeId, isExpected }) =>
        isExpected ||
        isConfirmed(this.#config, nodeId, "configurationImport")
      );
  }

  #read(to: number, cache?: Map<string, Configuration>): Promise<ArchivedConfiguration> {
    const { standby: { past, pendingLog, until, withTokens }, clock, hasRootToken } = this.#config;
    let withoutTokens: string | undefined;
    if (until !== undefined && withTokens !== true) withoutTokens = "--with-tokens was not given";
    else if (!hasRootToken) withoutTokens = noRootToken;
    const target = { store: this.#store, folder: `${past}/`, pendingLog, to };
    return readConfiguration({ ...target, nowMicros: clock.wallMicros(), withoutTokens, cache });
  }

  /** Commits the difference to the previous import, if there is one. */
  async #import(archived: ArchivedConfiguration): Promise<void> {
    const { machine: { state }, commit } = this.#config;
    const standby = replayOf(state);
    if (standby === undefined) return;
    const { imported = nothingImported } = standby;
    // A new timeline may have no snapshot yet.
    const isOutdated = archived.version === 0 || archived.version < imported.version;
    const { version, settings, quotas } = isOutdated ? imported : archived;
    const tokenVersion = archived.tokenVersion || imported.tokenVersion;
    // The listing was stale.
    if (tokenVersion < imported.tokenVersion) return;
    const removedIds = Object.keys(imported.digests).filter(archived.hasEnded);
    const changed = archived.tokens.filter(({ id, digest }) => imported.digests[id] !== digest);
    const isSame = removedIds.length + changed.length === 0 &&
      JSON.stringify([settings, quotas]) === JSON.stringify([imported.settings, imported.quotas]);
    for (const tokens of isSame ? [] : batchesOf(changed)) {
      const configuration = { version, tokenVersion, settings, quotas, tokens, removedIds };
      await commit({ kind: "import", configuration });
    }
  }

  /** Makes the first and only import with commands of peer protocol 13, which an absent older member can apply. */
  async #importCompatibly(archived: ArchivedConfiguration): Promise<void> {
    const { machine: { state }, commit } = this.#config;
    const { settings, access = emptyAccess } = state;
    if (replayOf(state) === undefined) return;
    const merged = withImport({ settings, access, imported: nothingImported }, {
      ...archived,
      removedIds: [],
    });
    const values = new Map(Object.entries(settings));
    const changed = Object.entries(merged.settings).filter(([name, value]) =>
      values.get(name) !== value
    );
    if (changed.length > 0) await commit({ kind: "set", settings: Object.fromEntries(changed) });
    for (const quota of merged.access.quotas) {
      if (access.quotas.some(({ prefix }) => prefix === quota.prefix)) continue;
      await commit({ kind: "access", change: { step: "quota", ...quota } });
    }
    // A token is accepted only after its issuer.
    const tokens = merged.access.tokens.filter((token) => !access.tokens.includes(token))
      .sort((left, right) => left.makers.length - right.makers.length);
    for (const token of tokens) await commit({ kind: "access", change: { step: "create", token } });
  }

  /** Calls the store with a timeout and a few retries. @throws {ArchiveError} */
  async #request<Result>(call: () => Promise<Result>): Promise<Result> {
    const { clock } = this.#config;
    for (let count = 1;; count++) {
      const late = new AbortController();
      const timer = clock.setTimer(responseMsMax, () => {
        late.abort(new ArchiveError("store_unavailable", "The archive does not respond"));
      });
      try {
        return await unlessAborted(late.signal, call);
      } catch (error) {
        const isTransient = error instanceof ArchiveError && error.code === "store_unavailable";
        if (!isTransient || late.signal.aborted || count === attemptCountMax) throw error;
      } finally {
        timer.cancel();
      }
      await clock.sleep(retryMs);
    }
  }
}

/** Splits tokens into at least one batch. */
function batchesOf(tokens: readonly MadeToken[]): MadeToken[][] {
  const batches: MadeToken[][] = [[]];
  let length = 0;
  for (const token of tokens) {
    if (length > batchLengthMax) {
      batches.push([]);
      length = 0;
    }
    batches[batches.length - 1].push(token);
    length += JSON.stringify(token).length;
  }
  return batches;
}
