/**
 * Keeps the effective settings of a data thread current, and measures how current they are.
 *
 * A node that is cut off from the meta leader may still lead shards, while an operator extends the retention. So the
 * node confirms regularly that it has applied every change, and counts the retention from its last confirmation.
 *
 * It also asks the members whose report is not in the meta state, which has none below cluster version 20.
 *
 * @module
 */
import type { NodeId } from "../../consensus/mod.ts";
import type { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import {
  type OwnSettings,
  reportingMembers,
} from "../../sharding/cluster/state/member_settings.ts";
import { hasCode } from "../../sharding/shard/model/failures.ts";
import { type GroupCalls, type GroupView, jsonKind } from "../../sharding/shard/rpc/group_calls.ts";
import { type Clock, type Deadline, PeriodicTask } from "../../storage/env/mod.ts";
import type { EffectiveSettings } from "./effective_settings.ts";

/** Dependencies of a {@linkcode SettingsFollower}. */
export interface SettingsFollowerConfig {
  readonly settings: EffectiveSettings;
  readonly nodeId: NodeId;
  readonly machine: Pick<MetaMachine, "state" | "observe">;
  readonly metaGroup: GroupView & { holdsLease(): boolean };
  readonly calls: Pick<GroupCalls, "handle" | "atNode">;
  readonly channel: { isConnected(nodeId: NodeId): boolean };
  readonly clock: Clock;
  /** Resolves once this node has applied all that the meta group has committed. @throws {ShardError} */
  refresh(options: Deadline): Promise<void>;
}

/** Release 0.6.0 does not implement it. */
const ownSettingsKind = jsonKind<null, OwnSettings>("own_settings", { isForMembers: true });

/** Confirmations keep history this much longer than the retention, within the following bounds. */
const retentionFraction = 1 / 20;
const periodMsMin = 250;
const periodMsMax = 5_000;
const callMsMax = 2_000;

/** Follows the meta state from `start` until `stop`. */
export class SettingsFollower {
  readonly #config: SettingsFollowerConfig;
  readonly #task: PeriodicTask;
  #answers: ReadonlyMap<NodeId, OwnSettings> = new Map();
  #confirmedAtMs = -Infinity;
  #hasFailed = false;

  constructor(config: SettingsFollowerConfig) {
    this.#config = config;
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: () => this.#periodMs,
      run: () => this.#confirm(),
    });
  }

  start(): void {
    const { settings, machine, metaGroup, calls, clock } = this.#config;
    const update = (): void => settings.update(machine.state, this.#answers);
    machine.observe(update);
    update();
    if (!settings.needsConfirmation) return;
    calls.handle(ownSettingsKind, metaGroup, () => Promise.resolve(settings.ownSafest));
    settings.unconfirmedMs = () =>
      metaGroup.holdsLease() ? 0 : clock.monotonicMs() - this.#confirmedAtMs;
    settings.onChange(["retentionMs"], () => this.#task.startNow());
    this.#task.startNow();
  }

  /** Resolves once no call is in progress. */
  async stop(): Promise<void> {
    this.#task.stop();
    await this.#task.running;
  }

  get #periodMs(): number {
    if (this.#hasFailed) return periodMsMin;
    const { retentionMs } = this.#config.settings.options;
    return Math.min(Math.max(retentionFraction * retentionMs, periodMsMin), periodMsMax);
  }

  async #confirm(): Promise<void> {
    const { clock, refresh } = this.#config;
    const startMs = clock.monotonicMs();
    const options = { deadlineMs: startMs + callMsMax };
    try {
      await refresh(options);
      await this.#askUnreported(options);
      this.#confirmedAtMs = startMs;
      this.#hasFailed = false;
    } catch (error) {
      if (!hasCode(error)) throw error;
      this.#hasFailed = true;
    }
  }

  /** A member that is down keeps its last answer, as it would keep its report. */
  async #askUnreported(options: Deadline): Promise<void> {
    const { settings, machine, channel, calls, metaGroup: group, nodeId: ownId } = this.#config;
    const unreportedIds = reportingMembers(machine.state).map(({ nodeId }) => nodeId)
      .filter((id) => id !== ownId && machine.state.memberSettings?.[id] === undefined);
    const ask = async (id: NodeId): Promise<OwnSettings | undefined> => {
      if (!channel.isConnected(id)) return this.#answers.get(id);
      try {
        return await calls.atNode(id, { kind: ownSettingsKind, group, question: null }, options);
      } catch (error) {
        if (!hasCode(error)) throw error;
        return error.code === "not_implemented" ? undefined : this.#answers.get(id);
      }
    };
    const answers = await Promise.all(unreportedIds.map(ask));
    const entries = answers.flatMap((one, at) => one ? [[unreportedIds[at], one] as const] : []);
    if (JSON.stringify(entries) === JSON.stringify([...this.#answers])) return;
    this.#answers = new Map(entries);
    settings.update(machine.state, this.#answers);
  }
}
