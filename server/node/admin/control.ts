/**
 * The administration of the cluster on one node, for the server and for other nodes.
 *
 * It starts and stops the background work, and passes commands to the leader of the meta group.
 *
 * @module
 */
import { roleOf } from "../../../sharding/cluster/state/cluster_role.ts";
import { activeSwitchover } from "../../../sharding/cluster/state/switchover_state.ts";
import {
  type ClockView,
  type NodeId,
  PeerCallError,
  type RoleChange,
} from "../../../consensus/mod.ts";
import { toCallError } from "../../../sharding/shard/model/failures.ts";
import { jsonKind } from "../../../sharding/shard/rpc/group_calls.ts";
import { AccessCopy, type AccessParts } from "../../../sharding/cluster/access_calls.ts";
import {
  type AccessState,
  emptyAccess,
  isOfSecrets,
} from "../../../sharding/cluster/state/access_state.ts";
import {
  type AdminContext,
  continueRemoval,
  copyFirst,
  runAdminCommand,
  serveLeadership,
} from "./admin_commands.ts";
import { campaignAlong } from "./leader_affinity.ts";
import { serveAdmission } from "../../../sharding/placement/admission.ts";
import type { Deadline, JobState } from "../../../storage/env/mod.ts";
import { Announcer, type AnnouncerParts } from "../../../sharding/cluster/announcer.ts";
import { Balancer } from "../../../sharding/placement/balancer.ts";
import { LayoutPlanner, type PlannerParts } from "../../../sharding/placement/layout_planner.ts";
import { serveClaims } from "../../../sharding/cluster/bootstrap/founding.ts";
import { ClusterJournal } from "../../../sharding/cluster/journal.ts";
import { ClusterKeeper } from "./keeper.ts";
import type { KeeperParts } from "./keeper_facts.ts";
import { isThread } from "../../../sharding/cluster/state/machines.ts";
import type {
  AdminCommand,
  AdminOutcome,
  ClusterAdmin,
  ClusterView,
  PreviewedCommand,
  RemoveCommand,
  RunOptions,
} from "../../../sharding/cluster/state/member.ts";
import type { MetaCommand } from "../../../sharding/cluster/state/meta_state.ts";
import { type AdminGroup, hasLeft, proposeMeta } from "../../../sharding/cluster/parts.ts";
import { goneFrom, PeerBook, type PeerBookParts } from "../../../sharding/cluster/peer_book.ts";
import {
  SettingsReporter,
  type SettingsReporterConfig,
} from "../../../sharding/cluster/settings_reporter.ts";
import { serveRecovery } from "../../../sharding/placement/shard_recovery.ts";
import { serveCopies } from "../../../sharding/placement/shards_view.ts";
import { answerSpare, serveSpare } from "../../../sharding/placement/sparing.ts";
import { clusterView, LagMeter, type LagMeterConfig, serveFollowers } from "./view.ts";
import { type ReshardParts, serveRoom } from "../../../sharding/placement/reshard_order.ts";
import { type BootstrapParts, checkMembersTable, writeMembersTable } from "./bootstrap.ts";
import { type JoinParts, serveJoins } from "./joins.ts";
import { EventRecorder } from "./events.ts";
import { preview } from "./preview.ts";
import { dailyCountOf, undoEventsPerDayMax } from "../../../sharding/cluster/state/event_limit.ts";
import { backlogOf } from "./removal_backlog.ts";
import { followRemoval } from "./removal_wait.ts";
import { ClusterStatus, type StatusParts } from "./status.ts";
import { StopGuard } from "./stop_guard.ts";
import { settingsBelowVersion20 } from "./settings_change.ts";

/** What the features of the administration need, as each declares it. */
export type ControlParts =
  & AccessParts
  & AnnouncerParts
  & BootstrapParts
  & JoinParts
  & KeeperParts
  & PeerBookParts
  & PlannerParts
  & ReshardParts
  & StatusParts
  & Pick<SettingsReporterConfig, "ownSettings">;

/** The previous release responds with null to a command that it does not know. */
const adminKind = jsonKind<AdminCommand, AdminOutcome | null>("admin");
const proposeKind = jsonKind<MetaCommand, AdminOutcome>("propose");
/** Asks whether some nodes have left all groups. From version 20. */
const haveLeftKind = jsonKind<readonly NodeId[], boolean>("have_left");

const backgroundMsMax = 15_000;
const goneLookMs = 50;

/** A {@linkcode ClusterAdmin} over this node's groups. */
export class ClusterControl extends ClusterStatus implements ClusterAdmin {
  cannotStore = false;
  /** Resolves once this node, if it leads a new cluster, has written the members table or failed to. */
  created: Promise<void> = Promise.resolve();
  readonly stopGuard: StopGuard;
  readonly #events: EventRecorder;
  readonly #parts: ControlParts;
  readonly #keeper: ClusterKeeper;
  readonly #planner: LayoutPlanner;
  readonly #peers: PeerBook;
  readonly #announcer: Announcer;
  readonly #reporter: SettingsReporter;
  readonly #access: AccessCopy;
  readonly #journal: ClusterJournal;
  readonly #context: AdminContext;
  /** Each ends the observation of a group. */
  readonly #stops = new Map<AdminGroup, () => void>();
  readonly #background = new Set<Promise<void>>();
  #isStopped = false;
  #damage: string | undefined;
  #filesReport: string | undefined;

  constructor(parts: ControlParts) {
    super(parts);
    this.#parts = parts;
    this.stopGuard = new StopGuard(parts, this);
    const balancer = new Balancer(parts, (options) => this.shards(options));
    this.#keeper = new ClusterKeeper(parts, {
      look: (lostSinceMs) => balancer.look(lostSinceMs).then(() => continueRemoval(parts)),
      loads: (options) => balancer.loads(options),
    });
    this.#planner = new LayoutPlanner(parts);
    this.#peers = new PeerBook(parts);
    this.#access = new AccessCopy(parts);
    this.#journal = new ClusterJournal(parts, () => this.removal !== undefined);
    this.#announcer = new Announcer({
      parts,
      post: (command, deadlineMs) => this.propose(command, { deadlineMs }),
    });
    const { identity, machine, mark, clock, ownSettings } = parts;
    this.#reporter = new SettingsReporter({
      identity,
      machine,
      mark,
      clock,
      ownSettings,
      propose: (command, options) => this.propose(command, options),
    });
    this.#context = { parts, keeper: this.#keeper };
    this.#events = new EventRecorder(parts, (event) => {
      this.#inBackground(this.propose({ kind: "event", event }, this.#soon()));
    });
  }

  /** Starts, and answers other nodes from now on. The groups of the shards come by `add`. */
  start(): void {
    this.#serve();
    this.#peers.start();
    this.#journal.start();
    this.#events.members.start();
    this.#access.start();
    this.#attend(this.#parts.metaGroup);
    this.#inBackground(this.#announcer.run());
    this.#reporter.start();
    this.#keeper.start();
    this.#planner.start();
  }

  /** Looks after the group of a shard from now on. @param replica Undefined on a witness. */
  add(group: AdminGroup, replica: LagMeterConfig["replica"] | undefined): void {
    const { clock } = this.#parts;
    if (replica !== undefined) this.lags.set(group, new LagMeter({ replica, group, clock }));
    serveFollowers(this.#parts, group);
    this.#attend(group);
  }

  /** Forgets the group of a shard that leaves this node. */
  forget(group: AdminGroup): void {
    this.#stops.get(group)?.();
    this.#stops.delete(group);
    this.lags.delete(group);
    this.#keeper.failures.delete(group.groupId);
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
    this.#events.members.stop();
    for (const stop of this.#stops.values()) stop();
    const stopping = [this.#keeper.stop(), this.#peers.stop(), this.#access.stop()];
    await Promise.all([
      ...stopping,
      this.#planner.stop(),
      this.#reporter.stop(),
      ...this.#background,
    ]);
  }

  /** The background jobs that every member has. */
  get jobs(): Readonly<Record<"announcement" | "removal", JobState>> {
    return { announcement: this.#announcer.job, removal: this.#peers.removalJob };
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

  refreshAccess(options: Deadline): Promise<void> {
    return this.#access.refresh(options);
  }

  /** Reports this node's settings again, if they have changed. */
  reviewSettings(): void {
    this.#reporter.review();
  }

  /** The recorded key for the IDs of unnamed tokens. `onAccess` reports a change. */
  get namingKey(): string | undefined {
    return this.#parts.machine.state.namingKey;
  }

  /** The number of nodes that became members before this one. */
  get earlierMemberCount(): number {
    const { machine: { state }, identity: { nodeId } } = this.#parts;
    return state.members.filter((member) => member.nodeId < nodeId && !isThread(member)).length;
  }

  /** Records a naming key, unless there is one. @throws as `propose` does. */
  async recordNamingKey(key: string, options: Deadline): Promise<void> {
    await this.propose({ kind: "naming_key", key }, options);
  }

  /** Lost files come first: the advice for them keeps an operator from a harmful restart. */
  get damage(): string | undefined {
    return this.#filesReport ?? this.#damage;
  }

  /** Set by the owner of the data. */
  set damage(damage: string | undefined) {
    this.#damage = damage;
  }

  get switchover(): ClusterAdmin["switchover"] {
    const switchover = activeSwitchover(this.#parts.machine.state.switchover);
    if (switchover === undefined) return undefined;
    return { successor: switchover.successor, isDone: switchover.phase === "done" };
  }

  get successor(): string | undefined {
    const { isReadOnly, successor } = roleOf(this.#parts.machine.state);
    return isReadOnly ? successor : undefined;
  }

  get keeperFailures(): ReadonlyMap<number, string> {
    return this.#keeper.failures;
  }

  get removal(): string | undefined {
    return this.#peers.removal;
  }

  view({ deadlineMs }: Deadline): Promise<ClusterView> {
    return clusterView(this.#parts, { deadlineMs, removal: this.removal });
  }

  preview(command: PreviewedCommand): AdminOutcome {
    return preview(this.#parts, command);
  }

  run(command: AdminCommand, options: RunOptions): Promise<AdminOutcome> {
    const parts = this.#parts;
    if (command.kind === "set" && parts.mark.version < 20) {
      const older = settingsBelowVersion20(command);
      return "isDone" in older ? Promise.resolve(older) : this.#runAtLeader(older, options);
    }
    if (command.kind === "access" && parts.mark.version < 20) {
      const { change } = command;
      const refused = change.step === "limit"
        ? "A rate limit cannot be changed"
        : change.step === "create" && change.token.rights.some(({ can }) => can === "create") &&
          "The create permission cannot be granted";
      const reason = `${refused} before the upgrade is finalized`;
      if (refused) return Promise.resolve({ isDone: false, code: "upgrading", reason });
    }
    if (command.kind !== "remove") return this.#runAtLeader(command, options);
    return followRemoval(
      {
        parts,
        step: (command, options) => this.#removalStep(command, options),
        shards: (options) => this.shards(options),
        haveLeftAtLeader: parts.mark.version < 20
          ? undefined
          : (question, options) =>
            parts.calls.atLeader(
              { kind: haveLeftKind, group: parts.metaGroup, question },
              { ...options, effect: "read" },
            ),
        isStopped: () => this.#isStopped,
        isRemoved: () => this.removal !== undefined,
      },
      command,
      options,
    );
  }

  /** A leader of the previous release would remove a live member at once, so this node waits for the copies. */
  #removalStep(command: RemoveCommand, options: Deadline): Promise<AdminOutcome> {
    const backlog = this.#parts.mark.version < 20 ? backlogOf(this.#parts, command) : undefined;
    if (backlog === undefined) return this.#runAtLeader(command, options);
    return copyFirst(this.#parts, { command, backlog, proposer: this }, options);
  }

  async #runAtLeader(command: AdminCommand, { deadlineMs }: Deadline): Promise<AdminOutcome> {
    const { calls, metaGroup: group } = this.#parts;
    const call = { kind: adminKind, group, question: command };
    const effect = command.kind === "access" && isOfSecrets(command.change) ? "idempotent" : "once";
    const outcome = await calls.atLeader(call, { deadlineMs, effect });
    if (outcome === null) {
      const reason = "The leader runs an older version, which does not support this operation";
      return { isDone: false, code: "member_missing", reason };
    }
    if (command.kind === "give_up" && command.isDry !== true && outcome.isDone) {
      const ids = outcome.recoveries?.map(({ shard }) => shard) ?? [];
      return await this.#areLed(ids, deadlineMs) ? outcome : { ...outcome, isChanging: true };
    }
    return outcome;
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

  /** Proposes a command of this node at the leader, once. @throws {ShardError} @throws {PeerCallError} */
  propose(command: MetaCommand, { deadlineMs }: Deadline): Promise<AdminOutcome> {
    const { calls, metaGroup: group } = this.#parts;
    const call = { kind: proposeKind, group, question: command };
    return calls.atLeader(call, { deadlineMs, effect: "once" });
  }

  async recordUndo(
    reason: string,
    { isLimited, ...options }: Deadline & { readonly isLimited: boolean },
  ): Promise<boolean> {
    const { identity: { nodeName: node }, machine, mark } = this.#parts;
    // This saves an entry. Only the log can decide among concurrent requests.
    const count = dailyCountOf(machine.state.events, "undo", this.nowMicros());
    if (isLimited && count >= undoEventsPerDayMax) return false;
    const event = { kind: "undo", node, groupId: 0, term: 0, reason } as const;
    const limit = isLimited && mark.version >= 20 && { dailyCountMax: undoEventsPerDayMax };
    return (await this.propose({ kind: "event", event, ...limit }, options)).isDone;
  }

  /** Writes damage of this node's data into the events. */
  noteDamage(reason: string): void {
    this.#events.note("damage", reason);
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
    this.#events.note("clock", problem ?? "the clock is back in sync");
  }

  /** Runs a command on the leader. A refusal is an answer, not an error. */
  async #runHere(command: AdminCommand, deadlineMs: number): Promise<AdminOutcome> {
    checkMembersTable(this.#parts);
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
    serveJoins(parts, () => this.removal);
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
    calls.handle(
      haveLeftKind,
      metaGroup,
      (ids) => Promise.resolve(ids.every((id) => hasLeft(parts, id))),
    );
    this.stopGuard.serve();
    serveRoom(parts);
    serveAdmission(parts);
    serveRecovery(parts);
    serveCopies(parts, () => this.copies());
  }

  #tellRole(group: AdminGroup, { isLeader, term, why }: RoleChange): void {
    this.lags.get(group)?.roleChanged();
    // Records the time of the change.
    this.leadershipChangedAtMs();
    if (!isLeader || this.#isStopped) return;
    campaignAlong(this.#parts, group);
    if (group === this.#parts.metaGroup) {
      this.created = this.#inBackground(writeMembersTable(this.#parts, this.#soon()));
    }
    this.#events.noteElection(group, { term, why });
  }

  #soon(): Deadline {
    return { deadlineMs: this.#parts.clock.monotonicMs() + backgroundMsMax };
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
