/**
 * One placed shard, wherever it is: on this node, on others, or on its way.
 *
 * Commands go to its leader. Reads go to a holder: this node if it is one, else the leader, or any holder in turn if
 * they may be stale. Nothing here changes when a replica comes or goes, but whom it asks.
 *
 * Invariant: the closed version is one that some holder has closed, so any holder can reach it. It falls only when the
 * shard begins to follow an archive (`fence_stage.ts`). The versions that a restore or a promotion has discarded are
 * learned together with it.
 *
 * @module
 */
import { ConsensusError, type Membership, type NodeId } from "../../consensus/mod.ts";
import { hasLinks, type Horizons, noHorizons } from "../../storage/mod.ts";
import type { KnownGroup } from "../cluster/parts.ts";
import type { ShardRecord } from "../cluster/state/shards_state.ts";
import type { ReadScope } from "../shard/api/database.ts";
import { type LinkedSite, newerSite } from "../shard/conflicts/site.ts";
import { type AbandonedSpan, checkKept } from "../shard/model/abandoned_span.ts";
import type { AppliedResult, CommandResult } from "../shard/model/command_result.ts";
import { hasCode, resharding } from "../shard/model/failures.ts";
import { type FenceStage, fenceStageOf, precedes } from "../shard/model/fence_stage.ts";
import type { GroupCalls } from "../shard/rpc/group_calls.ts";
import { callOptionsOf, forward } from "../shard/replica/forwarding.ts";
import type { Leader, Offer } from "../shard/replica/leader.ts";
import { type GateOptions, type ReadGate, staleReadSessionOf } from "../shard/replica/read_gate.ts";
import { reachHere } from "../shard/reads/calls.ts";
import type { HolderCallOptions, HolderCalls, HolderKind } from "./holder_calls.ts";
import type { Neighbours, ShardReport } from "./neighbours.ts";
import type { RoutedShard } from "./routed_shard.ts";

/** Dependencies that all placed shards of a node share. */
export interface PlacedShardConfig {
  readonly nodeId: NodeId;
  readonly calls: Pick<GroupCalls, "retry" | "atLeaderOnce" | "clock">;
  readonly holders: Pick<HolderCalls, "ask">;
  readonly neighbours: Pick<Neighbours, "isThere" | "whileThere">;
  /** A shard is in it while it is known to follow an archive. */
  readonly following: Set<PlacedShard>;
  /** The way to all shards, for when others have taken the place of this one. */
  readonly all: {
    readonly leader: Pick<Leader, "run">;
    readonly gate: Pick<ReadGate, "version" | "reach">;
  };
}

/** Options of a call to a holder. */
export type AskOptions = Pick<GateOptions, "deadlineMs" | "freshness">;

/** Has a holder choose the version of a read. */
export const versionKind: HolderKind<AskOptions & { readonly key?: string }, number> = {
  name: "version",
  async answer({ freshness, key }, { shard: { gate, replica }, deadlineMs }) {
    const version = await gate.version({ freshness, deadlineMs }, key);
    if (!replica.isServing) throw resharding();
    return version;
  },
};

/** Has a holder close a version. */
export const reachKind: HolderKind<number, void> = {
  name: "reach",
  answer: (version, { shard, deadlineMs }) => reachHere(shard, version, { deadlineMs }),
};

/** A shard of a cluster whose shards are placed. */
export class PlacedShard implements KnownGroup {
  readonly groupId: number;
  readonly #config: PlacedShardConfig;
  #record: ShardRecord;
  #local: RoutedShard | undefined;
  #closedVersion: number;
  #abandoned: AbandonedSpan | undefined;
  /** The newest that a replica on another node has shown. */
  #site: LinkedSite | undefined;
  #stage: FenceStage | undefined;
  /** The newest report of a leader, and that leader while it is one. */
  #told: { readonly report: ShardReport; readonly leaderId: NodeId | undefined } | undefined;
  readonly #observers = new Set<{ readonly roleChanged: () => void }>();
  #stopObserving = () => {};
  #firstToldVersion: number | undefined;
  #turn = 0;
  #isGone = false;

  /** @param closedVersion That of the shards whose place it takes. */
  constructor(config: PlacedShardConfig, record: ShardRecord, closedVersion: number) {
    this.groupId = record.groupId;
    this.#config = config;
    this.#record = record;
    this.#closedVersion = closedVersion;
  }

  get record(): ShardRecord {
    return this.#record;
  }

  /** Its replica on this node, also while that is still on its way here. */
  get local(): RoutedShard | undefined {
    return this.#local;
  }

  /** Its replica on this node, if that is worth reading. */
  get readable(): RoutedShard | undefined {
    const local = this.#local;
    if (local === undefined || local.group.isLeader) return local;
    const { nodeId } = this.#config;
    const { voters, learners } = local.group.membership;
    const { before, holders } = this.#record.placement ?? {};
    const isComing = holders?.includes(nodeId) === true && before?.includes(nodeId) === false;
    const isMember = voters.includes(nodeId) || learners.includes(nodeId);
    return isMember && !isComing && local.replica.lifecycle.isWhole ? local : undefined;
  }

  get isLeader(): boolean {
    return this.#local?.group.isLeader === true;
  }

  get leaderId(): NodeId | undefined {
    const group = this.readable?.group;
    const told = this.#told;
    if (group === undefined || group.term < (told?.report.term ?? 0)) return told?.leaderId;
    return group.leaderId;
  }

  get term(): number {
    return Math.max(this.readable?.group.term ?? 0, this.#told?.report.term ?? 0);
  }

  /** Until a leader has told, all holders count as voters of a group that changes. */
  get membership(): Membership {
    const voters = this.#record.placement?.holders ?? [];
    return this.#newest?.membership ?? { voters, votersOutgoing: [], learners: [], witnesses: [] };
  }

  get isChanging(): boolean {
    return this.#newest?.isChanging ?? true;
  }

  get closedVersion(): number {
    this.noteLocal();
    return this.#closedVersion;
  }

  /** The latest stage that a replica has shown. */
  get stage(): FenceStage | undefined {
    return this.#stage;
  }

  get isFollowing(): boolean {
    return this.#stage?.phase === "following";
  }

  get horizons(): Horizons {
    return this.readable?.replica.horizons ?? this.#told?.report.horizons ?? noHorizons;
  }

  get hasLinks(): boolean {
    return hasLinks(this.horizons.catalog) || this.#told?.report.hasLinks === true;
  }

  get site(): LinkedSite | undefined {
    return newerSite(this.#local?.replica.site, this.#site);
  }

  get abandoned(): AbandonedSpan | undefined {
    this.noteAbandoned(this.#local?.replica.abandoned);
    return this.#abandoned;
  }

  /** True once this node has heard from a replica, and so knows `abandoned`. */
  get isHeard(): boolean {
    return this.#told !== undefined || this.closedVersion > 0;
  }

  /** Asks any replica for its state, once. Unlike a report, that needs no leader. */
  async inquire(deadlineMs: number): Promise<void> {
    await this.ask(reachKind, 0, { deadlineMs }).catch((error) => {
      if (!hasCode(error)) throw error;
    });
  }

  /** Takes the versions that a restore has discarded. They are the same in all shards. */
  noteAbandoned(span: AbandonedSpan | undefined): void {
    if (span !== undefined && span.before > (this.#abandoned?.before ?? 0)) this.#abandoned = span;
  }

  /** Takes the progress of the replica on this node. */
  noteLocal(): void {
    const replica = this.#local?.replica;
    if (replica !== undefined) this.#noteClosed(replica.closedVersion, fenceStageOf(replica));
  }

  /** Takes the closed version of a replica. Returns false if it has missed the end of a fence or of a replay. */
  #noteClosed(closedVersion: number, stage: FenceStage | undefined): boolean {
    if (stage !== undefined && stage.phase !== "open" && precedes(stage, this.#stage)) return false;
    if (precedes(this.#stage, stage) && !this.#isGone) {
      this.#stage = stage;
      if (this.isFollowing) {
        this.#closedVersion = 0;
        this.#config.following.add(this);
      } else this.#config.following.delete(this);
    }
    this.#closedVersion = Math.max(this.#closedVersion, closedVersion);
    return true;
  }

  get #newest(): Pick<KnownGroup, "membership" | "isChanging"> | undefined {
    const group = this.readable?.group;
    const report = this.#told?.report;
    return group !== undefined && group.term >= (report?.term ?? 0) ? group : report;
  }

  observe(observer: { readonly roleChanged: () => void }): () => void {
    this.#observers.add(observer);
    return () => this.#observers.delete(observer);
  }

  /** Takes its newest record, and its replica on this node. @param onRole Called when that one gains or loses leadership. */
  use(record: ShardRecord, local: RoutedShard | undefined, onRole: () => void): void {
    this.#record = record;
    if (local === this.#local) return;
    this.#stopObserving();
    this.noteLocal();
    this.noteAbandoned(this.abandoned);
    this.#local = local;
    this.noteLocal();
    let wasLeader = this.isLeader;
    this.#stopObserving = local?.group.observe({
      roleChanged: () => {
        this.#tellObservers();
        // Reports go to every node and list only led shards, so a follower has nothing to announce.
        if (wasLeader || this.isLeader) onRole();
        wasLeader = this.isLeader;
      },
    }) ?? (() => {});
  }

  /** Takes note that other shards have taken its place. */
  end(): void {
    this.use(this.#record, undefined, () => {});
    this.#isGone = true;
    this.#config.following.delete(this);
  }

  /** Takes what a node tells of it; undefined if that node does not lead it. */
  hear(nodeId: NodeId, report: ShardReport | undefined): void {
    const told = this.#told;
    if (report !== undefined) {
      this.#noteClosed(report.closedVersion, report.stage);
      this.noteAbandoned(report.abandoned);
      this.#site = newerSite(this.#site, report.site);
      this.#firstToldVersion ??= report.closedVersion;
      if (report.term < (told?.report.term ?? 0)) return;
      this.#told = { report, leaderId: nodeId };
      if (told?.leaderId !== nodeId) this.#tellObservers();
    } else if (told?.leaderId === nodeId) {
      this.#told = { ...told, leaderId: undefined };
    }
  }

  /** Runs a command at its leader. @throws {ShardError} As `Leader.run` does. */
  run(offer: Offer, options: { readonly deadlineMs: number }): Promise<CommandResult> {
    return this.runStep(offer, options) as Promise<CommandResult>;
  }

  /** Runs a command, or a step of a transaction over several shards; see `run`. */
  runStep(offer: Offer, { deadlineMs }: { readonly deadlineMs: number }): Promise<AppliedResult> {
    const options = callOptionsOf(offer, deadlineMs);
    return this.#config.calls.retry(() => this.#attempt(offer, deadlineMs), options);
  }

  /** Tries once to run a command at the current leader, as `Leader` does on a node with a replica. */
  async #attempt(offer: Offer, deadlineMs: number): Promise<AppliedResult> {
    const { calls, all } = this.#config;
    if (offer.turn?.mayStart() === false) {
      const pipelined = await offer.turn.wait(offer);
      if (pipelined !== undefined) return pipelined;
    }
    if (offer.isAbandoned?.() === true) return { outcome: "blocked" };
    if (this.#isGone) {
      return offer.isStep ? { outcome: "blocked" } : await all.leader.run(offer, { deadlineMs });
    }
    const local = this.#local;
    if (local?.group.isLeader) return await local.leader.runStep(offer, { deadlineMs });
    if (offer.reach !== undefined) await offer.reach();
    return await forward(offer, { calls, group: this }, deadlineMs);
  }

  /** Returns the version of a read; see `ReadGate.version`. */
  version({ deadlineMs, freshness }: GateOptions, key?: string): Promise<number> {
    const { calls, all } = this.#config;
    const options = { deadlineMs, freshness };
    return calls.retry(
      async () =>
        this.#isGone
          ? await all.gate.version(options, key)
          : await this.ask(versionKind, { ...options, key }, options),
      { deadlineMs, effect: "read" },
    );
  }

  /** See `ReadGate.eventualVersionMin`. Without a replica here, the first report of a leader sets it. */
  eventualVersionMin(scope: ReadScope): number {
    return this.readable?.gate.eventualVersionMin(scope) ?? this.#firstToldVersion ?? Infinity;
  }

  /** A version alone is of no use here: it does not tell who has the data. */
  versionNow(): undefined {
    return undefined;
  }

  /** Resolves once a version is closed. @throws {ShardError} */
  async reach(version: number, { deadlineMs }: { readonly deadlineMs: number }): Promise<void> {
    const { calls, all } = this.#config;
    const options = { deadlineMs, effect: "read" } as const;
    if (version <= this.closedVersion && !this.#isGone) return;
    await calls.retry(async () => {
      if (!this.#isGone) await this.ask(reachKind, version, options);
    }, options);
    // Those that have taken its place must know it too.
    if (this.#isGone) await all.gate.reach(version, options);
  }

  /** Asks a holder once. @throws {ConsensusError} @throws {PeerCallError} `not_leader` if another may do better. */
  async ask<Question, Answer>(
    kind: HolderKind<Question, Answer>,
    question: Question,
    options: AskOptions & HolderCallOptions & { readonly nodeId?: NodeId },
  ): Promise<Answer> {
    const { holders, neighbours, nodeId: own } = this.#config;
    const { nodeId = this.holderFor(options), deadlineMs, onStep } = options;
    const asking = holders.ask(
      nodeId,
      { kind, groupId: this.groupId, question },
      { deadlineMs, onStep },
    );
    const told = await (nodeId === own ? asking : neighbours.whileThere(nodeId, asking));
    // Its answer is right, but who took its place knows nothing of it.
    if (this.#isGone && options.nodeId === undefined) throw resharding();
    if (!this.#noteClosed(told.closedVersion, told.stage)) throw resharding();
    this.noteAbandoned(told.abandoned);
    this.#site = newerSite(this.#site, told.site);
    checkKept(this.#abandoned, staleReadSessionOf(options));
    return told.answer;
  }

  /** Returns the node to ask. @throws {ConsensusError} `not_leader` if there is none now. */
  holderFor({ freshness }: Pick<AskOptions, "freshness">): NodeId {
    const { nodeId, neighbours } = this.#config;
    if (this.readable !== undefined) return nodeId;
    const { leaderId } = this;
    const isLed = leaderId !== undefined && neighbours.isThere(leaderId);
    if (isLed && (freshness?.kind ?? "linearizable") === "linearizable") return leaderId;
    const { nodes = [], before = nodes } = this.#record.placement ?? {};
    const there = [...new Set([...before, ...isLed ? [leaderId] : []])]
      .filter((other) => other !== nodeId && neighbours.isThere(other));
    if (there.length > 0) return there[this.#turn++ % there.length];
    throw new ConsensusError("not_leader", "Cannot read: no replica of the shard is reachable");
  }

  #tellObservers(): void {
    for (const observer of [...this.#observers]) observer.roleChanged();
  }
}
