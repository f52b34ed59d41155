/**
 * All Raft groups on this node: their ticks, their messages, and the watch over the other nodes.
 *
 * 1. One timer ticks the groups that are awake; messages of a turn to one node share a frame.
 * 2. A message goes to the group that it names; if that is not here, it is dropped.
 * 3. A quiet group has no timer. To notice when its leader is gone, the host pings the leader's node
 *    (`liveness.ts`) and wakes the group when that is lost, or has come anew. Quiet groups share their heartbeats
 *    (`quiet_heartbeats.ts`).
 * 4. Raft snapshots are served to other nodes, and fetched for the groups here (`snapshot_server.ts`,
 *    `snapshot_fetcher.ts`).
 *
 * @module
 */
import { invariant } from "../../storage/env/mod.ts";
import type { PeerChannel } from "../peers/channel.ts";
import type { Message } from "../raft/message.ts";
import type { NodeId } from "../raft/types.ts";
import { DeadlineTimer } from "./deadline_timer.ts";
import { NodeLiveness } from "./liveness.ts";
import { LogRelief } from "./log_relief.ts";
import type { GroupConfig } from "./opening.ts";
import { raftGroupOptions } from "./options.ts";
import { QuietHeartbeats } from "./quiet_heartbeats.ts";
import { type GroupPeers, RaftGroup } from "./raft_group.ts";
import { WriteScheduler } from "./scheduler.ts";
import { SnapshotFetcher } from "./snapshot_fetcher.ts";
import { SnapshotServer, type SnapshotStatistics } from "./snapshot_server.ts";
import type { GroupHostConfig } from "./state.ts";
import { GroupTicker } from "./ticker.ts";

/** Plain numbers for metrics and status. The counts only rise. */
export interface GroupHostStatistics extends SnapshotStatistics {
  readonly groupCount: number;
  /** Groups that send heartbeats or wait for them. */
  readonly awakeCount: number;
  /** Messages for groups that are not here, or for other nodes. */
  readonly strayCount: number;
  readonly fetchedCount: number;
  readonly fetchedBytes: number;
}

/** All groups on this node. */
export class GroupHost {
  readonly nodeId: NodeId;
  readonly #config: GroupHostConfig;
  readonly #ticker: GroupTicker;
  readonly #scheduler: WriteScheduler;
  readonly #deadlines: DeadlineTimer;
  readonly #groups = new Map<number, RaftGroup<unknown>>();
  readonly #peers: GroupPeers | undefined;
  readonly #server: SnapshotServer | undefined;
  #strayCount = 0;
  #hasFailed = false;
  #isClosed = false;

  /** @param channel Undefined if this node stands alone. The caller closes it. */
  constructor(config: GroupHostConfig, channel?: PeerChannel) {
    this.#config = { ...config, onFatal: (error) => this.#fail(config, error) };
    this.nodeId = config.nodeId;
    this.#ticker = new GroupTicker(config.clock, {
      electionTimeoutMs: raftGroupOptions(config.options).electionTimeoutMs,
      flush: () => channel?.flush(),
    });
    this.#deadlines = new DeadlineTimer(config.clock);
    // One group is the meta group, which rarely writes.
    const isShared = () => this.#groups.size > 2;
    this.#scheduler = new WriteScheduler({
      clock: config.clock,
      log: config.log,
      channel,
      isShared,
    });
    if (channel === undefined) return;
    channel.onCall((nowMs) => this.#ticker.keepAlive(nowMs));
    const watched = { channel, ticker: this.#ticker, groups: this.#groups };
    this.#server = new SnapshotServer(config, watched);
    this.#peers = {
      channel,
      fetcher: new SnapshotFetcher(config, channel),
      liveness: new NodeLiveness(config, watched),
      heartbeats: new QuietHeartbeats(this.#config, watched),
      relief: new LogRelief(config, watched),
    };
    channel.onRaft((_source, groupId, message) => this.#route(groupId, message));
  }

  /** True if commits on this node take as long as between distant members. */
  get isDistant(): boolean {
    return this.#scheduler.isDistant;
  }

  /**
   * Opens a group over what the log holds of it. If this member is its only voter, it leads when this
   * resolves.
   *
   * @throws {ConsensusError} `corruption`, `disk_full`, `outcome_unknown`, `stopped`.
   */
  async openGroup<Result>(config: GroupConfig<Result>): Promise<RaftGroup<Result>> {
    const { groupId } = config;
    invariant(!this.#groups.has(groupId), () => `Group ${groupId} is opened once`);
    const shared = {
      ticker: this.#ticker,
      scheduler: this.#scheduler,
      deadlines: this.#deadlines,
      peers: this.#peers,
    };
    const group = await RaftGroup.open<Result>(this.#config, { ...config, shared });
    this.#groups.set(groupId, group as RaftGroup<unknown>);
    try {
      await group.start();
    } catch (error) {
      // It has closed itself. A full disk may let it start later.
      this.#groups.delete(groupId);
      throw error;
    }
    return group;
  }

  /** Returns the groups that are open. */
  groups(): readonly RaftGroup<unknown>[] {
    return [...this.#groups.values()];
  }

  /** Closes a group; see `RaftGroup.close`. */
  async closeGroup(groupId: number, options: { readonly handOverMs?: number } = {}): Promise<void> {
    const group = this.#groups.get(groupId);
    if (group === undefined) return;
    await group.close(options);
    this.#groups.delete(groupId);
  }

  /** Returns plain numbers for metrics and status. */
  statistics(): GroupHostStatistics {
    // The ticker's count includes the timers that quiet groups share.
    let awakeCount = 0;
    for (const { nextTickMs } of this.#groups.values()) if (nextTickMs < Infinity) awakeCount++;
    return {
      groupCount: this.#groups.size,
      awakeCount,
      strayCount: this.#strayCount,
      servedCount: 0,
      servedBytes: 0,
      openSourceCount: 0,
      ...this.#server?.statistics(),
      fetchedCount: this.#peers?.fetcher.fetchedCount ?? 0,
      fetchedBytes: this.#peers?.fetcher.fetchedBytes ?? 0,
    };
  }

  /** Closes all groups; hands over those that it leads, if another voter is ready. */
  async close(options: { readonly handOverMs?: number } = {}): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await Promise.all([...this.#groups.keys()].map((groupId) => this.closeGroup(groupId, options)));
    this.#peers?.liveness.close();
    this.#peers?.heartbeats.close();
    this.#server?.close();
  }

  #route(groupId: number, message: Message): void {
    const group = this.#groups.get(groupId);
    if (group === undefined || message.to !== this.nodeId) this.#strayCount++;
    else group.step(message);
  }

  #fail({ onFatal }: GroupHostConfig, error: unknown): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    onFatal(error);
  }
}
