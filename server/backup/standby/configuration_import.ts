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
  type Configuration,
  emptyAccess,
  inheritedFeatures,
  isConfirmed,
  type MetaCommand,
  nothingImported,
  withImport,
} from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { archivedSettings } from "../policy/inheritance.ts";
import {
  type ArchivedConfiguration,
  neverArchived,
  readConfiguration,
  tokenReport,
} from "../restore/archived_configuration.ts";
import type { ReplayContext } from "./replay_context.ts";
import type { StandbyNode } from "./standby_node.ts";

/** The reason why a cluster without a configured token takes no API tokens. */
export const noRootToken = "this cluster has no token from --access-token or " +
  "--access-token-file, so its operators would be locked out";

/** What is not restored if a member is too old for an import. */
export const notImported: readonly string[] = [
  "quotas, cluster settings and API tokens: a member ran an older version",
  neverArchived,
];

/** The final import has no later chance, so it retries briefly. */
const finalRetryMs = 500;
const finalRetryMsMax = 1_000;
/** Keeps a command well below the size limit of a log entry. */
const batchLengthMax = 262_144;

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
    if (!this.#canAllImport) return "unchanged";
    const archived = await this.#read(position, this.#cache);
    await this.#import(archived);
    if (this.#node.features.isAvailable("tokenNaming")) await this.#inheritNamingKey(archived);
    if (archived.tokenVersion === this.#newestSnapshotVersion) return "unchanged";
    this.#newestSnapshotVersion = archived.tokenVersion;
    return "changed";
  }

  /** Makes the final import. Returns what was not restored; undefined if a member is too old for an import. */
  async finish(position: number): Promise<readonly string[] | undefined> {
    const { clock, source } = this.#context;
    if (!this.#node.features.isAvailable("configurationImport")) return undefined;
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
    const canAllImport = this.#canAllImport;
    await (canAllImport ? this.#import(archived) : this.#importWithOlderCommands(archived));
    const { access, settings } = this.#node.config.machine.state;
    const digests = new Set(access?.tokens.map(({ digest }) => digest));
    const sizes = new Map(access?.quotas.map(({ prefix, sizeBytesMax }) => [prefix, sizeBytesMax]));
    const values = new Map(Object.entries(settings));
    const local = "overridden on this cluster";
    const refused = canAllImport
      ? local
      : `${local}, or its issuer is gone and a member that may run an older version was down`;
    return [
      ...await this.#inheritFeatures(archived),
      ...await this.#inheritNamingKey(archived),
      ...tokenReport(archived.tokens.filter(({ digest }) => !digests.has(digest)), refused),
      ...archived.quotas.filter(({ prefix, sizeBytesMax }) => sizes.get(prefix) !== sizeBytesMax)
        .map(({ prefix }) => `the quota of ${JSON.stringify(prefix)}: ${local}`),
      ...Object.entries(archivedSettings(archived.settings)).filter(([name, value]) =>
        values.get(name) !== value
      )
        .map(([name]) => `the setting ${name}: ${local}`),
      ...archived.notRestored,
    ];
  }

  /** Enables the features that the archived cluster used, also while a member is down. Returns what it cannot enable. */
  async #inheritFeatures({ features }: ArchivedConfiguration): Promise<readonly string[]> {
    const omitted: string[] = [];
    for (const feature of inheritedFeatures) {
      if (!features?.includes(feature) || this.#node.features.isInUse(feature)) continue;
      const older = this.#node.features.olderMember(feature);
      if (older === undefined) await this.#commit({ kind: "feature", feature });
      else omitted.push(`support for ${feature}: ${older} runs an older version`);
    }
    return omitted;
  }

  /** Gives unnamed tokens the IDs that own the archived leases and idempotency records. Returns why it cannot. */
  async #inheritNamingKey({ namingKey: key }: ArchivedConfiguration): Promise<readonly string[]> {
    if (key === undefined || key === this.#node.config.machine.state.namingKey) return [];
    const older = this.#node.features.olderMember("tokenNaming");
    if (older !== undefined) return [`the IDs of unnamed tokens: ${older} runs an older version`];
    await this.#commit({ kind: "naming_key", key, isInherited: true });
    return [];
  }

  /** The first `import` command waits for absent members, which may be older. Later ones carry revocations, and do not. */
  get #canAllImport(): boolean {
    const { config, features } = this.#node;
    return features.isInUse("configurationImport") ||
      config.machine.state.members.every(({ nodeId, isExpected }) =>
        isExpected || isConfirmed(config, nodeId, "configurationImport")
      );
  }

  #read(to: number, cache?: Map<string, Configuration>): Promise<ArchivedConfiguration> {
    const { source: { past, pendingLog, until, withTokens }, archive, clock } = this.#context;
    let withoutTokens: string | undefined;
    if (until !== undefined && withTokens !== true) withoutTokens = "--with-tokens was not given";
    else if (!this.#node.config.hasRootToken) withoutTokens = noRootToken;
    const target = { store: withCallTimeout(archive, clock), folder: `${past}/`, pendingLog, to };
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
    const isSame = removedIds.length + changed.length === 0 &&
      JSON.stringify([settings, quotas]) === JSON.stringify([imported.settings, imported.quotas]);
    if (isSame) return;
    const batches = batchesOf(changed, batchLengthMax + 1, (token) => JSON.stringify(token).length);
    for (const tokens of changed.length === 0 ? [[]] : batches) {
      const configuration = { version, tokenVersion, settings, quotas, tokens, removedIds };
      await this.#commit({ kind: "import", configuration });
    }
  }

  /** Makes the first and only import with commands of peer protocol 13, which an absent older member can apply. */
  async #importWithOlderCommands(archived: ArchivedConfiguration): Promise<void> {
    const { settings, access = emptyAccess } = this.#node.config.machine.state;
    if (this.#node.replay === undefined) return;
    const merged = withImport({ settings, access, imported: nothingImported }, {
      ...archived,
      removedIds: [],
    });
    const values = new Map(Object.entries(settings));
    const changed = Object.entries(merged.settings).filter(([name, value]) =>
      values.get(name) !== value
    );
    if (changed.length > 0) {
      await this.#commit({ kind: "set", settings: Object.fromEntries(changed) });
    }
    for (const quota of merged.access.quotas) {
      if (access.quotas.some(({ prefix }) => prefix === quota.prefix)) continue;
      await this.#commit({ kind: "access", change: { step: "quota", ...quota } });
    }
    // A token is accepted only after its issuer.
    const tokens = merged.access.tokens.filter((token) => !access.tokens.includes(token))
      .sort((left, right) => left.makers.length - right.makers.length);
    for (const token of tokens) {
      await this.#commit({ kind: "access", change: { step: "create", token } });
    }
  }

  #commit(command: MetaCommand): Promise<void> {
    return this.#node.commit(command, this.#context.signal);
  }
}
