/**
 * The backup policy of one archive, on its archiver.
 *
 * The policy is stored in the archive's replicated state, which only the current archiver can change. The archiver
 * commits it before acting on it, so a node that has been replaced cannot expire backups by an outdated window.
 *
 * @module
 */
import { Semaphore } from "../../../storage/env/mod.ts";
import type { ObjectStore } from "../../../storage/mod.ts";
import {
  type BackupPolicy,
  type PolicyField,
  type PolicyHandover,
  sourceTimeline,
  type StoredPolicy,
} from "../../../sharding/backup/mod.ts";
import { predatesPolicies } from "../../legacy/backup/archiving.ts";
import { eventOf } from "../archive_event.ts";
import { encryptionQuery } from "../bucket_encryption.ts";
import type { ArchiveClaim } from "./archive_claim.ts";
import type { ArchiveTarget, ArchivingNode } from "./archive_context.ts";
import { withSafestFlags } from "./safest_flags.ts";
import type { BackupSchedule, NextTime } from "./schedule.ts";
import {
  keepsLess,
  type NodePolicy,
  type PolicyChange,
  policyFieldNames,
  policyFields,
  type PolicySource,
  policyValueText,
  resolvePolicy,
  sourceOf,
  withChange,
} from "../policy/backup_policy.ts";
import {
  initialPolicy,
  missingArchives,
  readInheritedPolicy,
  storedHandover,
  withArchivedRetention,
} from "../policy/inheritance.ts";

/** A policy as operators see it. */
export interface PolicyView {
  readonly values: BackupPolicy;
  readonly sources: Readonly<Record<PolicyField, PolicySource>>;
}

const noChange: PolicyChange = { set: {}, reset: [] };

/** The policy during one archiver's claim. No other method may be called until `load` has succeeded. */
export class ArchivePolicy {
  readonly #node: ArchivingNode;
  readonly #archive: ArchiveTarget;
  readonly #claim: ArchiveClaim;
  #policy: StoredPolicy = initialPolicy;
  #isLoaded = false;
  /** Serializes commits, so that none undoes another. */
  readonly #commits = new Semaphore(1);

  constructor(node: ArchivingNode, archive: ArchiveTarget, claim: ArchiveClaim) {
    this.#node = node;
    this.#archive = archive;
    this.#claim = claim;
  }

  get isLoaded(): boolean {
    return this.#isLoaded;
  }

  /** The policy in the form that the job scheduler uses. */
  get schedule(): BackupSchedule {
    const { nextTime, bytesPerSecond = 0 } = this.#archive;
    const { full, differential, incremental, drill, ...kept } = this.#policy.inEffect;
    const timesOf = (cron: string): NextTime => (afterMs) =>
      cron === "never" ? undefined : nextTime?.(cron, afterMs);
    return {
      ...kept,
      full: timesOf(full),
      differential: timesOf(differential),
      incremental: timesOf(incremental),
      drill: timesOf(drill),
      bytesPerSecond,
    };
  }

  /** What this archive's configuration snapshots tell a successor. */
  get handover(): PolicyHandover {
    const { machine: { state }, settings: { historyLimits } } = this.#node;
    const own = this.#claim.state;
    const others = state.archives.filter(({ target }) => target !== own.target)
      .sort((left, right) => left.target < right.target ? -1 : 1);
    const missingUrls = missingArchives(state, state.archives);
    const archives = [
      ...[own, ...others].map(({ target, past }) => ({
        target,
        timeline: past,
        isWritten: true as const,
      })),
      ...storedHandover(state)?.archives.filter(({ target }) => missingUrls.includes(target))
        .map(({ target, timeline }) => ({ target, timeline })) ?? [],
    ];
    const encryption = encryptionQuery(this.#archive.url ?? "");
    const policy = this.#policy;
    return {
      policy,
      archives,
      historyLimits,
      ...encryption && { encryption },
      answersProbes: true,
    };
  }

  /** Applies this node's flags to the stored or inherited policy. @throws {ArchiveError} @throws {ShardError} */
  async load(store: ObjectStore): Promise<void> {
    const { machine, logger } = this.#node;
    const { policy, past, knownPast, began } = this.#claim.state;
    const isUpgraded = predatesPolicies(this.#claim.state, sourceTimeline(machine.state));
    this.#policy = policy ??
      (isUpgraded ? initialPolicy : await readInheritedPolicy(store, machine.state));
    // The lost commits may include a change of the policy.
    if (began.reason === "commits_lost" && knownPast !== undefined && knownPast !== past) {
      this.#policy = await withArchivedRetention(this.#policy, { store, timeline: knownPast });
    }
    if (JSON.stringify(this.#resolve(noChange)) !== JSON.stringify(policy)) await this.confirm();
    this.#isLoaded = true;

    const { values, sources } = this.view();
    for (const field of policyFields) {
      const flag = this.#archive.flags[field] ?? values[field];
      if (sources[field] !== "command" || flag === values[field]) continue;
      logger.log("warn", "setting_ignored", {
        setting: `backup-${policyFieldNames[field]}`,
        reason: `ankylo backup policy has set it to ${policyValueText(values, field)}`,
      });
    }
  }

  /** Returns the policy in effect, or the one that a change would lead to. */
  view(change: PolicyChange = noChange): PolicyView {
    const policy = { ...this.#nodePolicy(change), ...this.#resolve(change) };
    const sources = policyFields.map((field) => [field, sourceOf(field, policy)]);
    return { values: policy.inEffect, sources: Object.fromEntries(sources) };
  }

  /** Commits the policy again, which proves that no other archiver has changed it. @throws {ShardError} */
  confirm(): Promise<void> {
    return this.change(noChange);
  }

  /** Commits a change. @throws {ShardError} */
  change(change: PolicyChange): Promise<void> {
    return this.#commits.run(() => this.#commit(this.#resolve(change)));
  }

  #resolve(change: PolicyChange): StoredPolicy {
    return resolvePolicy(withChange(this.#policy, change), this.#nodePolicy(change));
  }

  #nodePolicy(change: PolicyChange): NodePolicy {
    const inherited = withChange(this.#policy, change);
    return withSafestFlags(this.#archive, { inherited, settings: this.#node.settings });
  }

  async #commit(policy: StoredPolicy): Promise<void> {
    // A flag can also shorten an inherited policy, which this cluster has not stored yet.
    const isShorter = this.#policy !== initialPolicy &&
      keepsLess(policy.inEffect, this.#policy.inEffect);
    const { target, policy: previous = isShorter ? this.#policy : policy } = this.#claim.state;
    const changes = policyFields
      .filter((field) => policy.inEffect[field] !== previous.inEffect[field])
      .map((field) => `${policyFieldNames[field]}=${policyValueText(policy.inEffect, field)}`);
    const reason = `backup policy of ${target}: ${changes.join(", ")}` +
      (isShorter ? "; it keeps less than before, so older backups expire" : "");
    const event = eventOf("settings", reason);
    await this.#claim.commit({ policy }, changes.length > 0 ? event : undefined);
    if (isShorter) this.#node.logger.log("warn", "backup_policy_shortened", { target, reason });
    this.#policy = policy;
  }
}
