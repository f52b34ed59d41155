/**
 * One seed of a cluster that is idle most of the time. Busy clients keep groups awake and connections fresh, which
 * hides mistakes in the leases and shared heartbeats of sleeping groups.
 *
 * Each round waits until the groups sleep, strikes one leader (`idle_faults.ts`), and checks the requests around the
 * fault (`idle_clients.ts`). The majority must take writes during the fault, and every node must serve after it. At the
 * end all replicas must be equal. No fault relaxes a check.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { crc32 } from "node:zlib";
import type { MemberRole } from "../../../../server/node/mod.ts";
import { type Random, SeededRandom } from "../../../../storage/env/mod.ts";
import { type FaultTable, note } from "../../node/nemesis.ts";
import { judgeLeaks } from "../../checkers/leak_judge.ts";
import { Scheduler } from "../../time/scheduler.ts";
import { type ClusterStage, noClusterNotes } from "../cluster_clients.ts";
import { compareReplicas, noClusterCounts } from "../cluster_judge.ts";
import { mendCluster } from "../cluster_nemesis.ts";
import { ClusterObserver } from "../cluster_observer.ts";
import { sleepExactly } from "../faults/fault.ts";
import { drawLeaderLayouts, setLeaderLayout } from "../leader_layouts.ts";
import { withRarities } from "../rarities.ts";
import { isResharded } from "../resharding_operator.ts";
import { idleKind } from "../run_kind.ts";
import { drawIsMixed, type MemberWorld, SimMember } from "../sim_member.ts";
import { SimNetwork } from "../sim_network.ts";
import type { ClusterReport } from "../cluster_report.ts";
import { type TellLine, Trace } from "../trace.ts";
import { drawConfiguration } from "../../configuration/configuration.ts";
import { IdleClients, idleKeys } from "./idle_clients.ts";
import { idleFaults } from "./idle_faults.ts";
import { holdersOf, type IdleCluster, IdleRound, oneOf, until } from "./idle_round.ts";

interface Layout {
  readonly founders: readonly MemberRole[];
  readonly hasLearner?: boolean;
  readonly replicaCount?: number;
}

const three: readonly MemberRole[] = ["data", "data", "data"];
const five: readonly MemberRole[] = [...three, "data", "data"];
const layouts: readonly Layout[] = [
  { founders: three },
  { founders: ["data", "data", "witness"] },
  { founders: three, hasLearner: true },
  { founders: three, hasLearner: true },
  { founders: five },
  { founders: five, replicaCount: 3 },
];
/** Buggify points lower the thresholds of many shards. A few runs cross the first one for real. */
const manyShards = { count: 34, oneIn: 24 };
const roundCount = 10;
/** Each run has these. They expose bugs only together with certain layouts, options and buggify points. */
const certainFaults = [
  "idle: pause the leader with responses in flight",
  "idle: delay the frames to a node that lists",
];
/** Rare ways may keep groups awake. The round begins anyway. */
const sleepMsMax = 3_000;
/** Rare ways are faults too: together they may let nothing through. They end if a step takes this long. */
const calmingMs = 15_000;

/** Runs one seed. Rejects at the first violation. */
export async function simulateIdle(
  seed: number,
  { tell }: { readonly tell?: TellLine } = {},
): Promise<Omit<ClusterReport, "marks">> {
  const random = new SeededRandom(seed);
  const rarities: FaultTable = new Map();
  using rareWays = withRarities(random.fork("rarities"), rarities);
  using running = new DisposableStack();
  const scheduler = new Scheduler();
  const trace = new Trace(scheduler, tell);
  const notes = noClusterNotes();
  const cluster = begin({ scheduler, random, trace, notes, running });
  const { members, clients } = cluster;
  const observer = new ClusterObserver(scheduler, () => members, notes);
  const step = async <Result>(name: string, work: Promise<Result>): Promise<Result> => {
    const calming = scheduler.after(calmingMs, () => rareWays[Symbol.dispose]());
    try {
      return await scheduler.until(work);
    } catch (cause) {
      throw new Error(`${name} has failed`, { cause });
    } finally {
      calming.cancel();
      // A violation explains more than the lack of progress that may follow it.
      deepEqual(notes.wrongs, [], `${name}: ${notes.wrongs[0]}`);
    }
  };
  await step("The start", fill(cluster));
  const layout = drawLeaderLayouts(new SeededRandom(seed).fork("leader layouts")).at(0);
  if (layout !== undefined) {
    trace.note("run", `sets the leader layout ${layout}`);
    await step("The layout", setLeaderLayout({ scheduler, members }, { layout, withinMs: 5_000 }));
  }
  const faults: FaultTable = new Map();
  let sleepingFaultCount = 0;
  for (const [place, name] of drawFaults(cluster.random).entries()) {
    const number = place + 1;
    if (await step("The wait for sleep", fallAsleep(cluster))) sleepingFaultCount++;
    const round = new IdleRound(cluster);
    note(faults, name);
    trace.note("nemesis", name, {
      minority: round.minority.map(({ name }) => name),
      other: round.other.name,
    });
    await step(`Round ${number} (${name})`, strike(round, idleFaults[name]));
    mendCluster(cluster);
    await step(`The recovery from round ${number} (${name})`, serving(cluster));
  }
  const comparedReplicaCount = await step("The comparison", compare(cluster));
  await step("The leak check", judgeLeaks(members, scheduler));
  return {
    ...noClusterCounts(),
    seed,
    kind: idleKind.name,
    features: [],
    simulatedMs: scheduler.nowMs,
    faults,
    rarities,
    outcomes: notes.outcomes,
    termCount: observer.termCount,
    comparedReplicaCount,
    sleepingFaultCount,
    idleReadCount: clients.history.readCount,
    fingerprint: crc32(JSON.stringify([...clients.history.floorsOf(idleKeys)]), trace.crc),
  };
}

function begin(
  given: Pick<ClusterStage, "scheduler" | "random" | "notes"> & {
    readonly trace: Trace;
    readonly running: DisposableStack;
  },
): IdleCluster {
  const { scheduler, random, trace, notes, running } = given;
  const layout = oneOf(random, layouts);
  // Sleeping groups share heartbeats, so most runs have several.
  const configuration = drawConfiguration(random, {
    shardCount: { min: oneOf(random, [1, 2, 3, 3]) },
    retentionMs: { min: 15_000 },
  });
  const shardCount = random.below(manyShards.oneIn) === 0
    ? manyShards.count
    : configuration.shardCount;
  const isMixed = drawIsMixed(random);
  trace.note("run", idleKind.name, { ...layout, shardCount, isMixed });
  const network = new SimNetwork(scheduler, random.fork("network"));
  const founders = layout.founders.map((_, index) => ({
    name: `n${index + 1}`,
    address: `n${index + 1}:4513`,
  }));
  const over = running.adopt(new AbortController(), (over) => over.abort());
  const { retentionMs } = configuration;
  const world: MemberWorld = {
    ...{ scheduler, random, network, founders, shardCount, isMixed, over: over.signal },
    addressOf: (name) => `${name}:4513`,
    common: { ...configuration, isRoomy: true, isIdle: true },
    latencyMs: idleKind.latencyMs,
    replicaCount: layout.replicaCount ?? layout.founders.length,
    isHeadless: true,
    note: trace.note,
    onFatal: ({ name }, error) =>
      notes.wrongs.push(`${name} ends: ${error instanceof Error ? error.stack : error}`),
  };
  const rate = () => oneOf(random, [1, 1, 1, 0.9, 1.1]);
  const members = layout.founders.map((role, index) =>
    new SimMember(world, { name: founders[index].name, role, rate: rate() })
  );
  if (layout.hasLearner === true) {
    const join = () => founders[0].address;
    members.push(new SimMember(world, { name: "n4", role: "learner", join, rate: rate() }));
  }
  notes.isTimeKept = members.every(({ setting }) => setting.rate === 1);
  running.defer(() => members.forEach((member) => member.kill()));
  for (const member of members) member.start();
  const stage = { scheduler, random, kind: idleKind, retentionMs, notes, isOver: false };
  return {
    ...{ scheduler, network, members, random: random.fork("nemesis") },
    clients: new IdleClients({ ...stage, members: () => members }),
    companionOf: (leader) =>
      members.length > 3 && layout.replicaCount === undefined
        ? members.findLast((member) => member !== leader)
        : undefined,
  };
}

function drawFaults(random: Random): string[] {
  const left = Object.keys(idleFaults);
  const names = [...certainFaults];
  while (names.length < roundCount) {
    names.splice(random.below(names.length + 1), 0, ...left.splice(random.below(left.length), 1));
  }
  return names;
}

async function fill(cluster: IdleCluster): Promise<void> {
  const { clients, members, random } = cluster;
  await until(cluster, "the start", () => members.every(({ node }) => node !== undefined));
  const write = (key: string) => clients.write(oneOf(random, holdersOf(cluster)), [key]);
  await Promise.all(idleKeys.map((key) => until(cluster, `a write of ${key}`, () => write(key))));
  await serving(cluster);
}

/** Returns whether all groups sleep, except for one on each node: that of the members often has work. */
async function fallAsleep(cluster: IdleCluster): Promise<boolean> {
  const { scheduler, members, random } = cluster;
  const isAsleep = () =>
    members.every(({ node }) => (node?.statistics().host.awakeCount ?? 0) <= 1);
  const endMs = scheduler.nowMs + sleepMsMax;
  do await sleepExactly(cluster, 300); while (!isAsleep() && scheduler.nowMs < endMs);
  await sleepExactly(cluster, random.below(900));
  return isAsleep();
}

async function strike(round: IdleRound, fault: (round: IdleRound) => Promise<void>): Promise<void> {
  const { random, clients } = round.cluster;
  // Steady reads have the leases of sleeping groups renewed.
  for (const key of round.keys.slice(random.below(6))) {
    round.repeat(30, () => clients.get(oneOf(random, [...round.minority, round.other]), key));
  }
  await round.sleep(200);
  await fault(round);
  await round.end();
}

async function serving(cluster: IdleCluster): Promise<void> {
  const { members, clients } = cluster;
  await until(cluster, "a restart", () => members.every(({ node }) => node !== undefined));
  for (const member of holdersOf(cluster)) {
    await until(cluster, `a list on ${member.name}`, () => clients.list(member));
  }
}

async function compare(cluster: IdleCluster): Promise<number> {
  await until(cluster, "the end of all splits and moves", () => isResharded(cluster.members));
  return await compareReplicas(holdersOf(cluster), cluster.scheduler);
}
