/**
 * Holds what clients of a simulated cluster were told against each other, and against what its nodes hold
 * once it is well again.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { prefixRange } from "../../../server/node/mod.ts";
import { allKeys, scanToLimit } from "../checkers/scan_to_limit.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { whyNotSerializable } from "../shards/list_append.ts";
import { whyNotWatched } from "../shards/watch_order.ts";
import { type ClusterNotes, counterKey, setPrefix } from "./cluster_clients.ts";
import { judgeWatchers, type WatcherNotes } from "./cluster_watchers.ts";
import { finalRead } from "./final_read.ts";
import { whyNotInOneOrder } from "./linearizable.ts";
import { listPrefix, readFinalLists } from "./list_clients.ts";
import { compareLogs } from "./log_agreement.ts";
import type { SimMember } from "./sim_member.ts";
import { compareWithMembers, shardProgress } from "../../support/server/node_inspection.ts";

/** Counts of checked things. */
export interface ClusterCounts {
  /** Operations on registers, in one order with real time. */
  readonly registerCount: number;
  /** Additions that were acknowledged, all of them there. */
  readonly addedCount: number;
  readonly countedCount: number;
  /** Reads of two accounts at one version. */
  readonly sumReadCount: number;
  /** Reads under a session, at any node. */
  readonly sessionReadCount: number;
  /** Answers over HTTP, on connections of which many break. */
  readonly httpAnswerCount: number;
  /** Reads of keys that expire, by true time. */
  readonly expiryReadCount: number;
  /** Reads of a version that was read before. */
  readonly heldReadCount: number;
  /** Transactions and reads over many keys, in one order with real time and versions. */
  readonly appendCount: number;
  /** Lists of a ring that transactions turn, and of heaps that come and go. */
  readonly wholeReadCount: number;
  /** Transactions that committed with a range check, none with a phantom. */
  readonly rangeCheckCount: number;
  /** Transactions on contended keys whose outcome was checked. */
  readonly contendedCount: number;
  /** Single-key requests that were served beside a leaderless shard. */
  readonly leaderlessCount: number;
  /** Deliveries of jobs that fit the history of their queue. */
  readonly queueCount: number;
  /** Jobs that workers of the real client handled. */
  readonly handledCount: number;
  /** Checks of the clients of leases, locks and elections. */
  readonly leaseCount: number;
  readonly lockCount: number;
  readonly electionCount: number;
  /** Responses of the etcd port that were compared with its model. */
  readonly etcdCount: number;
  /** Additions that watchers had to be told of. */
  readonly watchedCount: number;
  /** Watches that went on at another node, or behind a gap that they were told of. */
  readonly resumeCount: number;
  readonly resetCount: number;
  /** Replicas that were held against the leader's. */
  readonly comparedReplicaCount: number;
  /** Entries of logs that were held against another node's. */
  readonly comparedEntryCount: number;
  /** Moments that were restored from an archive, and were as somebody had seen them. */
  readonly restoredCount: number;
  /** Splits and merges that were done. */
  readonly reshardedCount: number;
  /** Moves of shards that were done. */
  readonly movedCount: number;
  /** Queries through an index that equalled a list. */
  readonly indexReadCount: number;
  /** Lists under a unique index. */
  readonly uniqueReadCount: number;
  /** Drops of partitions that all lists were held against. */
  readonly dropCount: number;
  /** Faults that struck while the groups slept. */
  readonly sleepingFaultCount: number;
  /** Reads of an idle run, each compared with all that was acknowledged or read before it began. */
  readonly idleReadCount: number;
}

/** Returns the counts of a run that has checked nothing. */
export function noClusterCounts(): Record<keyof ClusterCounts, number> {
  return {
    registerCount: 0,
    addedCount: 0,
    countedCount: 0,
    sumReadCount: 0,
    sessionReadCount: 0,
    httpAnswerCount: 0,
    expiryReadCount: 0,
    heldReadCount: 0,
    appendCount: 0,
    wholeReadCount: 0,
    rangeCheckCount: 0,
    contendedCount: 0,
    queueCount: 0,
    handledCount: 0,
    leaseCount: 0,
    lockCount: 0,
    electionCount: 0,
    etcdCount: 0,
    leaderlessCount: 0,
    watchedCount: 0,
    resumeCount: 0,
    resetCount: 0,
    comparedReplicaCount: 0,
    comparedEntryCount: 0,
    restoredCount: 0,
    reshardedCount: 0,
    movedCount: 0,
    indexReadCount: 0,
    uniqueReadCount: 0,
    dropCount: 0,
    sleepingFaultCount: 0,
    idleReadCount: 0,
  };
}

const readMs = 20_000;
const comparisonTriesMax = 20;

/** Judges a cluster that is well again. @throws where anything is not as it should be. */
export async function judgeCluster(
  members: readonly SimMember[],
  { notes, watchers }: {
    readonly notes: ClusterNotes;
    readonly watchers: readonly WatcherNotes[];
  },
  scheduler: Scheduler,
): Promise<Partial<ClusterCounts>> {
  const holders = members.filter(({ node }) => node?.cluster.holdsData === true);
  // First of all: it meets damage that nobody else has met.
  const comparedReplicaCount = await scheduler.until(compareReplicas(holders, scheduler));
  let watchedCount = 0;
  const setWatchers = watchers.filter(({ prefix }) => prefix === setPrefix);
  for (const member of holders) {
    const versions = await scheduler.until(judgeData(member, notes));
    watchedCount = judgeWatchers(setWatchers, versions);
    const final = await scheduler.until(
      readFinalLists(member, { scheduler, events: notes.appends }),
    );
    notes.appends.push(final);
  }
  judgeRegisters(notes);
  judgeLists(notes, watchers.filter(({ prefix }) => prefix === listPrefix));
  // A router has no log of the data.
  const logged = members.filter(({ setting }) => setting.role !== "router");
  let comparedEntryCount = 0;
  const replicas = logged.flatMap(({ name, node, disk }) => {
    ok(node !== undefined && disk !== undefined, `${name} is down`);
    return shardProgress(node).map((shard) => ({ ...shard, name, image: disk.image }));
  });
  for (const [groupId, owners] of Map.groupBy(replicas, ({ groupId }) => groupId)) {
    comparedEntryCount += await compareLogs(owners, groupId);
  }
  const sum = (what: "resumeCount" | "resetCount") =>
    watchers.reduce((total, watcher) => total + watcher[what], 0);
  return {
    registerCount: notes.registers.length,
    addedCount: notes.added.size,
    countedCount: notes.counted,
    sumReadCount: notes.sumReadCount,
    sessionReadCount: notes.sessionReadCount,
    expiryReadCount: notes.expiryReadCount,
    heldReadCount: notes.heldReadCount,
    appendCount: notes.appends.length - holders.length,
    wholeReadCount: notes.wholeReadCount,
    watchedCount,
    resumeCount: sum("resumeCount"),
    resetCount: sum("resetCount"),
    comparedReplicaCount,
    comparedEntryCount,
  };
}

/** Everything acknowledged is there, once, and nothing that nobody wrote. @returns Versions by key. */
async function judgeData(
  member: SimMember,
  notes: ClusterNotes,
): Promise<ReadonlyMap<string, number>> {
  const { name } = member;
  const { entries } = await finalRead(
    member,
    (database, deadline) =>
      scanToLimit(database, prefixRange(setPrefix), {
        ...deadline,
        limit: allKeys,
        keysOnly: true,
      }),
  );
  const found = new Map(entries.map(({ key, version }) => [key, version]));
  const lost = [...notes.added].filter((key) => !found.has(key));
  equal(lost.length, 0, `${name} has lost ${lost.length} of ${notes.added.size}: ${lost[0]}`);
  const strange = [...found.keys()].filter((key) =>
    !notes.added.has(key) && !notes.perhapsAdded.has(key)
  );
  equal(strange.length, 0, `${name} has ${strange[0]}, which nobody added`);
  const { value } = await finalRead(
    member,
    (database, deadline) => database.get(counterKey, deadline),
  );
  const count = value === undefined ? 0 : Number(new TextDecoder().decode(value.bytes));
  ok(
    count >= notes.counted && count <= notes.counted + notes.perhapsCounted,
    `${name} has counted ${count}, of ${notes.counted} and perhaps ${notes.perhapsCounted}`,
  );
  return found;
}

function judgeRegisters({ registers }: ClusterNotes): void {
  for (const list of Map.groupBy(registers, ({ key }) => key).values()) {
    const why = whyNotInOneOrder(list);
    ok(why === undefined, why);
  }
}

function judgeLists(
  { appends }: ClusterNotes,
  watchers: readonly WatcherNotes[],
): void {
  const why = whyNotSerializable(appends);
  ok(why === undefined, why);
  const lists = appends.at(-1)?.reads ?? {};
  for (const stretch of watchers.flatMap(({ covered }) => covered)) {
    const missed = whyNotWatched(stretch, { events: appends, lists });
    ok(missed === undefined, missed);
  }
}

/** All replicas of each shard hold the same. @returns How many were compared with a leader's. */
export async function compareReplicas(
  holders: readonly SimMember[],
  scheduler: Scheduler,
): Promise<number> {
  const repairCount = (): number =>
    holders.reduce((sum, { node }) => sum + (node?.statistics().damage.repairedCount ?? 0), 0);
  for (let tries = 0; tries < comparisonTriesMax; tries++) {
    const shards = holders.flatMap(({ node }) => shardProgress(node) ?? []);
    const shardCount = new Set(shards.map(({ groupId }) => groupId)).size;
    let leaderlessCount = shardCount -
      shards.filter(({ isLeader }) => isLeader).length;
    let comparedCount = 0;
    for (const leader of holders.filter(({ isLeading }) => isLeading)) {
      const comparison = leader.node &&
        await compareWithMembers(leader.node, leader.deadline(readMs))
          .catch(() => undefined);
      if (comparison === undefined) leaderlessCount++;
      const { differences = [] } = comparison ?? {};
      equal(differences.length, 0, JSON.stringify(differences));
      comparedCount += comparison?.comparedCount ?? 0;
    }
    const isWhole = comparedCount === shards.length - shardCount;
    if (isWhole && leaderlessCount === 0) return comparedCount;
    const countBefore = repairCount();
    await new Promise<void>((resolve) => scheduler.after(500, resolve));
    // A comparison stops at the first corrupt table, so the limit applies to each repair.
    if (repairCount() > countBefore) tries = 0;
  }
  throw new Error("The replicas could not be compared");
}
