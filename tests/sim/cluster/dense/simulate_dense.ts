/**
 * One seed of a dense run: a few whole nodes with several shards, for a second or two. Requests come in
 * bursts on a few keys, and faults are aimed at their messages. So a mistake in the protocol of shards shows within a
 * few seeds, for which `simulate_cluster.ts` would need thousands.
 *
 * No node may end itself. The other checks are in `requests.ts`, `cluster_observer.ts` and `cluster_judge.ts`.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { threadNames } from "../../../sharding/cluster/threaded_cluster.ts";
import { PowerLossError, Scheduler } from "../../time/scheduler.ts";
import { noClusterNotes } from "../cluster_clients.ts";
import { judgeCluster } from "../cluster_judge.ts";
import { ClusterObserver } from "../cluster_observer.ts";
import { isResharded, reshardedCountOf } from "../resharding_operator.ts";
import { type MemberWorld, SimMember } from "../sim_member.ts";
import { SimNetwork } from "../sim_network.ts";
import { type TellLine, Trace } from "../trace.ts";
import { withoutRounds } from "../without_rounds.ts";
import { drawConfiguration, drawSubset, type Limits } from "../../configuration/configuration.ts";
import { aimedFaults, spreadLeaders } from "./aimed_faults.ts";
import type { DenseKind } from "./dense_kinds.ts";
import { watchVotes } from "./machine_faults.ts";
import { requests } from "./requests.ts";
import { type DenseStage, oneOf, pause } from "./stage.ts";
import { Traffic } from "./traffic.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";
import { judgeLeaks } from "../../checkers/leak_judge.ts";

// What a process without power still had under way ends nowhere.
globalThis.addEventListener("unhandledrejection", (event) => {
  if (event.reason instanceof PowerLossError) event.preventDefault();
});

/** Result of one seed. */
export interface DenseReport {
  /** Ends of requests, by code. */
  readonly outcomes: ReadonlyMap<string, number>;
  /** Splits and merges that were done. */
  readonly reshardedCount: number;
}

/** Transactions must span shards and nodes, and some node must lead two shards. */
const limits: Limits = {
  nodeCount: { min: 3, max: 4 },
  shardCount: { min: 4, max: 6 },
  keysPerTransactionMax: { min: 2, max: 6 },
  retentionMs: { min: 15_000 },
};

/** About as long as a transaction takes. */
const burstMs = 6;
const lookMs = 50;
const waitMsMax = 30_000;

/** Runs one seed. Rejects where anything is not as it should be. @param options.tell Takes a line for each event. */
export async function simulateDense(
  seed: number,
  { kind, tell }: { readonly kind: DenseKind; readonly tell?: TellLine },
): Promise<DenseReport> {
  using _rounds = seed % 2 === 0 ? withoutRounds() : undefined;
  const over = new AbortController();
  const stage = begin(seed, { kind, tell, over: over.signal });
  const { scheduler, members, notes } = stage;
  const observer = new ClusterObserver(scheduler, () => members, notes);
  try {
    await finish(stage, ready(stage).then(() => spreadLeaders(stage)).then(() => ready(stage)));
    if (kind.hasThreads) watchVotes(stage);
    const endMs = scheduler.nowMs + kind.durationMs;
    const lanes = kind.lanes.map((lane) => strike(stage, { ...lane, endMs }));
    await finish(stage, Promise.all([ask(stage, { ...kind, endMs }), ...lanes]));
    await finish(stage, ready(stage));
    await judgeCluster(members, { notes, watchers: [] }, scheduler);
    ok(notes.wrongs.length === 0, notes.wrongs[0]);
    ok(notes.outcomes.has("answered"), "No request was answered");
    await scheduler.until(judgeLeaks(members, scheduler));
    const reshardedCount = reshardedCountOf(members[0]);
    return { outcomes: notes.outcomes, reshardedCount };
  } finally {
    observer.stop();
    for (const member of members) member.kill();
    over.abort();
  }
}

function begin(
  seed: number,
  { kind, tell, over }:
    & { readonly kind: DenseKind; readonly tell?: TellLine }
    & Pick<MemberWorld, "over">,
): DenseStage {
  const random = new SeededRandom(seed);
  const scheduler = new Scheduler();
  const { note } = new Trace(scheduler, tell);
  const network = new SimNetwork(scheduler, random.fork("network"));
  const traffic = new Traffic();
  network.tap = traffic.tap;
  // So rounds continue while a node is down.
  network.remembersProtocols = true;
  const notes = noClusterNotes();
  const configuration = drawConfiguration(random, limits);
  note("run", "has the configuration", configuration);
  const names = Array.from({ length: configuration.nodeCount }, (_, index) => `n${index + 1}`);
  const founders = names.map((name) => ({ name, address: `${name}:4513` }));
  const world: MemberWorld = {
    over,
    scheduler,
    random,
    network,
    founders,
    addressOf: () => undefined,
    common: configuration,
    latencyMs: 0.2,
    shardCount: configuration.shardCount,
    replicaCount: kind.hasThreads ? 3 : undefined,
    isHeadless: true,
    note,
    onFatal: ({ name }, error) =>
      notes.wrongs.push(`${name} ends itself: ${error instanceof Error ? error.stack : error}`),
  };
  const members = founders.map(({ name }) => new SimMember(world, { name, role: "data", rate: 1 }));
  for (const { name: machine, address } of kind.hasThreads ? founders : []) {
    for (const name of threadNames(machine, 1 + random.below(4))) {
      members.push(
        new SimMember(world, { name, role: "data", machine, join: () => address, rate: 1 }),
      );
    }
  }
  for (const member of members) member.start();
  const { requestMs } = kind;
  return {
    scheduler,
    random: random.fork("stage"),
    configuration,
    members,
    traffic,
    notes,
    requestMs,
    note,
  };
}

/** Lets time pass until some work is done. @throws as soon as anything is wrong. */
async function finish(stage: DenseStage, work: Promise<unknown>): Promise<void> {
  const { scheduler, notes: { wrongs } } = stage;
  const { promise: wrong, resolve } = Promise.withResolvers<void>();
  const look = () => {
    if (wrongs.length > 0) resolve();
    else timer = scheduler.after(lookMs, look);
  };
  let timer = scheduler.after(lookMs, look);
  await scheduler.until(Promise.race([work, wrong]), waitMsMax);
  timer.cancel();
  ok(wrongs.length === 0, wrongs[0]);
}

/** Resolves once all nodes are open, have the same shards, and each shard has a leader. */
async function ready(stage: DenseStage): Promise<void> {
  const { members } = stage;
  for (;; await pause(stage, lookMs)) {
    const shards = members.flatMap(({ node }) => shardProgress(node) ?? []);
    const led = new Set(shards.filter(({ isLeader }) => isLeader).map(({ groupId }) => groupId));
    if (shards.every(({ groupId }) => led.has(groupId)) && await isResharded(members)) return;
  }
}

/** Makes requests in bursts. Resolves once all have ended. */
async function ask(stage: DenseStage, kind: DenseKind & { readonly endMs: number }): Promise<void> {
  const running: Promise<void>[] = [];
  for (; stage.scheduler.nowMs < kind.endMs; await pause(stage, kind.beatMs)) {
    for (let count = 0; count < kind.burstCount; count++) {
      const [id, request] = [running.length + 1, requests[oneOf(stage, kind.requests)]];
      running.push(pause(stage, 0, burstMs).then(() => request(stage, id)));
    }
  }
  await Promise.all(running);
}

/** Makes the faults of a lane. Resolves once the last is mended. */
async function strike(
  stage: DenseStage,
  { faults, quietMsMax, endMs }: DenseKind["lanes"][number] & { readonly endMs: number },
): Promise<void> {
  const enabled = drawSubset(stage.random.fork(faults[0]), faults, { countMin: 3 });
  for (;;) {
    await pause(stage, 1, quietMsMax);
    if (stage.scheduler.nowMs >= endMs) return;
    const name = oneOf(stage, enabled);
    stage.note("nemesis", name);
    await aimedFaults[name](stage);
  }
}
