/**
 * Log lines about the cluster, for an operator who looks at the log of this node.
 *
 * ```
 * cluster_event    an event of the cluster, as in `ankylo events`
 * member_lost      a member is not connected with this node any more, or was never
 * member_found     it is again
 * leader_missing   this node knows no leader; with the voters that it does not reach
 * leader_found     it knows one again
 * ```
 *
 * Short gaps are not worth a line: a member may restart. A healthy cluster that nobody changes logs
 * nothing, and neither does a node that is alone.
 *
 * @module
 */
import type { NodeId } from "../../consensus/mod.ts";
import { type LogLevel, PeriodicTask } from "../../storage/env/mod.ts";
import { groupTitle } from "./directory/data_folder.ts";
import { machineCount } from "./state/machines.ts";
import type { ClusterEvent } from "./state/member.ts";
import { memberOfId } from "./state/meta_state.ts";
import { type ClusterParts, shardGroupsOf } from "./parts.ts";

const lookMs = 1_000;
const gapMsMax = 3_000;
const repeatMs = 60_000;
/** After a start the log is applied again. Its events are told again only if they are this young. */
const eventAgeMicrosMax = 60_000_000;

const archiveKinds: ReadonlySet<ClusterEvent["kind"]> = new Set([
  "archive_late",
  "archive_back",
  "archive_gap",
  "commits_lost",
  "archive_cloned",
  "archive_forgotten",
  "backup_failed",
  "backups_deleted",
  "drill_failed",
]);

/** A state that is not as it should be. */
interface Trouble {
  readonly sinceMs: number;
  /** The time of its last line. -Infinity for none. */
  toldAtMs: number;
}

/** Writes the log lines of one node. */
export class ClusterJournal {
  readonly #parts: ClusterParts;
  readonly #isRemoved: () => boolean;
  readonly #startMicros: number;
  readonly #lost = new Map<NodeId, Trouble>();
  #leaderless: Trouble | undefined;
  #toldSequence: number;
  readonly #task: PeriodicTask;

  constructor(parts: ClusterParts, isRemoved: () => boolean) {
    this.#parts = parts;
    this.#isRemoved = isRemoved;
    this.#startMicros = parts.clock.wallMicros();
    this.#toldSequence = parts.machine.state.nextSequence - 1;
    this.#task = new PeriodicTask({
      clock: parts.clock,
      periodMs: lookMs,
      run: () => this.#tick(),
    });
  }

  start(): void {
    this.#parts.machine.observe(() => this.#tellEvents());
    this.#task.start();
  }

  stop(): void {
    this.#task.stop();
  }

  #tick(): void {
    if (this.#isRemoved()) return;
    this.#lookAtMembers();
    this.#lookAtLeader();
  }

  #tellEvents(): void {
    const { identity, machine, logger } = this.#parts;
    const { events, members } = machine.state;
    const toldAt = events.findLastIndex(({ sequence }) => sequence <= this.#toldSequence);
    for (const event of events.slice(toldAt + 1)) {
      if (this.#task.isStopped) return;
      this.#toldSequence = event.sequence;
      if (event.atMicros < this.#startMicros - eventAgeMicrosMax) continue;
      const { kind, node, groupId, term, reason } = event;
      // A lone node tells of its disk by itself, but its archive may be anywhere.
      const isTold = machineCount(members) > 1 || archiveKinds.has(kind);
      logger.log(isTold ? levelOf(event) : "debug", "cluster_event", {
        kind,
        node: node === "" ? undefined : node,
        group: groupId === 0 ? undefined : groupTitle(groupId, identity),
        term: term === 0 ? undefined : term,
        reason,
        ...event.details?.author && { author: event.details.author },
      });
    }
  }

  #lookAtMembers(): void {
    const { machine, channel, identity, clock, logger } = this.#parts;
    const nowMs = clock.monotonicMs();
    const { members } = machine.state;
    for (const { nodeId, name, peerAddress, isExpected } of members) {
      if (isExpected || nodeId === identity.nodeId) continue;
      const trouble = this.#lost.get(nodeId);
      if (channel.isConnected(nodeId)) {
        this.#lost.delete(nodeId);
        if (trouble === undefined || trouble.toldAtMs < 0) continue;
        const awayMs = Math.round(nowMs - trouble.sinceMs);
        logger.log("info", "member_found", { member: name, address: peerAddress, awayMs });
      } else if (trouble === undefined) {
        this.#lost.set(nodeId, { sinceMs: nowMs, toldAtMs: -Infinity });
      } else if (trouble.toldAtMs < 0 && nowMs - trouble.sinceMs >= gapMsMax) {
        trouble.toldAtMs = nowMs;
        const reason = channel.whyDisconnected(nodeId);
        logger.log("warn", "member_lost", { member: name, address: peerAddress, reason });
      }
    }
    for (const nodeId of this.#lost.keys()) {
      if (memberOfId(machine.state, nodeId) === undefined) this.#lost.delete(nodeId);
    }
  }

  #lookAtLeader(): void {
    const { clock, logger } = this.#parts;
    const nowMs = clock.monotonicMs();
    const reason = whyLeaderless(this.#parts);
    const trouble = this.#leaderless;
    if (reason === undefined) {
      this.#leaderless = undefined;
      if (trouble === undefined || trouble.toldAtMs < 0) return;
      const missingMs = Math.round(nowMs - trouble.sinceMs);
      logger.log("info", "leader_found", { missingMs });
    } else if (trouble === undefined) {
      this.#leaderless = { sinceMs: nowMs, toldAtMs: -Infinity };
    } else if (nowMs - trouble.sinceMs >= gapMsMax && nowMs - trouble.toldAtMs >= repeatMs) {
      trouble.toldAtMs = nowMs;
      logger.log("warn", "leader_missing", { reason });
    }
  }
}

function levelOf({ kind }: ClusterEvent): LogLevel {
  const isSerious = kind === "damage" || kind === "recovered" || kind === "restored" ||
    kind === "reconciled" || kind === "replace" || kind === "conflicts_dropped" ||
    kind === "clock_skew" ||
    (archiveKinds.has(kind) && kind !== "archive_back");
  return isSerious ? "warn" : "info";
}

/**
 * Returns the reason why this node knows no leader, in terms of the voters that it reaches; `undefined` if it
 * knows the leaders of its groups.
 */
export function whyLeaderless(parts: ClusterParts): string | undefined {
  const { machine, channel, identity } = parts;
  const group = [parts.metaGroup, ...shardGroupsOf(parts)].find(({ leaderId }) =>
    leaderId === undefined
  );
  if (group === undefined) return undefined;
  const { voters, votersOutgoing } = group.membership;
  const all = [...new Set([...voters, ...votersOutgoing])];
  const missing = all.filter((nodeId) =>
    nodeId !== identity.nodeId && !channel.isConnected(nodeId)
  );
  if (all.length === 0) return "no member has reported the voters yet";
  const found = `${all.length - missing.length} of ${all.length} voters are reachable`;
  if (missing.length === 0) return found;
  const names = missing.map((nodeId) =>
    memberOfId(machine.state, nodeId)?.name ?? `node ${nodeId}`
  );
  return `${found}, missing: ${names.join(", ")}`;
}
