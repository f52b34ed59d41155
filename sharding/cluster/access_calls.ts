/**
 * Brings the state of access to all nodes in time. Each node checks tokens by its own copy.
 *
 * ```
 * change   leader applies it ─▶ connected members apply it (access-keep) ─▶ answer
 * start    node asks the leader for its index (access-index) ─▶ applies up to there ─▶ lets made tokens in
 * ```
 *
 * Invariants:
 *
 *  1. The first token is made only while all members are connected, and each writes down that the cluster is closed.
 *     A later member finds that in the log before its own joining.
 *  2. A node that has started lets no made token in before it knows all revocations up to its start.
 *  3. A node without a root token is not open while it knows of another member that has one, unless its
 *     operator allows that.
 *
 * @module
 */
import { StorageError } from "../../storage/mod.ts";
import { jsonKind } from "../shard/rpc/group_calls.ts";
import { type AccessChange, emptyAccess, isOfSecrets } from "./state/access_state.ts";
import type { AdminOutcome } from "./state/member.ts";
import { allowsWeaker, type OwnSettingsSource, reportedValues } from "./state/member_settings.ts";
import { memberOfId } from "./state/meta_state.ts";
import { type ClusterParts, proposeMeta, unreachableMember } from "./parts.ts";

/** What an {@linkcode AccessCopy} uses. */
export type AccessParts = ClusterParts & {
  /** True if this node has a token from a flag or a file. */
  readonly hasRootToken?: boolean;
  readonly ownSettings?: OwnSettingsSource;
};

const indexKind = jsonKind<null, number>("access-index");
const keepKind = jsonKind<number, void>("access-keep", { isForMembers: true });

/** A member that is paused looks connected for a while. It holds an answer up for this long. */
const spreadMsMax = 1_000;
const catchUpMsMax = 5_000;
const catchUpPauseMs = 100;

/** Runs a change on the leader of the meta group. @throws {ConsensusError} */
export async function changeAccess(
  parts: ClusterParts,
  change: AccessChange,
  options: { readonly deadlineMs: number },
): Promise<AdminOutcome> {
  const { access } = parts.machine.state;
  const isFirst = change.step === "create" && access?.isClosed !== true;
  // The first token turns authentication on, which a member that is down would not know when it returns.
  const missing = isFirst ? unreachableMember(parts) : undefined;
  if (missing !== undefined) {
    return { isDone: false, code: "member_missing", reason: `${missing} is unreachable` };
  }
  const outcome = await proposeMeta(parts, { kind: "access", change }, options);
  const appliesAtOnce = isOfSecrets(change) || change.step === "limit" || change.step === "quota";
  if (!outcome.isDone || !appliesAtOnce) return outcome;
  await awaitMembers(parts, { ...options, waitMsMax: isFirst ? Infinity : spreadMsMax });
  return outcome;
}

/** On the meta leader: waits until the connected members have applied as much as this node. */
export async function awaitMembers(
  parts: ClusterParts,
  options: { readonly deadlineMs: number; readonly waitMsMax?: number },
): Promise<void> {
  const { machine, calls, channel, clock, identity, metaGroup: group } = parts;
  const nowMs = clock.monotonicMs();
  const waitMs = Math.min((options.deadlineMs - nowMs) / 2, options.waitMsMax ?? spreadMsMax);
  const call = { kind: keepKind, group, question: machine.appliedIndex };
  await Promise.all(machine.state.members.map(({ nodeId }) => {
    if (nodeId === identity.nodeId) return keepClosed(parts);
    if (!channel.isConnected(nodeId)) return undefined;
    // It gets the change from the log later.
    return calls.atNode(nodeId, call, { deadlineMs: nowMs + waitMs }).catch(() => {});
  }));
}

/** Writes down that the cluster is closed, or has quotas. After a failure, `PeerBook` repeats the flush. */
async function keepClosed({ machine, logger }: ClusterParts): Promise<void> {
  const [{ isClosed, quotas }, durable] = [machine.state, machine.durableState]
    .map(({ access = emptyAccess }) => access);
  if (isClosed === durable.isClosed && (quotas.length === 0 || durable.quotas.length > 0)) return;
  try {
    await machine.flush();
  } catch (error) {
    if (!(error instanceof StorageError)) throw error;
    logger.log("warn", "access_not_kept", { reason: error.message });
  }
}

/** Keeps the copy of one node current. */
export class AccessCopy {
  readonly #parts: AccessParts;
  readonly #observers: (() => void)[] = [];
  #isCurrent = false;
  #catchingUp: Promise<void> | undefined;
  #isStopped = false;

  constructor(parts: AccessParts) {
    this.#parts = parts;
  }

  /** Starts, and answers other nodes from now on. */
  start(): void {
    const { calls, metaGroup, machine } = this.#parts;
    calls.handle(indexKind, metaGroup, async (_, options) => {
      await metaGroup.confirmRead(options);
      return metaGroup.appliedIndex;
    });
    calls.handle(keepKind, metaGroup, async (index, options) => {
      await metaGroup.whenApplied(index, options);
      await keepClosed(this.#parts);
    });
    machine.observe(() => this.#changed());
    this.#changed();
  }

  /** Stops. Resolves once no work is running. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#catchingUp;
  }

  /** True while the copy may lack what happened before the start of this node, or the node lacks the root token. */
  get isBehind(): boolean {
    const { machine: { state }, identity: { nodeId, isFounder } } = this.#parts;
    if (state.access?.isClosed === true) return !this.#isCurrent;
    if (this.#lacksRootToken) return true;
    return !isFounder &&
      (state.nextNodeId <= nodeId || memberOfId(state, nodeId)?.isExpected === true);
  }

  /** Calls `changed` whenever the state or `isBehind` may have changed. */
  observe(changed: () => void): void {
    this.#observers.push(changed);
  }

  /** Resolves once all changes that were answered are applied here. @throws {ShardError} */
  async refresh({ deadlineMs }: { readonly deadlineMs: number }): Promise<void> {
    const { calls, metaGroup: group } = this.#parts;
    const options = { deadlineMs, effect: "read" } as const;
    await calls.retry(async () => {
      const index = await calls.atLeaderOnce({ kind: indexKind, group, question: null }, options);
      await group.whenApplied(index, options);
    }, options);
  }

  get #lacksRootToken(): boolean {
    const { machine: { state }, identity: { nodeId }, hasRootToken, ownSettings } = this.#parts;
    if (hasRootToken === true) return false;
    const isRequired = reportedValues(state, "accessTokenFile").some(({ member, value }) =>
      member.nodeId !== nodeId && typeof value === "object" && value.length > 0
    );
    return isRequired && !allowsWeaker(ownSettings?.() ?? {}, "accessTokenFile");
  }

  #changed(): void {
    if (this.#parts.machine.state.access?.isClosed === true) this.#catchingUp ??= this.#catchUp();
    for (const changed of this.#observers) changed();
  }

  async #catchUp(): Promise<void> {
    const { clock } = this.#parts;
    // Not from within the entry that is being applied.
    await Promise.resolve();
    while (!this.#isStopped && !this.#isCurrent) {
      try {
        await this.refresh({ deadlineMs: clock.monotonicMs() + catchUpMsMax });
        this.#isCurrent = true;
      } catch {
        if (!this.#isStopped) await clock.sleep(catchUpPauseMs);
      }
    }
    if (this.#isStopped) return;
    this.#changed();
    await keepClosed(this.#parts);
  }
}
