/**
 * The administration of the cluster on one node, for the server and for other nodes.
 *
 * It writes this node's addresses into the members table, and every election that this node wins into the
 * events.
 *
 * @module
 */
import {
  type ClockView,
  ConsensusError,
  type NodeId,
  PeerCallError,
  protocolSince,
  type RoleChange,
  slowSyncMs,
} from "../../../consensus/mod.ts";
import { toCallError } from "../../../sharding/shard/model/failures.ts";
import {
  jsonKind,
  type LeaderView,
  packBody,
  unpackBody,
} from "../../../sharding/shard/rpc/group_calls.ts";
import type { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { AccessCopy } from "../../../sharding/cluster/access_calls.ts";
import {
  type AccessState,
  emptyAccess,
  isOfSecrets,
} from "../../../sharding/cluster/state/access_state.ts";
import { type AdminContext, runAdminCommand, serveLeadership } from "./admin_commands.ts";
import { campaignAlong } from "./leader_affinity.ts";
import { serveAdmission } from "../../../sharding/placement/admission.ts";
import { Announcer } from "../../../sharding/cluster/announcer.ts";
import { Balancer } from "../../../sharding/placement/balancer.ts";
import { serveClaims } from "../../../sharding/cluster/bootstrap/founding.ts";
import {
  checkIntroduction,
  type JoinQuestion,
  type MembershipGrant,
} from "../../../sharding/cluster/bootstrap/introduction.ts";
import { ClusterJournal, whyLeaderless } from "../../../sharding/cluster/journal.ts";
import { ElectionEventLimit } from "./election_events.ts";
import { JoinProgress } from "./join_progress.ts";
import { ClusterKeeper } from "./keeper.ts";
import { idsCalled, isThread, machineCount } from "../../../sharding/cluster/state/machines.ts";
import type {
  AdminCommand,
  AdminOutcome,
  ClusterAdmin,
  ClusterEvent,
  ClusterView,
  Member,
  ShardView,
  Standings,
} from "../../../sharding/cluster/state/member.ts";
import {
  type EventText,
  isPlaceOf,
  memberOfId,
  memberOfName,
  type MetaCommand,
} from "../../../sharding/cluster/state/meta_state.ts";
import {
  type AdminGroup,
  type ClusterParts,
  groupsOf,
  hasLeft,
  knownMembers,
  proposeMeta,
  shardGroupsOf,
  shardInNeedOf,
  shardsOf,
  whyUnknown,
} from "../../../sharding/cluster/parts.ts";
import { goneFrom, PeerBook } from "../../../sharding/cluster/peer_book.ts";
import { layoutFrom } from "../../../sharding/cluster/state/shard_layout.ts";
import { serveRecovery } from "../../../sharding/placement/shard_recovery.ts";
import {
  mapOf,
  olderShardCountMax,
  recoveredShards,
  shardIdOf,
  type ShardsState,
} from "../../../sharding/cluster/state/shards_state.ts";
import {
  type CopyReport,
  serveCopies,
  shardsView,
} from "../../../sharding/placement/shards_view.ts";
import { answerSpare, serveSpare } from "../../../sharding/placement/sparing.ts";
import { isStandby } from "../../../sharding/cluster/state/standby_state.ts";
import { clusterView, LagMeter, type LagMeterConfig, serveFollowers } from "./view.ts";
import { serveRoom } from "../../../sharding/placement/reshard_order.ts";

/** An older program answers null to an order that it does not know. */
const adminKind = jsonKind<AdminCommand, AdminOutcome | null>("admin");
const proposeKind = jsonKind<MetaCommand, AdminOutcome>("propose");
const joinKind = jsonKind<JoinQuestion, MembershipGrant>("join");
/** An older leader would take a further thread for a node. */
const threadKind = jsonKind<JoinQuestion, MembershipGrant>("join_thread");

const backgroundMsMax = 15_000;
const reasonLengthMax = 1_000;
const goneLookMs = 50;

/** A {@linkcode ClusterAdmin} over this node's groups. */
export class ClusterControl implements ClusterAdmin {
  cannotStore = false;
  /** Resolves once this node, if it leads a new cluster, has written the members table or failed to. */
  created: Promise<void> = Promise.resolve();
  readonly #elections = new ElectionEventLimit();
  readonly #parts: ClusterParts;
  readonly #keeper: ClusterKeeper;
  readonly #peers: PeerBook;
  readonly #announcer: Announcer;
  readonly #access: AccessCopy;
  readonly #journal: ClusterJournal;
  readonly #context: AdminContext;
  /** Of each replica, by its group. */
  readonly #lags = new Map<AdminGroup, LagMeter>();
  /** Each ends the observation of a group. */
  readonly #stops = new Map<AdminGroup, () => void>();
  #moves: { readonly of: ShardsState; readonly isMoving: boolean } | undefined;
  #map: { readonly of: ShardsState | undefined; readonly map: ShardMap } | undefined;
  readonly #background = new Set<Promise<void>>();
  #isStopped = false;
  #damage: string | undefined;
  #filesReport: string | undefined;
  readonly #joining: JoinProgress;

  constructor(parts: ClusterParts) {
    this.#parts = parts;
    const balancer = new Balancer(parts, (options) => this.shards(options));
    this.#keeper = new ClusterKeeper(parts, balancer);
    this.#peers = new PeerBook(parts);
    this.#access = new AccessCopy(parts);
    this.#journal = new ClusterJournal(parts, () => this.removal !== undefined);
    this.#announcer = new Announcer({
      parts,
      post: (command, deadlineMs) => this.#post(command, deadlineMs),
    });
    this.#context = { parts, keeper: this.#keeper };
    this.#joining = new JoinProgress(parts, (group) => this.#lags.get(group)?.lagMs);
  }

  /** Starts, and answers other nodes from now on. The groups of the shards come by `add`. */
  start(): void {
    this.#serve();
    this.#peers.start();
    this.#journal.start();
    this.#access.start();
    this.#attend(this.#parts.metaGroup);
    this.#inBackground(this.#announcer.run());
    this.#keeper.start();
  }

  /** Looks after the group of a shard from now on. @param replica Undefined on a witness. */
  add(group: AdminGroup, replica: LagMeterConfig["replica"] | undefined): void {
    const { clock } = this.#parts;
    if (replica !== undefined) this.#lags.set(group, new LagMeter({ replica, group, clock }));
    serveFollowers(this.#parts, group);
    this.#attend(group);
  }

  /** Forgets the group of a shard that leaves this node. */
  forget(group: AdminGroup): void {
    this.#stops.get(group)?.();
    this.#stops.delete(group);
    this.#lags.delete(group);
  }

  #attend(group: AdminGroup): void {
    serveLeadership(this.#parts, group);
    serveSpare(this.#parts, group);
    this.#stops.set(
      group,
      group.observe({ roleChanged: (change) => this.#tellRole(group, change) }),
    );
    // A node that leads from the start had its election before this observer existed.
    if (!group.isLeader) return;
    const { term } = group;
    const leaderId = this.#parts.identity.nodeId;
    this.#tellRole(group, {
      isLeader: true,
      role: "leader",
      leaderId,
      term,
      why: "the only voter",
    });
  }

  /**
   * Stops. Resolves once no work is running. Work that waits for other nodes, which may stop as well, ends once
   * the groups and the channel are closed.
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#announcer.stop();
    this.#journal.stop();
    for (const stop of this.#stops.values()) stop();
    const stopping = [this.#keeper.stop(), this.#peers.stop(), this.#access.stop()];
    await Promise.all([...stopping, ...this.#background]);
  }

  get shardMap(): ShardMap {
    const { machine: { state: { shards } }, identity } = this.#parts;
    if (this.#map === undefined || this.#map.of !== shards) {
      this.#map = { of: shards, map: mapOf(shardsOf(this.#parts).current, identity) };
    }
    return this.#map.map;
  }

  get resharding(): ClusterAdmin["resharding"] {
    const { shards } = this.#parts.machine.state;
    if (shards === undefined) return undefined;
    if (shards.job !== undefined) return "split_or_merge";
    if (this.#moves?.of !== shards) {
      const isMoving = shards.current.some(({ placement }) => placement?.before !== undefined);
      this.#moves = { of: shards, isMoving };
    }
    return this.#moves.isMoving ? "move" : undefined;
  }

  /** Returns the part of this node in each shard. It asks nobody. */
  standings(): Standings {
    const { dataGroups, holdsData, identity: { nodeId } } = this.#parts;
    const map = this.shardMap;
    const held = dataGroups.filter(({ membership: { voters, learners } }) =>
      holdsData && (voters.includes(nodeId) || learners.includes(nodeId))
    );
    return {
      shards: Array.from(
        { length: map.count },
        (_, shard) => ({ id: map.idOf(shard), start: map.hashesOf(shard).start }),
      ),
      rule: map.rule,
      led: held.filter(({ isLeader }) => isLeader).map(({ groupId }) => shardIdOf(groupId)),
      held: held.map(({ groupId }) => shardIdOf(groupId)),
    };
  }

  get identity(): ClusterAdmin["identity"] {
    return this.#parts.identity;
  }

  shardLeaders(): readonly (NodeId | undefined)[] {
    const leaders = new Map(shardGroupsOf(this.#parts).map((one) => [one.groupId, one.leaderId]));
    if (leaders.size === 0) return [];
    return shardsOf(this.#parts).current.map(({ groupId }) => leaders.get(groupId));
  }

  get leader(): LeaderView {
    return shardGroupsOf(this.#parts).at(0) ?? this.#parts.metaGroup;
  }

  get access(): AccessState {
    return this.#parts.machine.state.access ?? emptyAccess;
  }

  get isAccessBehind(): boolean {
    return this.#access.isBehind;
  }

  onAccess(changed: () => void): void {
    this.#access.observe(changed);
  }

  refreshAccess(options: { readonly deadlineMs: number }): Promise<void> {
    return this.#access.refresh(options);
  }

  nowMicros(): number {
    return this.#parts.time.wallMicros();
  }

  get isMetaLeader(): boolean {
    return this.#parts.metaGroup.isLeader;
  }

  get reachesMetaLeader(): boolean {
    const { metaGroup: { isLeader, leaderId }, channel } = this.#parts;
    return isLeader || (leaderId !== undefined && channel.isConnected(leaderId));
  }

  get isDataLeader(): boolean {
    const groups = shardGroupsOf(this.#parts);
    return groups.length > 0 && groups.every(({ isLeader }) => isLeader);
  }

  get holdsData(): boolean {
    return this.#parts.holdsData;
  }

  get lagMs(): number | undefined {
    const { dataGroups, placedGroups, identity: { nodeId } } = this.#parts;
    // Nobody reads a replica that is still on its way here.
    const read = dataGroups.filter(({ membership: { voters, learners } }) =>
      placedGroups === undefined || voters.includes(nodeId) || learners.includes(nodeId)
    );
    if (placedGroups !== undefined && read.length === 0) {
      return this.#parts.metaGroup.leaderId === undefined ? undefined : 0;
    }
    const lags = read.map((group) => this.#lags.get(group)?.lagMs);
    const known = lags.filter((lagMs) => lagMs !== undefined);
    return known.length === 0 || known.length < lags.length ? undefined : Math.max(...known);
  }

  get whyJoining(): string | undefined {
    return this.#joining.check();
  }

  /** Lost files come first: the advice for them keeps an operator from a harmful restart. */
  get damage(): string | undefined {
    return this.#filesReport ?? this.#damage;
  }

  /** Set by the owner of the data. */
  set damage(damage: string | undefined) {
    this.#damage = damage;
  }

  get removal(): string | undefined {
    return this.#peers.removal;
  }

  get leaderless(): string | undefined {
    return whyLeaderless(this.#parts);
  }

  members(): readonly Member[] {
    return this.#parts.machine.state.members;
  }

  view({ deadlineMs }: { readonly deadlineMs: number }): Promise<ClusterView> {
    return clusterView(this.#parts, { deadlineMs, removal: this.removal });
  }

  shards({ deadlineMs }: { readonly deadlineMs: number }): Promise<readonly ShardView[]> {
    return shardsView(this.#parts, { copies: this.#copies(), deadlineMs });
  }

  /** Returns what this node knows of its copies; nothing without data. */
  #copies(): readonly CopyReport[] {
    const { holdsData, replicaFigures } = this.#parts;
    return (holdsData ? groupsOf(this.#parts).slice(1) : []).map((group) => {
      const { groupId, leaderId, term } = group;
      const lagMs = this.#lags.get(group)?.lagMs;
      return { groupId, leaderId, term, lagMs, ...replicaFigures(groupId) };
    });
  }

  events({ limit, after = 0 }: { limit: number; after?: number }): readonly ClusterEvent[] {
    const { events } = this.#parts.machine.state;
    const later = events.filter(({ sequence }) => sequence > after);
    return after > 0 ? later.slice(0, limit) : later.slice(-limit);
  }

  async run(
    command: AdminCommand,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<AdminOutcome> {
    const { calls, metaGroup: group } = this.#parts;
    const call = { kind: adminKind, group, question: command };
    const effect = command.kind === "access" && isOfSecrets(command.change) ? "idempotent" : "once";
    const ids = command.kind === "remove" ? idsCalled(this.members(), command.name) : [];
    const outcome = await calls.atLeader(call, { deadlineMs, effect });
    if (outcome === null) {
      const reason = "The leader runs an older version, which does not support this operation";
      return { isDone: false, code: "member_missing", reason };
    }
    if (command.kind === "give_up" && command.isDry !== true && outcome.isDone) {
      const ids = outcome.recoveries?.map(({ shard }) => shard) ?? [];
      return await this.#areLed(ids, deadlineMs) ? outcome : { ...outcome, isChanging: true };
    }
    if (command.kind !== "remove" || !outcome.isDone || outcome.nodeId === undefined) {
      return outcome;
    }
    const hasGone = await this.#hasGone([outcome.nodeId, ...ids], deadlineMs);
    return hasGone ? outcome : { ...outcome, isChanging: true };
  }

  /**
   * Waits until the groups no longer need a removed node. The operator will stop it next, and until then a
   * group may need its vote for the change. A router cannot tell.
   */
  async #hasGone(ids: readonly NodeId[], deadlineMs: number): Promise<boolean> {
    const { clock } = this.#parts;
    const isRouter = shardGroupsOf(this.#parts).length === 0;
    while (!ids.every((nodeId) => hasLeft(this.#parts, nodeId)) && this.removal === undefined) {
      if (isRouter || this.#isStopped || clock.monotonicMs() >= deadlineMs) {
        return false;
      }
      await clock.sleep(goneLookMs);
    }
    return true;
  }

  /** Waits until some shards have leaders. */
  async #areLed(ids: readonly number[], deadlineMs: number): Promise<boolean> {
    const { clock } = this.#parts;
    while (!this.#isStopped && clock.monotonicMs() < deadlineMs) {
      const shards = await this.shards({ deadlineMs });
      if (shards.every(({ id, leader }) => leader !== undefined || !ids.includes(id))) return true;
      await clock.sleep(goneLookMs);
    }
    return false;
  }

  get slowSyncMs(): number | undefined {
    const { syncMs } = this.#parts.metaGroup;
    return syncMs >= slowSyncMs ? syncMs : undefined;
  }

  get clockProblem(): string | undefined {
    return this.#parts.time.view().problem;
  }

  /** Proposes a command of this node at the leader, once. @throws {ShardError} @throws {PeerCallError} */
  propose(
    command: MetaCommand,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<AdminOutcome> {
    return this.#post(command, deadlineMs);
  }

  /** Writes damage of this node's data into the events. */
  noteDamage(reason: string): void {
    this.#noteEvent("damage", reason);
  }

  /** Takes note of deleted or replaced files. @param report Undefined once there are none. */
  noteFiles(report: string | undefined, cannotStore: boolean): void {
    const isFirst = this.#filesReport === undefined;
    this.#filesReport = report;
    this.cannotStore = cannotStore;
    if (isFirst && report !== undefined && !this.#isStopped) this.noteDamage(report);
  }

  /** Tells that the judgement on this node's clock has changed. */
  noteClock({ problem, offsetMs, timeOffsetMs }: ClockView): void {
    const fields = { reason: problem, offsetMs, timeOffsetMs };
    if (problem === undefined) this.#parts.logger.log("info", "clock_right_again", fields);
    else this.#parts.logger.log("error", "clock_wrong", fields);
    this.#noteEvent("clock", problem ?? "the clock is back in sync");
  }

  #noteEvent(kind: "damage" | "clock", reason: string): void {
    const { identity, clock } = this.#parts;
    const event: EventText = {
      kind,
      node: identity.nodeName,
      groupId: 0,
      term: 0,
      reason: reason.slice(0, reasonLengthMax),
    };
    const deadlineMs = clock.monotonicMs() + backgroundMsMax;
    this.#inBackground(this.#post({ kind: "event", event }, deadlineMs));
  }

  /** Runs a command on the leader. A refusal is an answer, not an error. */
  async #runHere(command: AdminCommand, deadlineMs: number): Promise<AdminOutcome> {
    this.#checkTable();
    try {
      return await runAdminCommand(this.#context, command, { deadlineMs });
    } catch (error) {
      const failure = toCallError(error);
      if (!(failure instanceof PeerCallError) || failure.code !== "refused") throw error;
      return { isDone: false, code: "refused", reason: failure.message };
    }
  }

  /** Registers the answers to other nodes. */
  #serve(): void {
    const parts = this.#parts;
    const { channel, calls, metaGroup } = parts;
    channel.onAsk("join", (body) => this.#serveJoin(unpackBody(body)));
    serveClaims(channel, parts.identity, () => parts.machine.state.members);
    channel.onAsk("spare", (body) => answerSpare(parts, body));
    calls.handle(
      adminKind,
      metaGroup,
      (command, { deadlineMs }) => this.#runHere(command, deadlineMs),
    );
    calls.handle(
      proposeKind,
      metaGroup,
      (command, { deadlineMs }) => this.#propose(command, deadlineMs),
    );
    for (const kind of [joinKind, threadKind]) {
      calls.handle(kind, metaGroup, (who, { deadlineMs }) => this.#take(who, deadlineMs));
    }
    serveRoom(parts);
    serveAdmission(parts);
    serveRecovery(parts);
    serveCopies(parts, () => this.#copies());
  }

  /** Answers a node that wants to join, by the leader of the meta group. */
  async #serveJoin(asked: JoinQuestion): Promise<Uint8Array> {
    const who = checkIntroduction(asked);
    if (this.removal !== undefined) {
      throw new PeerCallError("refused", `${this.removal} itself: join through another one`);
    }
    const { calls, metaGroup: group, clock, machine, whyStaysAlone } = this.#parts;
    const { members } = machine.state;
    const isAlone = machineCount(members.filter(({ isExpected }) => !isExpected)) <= 1;
    if (isAlone && whyStaysAlone !== undefined) throw new PeerCallError("refused", whyStaysAlone);
    // It would become a voter, and then serve nothing or stop at an entry that it does not know.
    if (
      machine.state.shards !== undefined &&
      (asked.protocolVersion ?? 0) < protocolSince.resumableResharding
    ) {
      const message = `${who.name} runs an older version, and shards were split, merged or ` +
        "moved: upgrade it first";
      throw new PeerCallError("refused", message);
    }
    if (
      this.#parts.hasCatalog?.() === true && (asked.protocolVersion ?? 0) < protocolSince.catalog
    ) {
      const message = `${who.name} runs an older version, and indexes or partitions were ` +
        "declared: upgrade it first";
      throw new PeerCallError("refused", message);
    }
    if (this.#parts.hasLinks?.() === true && (asked.protocolVersion ?? 0) < protocolSince.links) {
      const message =
        `${who.name} runs an older version, which does not support links: upgrade it first`;
      throw new PeerCallError("refused", message);
    }
    if (machine.state.access !== undefined && (asked.protocolVersion ?? 0) < protocolSince.access) {
      const message =
        `${who.name} runs an older version, which does not support permissions: upgrade it first`;
      throw new PeerCallError("refused", message);
    }
    if (
      this.#parts.mayHaveDeclaredRules?.() &&
      (asked.protocolVersion ?? 0) < protocolSince.reconciliation
    ) {
      const message = `${who.name} runs an older version, which cannot read the changes of ` +
        "retention rules in this cluster: upgrade it first";
      throw new PeerCallError("refused", message);
    }
    if (
      machine.state.reconciliation && (asked.protocolVersion ?? 0) < protocolSince.reconciliation
    ) {
      const message = `${who.name} runs an older version, and the cluster has had a forced ` +
        "recovery: upgrade it first";
      throw new PeerCallError("refused", message);
    }
    if (
      machine.state.standby?.imported !== undefined &&
      (asked.protocolVersion ?? 0) < protocolSince.configurationImport
    ) {
      const message = `${who.name} runs an older version, which cannot import the ` +
        "configuration of an archive: upgrade it first";
      throw new PeerCallError("refused", message);
    }
    if (this.#parts.usesExactJson?.() && (asked.protocolVersion ?? 0) < protocolSince.exactJson) {
      const message = `${who.name} runs an older version, which does not support the exact ` +
        "numbers in this cluster's counters or indexes: upgrade it first";
      throw new PeerCallError("refused", message);
    }
    const job = machine.state.shards?.job;
    const addedCount = job === undefined ? 0 : Math.max(0, job.ranges.length - job.sources.length);
    if (
      this.shardMap.count + addedCount > olderShardCountMax &&
      (asked.protocolVersion ?? 0) < protocolSince.manyShards
    ) {
      const message = `${who.name} runs an older version, which supports ${olderShardCountMax} ` +
        "shards: upgrade it first";
      throw new PeerCallError("refused", message);
    }
    if (members.some(isThread) && (asked.protocolVersion ?? 0) < protocolSince.dataThreads) {
      const message =
        `${who.name} runs an older version, which does not support data threads: upgrade it first`;
      throw new PeerCallError("refused", message);
    }
    const deadlineMs = clock.monotonicMs() + backgroundMsMax;
    const question = { ...who, ...asked.hasThreads && { hasThreads: true as const } };
    const call = { kind: isThread(who) ? threadKind : joinKind, group, question };
    // The same nonce gets the same place.
    return packBody(await calls.atLeader(call, { deadlineMs, effect: "idempotent" }));
  }

  /**
   * Checks that the members table is that of this cluster. Until its first leader has written it, the ids of
   * the founders look free.
   *
   * @throws {ConsensusError} `not_leader`, which the caller repeats.
   */
  #checkTable(): void {
    const { machine, identity } = this.#parts;
    if (machine.state.clusterId === identity.clusterId) return;
    throw new ConsensusError("not_leader", "Not ready: the cluster membership is not initialized");
  }

  /** Adds a node. @throws {PeerCallError} `refused` if a living member has its name. */
  async #take(asked: JoinQuestion, deadlineMs: number): Promise<MembershipGrant> {
    this.#checkTable();
    const { machine, identity, channel } = this.#parts;
    const who = checkIntroduction(asked);
    const isFirstThread = isThread(who) && !machine.state.members.some(isThread);
    const unknown = isFirstThread ? whyUnknown(this.#parts, protocolSince.dataThreads) : undefined;
    if (unknown !== undefined) {
      throw new PeerCallError("refused", `${unknown}, and all members must support data threads`);
    }
    const known = memberOfName(machine.state, who.name);
    const keepsThreads = asked.hasThreads === true && who.role !== "witness" &&
      who.role !== "router";
    const oldIds = known === undefined
      ? []
      : keepsThreads
      ? [known.nodeId]
      : idsCalled(machine.state.members, who.name);
    const isAlive = oldIds.some((id) => id === identity.nodeId || channel.isConnected(id));
    if (known !== undefined && !known.isExpected && !isPlaceOf(known, who) && isAlive) {
      throw new PeerCallError("refused", `A live member is already named ${who.name}`);
    }
    const replacedId = known === undefined || known.isExpected ? undefined : known.nodeId;
    const needing = known && !isPlaceOf(known, who) &&
      oldIds.map((id) => shardInNeedOf(this.#parts, id)).find(Boolean);
    if (needing) {
      const found = `Shard ${shardIdOf(needing.groupId)} has no majority without ${who.name}`;
      throw new PeerCallError(
        "refused",
        `${found}: start it with its data directory, or choose another name`,
      );
    }
    const goneIds = await goneFrom(this.#parts, who);
    // A promoted member may still be configured as a learner.
    const isPromoted = replacedId !== undefined && known?.role === "data" && who.role === "learner";
    const role = isPromoted ? known.role : who.role;
    const kind = isThread(who) ? "thread" : "join";
    const lostIds = oldIds.length > 1 ? oldIds.filter((id) => id !== replacedId) : undefined;
    const command: MetaCommand = { kind, who: { ...who, role }, goneIds, replacedId, lostIds };
    const outcome = await proposeMeta(this.#parts, command, { deadlineMs });
    if (!outcome.isDone) throw new PeerCallError("refused", outcome.reason);
    const member = memberOfId(machine.state, outcome.nodeId ?? 0);
    if (member === undefined) throw new PeerCallError("refused", `${who.name} was removed`);
    const isFounder = identity.founders.some(({ nonce, nodeId }) =>
      nonce === who.nonce && nodeId === member.nodeId
    );
    return {
      clusterId: identity.clusterId,
      nodeId: member.nodeId,
      role: member.role,
      founders: isFounder ? identity.founders : machine.state.members,
      isFounder,
      ...layoutFrom(identity),
    };
  }

  /** Writes the members table of a new cluster, with its founders. */
  async #create(): Promise<void> {
    const { identity, who, machine, clock } = this.#parts;
    const { clusterId } = identity;
    const deadlineMs = clock.monotonicMs() + backgroundMsMax;
    if (machine.state.clusterId !== "") {
      if (machine.state.clusterId === clusterId) return;
      // The folder was turned into a new cluster (`recover_quorum.ts`).
      const { nodeId } = identity;
      const shards = recoveredShards(shardsOf(this.#parts), this.#parts.servingShards());
      const copies = this.#parts.dataGroups.map(({ groupId }) => (
        { groupId, lastVersion: this.#parts.replicaData?.(groupId)?.lastVersion ?? 0 }
      ));
      // A standby takes its definitions from the archive.
      const mayDiffer = copies.length > 1 && !isStandby(machine.state.standby);
      const isSupported = this.#parts.channel.ownProtocol >= protocolSince.reconciliation;
      if (mayDiffer && !isSupported) {
        const reason = "the node runs with an older --peer-protocol; stop it, run recover-quorum " +
          "again and start it without that flag";
        this.#parts.logger.log("error", "reconciliation_skipped", { reason });
      }
      const stale = mayDiffer && isSupported ? copies : undefined;
      await proposeMeta(this.#parts, { kind: "recover", clusterId, nodeId, shards, stale }, {
        deadlineMs,
      });
      return;
    }
    const members = identity.founders.map((member) =>
      member.nodeId === identity.nodeId ? { ...member, ...who } : member
    );
    const { replicaCount } = this.#parts;
    const command = { kind: "create", clusterId, members, replicaCount } as const;
    await proposeMeta(this.#parts, command, { deadlineMs });
  }

  #tellRole(group: AdminGroup, { isLeader, term, why }: RoleChange): void {
    this.#lags.get(group)?.roleChanged();
    if (!isLeader || this.#isStopped) return;
    const { groupId } = group;
    campaignAlong(this.#parts, group);
    if (group === this.#parts.metaGroup) this.created = this.#inBackground(this.#create());
    const { identity, clock, machine } = this.#parts;
    const kind = why.startsWith("transfer") ? "transfer" : "election";
    // Raft knows a node only by its id.
    const reason = why.replace(
      /(?<=^transfer from )\d+$/,
      (id) => memberOfId(machine.state, Number(id))?.name ?? `node ${id}`,
    );
    const isRecorded = group === this.#parts.metaGroup ||
      this.#elections.take(clock.monotonicMs(), knownMembers(machine, identity).length);
    if (!isRecorded) {
      return this.#parts.logger.log("debug", "shard_led", { groupId, term, reason });
    }
    const event: EventText = { kind, node: identity.nodeName, groupId, term, reason };
    const deadlineMs = clock.monotonicMs() + backgroundMsMax;
    this.#inBackground(this.#post({ kind: "event", event }, deadlineMs));
  }

  /** Proposes a command at the leader, once. */
  #post(command: MetaCommand, deadlineMs: number): Promise<AdminOutcome> {
    const { calls, metaGroup: group } = this.#parts;
    const call = { kind: proposeKind, group, question: command };
    return calls.atLeader(call, { deadlineMs, effect: "once" });
  }

  /** Proposes a member's command on the leader. */
  async #propose(command: MetaCommand, deadlineMs: number): Promise<AdminOutcome> {
    if (command.kind !== "announce") return proposeMeta(this.#parts, command, { deadlineMs });
    const goneIds = await goneFrom(this.#parts, command.who);
    return await proposeMeta(this.#parts, { ...command, goneIds }, { deadlineMs });
  }

  #inBackground(work: Promise<unknown>): Promise<void> {
    const { logger } = this.#parts;
    const ended = work.then(() => {}, (error) => {
      if (!this.#isStopped) logger.log("info", "cluster_note_lost", { reason: String(error) });
    }).finally(() => this.#background.delete(ended));
    this.#background.add(ended);
    return ended;
  }
}
