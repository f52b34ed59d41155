/**
 * Stand-in for a group, for tests of one of its parts.
 *
 * @module
 */
import type { RaftGroupOptions } from "../../../consensus/group/options.ts";
import { WriteScheduler } from "../../../consensus/group/scheduler.ts";
import { raftGroupOptions } from "../../../consensus/group/options.ts";
import type { GroupHostConfig, GroupState } from "../../../consensus/group/state.ts";
import type { NodeLog } from "../../../consensus/log/node_log.ts";
import type { RaftNode } from "../../../consensus/raft/raft_node.ts";
import type { FollowerStatus } from "../../../consensus/raft/ready.ts";
import type { Membership } from "../../../consensus/raft/types.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import type { ManualClock } from "../../support/manual_clock.ts";
import { clockAtZero } from "../log_fixture.ts";
import { TextMachine } from "../text_machine.ts";

/** Returns a node for parts of a host that need no log. */
export function hostOf(
  given: Partial<GroupHostConfig>,
): GroupHostConfig & { readonly clock: ManualClock } {
  return {
    nodeId: 1,
    log: undefined as unknown as NodeLog,
    random: new SeededRandom(1),
    logger: silentLogger,
    onFatal: (error) => {
      throw error;
    },
    ...given,
    clock: clockAtZero(),
  };
}

/** A group that does nothing by itself. Tests replace what their part uses. */
export interface GroupStandIn extends GroupState<string> {
  readonly clock: ManualClock;
  readonly machine: TextMachine;
  readonly crashes: unknown[];
  isWitness: boolean;
  run: () => void;
  send: GroupState<string>["send"];
}

/** Parts of a group that a test makes up, with just the members that are used. */
export interface MadeUp {
  readonly node: { readonly [Name in keyof RaftNode]?: unknown };
  readonly log?: { readonly [Name in keyof NodeLog]?: unknown };
  readonly options?: Partial<RaftGroupOptions>;
}

/** Returns a group with parts that are made up. */
export function groupOf({ node, log, options }: MadeUp): GroupStandIn {
  const crashes: unknown[] = [];
  const clock = clockAtZero();
  return {
    groupId: 2,
    nodeId: 1,
    isWitness: false,
    node: node as unknown as RaftNode,
    log: log as unknown as NodeLog,
    machine: new TextMachine(),
    clock,
    scheduler: new WriteScheduler({
      clock,
      log: { cork() {}, uncork() {} },
      isShared: () => false,
    }),
    promptUntilMs: -Infinity,
    sendDeferred: () => {},
    logger: silentLogger,
    options: raftGroupOptions(options),
    isLeading: false,
    crashes,
    run: () => {},
    watchDeadlines: () => {},
    send: () => {},
    stop: (cause) => crashes.push(cause),
    crash: (error) => crashes.push(error),
  };
}

/** Returns a membership of these voters. */
export function votersOf(...voters: number[]): Membership {
  return { voters, votersOutgoing: [], learners: [], witnesses: [] };
}

/** Returns a follower that is up to date, but for what is given. */
export function followerOf(nodeId: number, given: Partial<FollowerStatus> = {}): FollowerStatus {
  return {
    nodeId,
    state: "replicate",
    matchIndex: 0,
    durableIndex: 0,
    note: 0,
    heardAtMs: 0,
    isFull: false,
    ...given,
  };
}
