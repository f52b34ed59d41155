/**
 * State that the parts of one group share. The other files here are small classes over it, as those in
 * `../raft/` are functions over the state of the core.
 *
 * @module
 */
import type { Clock, Logger, Random } from "../../storage/env/mod.ts";
import type { NodeLog } from "../log/node_log.ts";
import type { EntryCacheBudget } from "../raft/entry_cache_budget.ts";
import type { Message } from "../raft/message.ts";
import type { RaftNode } from "../raft/raft_node.ts";
import type { NodeId } from "../raft/types.ts";
import type { RaftGroupOptions } from "./options.ts";
import type { WriteScheduler } from "./scheduler.ts";
import type { SnapshotOptions } from "./snapshot_wire.ts";
import type { StateMachine } from "./state_machine.ts";

/** The node that groups run on. */
export interface GroupHostConfig {
  readonly nodeId: NodeId;
  readonly log: NodeLog;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Options of every group. */
  readonly options?: Partial<RaftGroupOptions>;
  readonly snapshotOptions?: Partial<SnapshotOptions>;
  /** Limits the cached entries of all groups together. */
  readonly cacheBudget?: EntryCacheBudget;
  /** Returns true while another node should lead, since this one's clock is off. */
  isReluctant?(): boolean;
  /** Called once, when a group cannot go on: the process must end. */
  onFatal(error: unknown): void;
}

/** One group on this node. */
export interface GroupState<Result> {
  readonly groupId: number;
  readonly nodeId: NodeId;
  /** This member keeps the log and no data. */
  readonly isWitness: boolean;
  /** The Raft core. After an input to it, call `run`. */
  readonly node: RaftNode;
  readonly machine: StateMachine<Result>;
  readonly log: NodeLog;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: RaftGroupOptions;
  readonly scheduler: WriteScheduler;
  /** No message is deferred before this time, because followers serve reads. */
  promptUntilMs: number;
  /** This member leads, and has applied the first entry of its term: its machine may be used. */
  isLeading: boolean;
  /** Runs the loop of the group until there is nothing to do. */
  run(): void;
  /** Sends the messages that this leader has deferred. */
  sendDeferred(): void;
  /** Has the parts reject callers past their deadline, every `deadlineCheckMs` while there are callers. */
  watchDeadlines(): void;
  /** Sends a message to another member; it may be lost. */
  send(message: Message): void;
  /** Ends the group after a failure that the node log has reported already. */
  stop(cause: unknown): void;
  /** Ends the group and the process: its state can no longer be trusted. */
  crash(error: unknown): void;
}
