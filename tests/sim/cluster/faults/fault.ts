/**
 * A fault of a simulated cluster, and what most of them need.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { Random } from "../../../../storage/env/mod.ts";
import type { FaultTable } from "../../node/nemesis.ts";
import type { Scheduler } from "../../time/scheduler.ts";
import type { RunKind } from "../run_kind.ts";
import type { SimMember } from "../sim_member.ts";
import type { SimNetwork } from "../sim_network.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

/** Dependencies of a nemesis. */
export interface ClusterNemesis {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly kind: RunKind;
  /** Multiplies the durations that faults draw; 1 by default. */
  readonly durationScale?: number;
  readonly table: FaultTable;
  /** Is told what is done. */
  note(who: string, what: string): void;
  /** Is told of what must not be. */
  wrong(what: string): void;
  /** Says that more than a minority of the clocks is wrong from now on. */
  loseTime(): void;
  /** All members there are, also those that are down. */
  readonly members: SimMember[];
  /** Members whose tables were damaged, and may still be. */
  readonly rotten: Set<SimMember>;
  /** Adds a member that joins, and starts it. */
  join(role: "data" | "learner"): SimMember | undefined;
}

/** Does some damage, and ends once it is mended, or may go on beside other faults. */
export type Fault = (nemesis: ClusterNemesis) => Promise<void>;

/** Faults by name. */
export type Faults = Readonly<Record<string, Fault>>;

type Administered = Parameters<NonNullable<SimMember["node"]>["cluster"]["run"]>[0];

/** @returns Whether it is done, and nothing of it on its way any more. */
export async function administer(
  nemesis: ClusterNemesis,
  command: Administered,
): Promise<boolean> {
  const member = nemesis.members.find(({ node }) => node !== undefined);
  const { node } = member ?? {};
  if (member === undefined || node === undefined) return false;
  let isDone = false;
  const work = node.cluster.run(command, member.deadline(3_000)).then(
    (outcome) => {
      isDone = outcome.isDone && outcome.isChanging !== true;
    },
    () => {},
  );
  await Promise.race([work, sleepExactly(nemesis, 5_000)]);
  return isDone;
}

/**
 * Returns true if at least three voters run without a fault, and the members do not change. What two of three
 * have is safe from the loss of one disk, and of no more.
 */
export async function isWhole(nemesis: ClusterNemesis): Promise<boolean> {
  const { members, kind: { replicaCount = Infinity } } = nemesis;
  if (replicaCount < 3 || !await isIntact(nemesis)) return false;
  const leader = members.find(({ isLeading }) => isLeading);
  const asked = leader?.node?.cluster.view(leader.deadline(1_000)).catch(() => undefined);
  const view = await Promise.race([asked, sleepExactly(nemesis, 2_000)]);
  if (view === undefined || view.isChanging || view.members.length !== members.length) return false;
  const voters = view.members.filter(({ state }) => state === "voter" || state === "witness");
  if (voters.length < 3 || !view.members.every(({ isAlive }) => isAlive)) return false;
  if (view.replicaCount === undefined) return true;
  const telling = leader?.node?.cluster.shards(leader.deadline(1_000)).catch(() => undefined);
  const shards = await Promise.race([telling, sleepExactly(nemesis, 2_000)]);
  // A replica that is leaving may never have voted, if its move was cancelled.
  const groups = members.flatMap(({ node }) => shardProgress(node) ?? []);
  if (groups.some((group) => group.isLeader && group.voters.length < 3)) return false;
  return shards?.every(({ replicas }) =>
    voters.filter(({ name, state }) =>
      state === "witness" || replicas.some(({ node, move }) => node === name && move !== "coming")
    ).length >= 3
  ) === true;
}

/** Returns true if no member that is known to be rotten still is: so another one may lose something. */
export async function isIntact(nemesis: ClusterNemesis): Promise<boolean> {
  const { rotten, members } = nemesis;
  for (const member of rotten) {
    const checked = member.node?.check().catch(() => undefined);
    const report = await Promise.race([checked, sleepExactly(nemesis, 2_000)]);
    if (report?.isSound === true || !members.includes(member)) rotten.delete(member);
  }
  return rotten.size === 0;
}

/** The parts of a nemesis that faults of the network use. */
type Links = Pick<ClusterNemesis, "scheduler" | "network" | "members">;

/** Cuts some members off. The others see their connections close, while they themselves notice nothing. */
export function cutHalfOpen(links: Links, some: readonly SimMember[]): void {
  cut(links, some);
  for (const other of links.members.filter((member) => !some.includes(member))) {
    for (const { address } of some) links.network.reset(other.address, address);
  }
}

/**
 * Pauses a member right after its next frame, and waits until the responses are queued at its socket.
 *
 * @param callKind Waits for a frame with such a call, for up to a second.
 */
export async function pauseInFlight(links: Links, member: SimMember, callKind = ""): Promise<void> {
  const { network } = links;
  const sent = Promise.withResolvers<void>();
  network.tap = (frame, { source }) => {
    if (source === member.identity.nodeId && Buffer.from(frame).includes(callKind)) sent.resolve();
    return [{ frame, lateMs: 0 }];
  };
  await Promise.race([sent.promise, sleepExactly(links, 1_000)]);
  network.tap = undefined;
  await sleepExactly(links, 0);
  member.pause();
  await sleepExactly(links, 3);
}

/** Cuts all ways between some members and the others. */
export function cut({ network, members }: Links, some: readonly SimMember[]): void {
  for (const from of members) {
    for (const to of members) {
      if (some.includes(from) !== some.includes(to)) {
        network.cuts.add(`${from.address}>${to.address}`);
      }
    }
  }
}

/** Draws a member. */
export function anyOf({ members, random }: ClusterNemesis): SimMember {
  return members[random.below(members.length)];
}

/** Returns a leader of data, or any member if there is none. */
export function leaderOf(nemesis: ClusterNemesis): SimMember {
  const leaders = nemesis.members.filter(({ isLeading }) => isLeading);
  return leaders.length > 1
    ? leaders[nemesis.random.below(leaders.length)]
    : leaders.at(0) ?? anyOf(nemesis);
}

/** Waits for a time that is drawn. */
export function sleep(nemesis: ClusterNemesis, mostMs: number): Promise<void> {
  return sleepExactly(nemesis, 50 + nemesis.random.below(mostMs) * (nemesis.durationScale ?? 1));
}

/** Waits for a given time. */
export function sleepExactly(
  { scheduler }: Pick<ClusterNemesis, "scheduler">,
  durationMs: number,
): Promise<void> {
  return new Promise((resolve) => scheduler.after(durationMs, resolve));
}
