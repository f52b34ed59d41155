/**
 * Reports the progress of a rolling upgrade, and finalizes it.
 *
 * Any member can coordinate: it surveys the members and the registered standbys, and then commits one entry to the
 * meta group. `sharding/cluster/protocol_negotiation.ts` puts that entry into effect. A member that returns with an
 * older release after the survey stops at the entry.
 *
 * @module
 */
import { ignoreCallFailure, type NodeId, protocolVersionMax } from "../../consensus/mod.ts";
import { archiveOf } from "../../sharding/backup/mod.ts";
import { clusterVersion } from "../../sharding/cluster/cluster_version.ts";
import type { AdminOutcome } from "../../sharding/cluster/state/member.ts";
import { type CallKind, jsonKind } from "../../sharding/shard/rpc/group_calls.ts";
import { withTimeLimit } from "../../storage/env/mod.ts";
import { ArchiveError, type RegisteredStandby, registeredStandbys } from "../../storage/mod.ts";
import { requireArchive } from "../backup/archiving/mount_check.ts";
import type { NodeParts } from "./node_parts.ts";

/** Sent on the wire. Later releases must keep responding to this call, even while they are pinned. */
interface Report {
  /** The protocol that the member offers. */
  readonly protocol: number;
  /** The highest protocol of its release. */
  readonly protocolMax: number;
  /** The cluster version that it uses. */
  readonly commonProtocol: number;
}

/** Of a member that does not respond, at most the protocol of the connection is known. */
type MemberReport = Partial<Report> & { readonly nodeId: NodeId; readonly name: string };

/** The state of an upgrade. */
export interface UpgradeStatus {
  readonly state: "blocked" | "ready" | "finalized";
  /** The lowest protocol that a reachable member offers. */
  readonly protocol: number;
  /** The highest protocol of the newest release among the members. */
  readonly targetProtocol: number;
  /** The cluster version, if it is that of the previous release. */
  readonly downgradeProtocol: number | null;
  readonly members: readonly MemberReport[];
  readonly standbys: readonly RegisteredStandby[];
  /** What to do before finalizing. */
  readonly blockers: readonly string[];
}

type FinalizeOutcome =
  | { readonly isDone: true; readonly status: UpgradeStatus }
  | Extract<AdminOutcome, { isDone: false }>;

interface UpgradeOptions {
  readonly deadlineMs: number;
  readonly ignoresStandbys?: boolean;
}

const reportKind = jsonKind<null, Report>("upgrade_report", { isForMembers: true });
/** Returns the standbys of an archive, or why it cannot be read. */
const standbysKind = jsonKind<string, readonly RegisteredStandby[] | string>("upgrade_standbys", {
  isForMembers: true,
});
const responseMsMax = 5_000;
/** Time for a standby that was just finalized to register again, and for members to apply the entry. */
const settleMsMax = 3_000;
const pollMs = 200;

/** The upgrade operations of one node. It also responds to the surveys of the others. */
export class Upgrade {
  readonly #parts: NodeParts;

  constructor(parts: NodeParts) {
    this.#parts = parts;
    parts.calls.handle(reportKind, parts.metaGroup, () => this.#report());
    parts.calls.handle(standbysKind, parts.metaGroup, (target) => this.#standbysOf(target));
  }

  /** @throws {ShardError} `no_leader`: stale metadata could promise a downgrade that is no longer possible. */
  async status({ deadlineMs, ignoresStandbys }: UpgradeOptions): Promise<UpgradeStatus> {
    const { control, machine, channel, role } = this.#parts;
    await control.refreshAccess({ deadlineMs });
    const archives = ignoresStandbys || !role().ownsTimeline ? [] : machine.state.archives;
    const [members, ...listings] = await Promise.all([
      this.#surveyMembers(deadlineMs),
      ...archives.map((archive) => this.standbys(archive, deadlineMs)),
    ]);
    const protocol = Math.min(channel.ownProtocol, ...members.flatMap((one) => one.protocol ?? []));
    const target = Math.max(protocolVersionMax, ...members.flatMap((one) => one.protocolMax ?? []));
    const version = clusterVersion(this.#parts);
    const isFinalized = version === target;
    const blockers = isFinalized ? [] : [
      ...members.flatMap((member) => memberBlocker(member, target) ?? []),
      ...listings.flatMap((listing) => standbyBlockers(listing, target)),
    ];
    return {
      state: isFinalized ? "finalized" : blockers.length > 0 ? "blocked" : "ready",
      protocol,
      targetProtocol: target,
      downgradeProtocol: isFinalized ? null : version,
      members,
      standbys: listings.flatMap((listing) => typeof listing === "string" ? [] : listing),
      blockers,
    };
  }

  /** Asks an archiver for the standbys that have registered in its archive. Otherwise returns why it cannot. */
  async standbys(
    { target: question, archiverId }: { readonly target: string; readonly archiverId: NodeId },
    deadlineMs: number,
  ): Promise<readonly RegisteredStandby[] | string> {
    const local = () => this.#standbysOf(question);
    return await this.#call(archiverId, { kind: standbysKind, question, local, deadlineMs }) ??
      `${question} does not respond, or its archiver is down`;
  }

  /** Finalizes the upgrade. Safe to repeat. @throws {ShardError} `no_leader`, `outcome_unknown`. */
  async finalize(options: UpgradeOptions): Promise<FinalizeOutcome> {
    const { deadlineMs } = options;
    const before = await this.#poll(
      () => this.status(options),
      { until: ({ state }) => state !== "blocked", deadlineMs },
    );
    const { blockers, targetProtocol: protocol } = before;
    if (blockers.length > 0) {
      return { isDone: false, code: "not_ready", reason: blockers.join("; ") };
    }
    const memberIds = before.members.map(({ nodeId }) => nodeId);
    const command = { kind: "finalize", protocol, memberIds } as const;
    const outcome = await this.#parts.control.propose(command, { deadlineMs });
    if (!outcome.isDone) return outcome;
    // The caller's next request may need the new version on any node, and older releases must refuse to start.
    const members = await this.#poll(() => this.#surveyMembers(deadlineMs), {
      until: (all) => all.every(({ commonProtocol = protocol }) => commonProtocol >= protocol),
      deadlineMs,
    });
    const after = { state: "finalized", protocol, downgradeProtocol: null, members } as const;
    return { isDone: true, status: { ...before, ...after } };
  }

  #surveyMembers(deadlineMs: number): Promise<MemberReport[]> {
    const { machine, channel } = this.#parts;
    const call = { kind: reportKind, question: null, local: () => this.#report(), deadlineMs };
    const members = machine.state.members.filter(({ isExpected }) => !isExpected);
    return Promise.all(members.map(async ({ nodeId, name }) => {
      const protocol = channel.isConnected(nodeId) ? channel.protocolOf(nodeId) : undefined;
      return { nodeId, name, protocol, ...await this.#call(nodeId, call) };
    }));
  }

  #report(): Promise<Report> {
    return Promise.resolve({
      protocol: this.#parts.channel.ownProtocol,
      protocolMax: protocolVersionMax,
      commonProtocol: this.#parts.mark.version,
    });
  }

  async #standbysOf(target: string): Promise<readonly RegisteredStandby[] | string> {
    const { archives, control, identity } = this.#parts;
    const store = archives.store(target);
    if (store === undefined) return `${identity.nodeName} no longer archives to ${target}`;
    try {
      // An unmounted directory would list no standbys.
      await requireArchive(store, target, archiveOf(archives.states(), target)?.knownPast);
      const standbys = await registeredStandbys(store, control.nowMicros());
      return standbys.filter(({ clusterId }) => clusterId !== identity.clusterId);
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error;
      return error.message;
    }
  }

  /** Calls a member, which may be this node. Returns undefined if it does not respond. */
  async #call<Request, Response>(nodeId: NodeId, { kind, question, local, deadlineMs }: {
    readonly kind: CallKind<Request, Response>;
    readonly question: Request;
    readonly deadlineMs: number;
    local(): Promise<Response>;
  }): Promise<Response | undefined> {
    const { calls, clock, identity, metaGroup: group } = this.#parts;
    const limitMs = this.#shareOf(deadlineMs, responseMsMax);
    if (nodeId === identity.nodeId) return await withTimeLimit(local(), { clock, limitMs });
    const options = { deadlineMs: clock.monotonicMs() + limitMs };
    return await calls.atNode(nodeId, { kind, group, question }, options).catch(ignoreCallFailure);
  }

  /** Repeats a read for a short time, and returns its last result. */
  async #poll<Result>(
    read: () => Promise<Result>,
    { until, deadlineMs }: { until(result: Result): boolean; readonly deadlineMs: number },
  ): Promise<Result> {
    const { clock } = this.#parts;
    const endMs = clock.monotonicMs() + this.#shareOf(deadlineMs, settleMsMax);
    for (;; await clock.sleep(pollMs)) {
      const result = await read();
      if (until(result) || clock.monotonicMs() + pollMs >= endMs) return result;
    }
  }

  /** Returns the duration of one step, which leaves half of the remaining time to later steps. */
  #shareOf(deadlineMs: number, durationMsMax: number): number {
    return Math.max(0, Math.min(durationMsMax, (deadlineMs - this.#parts.clock.monotonicMs()) / 2));
  }
}

function memberBlocker(
  { name, protocol, protocolMax }: MemberReport,
  target: number,
): string | undefined {
  if (protocolMax === target) return undefined;
  return protocol === undefined
    ? `${name} is unreachable: start it, or remove it from the cluster`
    : `${name} has not reported support for peer protocol ${target}: restart it on the new release ` +
      `with --peer-protocol ${protocol}`;
}

function standbyBlockers(listing: readonly RegisteredStandby[] | string, target: number): string[] {
  const override = "or use --ignore-standbys";
  if (typeof listing === "string") {
    return [`the standbys cannot be listed (${listing}): correct that, ${override}`];
  }
  return listing.filter(({ protocol }) => (protocol ?? 0) < target).map(({ clusterId }) =>
    `standby ${clusterId} does not use peer protocol ${target}: upgrade and finalize it, ${override}`
  );
}
