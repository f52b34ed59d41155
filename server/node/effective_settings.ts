/**
 * Decides the value of each stored setting on this node.
 *
 *  1. The value in the meta state, if there is one.
 *  2. For a setting that discards data: the largest value of the members that hold data.
 *  3. The node's own value.
 *
 * Data is discarded only by a value that is known to be the effective one. Two things can be unknown: the value of a
 * member that has not reported it (`isKnown`), and a change that this node has not applied yet (`unconfirmedMs`).
 *
 * @module
 */
import type { NodeId } from "../../consensus/mod.ts";
import { replayOf } from "../../sharding/cluster/state/cluster_role.ts";
import type { ClusterSettings, MemberRole } from "../../sharding/cluster/state/member.ts";
import {
  type OwnSettings,
  type OwnValue,
  reportingMembers,
} from "../../sharding/cluster/state/member_settings.ts";
import { emptyMetaState, type MetaState } from "../../sharding/cluster/state/meta_state.ts";
import type { StoredSettings } from "../../sharding/cluster/state/stored_settings.ts";
import { treeOptions, type VacuumOptions } from "../../storage/mod.ts";
import type { NodeOptions } from "./options.ts";

/** The name of a setting that the cluster can store. */
export type StoredSettingName = keyof StoredSettings;

/** The own value of a member. */
export interface MemberValue {
  readonly name: string;
  readonly nodeId: NodeId;
  /** False while the member has not reported its settings. */
  readonly isReported: boolean;
  readonly value: OwnValue | undefined;
}

/** A value, and where it comes from. */
export interface EffectiveSetting {
  readonly value: number | boolean | undefined;
  readonly source: "cluster" | "members" | "node";
  /** False while the value may still turn out to be larger. */
  readonly isKnown: boolean;
}

/** The inputs of {@linkcode EffectiveSettings}. */
export interface EffectiveSettingsConfig {
  /** The name of this member; in an additional data thread, that of the first one. */
  readonly nodeName: string;
  /** The options that follow from the node's own values. */
  readonly options: NodeOptions;
  readonly own: OwnSettings;
  /** The settings that take the members' largest value. */
  readonly safestNames: readonly string[];
}

/** The node options that stored settings change. */
export type LiveOptions =
  & Pick<
    NodeOptions,
    "retentionMs" | "historySizeBytesMax" | "upkeepMs" | "watchLagMsMax" | "valueSizeBytesMax"
  >
  & VacuumOptions
  & {
    /** Undefined if the node's own value applies. */
    readonly archiveEveryMs: number | undefined;
    /** False while `retentionMs` or `historySizeBytesMax` may still turn out to be larger. */
    readonly isHistoryLimitKnown: boolean;
  };

/** After this long without a confirmation, a limit no longer justifies discarding a backlog or etcd's history. */
const unconfirmedMsMax = 30_000;

/** The effective settings of one data thread. `SettingsFollower` keeps them current. */
export class EffectiveSettings {
  /** Replaced at each change. Read it at each use. */
  options: LiveOptions;
  /** Returns how long ago this node last knew that it had applied every change; `Infinity` before the first time. */
  unconfirmedMs: () => number;
  readonly #config: EffectiveSettingsConfig;
  readonly #observers = new Set<() => void>();
  #state: MetaState = emptyMetaState;
  #answers: ReadonlyMap<NodeId, OwnSettings> = new Map();

  constructor(config: EffectiveSettingsConfig) {
    this.#config = config;
    this.options = this.#liveOptions();
    const unconfirmedMs = this.needsConfirmation ? Infinity : 0;
    this.unconfirmedMs = () => unconfirmedMs;
  }

  /** The node's own values, as it reports them. */
  get own(): OwnSettings {
    return this.#config.own;
  }

  /** Its own values of the settings that take the members' safest one. */
  get ownSafest(): OwnSettings {
    const { own, safestNames } = this.#config;
    return Object.fromEntries(Object.entries(own).filter(([name]) => safestNames.includes(name)));
  }

  /** True if any setting takes the members' safest value. */
  get needsConfirmation(): boolean {
    return this.#config.safestNames.length > 0;
  }

  /** False if this node may have been missing a change for some time. */
  get isConfirmed(): boolean {
    return this.unconfirmedMs() < unconfirmedMsMax;
  }

  /** The settings in the meta state, as far as this node has applied it. */
  get stored(): ClusterSettings {
    return this.#state.settings;
  }

  /** What a successor must keep, so that it discards no history sooner than this cluster. */
  get historyLimits(): Readonly<Record<string, number>> {
    const { retentionMs, historySizeBytesMax } = this.options;
    return { "--retention": retentionMs, "--etcd-history-max": historySizeBytesMax };
  }

  /** Takes a new meta state, and the settings of members that had to be asked for them. */
  update(state: MetaState, answers: ReadonlyMap<NodeId, OwnSettings>): void {
    const inputs = (one: MetaState): unknown[] => [
      one.settings,
      one.members,
      one.memberSettings,
      awaitsImport(one),
    ];
    const before = inputs(this.#state);
    const isSame = answers === this.#answers &&
      inputs(state).every((one, at) => one === before[at]);
    this.#state = state;
    this.#answers = answers;
    if (isSame) return;
    this.options = this.#liveOptions();
    for (const changed of this.#observers) changed();
  }

  /** Calls `changed` now, and whenever a value may have changed, until the returned function is called. */
  observe(changed: () => void): () => void {
    this.#observers.add(changed);
    changed();
    return () => this.#observers.delete(changed);
  }

  /** Calls `changed` whenever one of some options has changed, until the returned function is called. */
  onChange(names: readonly (keyof LiveOptions)[], changed: () => void): () => void {
    let last = this.options;
    return this.observe(() => {
      const isChanged = names.some((name) => last[name] !== this.options[name]);
      last = this.options;
      if (isChanged) changed();
    });
  }

  /** Returns the effective value of a setting. @param stored Replaces the stored values, for a preview. */
  effective(name: StoredSettingName, stored: StoredSettings = this.stored): EffectiveSetting {
    const isSafest = this.#config.safestNames.includes(name);
    const isCurrent = !isSafest || (this.#state.clusterId !== "" && !awaitsImport(this.#state));
    if (stored[name] !== undefined) {
      return { value: stored[name], source: "cluster", isKnown: true };
    }
    const own = this.#config.own[name] as EffectiveSetting["value"];
    if (!isSafest) return { value: own, source: "node", isKnown: true };
    const members = this.memberValues(name);
    const values = members.flatMap(({ value }) => typeof value === "number" ? [value] : []);
    const isKnown = isCurrent && members.every(({ isReported }) => isReported);
    return { value: values.length > 0 ? Math.max(...values) : own, source: "members", isKnown };
  }

  /** Returns the own values of the members with some roles. For this node, the current one replaces its last report. */
  memberValues(
    setting: string,
    roles: readonly MemberRole[] = ["data", "learner"],
  ): readonly MemberValue[] {
    const { nodeName, own } = this.#config;
    return reportingMembers(this.#state)
      .filter(({ role }) => roles.includes(role))
      .map(({ name, nodeId }) => {
        const report = name === nodeName
          ? own
          : this.#state.memberSettings?.[nodeId] ?? this.#answers.get(nodeId);
        return { name, nodeId, isReported: report !== undefined, value: report?.[setting] };
      });
  }

  /** Returns the values among which a setting takes the safest, with undefined for a member that has reported none. */
  candidates(name: string): readonly (OwnValue | undefined)[] {
    const isSafest = this.#config.safestNames.includes(name);
    return isSafest ? this.memberValues(name).map(({ value }) => value) : [];
  }

  /** Returns the value that the cluster gives a setting, or undefined if the node's own applies. */
  override<Name extends StoredSettingName>(name: Name): StoredSettings[Name] {
    const { value, source } = this.effective(name);
    return (source === "node" ? undefined : value) as StoredSettings[Name];
  }

  /** Returns the limit beyond which a backlog may be discarded: `Infinity` while the effective one is unknown. */
  backlogLimit(name: "archiveBacklog" | "linkLogMax" | "linkRetention", own: number): number {
    const isKnown = this.effective(name).isKnown && this.isConfirmed;
    return isKnown ? this.override(name) ?? own : Infinity;
  }

  #liveOptions(): LiveOptions {
    const { options: own } = this.#config;
    const perThread = (name: "etcdHistoryMax" | "vacuumIoMax"): number | undefined => {
      const total = this.override(name);
      return total && Math.ceil(total / own.dataThreadCount);
    };
    const tree = treeOptions(own.tree);
    const percent = this.override("vacuumDeadRatio");
    return {
      retentionMs: this.override("retention") ?? own.retentionMs,
      historySizeBytesMax: perThread("etcdHistoryMax") ?? own.historySizeBytesMax,
      isHistoryLimitKnown: this.effective("retention").isKnown &&
        this.effective("etcdHistoryMax").isKnown,
      archiveEveryMs: this.override("archiveEvery"),
      upkeepMs: this.override("vacuumInterval") ?? own.upkeepMs,
      watchLagMsMax: this.override("watchLagMax") ?? own.watchLagMsMax,
      valueSizeBytesMax: this.override("valueSizeMax") ?? own.valueSizeBytesMax,
      isAutovacuumOn: this.override("autovacuum") ?? tree.isAutovacuumOn,
      autovacuumDeadRatio: percent === undefined ? tree.autovacuumDeadRatio : percent / 100,
      vacuumIoBytesPerSecond: perThread("vacuumIoMax") ?? tree.vacuumIoBytesPerSecond,
    };
  }
}

/** A new standby receives data before it imports the settings of its primary. */
function awaitsImport(state: MetaState): boolean {
  const replay = replayOf(state);
  return replay !== undefined && replay.imported === undefined;
}
