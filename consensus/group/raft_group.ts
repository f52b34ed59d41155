/**
 * One Raft group on this node: proposals in, entries agreed on, results out.
 *
 * It is a loop around the core. Everything runs in turns on one thread; only the log, the machine's
 * admission and raft snapshots are waited for.
 *
 * ```
 * propose ─▶ proposals.ts ─▶ core ─▶ ready: send messages, store records ─▶ persistence.ts ─▶ node log
 *                             ▲                                                   │ durable
 *                             └──────── own votes and acknowledgements ◀──────────┘
 *
 * results ◀─ proposals.ts ◀─ apply.ts ◀─ entries that are committed and durable here
 * ```
 *
 * Invariants:
 *
 *  1. Entries are applied in the order of their indexes, each once, only when they are committed and
 *     durable here.
 *  2. No message leaves that says more than is durable. Term and vote are durable before they are named.
 *  3. A proposal rejected with another code than `outcome_unknown` was not and will not be applied.
 *  4. `machine.lead(true)` follows the first entry of the own term. `machine.lead(false)` comes before
 *     anything else is done with the machine once the leadership is lost.
 *  5. While a raft snapshot is installed, the core takes no entries and does not campaign.
 *
 * @module
 */
import type { ByteWriter, Deadline, DurationStatistics } from "../../storage/env/mod.ts";
import type { StorageError } from "../../storage/log/mod.ts";
import { ConsensusError } from "../errors.ts";
import type { PeerChannel } from "../peers/channel.ts";
import { isLoneVoter } from "../raft/membership.ts";
import type { Message } from "../raft/message.ts";
import type { EntryLoad, FollowerStatus, Ready } from "../raft/ready.ts";
import type { LogStand } from "../raft/takeover.ts";
import type { Endorsement, Membership, MembershipTarget, NodeId, Role } from "../raft/types.ts";
import { GroupApply } from "./apply.ts";
import { GroupCatchUp } from "./catch_up.ts";
import { GroupChanges } from "./changes.ts";
import type { ProbeOptions } from "./member_probes.ts";
import type { DeadlineTimer } from "./deadline_timer.ts";
import type { NodeLiveness } from "./liveness.ts";
import type { LogRelief } from "./log_relief.ts";
import { takeFollowersNotes, takeNote, withNote } from "./notes.ts";
import { type GroupConfig, openCore, type OpenedCore } from "./opening.ts";
import { GroupPersistence } from "./persistence.ts";
import { GroupProposals, type ProposeOptions } from "./proposals.ts";
import type { QuietHeartbeats } from "./quiet_heartbeats.ts";
import { QuietMember } from "./quiet_member.ts";
import { GroupReads } from "./reads.ts";
import { type GroupObserver, GroupRole } from "./role.ts";
import type { WriteScheduler } from "./scheduler.ts";
import type { SnapshotFetcher } from "./snapshot_fetcher.ts";
import type { SnapshotRequest } from "./snapshot_wire.ts";
import { GroupSnapshots, type GroupSnapshotSource } from "./snapshots.ts";
import type { GroupHostConfig, GroupState } from "./state.ts";
import type { GroupTicker, Ticked } from "./ticker.ts";
import type { HandoverSource } from "./succession.ts";
import { GroupTruncation } from "./truncation.ts";
import { WitnessMachine } from "./witness_machine.ts";

/** Proposals between two checks for overdue heartbeats. Each check reads the clock. */
const keepAliveRequestCount = 4;
/** Time for which `expedite` lasts. */
const promptMs = 250;

/** The other nodes. */
export interface GroupPeers {
  readonly channel: PeerChannel;
  readonly fetcher: SnapshotFetcher;
  readonly liveness: NodeLiveness;
  readonly heartbeats: QuietHeartbeats;
  readonly relief: LogRelief;
}

/** Parts of a host that all its groups share. */
export interface SharedParts {
  readonly ticker: GroupTicker;
  readonly scheduler: WriteScheduler;
  readonly deadlines: DeadlineTimer;
  /** Undefined if this node stands alone. */
  readonly peers: GroupPeers | undefined;
}

/** Plain numbers for metrics and status. The counts only rise. */
export interface RaftGroupStatistics {
  readonly term: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly durableIndex: number;
  readonly proposalCount: number;
  readonly entryCount: number;
  readonly entryBytes: number;
  readonly refusedCount: number;
  /** Entries of this member whose places another leader's entries took. */
  readonly droppedCount: number;
  /** Entries of this member whose fate is open. */
  readonly inFlightCount: number;
  readonly waitingBytes: number;
  /** Time for which proposals were paused for a lagging follower. */
  readonly throttledMs: number;
  /** Time between the first command of each entry and its append. */
  readonly entryWait: DurationStatistics;
  /** Entries applied again when the group was opened. */
  readonly replayedCount: number;
  /** Number of times that this member came to lead. */
  readonly leadCount: number;
  /** Raft snapshots of others that were installed. */
  readonly installedCount: number;
}

/** One group on this node. */
export class RaftGroup<Result> implements Ticked {
  readonly groupId: number;
  /** Undefined if this node stands alone. */
  readonly quiet: QuietMember | undefined;
  readonly catchUp: GroupCatchUp;
  readonly #group: GroupState<Result>;
  readonly #host: GroupHostConfig;
  readonly #shared: SharedParts;
  readonly #proposals: GroupProposals<Result>;
  readonly #persistence: GroupPersistence;
  readonly #apply: GroupApply<Result>;
  readonly #reads: GroupReads;
  readonly #changes: GroupChanges;
  readonly #role: GroupRole<Result>;
  readonly #snapshots: GroupSnapshots;
  readonly #truncation: GroupTruncation;
  /** Settles once a lone voter leads, or cannot. */
  #start: PromiseWithResolvers<void> | undefined;
  #isRunning = false;
  #isClosing = false;
  #isStopped = false;
  #wasQuiet = false;
  #appliedIndex: number;
  #durableIndex = 0;
  #replayedCount = 0;
  #requestCount = 0;

  private constructor(
    host: GroupHostConfig,
    own: GroupConfig<Result> & OpenedCore & { readonly shared: SharedParts },
  ) {
    const { nodeId, log, clock, logger } = host;
    const { groupId, machine, node, options, shared } = own;
    const group: GroupState<Result> = {
      groupId,
      nodeId,
      isWitness: machine instanceof WitnessMachine,
      node,
      machine,
      log,
      clock,
      logger,
      options,
      isLeading: false,
      scheduler: shared.scheduler,
      promptUntilMs: -Infinity,
      run: () => this.#run(),
      sendDeferred: () => this.#input((nowMs) => node.sendDeferred(nowMs)),
      watchDeadlines: () => this.#watchDeadlines(),
      send: (message) => {
        const noted = this.#role.succession.withNote(withNote(group, message));
        shared.peers?.channel.sendRaft(groupId, noted);
      },
      stop: (cause) => this.#stop(cause),
      crash: (error) => this.#crash(error),
    };
    this.groupId = groupId;
    this.#group = group;
    this.#host = host;
    this.#shared = shared;
    this.#appliedIndex = machine.appliedIndex;
    this.catchUp = new GroupCatchUp(group);
    this.#proposals = new GroupProposals(group);
    this.#persistence = new GroupPersistence(group, this.#proposals);
    this.#reads = new GroupReads(group);
    this.#apply = new GroupApply(group, { proposals: this.#proposals, reads: this.#reads });
    this.#changes = new GroupChanges(group);
    this.#role = new GroupRole(group, this.#proposals);
    this.#snapshots = new GroupSnapshots(group, {
      apply: this.#apply,
      persistence: this.#persistence,
      fetcher: shared.peers?.fetcher,
    });
    this.#truncation = new GroupTruncation(group, this.#snapshots);
    this.quiet = shared.peers && new QuietMember(group, {
      host: shared.peers.heartbeats,
      reads: this.#reads,
      isRunning: () => !this.#isStopped && !this.#isClosing,
      wake: () => this.wake(),
    });
  }

  /** Opens a group over what its log holds. It does nothing before `start`. @throws {ConsensusError} */
  static async open<Result>(
    host: GroupHostConfig,
    config: GroupConfig<Result> & { readonly shared: SharedParts },
  ): Promise<RaftGroup<Result>> {
    return new RaftGroup(host, { ...config, ...await openCore(host, config) });
  }

  /** This member leads, and takes proposals. */
  get isLeader(): boolean {
    return this.#group.isLeading && !this.#isClosing && !this.#isStopped;
  }

  /** The leader that this member knows. */
  get leaderId(): NodeId | undefined {
    return this.#group.node.leaderId;
  }

  get role(): Role {
    return this.#group.node.role;
  }

  get electionTimeoutMs(): number {
    return this.#group.options.electionTimeoutMs;
  }

  get term(): number {
    return this.#group.node.term;
  }

  /** The membership in force: the newest in the log, committed or not. */
  get membership(): Membership {
    return this.#group.node.membership;
  }

  /** A change of the membership is in progress. */
  get isChanging(): boolean {
    return this.#group.node.isChanging;
  }

  /** This member keeps the log and no data. */
  get isWitness(): boolean {
    return this.#group.isWitness;
  }

  /** The group sleeps, as there is nothing to do. */
  get isQuiet(): boolean {
    return this.#group.node.isQuiet;
  }

  /** Rises when new or pending proposals are rejected, before their promises show it. */
  get rejectionCount(): number {
    return this.#proposals.rejectionCount;
  }

  /** True if `whenCaughtUp` would not wait. */
  get isCaughtUp(): boolean {
    return this.#proposals.isCaughtUp;
  }

  get commitIndex(): number {
    return this.#group.node.commitIndex;
  }

  get appliedIndex(): number {
    return this.#group.machine.appliedIndex;
  }

  /** The error that keeps committed entries from being applied; undefined for none. */
  get applyFailure(): StorageError | undefined {
    return this.#apply.failure;
  }

  /** Why this member cannot fetch the raft snapshot that it needs; undefined if it can, or needs none. */
  get snapshotFailure(): string | undefined {
    return this.#snapshots.failure;
  }

  /**
   * The last time at which this member surely was the only leader, on the monotonic clock. Everything that
   * clients were answered until then is applied here, unless a raft snapshot was installed since. -Infinity
   * for never.
   */
  get ledAtMs(): number {
    return this.#role.ledAtMs;
  }

  /** Sustained sync latency of the log on this node. */
  get syncMs(): number {
    return this.#group.log.syncLatency.sustainedMs;
  }

  /** Sync latency that a commit of this leader waits for: see `GroupChanges.commitSyncMs`. */
  get commitSyncMs(): number {
    return this.#changes.commitSyncMs();
  }

  /** The handover note of the previous leader, once it has arrived: see `succession.ts`. */
  get inheritedNote(): number | undefined {
    return this.#role.succession.inheritedNote;
  }

  get nextTickMs(): number {
    if (this.#isStopped || this.#isClosing || this.#snapshots.isInstalling) return Infinity;
    return this.#group.node.nextTickMs;
  }

  /**
   * Begins to run. If this member is the only voter, resolves once it leads and has applied its whole log,
   * or has met damage on the way: then it does not lead, and its machine has what was before.
   *
   * @throws {ConsensusError} `disk_full`, `outcome_unknown`. @throws {StorageError}
   */
  async start(): Promise<void> {
    const { node, nodeId, log, machine, isWitness } = this.#group;
    log.onPinned(this.groupId, async () => {
      if (this.#isStopped || this.#snapshots.isInstalling) return;
      await machine.flush();
      this.#truncation.relieve();
      this.#announceDurable();
      if (!this.#isStopped) this.#shared.peers?.relief.request(this.#group);
    });
    this.#truncation.review();
    const isLone = isLoneVoter(node.membership, nodeId) && !isWitness && node.hasFloor;
    const start = isLone ? Promise.withResolvers<void>() : undefined;
    this.#start = start;
    this.#run();
    if (start === undefined) return;
    this.campaign({ isForced: true });
    try {
      await start.promise;
    } catch (error) {
      await this.close({ handOverMs: 0 });
      throw error;
    } finally {
      this.#start = undefined;
    }
    this.#replayedCount = this.#apply.commandCount;
  }

  /**
   * Proposes a command; resolves with its result once it is committed, durable and applied here.
   *
   * @param encode Appends the command's bytes; called once, before this returns.
   * @throws {ConsensusError} Any code but `corruption` and `unsupported_format`; `not_leader` at once
   * if this member does not lead.
   */
  propose(encode: (out: ByteWriter) => void, options: ProposeOptions): Promise<Result> {
    this.#countRequest();
    return this.#proposals.propose(encode, options);
  }

  /** Returns whether a linearizable read may look at the machine now, without asking other members. */
  holdsLease(): boolean {
    // The time of the previous check is recent enough in a burst, and saves a clock read.
    this.#shared.ticker.keepAlive(this.#reads.checkedAtMs);
    return this.#reads.holdsLease();
  }

  /**
   * Resolves once a linearizable read may look at the machine: everything committed before the call is
   * applied here, and this member has led at some time since.
   *
   * @param options.endorsement From the request of a follower. The read then counts from when that was sent.
   * @throws {ConsensusError} `not_leader`, `deadline_exceeded`, `stopped`.
   */
  confirmRead(
    options: { readonly deadlineMs: number; readonly endorsement?: Endorsement },
  ): Promise<void> {
    return this.#reads.confirm(options.deadlineMs, options.endorsement);
  }

  /** Returns whether the read of an endorsed request may look at the machine now, even without a lease. */
  isConfirmedBy(endorsement: Endorsement | undefined): boolean {
    return endorsement !== undefined && this.#reads.isConfirmedBy(endorsement);
  }

  /** Returns the endorsement for a request that goes to the leader now. It must not serve reads that begin later. */
  endorse(): Endorsement | undefined {
    const { leaderId, endorsement } = this.#group.node;
    return leaderId === undefined || this.#isStopped ? undefined : endorsement;
  }

  /** Does what `confirmRead` does, but trusts no lease: for answers that must hold whatever clocks do. */
  confirmByQuorum(options: Deadline): Promise<void> {
    return this.#reads.askQuorum(options.deadlineMs);
  }

  /** Has this leader keep its followers up to date for a while, because one of them waits to apply an entry. */
  expedite(): void {
    const group = this.#group;
    if (group.node.isQuiet) return;
    const nowMs = group.clock.monotonicMs();
    const wasPrompt = nowMs < group.promptUntilMs;
    group.promptUntilMs = nowMs + promptMs;
    if (!wasPrompt) group.sendDeferred();
  }

  /** Resolves once an entry is applied here. @throws {ConsensusError} `deadline_exceeded`, `stopped`; `not_leader` at a fence, or once retired. */
  whenApplied(index: number, options: Deadline): Promise<void> {
    return this.#reads.whenApplied(index, options.deadlineMs);
  }

  /**
   * Returns a promise that resolves once all proposals are decided that are on their way to the log by now:
   * each is applied, or never will be. Undefined if there are none. If this member has lost the leadership
   * meanwhile, it says nothing: so compare the `term`.
   *
   * @throws {ConsensusError} `deadline_exceeded` (rejected).
   */
  whenCaughtUp(options: Deadline): Promise<void> | undefined {
    return this.#proposals.whenCaughtUp(options.deadlineMs);
  }

  /**
   * Returns this leader and the members that respond in time to a heartbeat sent after this call.
   *
   * @throws {ConsensusError} `not_leader`; `stopped`.
   */
  probeMembers(options: ProbeOptions): Promise<readonly NodeId[]> {
    return this.#changes.probes.run(options);
  }

  /**
   * Changes the members; resolves once the new membership is committed.
   * Other voters are proposed only once majorities of the old and the new ones have responded to a probe.
   *
   * @throws {ConsensusError} `not_leader`; `refused` with the reason; `outcome_unknown`.
   */
  changeMembership(target: MembershipTarget, options: Deadline): Promise<void> {
    return this.#changes.changeMembership(target, options.deadlineMs);
  }

  /**
   * Hands the leadership to a voter; resolves once that leads. Proposals wait meanwhile.
   *
   * @throws {ConsensusError} `not_leader`; `refused` if the voter cannot take over, or did not;
   * `deadline_exceeded`.
   */
  transfer(target: NodeId, options: Deadline): Promise<void> {
    return this.#changes.transfer(target, options.deadlineMs);
  }

  /** Takes handover notes from another source than the machine. */
  useHandoverSource(source: HandoverSource): void {
    this.#role.succession.source = source;
  }

  /** Returns the voters to which this leader can hand over, the best one first. */
  successors(): readonly NodeId[] {
    return this.#changes.successors();
  }

  /** Has this member campaign at once. If forced, it ignores a leader that is alive. */
  campaign(options: { readonly isForced: boolean }): void {
    if (this.#snapshots.isInstalling) return;
    this.#input((nowMs) => this.#group.node.campaign(nowMs, options));
  }

  /** Returns the end of the log, for a comparison with other survivors. */
  stand(): LogStand {
    const stand = this.#group.node.stand();
    return { ...stand, isStored: stand.isStored && !this.#snapshots.isInstalling };
  }

  /**
   * Takes no part any more with members whose logs lack a term (`raft/takeover.ts`). This is not durable: the caller
   * opens the group with that term as its floor from now on.
   */
  fence(term: number): void {
    this.#input((nowMs) => {
      if (!this.#group.node.fence(term, nowMs)) return;
      this.#snapshots.giveUp();
      this.#reads.forgetEntries();
      this.#group.machine.discardLeaderPayload?.();
    });
  }

  /** Fails the requests that wait for entries, which a removed member may never receive. Raft itself continues. */
  retire(): void {
    this.#reads.retire();
    if (!this.isLeader) this.#proposals.abandonAll("the replica was removed");
  }

  /** Has the group go on from this log with other members, in the term of its fence. May be called again. */
  takeOver(term: number, membership: Membership): void {
    if (this.#snapshots.isInstalling) return;
    this.#input((nowMs) => this.#group.node.takeOver(term, membership, nowMs));
  }

  /** Returns the progress of all followers; empty if this member does not lead. */
  followers(): readonly FollowerStatus[] {
    return this.#group.node.followers();
  }

  /** Calls an observer at every change, until the returned function is called. */
  observe(observer: GroupObserver): () => void {
    return this.#role.observe(observer);
  }

  /**
   * Replaces this member's data, which may be damaged, with a raft snapshot of another member. Resolves once
   * that is installed.
   *
   * @throws {ConsensusError} `refused` on the leader; `unreachable`, `machine_failed`, `stopped`.
   */
  repair(source: NodeId): Promise<void> {
    return this.#snapshots.repair(source);
  }

  /** Returns plain numbers for metrics and status. */
  statistics(): RaftGroupStatistics {
    const { node, machine } = this.#group;
    const proposals = this.#proposals;
    return {
      term: node.term,
      lastIndex: node.lastIndex,
      commitIndex: node.commitIndex,
      appliedIndex: machine.appliedIndex,
      durableIndex: machine.durableIndex,
      proposalCount: proposals.proposalCount,
      entryCount: proposals.entryCount,
      entryBytes: proposals.entryBytes,
      refusedCount: proposals.refusedCount,
      droppedCount: proposals.droppedCount,
      inFlightCount: proposals.inFlightCount,
      waitingBytes: proposals.waitingBytes,
      throttledMs: proposals.throttledMs,
      entryWait: proposals.entryWait,
      replayedCount: this.#replayedCount,
      leadCount: this.#role.leadCount,
      installedCount: this.#snapshots.installedCount,
    };
  }

  /**
   * Hands the leadership over if another voter is ready, refuses what gathers, and waits for the entries
   * in flight. The machine stays open.
   *
   * @param options.handOverMs Bound of that wait; by default an election time-out.
   */
  async close(options: { readonly handOverMs?: number } = {}): Promise<void> {
    const { log, options: { electionTimeoutMs } } = this.#group;
    const { handOverMs = electionTimeoutMs } = options;
    if (this.isLeader || this.#role.succession.isWaiting) await this.#changes.handOver(handOverMs);
    const error = new ConsensusError("stopped", "Cannot continue: the group is closed");
    this.#proposals.stop(error);
    await this.#proposals.whenDecided(handOverMs);
    this.#isClosing = true;
    this.#shared.ticker.remove(this);
    await this.#snapshots.close();
    await this.#persistence.whenIdle();
    this.#stop(error);
    log.onPinned(this.groupId, undefined);
    this.#group.node.leaveCacheBudget();
  }

  /** Takes a message of another member. */
  step(message: Message): void {
    if (this.#snapshots.isInstalling && !isHeardWhileInstalling(message)) return;
    this.#input((nowMs) => {
      // An election that this member cannot store would only depose the leader, which may be the last one.
      if (message.kind === "timeoutNow" && this.#group.log.findsLostFiles()) return;
      this.#group.node.step(message, nowMs);
      takeNote(this.#group, message);
      if (message.kind === "heartbeatResponse") this.#changes.probes.review(nowMs);
      this.#role.succession.takeNote(message);
      // It may raise the safe index, and be the last input before the group sleeps.
      if (message.kind === "heartbeat" && message.isQuiet) this.#truncation.review();
      this.catchUp.heard(message);
      this.#shared.ticker.keepAlive(nowMs);
    });
  }

  tick(nowMs: number): void {
    if (this.#snapshots.isInstalling) return;
    this.#input(() => {
      this.#group.node.tick(nowMs, { isReluctant: this.#host.isReluctant?.() });
      this.#snapshots.review();
      this.#role.noteLed();
      takeFollowersNotes(this.#group, nowMs);
      this.#truncation.review();
      this.#proposals.flowControl.review(nowMs);
      this.#changes.handOverIfStuck(nowMs, {
        applyFailure: this.#apply.failure,
        appendingSinceMs: this.#persistence.appendingSinceMs,
      });
    });
  }

  stalled(stallMs: number, nowMs: number): void {
    this.#group.node.stalled(stallMs, nowMs);
  }

  keepAlive(): void {
    for (const message of this.#group.node.keepAliveMessages()) {
      this.#shared.peers?.channel.sendRaft(this.groupId, message);
    }
  }

  /** Ends the group's sleep. */
  wake(): void {
    this.#input((nowMs) => this.#group.node.wake(nowMs));
  }

  /** Takes note that the leader's node is gone. */
  leaderLost(): void {
    this.#input((nowMs) => this.#group.node.leaderLost(nowMs));
  }

  /** Takes note that this machine may have been suspended: the lease waits for a new round. */
  doubtLease(): void {
    this.#group.node.doubtLease(this.#group.clock.monotonicMs());
  }

  /** Takes note that messages to a node may be lost. */
  unreachable(nodeId: NodeId): void {
    this.#input((nowMs) => this.#group.node.unreachable(nodeId, nowMs));
  }

  /** Returns a raft snapshot for another member. @throws {ConsensusError} @throws {StorageError} */
  serve(request: SnapshotRequest): Promise<GroupSnapshotSource> {
    return this.#snapshots.serve(request);
  }

  /** Makes the entries up to an index durable in the machine, because they pin another member's log. */
  async flushFor(index: number): Promise<void> {
    const { machine } = this.#group;
    if (this.#isStopped || this.#isClosing || this.#snapshots.isInstalling) return;
    if (machine.durableIndex < index) await machine.flush();
    this.#announceDurable();
  }

  #announceDurable(): void {
    if (this.#snapshots.isInstalling) return;
    const { node, machine } = this.#group;
    this.#input((nowMs) => {
      node.durable(machine.durableIndex);
      node.announceDurable(nowMs);
    });
  }

  /** Keeps heartbeats going while a burst of requests holds the thread. */
  #countRequest(): void {
    if (++this.#requestCount < keepAliveRequestCount) return;
    this.#requestCount = 0;
    this.#shared.ticker.keepAlive(this.#group.clock.monotonicMs());
  }

  /** Runs an input of the core, and what follows from it. */
  #input(run: (nowMs: number) => void): void {
    if (this.#isStopped || this.#isClosing) return;
    try {
      run(this.#group.clock.monotonicMs());
    } catch (error) {
      return this.#crash(error);
    }
    this.#run();
  }

  #run(): void {
    if (this.#isRunning || this.#isStopped) return;
    const { node } = this.#group;
    this.#isRunning = true;
    try {
      do {
        for (let ready = node.ready(); ready !== undefined; ready = node.ready()) this.#act(ready);
        // The next entry goes first: it is written while the last one is applied.
        this.#proposals.startNext();
        if (node.hasInput) continue;
        this.#apply.run();
        this.#reviewMachine();
      } while (node.hasInput && !this.#isStopped);
      if (!this.#isStopped) node.uncacheApplied(this.#group.machine.appliedIndex);
    } catch (error) {
      this.#crash(error);
    } finally {
      this.#isRunning = false;
    }
    if (this.#isStopped) return;
    this.#shared.ticker.changed(this);
    if (node.isQuiet !== this.#wasQuiet) {
      this.#wasQuiet = node.isQuiet;
      if (node.isQuiet) this.#shared.peers?.liveness.fellAsleep();
      if (node.isQuiet) this.#proposals.trim();
      if (this.quiet?.isServed) this.#shared.peers?.heartbeats.fellAsleep(this.quiet);
    }
    if (this.#start !== undefined) this.#reviewStart(this.#start);
  }

  /** Does what the core wants, in the order that `Ready` asks for. */
  #act(ready: Ready): void {
    const { role, membership, messages, reads, loads, offer } = ready;
    if (role !== undefined) {
      this.#role.changed(role);
      this.#changes.review();
    }
    if (membership !== undefined) {
      this.#role.membershipChanged(membership);
      takeFollowersNotes(this.#group, this.#group.clock.monotonicMs());
    }
    // After a sleep the leader does not know the notes any more. The next entry must not be made of old ones.
    if (this.#wasQuiet && !this.#group.node.isQuiet) {
      takeFollowersNotes(this.#group, this.#group.clock.monotonicMs());
    }
    for (const message of messages) this.#group.send(message);
    if (ready.entries.length > 0) this.#shared.scheduler.beforeAppend(this.#group.isLeading);
    this.#persistence.push(ready);
    for (const read of reads) this.#reads.confirmed(read);
    if (offer !== undefined) this.#snapshots.offered(offer);
    for (const load of loads) this.#load(load);
  }

  #load(load: EntryLoad): void {
    const { log, node } = this.#group;
    log.storedLog(this.groupId).load(load.from, load).then(
      (entries) => this.#input((nowMs) => node.entriesLoaded(load, entries, nowMs)),
      (error) => this.#crash(error),
    );
  }

  /** Takes note of what the machine has applied and made durable. */
  #reviewMachine(): void {
    const { node, machine } = this.#group;
    this.catchUp.review();
    if (machine.appliedIndex !== this.#appliedIndex) {
      this.#appliedIndex = machine.appliedIndex;
      node.applied(machine.appliedIndex);
      this.#persistence.applied();
      this.#role.applied();
      this.#changes.review();
    } else if (this.#role.succession.isWaiting) {
      this.#role.applied();
      this.catchUp.review();
    }
    if (machine.durableIndex !== this.#durableIndex) {
      this.#durableIndex = machine.durableIndex;
      node.durable(machine.durableIndex);
      this.#truncation.review();
    }
  }

  /** Ends the start of a lone voter if it leads, or if its disk or its data does not let it. */
  #reviewStart({ resolve, reject }: PromiseWithResolvers<void>): void {
    if (this.#group.isLeading) return resolve();
    if (this.#persistence.failure !== undefined) return reject(this.#persistence.failure);
    const { failure } = this.#apply;
    if (failure === undefined) return;
    if (failure.code === "corruption") return resolve();
    if (failure.code !== "disk_full") return reject(failure);
    const message = `Cannot replay the log: ${failure.message}`;
    reject(new ConsensusError("disk_full", message, { cause: failure }));
  }

  #watchDeadlines(): void {
    if (this.#isStopped) return;
    this.#shared.deadlines.add(this.#checkDeadlines, this.#group.options.deadlineCheckMs);
  }

  readonly #checkDeadlines = (nowMs: number): boolean => {
    const hasProposals = this.#proposals.expire(nowMs);
    const hasReads = this.#reads.expire(nowMs);
    return this.#changes.expire(nowMs) || hasProposals || hasReads;
  };

  #crash(error: unknown): void {
    this.#stop(error);
    this.#host.onFatal(error);
  }

  #stop(cause: unknown): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    const error = cause instanceof ConsensusError && cause.code === "stopped"
      ? cause
      : new ConsensusError("stopped", `Cannot continue: ${String(cause)}`, { cause });
    this.#shared.ticker.remove(this);
    this.#shared.deadlines.remove(this.#checkDeadlines);
    this.#shared.scheduler.remove(this.#group);
    this.#role.succession.stop();
    this.#apply.stop();
    this.#persistence.stop();
    this.#proposals.stop(error);
    this.#proposals.abandonAll(cause);
    this.#reads.stop(error);
    this.#changes.stop(error);
    this.#start?.reject(cause);
  }
}

/**
 * Returns whether the core takes a message while the beginning of its log is replaced: one that neither
 * changes the log nor has this member campaign or lead. The others are lost.
 */
function isHeardWhileInstalling({ kind }: Message): boolean {
  return kind === "heartbeat" || kind === "preVote" || kind === "vote";
}
