/**
 * Decides when this node claims an archive, and makes the claim.
 *
 * The meta group records the archiver and an epoch. The other nodes that have the archive poll the archiver, and one
 * of them claims the next epoch once it stops, drains or is stuck. Two archivers at once do no harm, because both
 * upload correct segments.
 *
 * Every process must claim anew. A claim is _warm_ if the node has seen the archive's state change since it started,
 * which proves that the cluster kept running. After a _cold_ claim, the disks may be copies or older than the archive,
 * so the archiver first watches for clones.
 *
 * @module
 */
import { ignoreCallFailure } from "../../../consensus/mod.ts";
import {
  archiveOf,
  type ArchiveState,
  jsonKind,
  memberOfId,
} from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { eventOf } from "../archive_event.ts";
import { changeArchive } from "./archive_claim.ts";
import type { ArchiveTarget, ArchivingNode, UploadAuthority } from "./archive_context.ts";
import type { ArchiveTargets } from "./archive_targets.ts";
import { newTimelineName } from "./log_shipping.ts";
import { containsTimeline } from "./mount_check.ts";

/** Dependencies of an {@linkcode ArchiverElection}. */
export interface ElectionConfig {
  readonly node: ArchivingNode & UploadAuthority;
  readonly archive: ArchiveTarget;
  /** All archives of this node. */
  readonly targets: ArchiveTargets;
  /** The cluster time at which this node started. */
  readonly startedMicros: number;
}

/** The result of one round: the epoch that this node has won, or why it has not claimed one. */
export type ElectionResult = { readonly epoch: number } | "taken" | "waiting";

/** Asks a node whether it is archiving to a target. */
export const archivingKind = jsonKind<string, boolean>("archiving", { isForMembers: true });

/** The time limit for the shards to close a version. */
export const closeMsMax = 10_000;

/**
 * The wait before a claim has three parts, so that a warm node that leads few shards goes first. It is short if the
 * archiver has evidently stopped, because it adds to the RPO. It is long if the archiver may only be slow, because a
 * takeover aborts a running backup.
 */
const claimWaitsMs = {
  stopped: { base: 250, ifLeader: 500, ifCold: 500 },
  unsure: { base: 2_000, ifLeader: 2_000, ifCold: 5_000 },
} as const;

const pollMs = 1_000;
const vacantPollMs = 125;
/** A node that has just claimed an archive gets this long to start. */
const startMsMax = 2_000;
const hurryMs = 2_000;

/** This node's candidacy for one archive. */
export class ArchiverElection {
  readonly #config: ElectionConfig;
  #vacantSinceMs = Infinity;
  #hurriedUntilMs = -Infinity;
  /** The last epoch that this node has seen, and when it began. */
  #lastClaim: { readonly epoch: number; readonly atMs: number } | undefined;

  constructor(config: ElectionConfig) {
    this.#config = config;
  }

  /** The time until the next round. */
  get pauseMs(): number {
    const { machine, clock, ownsTimeline } = this.#config.node;
    const isVacant = ownsTimeline() &&
      (this.#vacantSinceMs < Infinity || machine.state.clusterId === "");
    return isVacant || clock.monotonicMs() < this.#hurriedUntilMs ? vacantPollMs : pollMs;
  }

  /** True for an additional data thread before shards are placed, when the main thread has all of them. */
  get isSpareThread(): boolean {
    const { machine: { state }, identity } = this.#config.node;
    return memberOfId(state, identity.nodeId)?.machine !== undefined &&
      state.shards?.replicaCount === undefined;
  }

  isWarm(known: ArchiveState | undefined): boolean {
    return known === undefined || (known.isCompared && known.atMicros > this.#config.startedMicros);
  }

  /** Tells whether a promotion has begun the timeline and named this node as its first archiver. */
  isReserved(known: ArchiveState | undefined): boolean {
    return known?.epoch === 0 && known.archiverId === this.#config.node.identity.nodeId;
  }

  /** Skips the wait before a claim in the next rounds, on behalf of a stopping node. */
  hurry(): void {
    this.#hurriedUntilMs = this.#config.node.clock.monotonicMs() + hurryMs;
  }

  /** Claims the archive if it has been vacant for long enough. @throws {ShardError} @throws {ArchiveError} */
  async runRound(): Promise<ElectionResult> {
    const { node, archive: { target } } = this.#config;
    const { machine: { state }, identity: { clusterId, nodeId }, clock } = node;
    // The state may still be that of a restored cluster's source, or predate this node's membership.
    const isMember = state.clusterId === clusterId && memberOfId(state, nodeId) !== undefined;
    if (!isMember || !node.ownsTimeline()) return "waiting";
    const known = archiveOf(state.archives, target) ?? await this.#findFormerLocation();
    if (state.members.length > 1 && !this.isReserved(known)) {
      if (this.isSpareThread) return "waiting";
      const askedMs = clock.monotonicMs();
      this.#observeClaim(known);
      if (known !== undefined && known.archiverId !== nodeId && await isArchiving(node, known)) {
        this.#vacantSinceMs = Infinity;
        return "taken";
      }
      if (!this.#hasWaited(known, askedMs)) return "waiting";
      this.#vacantSinceMs = Infinity;
    }
    const isClaimed = await (known === undefined ? this.#claimNew() : this.#takeOver(known));
    return isClaimed ? { epoch: (known?.epoch ?? 0) + 1 } : "waiting";
  }

  /** Recognizes a moved archive: it contains the timeline of a URL that this node is not configured with. */
  async #findFormerLocation(): Promise<ArchiveState | undefined> {
    const { node: { machine, clock }, archive, targets } = this.#config;
    for (const other of machine.state.archives) {
      if (other.knownPast === undefined || targets.get(other.target) !== undefined) continue;
      if (await containsTimeline(withCallTimeout(archive.store, clock), other.knownPast)) {
        return other;
      }
    }
    return undefined;
  }

  #observeClaim(known: ArchiveState | undefined): void {
    const { node: { clock }, startedMicros } = this.#config;
    if (known === undefined || known.epoch === this.#lastClaim?.epoch) return;
    // A claim from before this node's start is only being replayed from the log.
    const atMs = known.atMicros > startedMicros ? clock.monotonicMs() : -Infinity;
    this.#lastClaim = { epoch: known.epoch, atMs };
  }

  /** Tells whether it is this node's turn to claim. @param askedMs When the unsuccessful poll began. */
  #hasWaited(known: ArchiveState | undefined, askedMs: number): boolean {
    const { clock, metaGroup, shards } = this.#config.node;
    const nowMs = clock.monotonicMs();
    // A node that sees no leader may be the one that is cut off.
    if (known !== undefined && metaGroup.leaderId === undefined) {
      this.#vacantSinceMs = nowMs;
      return false;
    }
    this.#vacantSinceMs = Math.min(this.#vacantSinceMs, nowMs);
    const hasStopped = known !== undefined && nowMs - askedMs < pollMs / 2 &&
      nowMs - (this.#lastClaim?.atMs ?? nowMs) >= startMsMax;
    const { base, ifLeader, ifCold } = claimWaitsMs[hasStopped ? "stopped" : "unsure"];
    const ledShare = shards().filter(({ group }) => group.isLeader).length / (shards().length || 1);
    const waitMs = base + ifLeader * ledShare + (this.isWarm(known) ? 0 : ifCold);
    return nowMs - this.#vacantSinceMs >= waitMs || nowMs < this.#hurriedUntilMs;
  }

  async #claimNew(): Promise<boolean> {
    const { node } = this.#config;
    const at = await currentVersion(node);
    // A promoted cluster may get its archive later. Its standbys then continue from the first base backup.
    const parent = node.machine.state.standby?.parent;
    return await this.#register({
      archiverId: node.identity.nodeId,
      epoch: 1,
      past: newTimelineName(node.replica.versionNow, node.random),
      began: { at, reason: "new", ...parent && { parent } },
      position: at,
      isCompared: true,
    });
  }

  async #takeOver(known: ArchiveState): Promise<boolean> {
    const { node, archive: { target }, targets } = this.#config;
    // The archive that a promoted cluster has followed must contain the parent. Otherwise it is not mounted.
    const expectsParent = known.epoch === 0 && await targets.wasFollowed(target);
    const set = {
      archiverId: node.identity.nodeId,
      epoch: known.epoch + 1,
      isCompared: this.isWarm(known),
      ...expectsParent && { knownPast: known.began.parent?.timeline },
    };
    // Timeline names are unique, so another entry with this one is left from an interrupted move. The entries are
    // read before the claim: then two nodes with different URLs cannot both remove the other's.
    const leftovers = node.machine.state.archives.filter((other) =>
      other.past === known.past && other.target !== known.target &&
      targets.get(other.target) === undefined
    );
    if (!await changeArchive(node, known, { set })) return false;
    for (const former of leftovers) await this.#forget(former);
    return known.target === target || await this.#move({ ...known, ...set });
  }

  /** Transfers a claimed state to this URL. The old entry is removed last, so that the backlog is never unpinned. */
  async #move(claimed: ArchiveState): Promise<boolean> {
    const former = await appliedClaim(this.#config.node, claimed);
    if (former === undefined || !await this.#register(former)) return false;
    await this.#forget(former);
    return true;
  }

  /** Removes the entry of a former URL, unless a node has claimed it since. */
  async #forget(former: ArchiveState): Promise<void> {
    const { node, archive: { target } } = this.#config;
    const event = eventOf("archive_forgotten", `${former.target} has moved to ${target}`);
    await changeArchive(node, former, { event });
  }

  /** Creates the archive's state, unless another node has done so. */
  async #register(set: Omit<ArchiveState, "target" | "atMicros">): Promise<boolean> {
    const { node, archive: { target }, targets } = this.#config;
    // An adopted archive may have been forgotten during this round.
    if (targets.get(target) === undefined) return false;
    return await changeArchive(node, { target, epoch: 0, past: "" }, { set });
  }
}

/**
 * Waits until this node has applied its own claim, and with it every change of the previous archiver.
 *
 * @returns The archive's state, or undefined if the claim was superseded or is not applied in time.
 */
export async function appliedClaim(
  { machine, clock }: ArchivingNode,
  { target, epoch }: Pick<ArchiveState, "target" | "epoch">,
): Promise<ArchiveState | undefined> {
  const deadlineMs = clock.monotonicMs() + startMsMax;
  while (clock.monotonicMs() < deadlineMs) {
    const state = archiveOf(machine.state.archives, target);
    if (state !== undefined && state.epoch >= epoch) {
      return state.epoch === epoch ? state : undefined;
    }
    await clock.sleep(5);
  }
  return undefined;
}

/** Asks the recorded archiver whether it is working. Returns false if it does not respond. */
export async function isArchiving(
  { calls, metaGroup, clock }: ArchivingNode,
  { archiverId, target }: ArchiveState,
): Promise<boolean> {
  const call = { kind: archivingKind, group: metaGroup, question: target };
  const options = { deadlineMs: clock.monotonicMs() + pollMs };
  return await calls.atNode(archiverId, call, options).catch(ignoreCallFailure) ?? false;
}

/** Returns a closed version that includes every acknowledged write. It is above 0 even in an empty cluster. */
export async function currentVersion({ clock, gate }: ArchivingNode): Promise<number> {
  const options = { deadlineMs: clock.monotonicMs() + closeMsMax };
  const version = await gate.version(options);
  if (version > 0) return version;
  await gate.reach(1, options);
  return await gate.version(options);
}
