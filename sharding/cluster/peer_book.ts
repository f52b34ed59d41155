/**
 * Keeps the addresses of the other members up to date for the peer channel.
 *
 * The members table has the addresses, but it comes from a leader, and to find a leader a node must reach
 * the others. A node that was away may know only old addresses. So
 *
 *  - the table is stored after every change of the members, not only when the log is cut;
 *  - without a leader, a node asks all members that it knows for their tables, and tells them its own
 *    address. It also asks the addresses on the command line. If all members have moved at once, only
 *    those are right.
 *
 * With a leader, a node still asks the members that it has no connection with. A founder that has lost its disk learns
 * from this that its cluster exists (`bootstrap/earlier_cluster.ts`): it would never dial a member that joined later.
 *
 * This is also how a removed node learns of its removal: no leader tells it, but the others do.
 *
 * Addresses learned this way only help the nodes to find each other. Table and log decide who is a member.
 *
 * Invariant: a node that still counts in a group stays connected after its removal from the table. Without
 * its vote the group might never finish the change that removes it.
 *
 * @module
 */
import { isCallFailure, type NodeId, PeerCallError } from "../../consensus/mod.ts";
import { DiskError, type JobState, PeriodicTask, type RunResult } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/mod.ts";
import { pause } from "../shard/model/pause.ts";
import { packBody, unpackBody } from "../shard/rpc/group_calls.ts";
import type { WhoAnswer } from "./bootstrap/introduction.ts";
import { isLocalAddress, type Member, type MemberIntroduction } from "./state/member.ts";
import {
  askMembers,
  type MembersAnswer,
  type MembersQuestion,
  membersQuestion,
  type MovedMember,
  removedError,
} from "./bootstrap/members_question.ts";
import { isThread } from "./state/machines.ts";
import { memberOfId } from "./state/meta_state.ts";
import type { LogEnds } from "./bootstrap/log_ends.ts";
import { type ClusterParts, hasLeft, isCounted } from "./parts.ts";
import { layoutFrom } from "./state/shard_layout.ts";

/** What a {@linkcode PeerBook} uses. */
export type PeerBookParts = ClusterParts & {
  readonly logEnds: Pick<LogEnds, "of" | "remember" | "refresh">;
  /** The addresses in `--cluster` and `--join`, which serve only to find members. */
  readonly hints: readonly string[];
  /** Records durably that this node was removed. @throws {DiskError} */
  keepRemoval(reason: string): Promise<void>;
};

const lookMs = 1_000;
const askMsMax = 1_000;
/** The pause between two calls to a missing member on this machine. */
const localCallMs = 100;
/** A flush writes the whole state, and every member changes the table when a cluster starts. */
const flushGapMs = 100;
const flushRetryMs = 10_000;
const foreignLogMs = 60_000;

/** Keeps the addresses of the members. */
export class PeerBook {
  readonly #parts: PeerBookParts;
  #members: readonly Member[] = [];
  #seals: unknown;
  /** Members learned from other nodes, by id. */
  readonly #learnt = new Map<number, Member>();
  readonly #moved = new MovedMembers();
  #removal: string | undefined;
  #removalFailure: string | undefined;
  /** Removed members that are still connected. */
  #leavingIds: readonly NodeId[] = [];
  readonly #task: PeriodicTask;
  #flushing: Promise<void> | undefined;
  /** Set while a change is in no flush that has started. */
  #isFlushDue = false;
  /** When a failed flush is repeated. */
  #retryAtMs: number | undefined;
  #foreignLoggedAtMs = -Infinity;
  /** The missing members on this machine that are being called. */
  readonly #calledIds = new Set<NodeId>();
  readonly #stopping = new AbortController();

  constructor(parts: PeerBookParts) {
    this.#parts = parts;
    this.#task = new PeriodicTask({
      clock: parts.clock,
      periodMs: lookMs,
      run: () => this.#tick(),
      continuesAfterError: true,
    });
  }

  /** Gives the channel its peers, and starts to answer the ask `members`. */
  start(): void {
    const { channel, machine } = this.#parts;
    channel.onAsk("members", (body) => Promise.resolve(this.#answer(unpackBody(body))));
    machine.observe(() => this.#changed());
    this.#members = machine.state.members;
    this.#seals = machine.state.access?.seals;
    this.#tellChannel();
    this.#task.start();
  }

  /** The reason if this node was removed from the cluster. */
  get removal(): string | undefined {
    return this.#removal;
  }

  /** Storing the removal in the data directory. */
  get removalJob(): JobState {
    return { failure: this.#removalFailure };
  }

  /** Stops. Resolves once no work is running. */
  async stop(): Promise<void> {
    this.#task.stop();
    this.#stopping.abort();
    await this.#task.running;
    await this.#flushing;
  }

  /** Returns the members of the table by id. Adds the founders while the table is not this node's yet. */
  #known(): Map<number, Member> {
    const { machine, identity } = this.#parts;
    const { members, clusterId } = machine.state;
    // A table without this node is from before it joined.
    const isOwn = clusterId !== "" && memberOfId(machine.state, identity.nodeId) !== undefined;
    const known = isOwn ? members : [...identity.founders, ...members];
    return new Map(known.map((member) => [member.nodeId, member]));
  }

  /** Returns the members of the table and those learned from other nodes. The table wins. */
  #all(): Map<number, Member> {
    return new Map([...this.#learnt, ...this.#known()]);
  }

  /** Answers with all members, and notes the address of the asking node. @throws {PeerCallError} `removed`. */
  #answer(question: Partial<MembersQuestion>): Uint8Array {
    const { clusterId, nodeId, nonce, peerAddress, isStarting } = question;
    const { identity, machine, who, clock, channel, logEnds } = this.#parts;
    if (this.#removal !== undefined) throw new PeerCallError("refused", this.#removal);
    this.#noteForeign(question);
    const all = this.#all();
    let aboutAsker: Pick<MembersAnswer, "logEnd" | "isAskerThere"> = {};
    if (clusterId === identity.clusterId && nodeId !== undefined) {
      // Only once its vote is no longer needed: a node that knows of its removal gives none.
      const isGone = machine.state.removedIds.includes(nodeId) && hasLeft(this.#parts, nodeId);
      if (isGone) throw removedError(nodeId);
      const isThere = nodeId === identity.nodeId || channel.isConnected(nodeId);
      aboutAsker = { logEnd: logEnds.of(nodeId), isAskerThere: isStarting === true && isThere };
      const asker = all.get(nodeId);
      const isNews = asker?.nonce === nonce && asker !== undefined && peerAddress !== undefined &&
        this.#moved.note(asker, peerAddress, clock.monotonicMs());
      if (isNews) this.#tellChannel();
    }
    const own = { nodeId: identity.nodeId, address: who.peerAddress };
    const answer: MembersAnswer = {
      clusterId: identity.clusterId,
      members: [...all.values()],
      moved: [own, ...this.#moved.among(all.values())],
      index: machine.appliedIndex,
      ...layoutFrom(identity),
      ...aboutAsker,
    };
    return packBody(answer);
  }

  #changed(): void {
    const { machine } = this.#parts;
    // The group applies entries until it closes, which is later. Then no flush would be waited for.
    if (this.#task.isStopped) return;
    const { members, access, namingKey, finalizedProtocol } = machine.state;
    const isOther = members !== this.#members;
    // The audit of a closed folder is checked against the seals in the file.
    const isSealed = access?.seals !== this.#seals && access?.seals.length !== 0;
    // After a restart with another secret, tokens need their IDs before the log is applied.
    const hasNewKey = namingKey !== machine.durableState.namingKey;
    // A restart must ignore `--peer-protocol` from its first connection on.
    const isFinalized = finalizedProtocol !== machine.durableState.finalizedProtocol;
    // A restart compares the node's settings with the reports before the log is applied.
    const isReported = machine.state.memberSettings !== machine.durableState.memberSettings ||
      machine.state.retiredTokens !== machine.durableState.retiredTokens;
    // After a restart, writes wait for the quotas only if the node has stored one.
    const hasFirstQuota = !!access?.quotas.length && !machine.durableState.access?.quotas.length;
    if (!(isOther || isSealed || hasNewKey || isFinalized || isReported || hasFirstQuota)) return;
    [this.#members, this.#seals] = [members, access?.seals];
    if (isOther) this.#tellChannel();
    this.#requestFlush();
  }

  #requestFlush(): void {
    this.#isFlushDue = true;
    this.#flushing ??= this.#flush();
  }

  /** Stores the table. Never rejects. */
  async #flush(): Promise<void> {
    const { machine, clock, logger } = this.#parts;
    try {
      while (this.#isFlushDue) {
        this.#isFlushDue = false;
        await machine.flush();
        await pause(flushGapMs, { clock, signal: this.#stopping.signal });
      }
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      logger.log("warn", "members_not_kept", { reason: error.message });
    } finally {
      this.#flushing = undefined;
    }
  }

  /** Repeats a failed flush, whoever started it. An idle cluster might not start another for days. */
  #retryFlush(): void {
    const { machine, clock } = this.#parts;
    if (machine.checkpoint.failure === undefined) return void (this.#retryAtMs = undefined);
    this.#retryAtMs ??= clock.monotonicMs() + flushRetryMs;
    if (clock.monotonicMs() < this.#retryAtMs) return;
    this.#retryAtMs = undefined;
    this.#requestFlush();
  }

  #tellChannel(): void {
    const { channel, identity, machine, logEnds } = this.#parts;
    if (this.#removal !== undefined) return;
    for (const { nodeId, logEnd = 0 } of machine.state.members) logEnds.remember(nodeId, logEnd);
    const { removedIds } = machine.state;
    const placed = [...this.#all().values()].map((member) => this.#moved.placed(member));
    const peers = placed.filter(({ nodeId, peerAddress }) =>
      nodeId !== identity.nodeId && peerAddress !== "" && !removedIds.includes(nodeId)
    );
    this.#leavingIds = this.#countedIds();
    peers.push(
      ...machine.state.leaving.filter((member) =>
        this.#leavingIds.includes(member.nodeId) && member.nodeId !== identity.nodeId &&
        // A new member may have its address.
        !peers.some(({ peerAddress }) => peerAddress === member.peerAddress)
      ),
    );
    channel.setPeers(
      peers.map(({ nodeId, peerAddress: address }) => ({ nodeId, address })),
      removedIds,
    );
  }

  /** Returns the removed members that still count in a group. */
  #countedIds(): readonly NodeId[] {
    return this.#parts.machine.state.leaving.map(({ nodeId }) => nodeId)
      .filter((nodeId) => isCounted(this.#parts, nodeId));
  }

  #tick(): RunResult | Promise<RunResult> {
    const { channel, clock, logEnds } = this.#parts;
    if (this.#removal !== undefined) return this.#keepRemoval(this.#removal);
    this.#retryFlush();
    logEnds.refresh();
    // A relayed connection does not confirm an address.
    const isConnected = (nodeId: NodeId) =>
      channel.isConnected(nodeId) && channel.relaysTo(nodeId).length === 0;
    const isPruned = this.#moved.prune(isConnected, clock.monotonicMs());
    const isChanged = this.#countedIds().join() !== this.#leavingIds.join();
    if (isPruned || isChanged) this.#tellChannel();
    this.#contactMissing();
    if (!this.#isLost()) return this.#learnt.clear();
    return this.#ask().then(() =>
      this.#removal === undefined || this.#removalFailure !== undefined ? undefined : "idle"
    );
  }

  /** True if no leader sends news to this node. */
  #isLost(): boolean {
    const { metaGroup, machine, identity } = this.#parts;
    return metaGroup.leaderId === undefined ||
      machine.state.removedIds.includes(identity.nodeId);
  }

  /** Makes the cluster known at the addresses of disconnected members. The responses are not needed. */
  #contactMissing(): void {
    const { channel, identity, who, machine, logger } = this.#parts;
    if (isThread(who)) return;
    for (const member of machine.state.members) {
      const { nodeId, peerAddress, isExpected } = member;
      if (nodeId === identity.nodeId || channel.isConnected(nodeId)) continue;
      if (isExpected || isThread(member) || peerAddress === "") continue;
      // Without a leader, `#ask` calls every member.
      const calling = isLocalAddress(peerAddress)
        ? this.#callOften(member)
        : this.#isLost()
        ? undefined
        : this.#call(peerAddress);
      calling?.catch((error) =>
        logger.log("error", "peer_call_failed", { kind: "members", reason: String(error) })
      );
    }
  }

  /** Calls a member until it connects or moves. A new single node on this machine listens only briefly. */
  async #callOften({ nodeId, peerAddress }: Member): Promise<void> {
    const { channel, clock, machine } = this.#parts;
    if (this.#calledIds.has(nodeId)) return;
    this.#calledIds.add(nodeId);
    const isMissing = (): boolean =>
      !channel.isConnected(nodeId) &&
      memberOfId(machine.state, nodeId)?.peerAddress === peerAddress;
    try {
      while (!this.#task.isStopped && this.#removal === undefined && isMissing()) {
        await this.#call(peerAddress);
        await pause(localCallMs, { clock, signal: this.#stopping.signal });
      }
    } finally {
      this.#calledIds.delete(nodeId);
    }
  }

  async #call(address: string): Promise<void> {
    const { channel, identity, who, clock } = this.#parts;
    const question = membersQuestion(identity, who.peerAddress);
    await askMembers(channel, address, { question, deadlineMs: clock.monotonicMs() + askMsMax });
  }

  /** Logs a member of another cluster that expects a peer here. It may have been cut off while this one was founded. */
  #noteForeign({ clusterId, peerAddress }: Partial<MembersQuestion>): void {
    const { identity, clock, logger } = this.#parts;
    if (clusterId === undefined || clusterId === identity.clusterId) return;
    if (clock.monotonicMs() < this.#foreignLoggedAtMs + foreignLogMs) return;
    this.#foreignLoggedAtMs = clock.monotonicMs();
    const advice = `it expects a member of cluster ${clusterId} at this node's address; keep the ` +
      "data of both clusters until you know which one you need";
    logger.log("warn", "peer_in_another_cluster", { peers: peerAddress, advice });
  }

  /** Asks all known members for their tables. Never rejects. */
  async #ask(): Promise<void> {
    const { channel, identity, who, clock, hints } = this.#parts;
    const known = [...this.#all().values()].filter(({ nodeId }) => nodeId !== identity.nodeId)
      .map((member) => this.#moved.placed(member).peerAddress);
    const addresses = new Set([...known, ...hints]);
    addresses.delete("");
    addresses.delete(who.peerAddress);
    const question = membersQuestion(identity, who.peerAddress);
    const deadlineMs = clock.monotonicMs() + askMsMax;
    const answers = await Promise.all(
      [...addresses].map((address) => askMembers(channel, address, { question, deadlineMs })),
    );
    if (this.#task.isStopped) return;
    for (const answer of answers) {
      if (typeof answer === "string") return await this.#leave(answer);
      if (answer !== undefined) this.#learn(answer);
    }
    this.#tellChannel();
  }

  #learn({ members, moved = [], index = 0 }: MembersAnswer): void {
    const { clock, machine } = this.#parts;
    for (const member of members) this.#learnt.set(member.nodeId, member);
    const isAhead = index > machine.appliedIndex;
    const newer = isAhead
      ? members.map((member) => ({ ...member, address: member.peerAddress }))
      : [];
    const all = this.#all();
    for (const { nodeId, address } of [...moved, ...newer]) {
      const member = all.get(nodeId);
      // The first report counts until it proves wrong: it comes from the moved member itself.
      const isNew = member !== undefined && this.#moved.placed(member) === member;
      if (isNew) this.#moved.note(member, address, clock.monotonicMs());
    }
  }

  /** Notes that this node was removed, and disconnects it. Never rejects. */
  async #leave(reason: string): Promise<void> {
    const { channel, logger } = this.#parts;
    this.#removal = reason;
    logger.log("error", "node_removed", { reason });
    channel.setPeers([]);
    await this.#keepRemoval(reason);
  }

  async #keepRemoval(reason: string): Promise<RunResult> {
    const { logger, keepRemoval } = this.#parts;
    try {
      await keepRemoval(reason);
      this.#removalFailure = undefined;
      return "idle";
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (this.#removalFailure === undefined) {
        logger.log("warn", "removal_not_kept", { reason: error.message });
      }
      this.#removalFailure = error.message;
    }
  }
}

interface Move {
  readonly address: string;
  /** Its address in the table at that time. */
  readonly insteadOf: string;
  readonly toldAtMs: number;
}

/** Time to connect to a reported address before it is dropped. */
const reachMsMax = 5_000;

/** Reported addresses of members that have moved. */
export class MovedMembers {
  readonly #moves = new Map<NodeId, Move>();

  /** Returns a member with its current address. */
  placed(member: Member): Member {
    const move = this.#moves.get(member.nodeId);
    if (move === undefined || move.insteadOf !== member.peerAddress) return member;
    return { ...member, peerAddress: move.address };
  }

  /** Notes the address of a member. @returns `true` if it is new. */
  note(member: Member, address: string, nowMs: number): boolean {
    if (address === "" || this.placed(member).peerAddress === address) return false;
    this.#moves.set(member.nodeId, { address, insteadOf: member.peerAddress, toldAtMs: nowMs });
    return true;
  }

  /** Returns the members whose address differs from the table. */
  among(members: Iterable<Member>): MovedMember[] {
    return [...members].flatMap((member) => {
      const { nodeId, peerAddress: address } = this.placed(member);
      return address === member.peerAddress ? [] : [{ nodeId, address }];
    });
  }

  /** Drops addresses that could not be reached. @returns `true` if there were any. */
  prune(isConnected: (nodeId: NodeId) => boolean, nowMs: number): boolean {
    const { size } = this.#moves;
    for (const [nodeId, { toldAtMs }] of this.#moves) {
      if (nowMs - toldAtMs > reachMsMax && !isConnected(nodeId)) this.#moves.delete(nodeId);
    }
    return this.#moves.size < size;
  }
}

/** Returns the members that have a node's address in the table, but are no longer there. */
export async function goneFrom(
  parts: ClusterParts,
  who: Pick<MemberIntroduction, "name" | "peerAddress">,
): Promise<readonly NodeId[]> {
  const others = parts.machine.state.members.filter(({ name, peerAddress }) =>
    peerAddress === who.peerAddress && name !== who.name
  );
  const areThere = await Promise.all(others.map((member) => isThere(parts, member)));
  return others.filter((_member, index) => !areThere[index]).map(({ nodeId }) => nodeId);
}

async function isThere(
  { identity, who, channel, clock }: ClusterParts,
  { nodeId, peerAddress }: Member,
): Promise<boolean> {
  if (nodeId === identity.nodeId) return who.peerAddress === peerAddress;
  if (!channel.isConnected(nodeId)) return false;
  const deadlineMs = clock.monotonicMs() + askMsMax;
  try {
    const body = await channel.ask(peerAddress, "who", packBody({}), { deadlineMs });
    return unpackBody<WhoAnswer>(body).nodeId === nodeId;
  } catch (error) {
    if (!isCallFailure(error)) throw error;
    // It is connected, and no other node answers at its address.
    return true;
  }
}
