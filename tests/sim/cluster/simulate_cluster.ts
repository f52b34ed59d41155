/**
 * One seed of a cluster: whole nodes below HTTP on simulated disks, a network and clocks, with clients,
 * and faults by chance.
 *
 * 1. **Safety**: faults strike while clients ask (`fault_schedule.ts`). `cluster_observer.ts` looks on.
 * 2. **Liveness**: everything is mended. Within a bounded time every node answers and takes writes, and
 *    has what the others have. In some runs it must then do so during a lasting partial fault as well,
 *    or without one of its zones (`zone_loss.ts`), or beside a shard that has no leader (`leaderless_shard.ts`).
 * 3. **Judgement**: what clients were told fits one order of real time, nothing acknowledged is lost, and
 *    replicas and logs are the same. With a witness, and in some other runs, logs must also stay near their
 *    bound while only one key is written. At last the cluster must reach the newest version (`cluster_version.ts`).
 * 4. **Forced recovery**, in half of the runs with several shards: see `forced_recovery.ts`.
 *
 * Each seed draws its cluster, and a subset of the workloads and faults (`swarm.ts`). Every fifth seed is an idle run instead: see `idle/simulate_idle.ts`.
 *
 * Disk loss, corruption and quorum loss relax no check: they are injected only where an intact copy
 * survives. These faults do:
 * - If all clocks jump or some drift, expiry times and version ages are not checked.
 * - Clock errors widen the tolerance for early expiry. The signals of lock holders are not checked during a clock
 *   fault, or for 10 s afterwards.
 * - If the release of a Raft snapshot is lost, logs may exceed their bound until that snapshot expires.
 * - A Raft snapshot, or a leader that never learns of a snapshot pin, may end the pin. Its reads
 *   are still checked.
 * - If the archive store loses acknowledged tables, a restore may fail, but never returns wrong
 *   data.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { ConsensusError } from "../../../consensus/mod.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { MemberRole } from "../../../server/node/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/mod.ts";
import { type FaultTable, note } from "../node/nemesis.ts";
import { worldsFailure } from "../checkers/recovered.ts";
import { PowerLossError, Scheduler } from "../time/scheduler.ts";
import { checkSpace } from "../checkers/space_invariant.ts";
import {
  accountKeys,
  type ClusterStage,
  noClusterNotes,
  runClusterClient,
} from "./cluster_clients.ts";
import { CatalogClients } from "./catalog_clients.ts";
import { judgeCluster, noClusterCounts } from "./cluster_judge.ts";
import { finishUpgrade, mendCluster } from "./cluster_nemesis.ts";
import { judgeArchive } from "./archive_judge.ts";
import { ClusterObserver } from "./cluster_observer.ts";
import { expectNewestVersion } from "./cluster_version.ts";
import { withMarks } from "./coverage_marks.ts";
import { simulateIdle } from "./idle/simulate_idle.ts";
import type { ClusterReport } from "./cluster_report.ts";
import { answersHttp } from "./http_clients.ts";
import { liveEarlier } from "./earlier_life.ts";
import { injectFaults } from "./fault_schedule.ts";
import type { ClusterNemesis } from "./faults/fault.ts";
import { repairSoleVoter, rotUnread } from "./faults/rot_faults.ts";
import { strandOracle } from "./faults/stranded_oracle.ts";
import { ForcedRecovery } from "./forced_recovery.ts";
import { expectProgress, killMinority, lastingLinkFaults, noticedMs } from "./lasting_faults.ts";
import { outlastLeaderlessShard } from "./leaderless_shard.ts";
import { drawLeaderLayouts, runLayoutOperator } from "./leader_layouts.ts";
import { judgeLogSizes } from "./log_bound.ts";
import { judgeMemory } from "./memory_judge.ts";
import { withRarities } from "./rarities.ts";
import { administer, isWhole } from "./faults/fault.ts";
import {
  hasJob,
  isResharded,
  movedCountOf,
  reshardedCountOf,
  runMovingOperator,
  runReshardingOperator,
} from "./resharding_operator.ts";
import { drawRunKind, hasOneShard, isIdleSeed, type RunKind } from "./run_kind.ts";
import { drawArchive, runArchiveJobs, runWholeStates, type SimArchive } from "./sim_archive.ts";
import { UpgradeOperator } from "./upgrade_operator.ts";
import { drawIsMixed, type MemberWorld, SimMember } from "./sim_member.ts";
import { SimNetwork } from "./sim_network.ts";
import { type TellLine, Trace } from "./trace.ts";
import { completeSwarm, drawSwarm, slowdownOf, type Swarm } from "./swarm.ts";
import { waitUntil } from "./workload_tools.ts";
import { type RunningWorkload, workloadNames, workloads } from "./workloads.ts";
import { type ClusterFeatures, featuresOf } from "./feature_pairs.ts";
import { drawZones, outlastZoneLoss, removeZones } from "./zone_loss.ts";

// What a process without power still had under way ends nowhere.
globalThis.addEventListener("unhandledrejection", (event) => {
  if (event.reason instanceof PowerLossError) event.preventDefault();
});

interface ClusterRun {
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly random: Random;
  readonly kind: RunKind;
  readonly stage: ClusterStage;
  readonly nemesis: ClusterNemesis;
  readonly observer: ClusterObserver;
  readonly archive: SimArchive | undefined;
  readonly swarm: Swarm;
  /** The features that are known from the start. */
  readonly features: Omit<ClusterFeatures, "leaderless shard" | "forced recovery">;
}

const memberCountMax = 6;
const restartMs = 700;

/** No fault takes longer. */
const strikeMsMax = 300_000;

/** Within which time a cluster serves again once all is well. */
const mendedMsMax = 30_000;

/** Time limit for the final checks of one workload. */
const judgedMsMax = 120_000;

/** Within which time all indexes are whole, and compared with their keys. */
const builtMsMax = 60_000;

/** Time limit for a forced recovery, with its preparation and its checks. */
const recoveredMsMax = 300_000;

/** Within which time all is archived, and some of it restored. */
const archivedMsMax = 300_000;

/**
 * Speeds of clocks. None runs at less than a third of another's speed: see docs/reference/guarantees.md.
 */
const wildRates = [1, 1, 1, 0.7, 1.3];
/** In most runs clocks are so good that the ends of keys can be judged. */
const usualRates = [1, 1, 1, 0.999, 1.001];

/** Returns what each node knows of the cluster, for somebody who looks into a failure. */
async function pictures({ scheduler, nemesis: { members } }: ClusterRun): Promise<string> {
  const lines: string[] = [];
  for (const member of members) {
    const view = await scheduler.until(
      member.node?.cluster.view(member.deadline(500)).catch(String) ?? Promise.resolve("down"),
    );
    lines.push(`${member.name}: ${JSON.stringify(view)}`);
    if (member.node?.cluster.isMetaLeader !== true) continue;
    const shards = await scheduler.until(member.node.cluster.shards(member.deadline(500)));
    lines.unshift(...shards.map((shard) => JSON.stringify(shard)));
  }
  return lines.join("\n");
}

/** Options of a run. */
export interface SimulationOptions {
  /** Takes a line for each event. */
  readonly tell?: TellLine;
  /** Drawn by default. A given kind has every workload and fault. */
  readonly kind?: RunKind;
  /** Replaces the workloads or the faults. */
  readonly swarm?: Partial<Swarm>;
}

/** Runs one seed. Rejects where anything is not as it should be. */
export async function simulateCluster(
  seed: number,
  options: SimulationOptions = {},
): Promise<ClusterReport> {
  const marks: FaultTable = new Map();
  using _ = withMarks(marks);
  const isIdle = options.kind === undefined && isIdleSeed(seed);
  return { ...await (isIdle ? simulateIdle : simulateBusy)(seed, options), marks };
}

async function simulateBusy(
  seed: number,
  options: SimulationOptions,
): Promise<Omit<ClusterReport, "marks">> {
  const rarities: FaultTable = new Map();
  using rareWays = withRarities(new SeededRandom(seed).fork("rarities"), rarities);
  const over = new AbortController();
  const run = begin(seed, { ...options, over: over.signal });
  const { scheduler, stage, nemesis, observer, random, kind, archive, swarm } = run;
  await scheduler.until(serving(run), mendedMsMax);
  if (kind.earlierSizeBytes > 0) {
    await scheduler.until(liveEarlier(nemesis, kind.earlierSizeBytes));
    await scheduler.until(serving(run), mendedMsMax);
  }
  const clients = Array.from(
    { length: between(random, kind.clientCountMin, kind.clientCountMax) },
    (_, id) => runClusterClient(stage, id),
  );
  if (archive !== undefined) {
    clients.push(runWholeStates(stage, archive), runArchiveJobs(stage, archive));
  }
  const started: RunningWorkload[] = [];
  for (const { prepare } of swarm.workloads.map((name) => workloads[name])) {
    if (prepare === undefined) continue;
    // If every third proposal is refused and leaders change all the time, nothing over all shards commits.
    const calming = scheduler.after(mendedMsMax / 2, () => rareWays[Symbol.dispose]());
    await scheduler.until(prepare(stage), mendedMsMax);
    calming.cancel();
  }
  for (const name of swarm.workloads) started.push(workloads[name].start(stage));
  const declaring = kind.isDeclaring === true ? new CatalogClients(stage) : undefined;
  if (declaring !== undefined) clients.push(declaring.run());
  const mended = new AbortController();
  if (kind.isResharded) clients.push(runReshardingOperator(stage, mended.signal));
  if (kind.replicaCount !== undefined) clients.push(runMovingOperator(stage, mended.signal));
  const layouts = drawLeaderLayouts(new SeededRandom(seed).fork("leader layouts"));
  run.trace.note("run", `sets the leader layouts [${layouts}]`);
  clients.push(runLayoutOperator(nemesis, { layouts, durationMs: kind.durationMs }));
  const upgrading = new UpgradeOperator(nemesis);
  clients.push(upgrading.run(mended.signal));
  await scheduler.until(injectFaults(nemesis, swarm), kind.durationMs + strikeMsMax);
  mendCluster(nemesis);
  mended.abort();
  const easing = scheduler.after(mendedMsMax / 2, () => {
    // Rare ways are faults too: together they may let nothing through.
    rareWays[Symbol.dispose]();
  });
  try {
    await scheduler.until(retire(run), mendedMsMax);
    await scheduler.until(serving(run), mendedMsMax);
    if (kind.isResharded || kind.replicaCount !== undefined) {
      await scheduler.until(resharded(run), mendedMsMax);
    }
  } catch (error) {
    throw new Error(`The cluster does not serve again:\n${await pictures(run)}`, { cause: error });
  }
  await scheduler.until(waitUntil(stage, () => stage.notes.outcomes.has("committed"), mendedMsMax));
  if (run.features.finalizing) {
    await upgrade(run, rareWays);
    await scheduler.until(upgrading.judge(mendedMsMax), 2 * mendedMsMax);
  }
  easing.cancel();
  // The remaining phases are long, and send requests of their own.
  if (stage.pace !== undefined) stage.pace.slowdown *= 5;
  await outlastPartialFault(run, rareWays);
  await outlastStrandedOracle(run, rareWays);
  if (kind.quietMsMax < Infinity && nemesis.members.some(({ zone }) => zone !== "")) {
    rareWays[Symbol.dispose]();
    await outlastZoneLoss(nemesis);
    await scheduler.until(serving(run), mendedMsMax);
    if (kind.replicaCount !== undefined) await scheduler.until(resharded(run), mendedMsMax);
  }
  let leaderlessCount = 0;
  const hasEveryWorkload = swarm.workloads.length === workloadNames.length;
  const losesShard = hasEveryWorkload || random.fork("leaderless").below(4) === 0;
  if (losesShard && kind.quietMsMax < Infinity && !hasOneShard(kind)) {
    rareWays[Symbol.dispose]();
    leaderlessCount = await outlastLeaderlessShard(nemesis, stage.notes);
    await scheduler.until(serving(run), mendedMsMax);
    if (kind.replicaCount !== undefined) await scheduler.until(resharded(run), mendedMsMax);
  }
  stage.isOver = true;
  await scheduler.until(Promise.all(clients), mendedMsMax);
  const ends = await scheduler.until(Promise.all(started.map(({ done }) => done)), mendedMsMax);
  const watchers = ends.flatMap((notes) => notes ?? []);
  const { notes } = stage;
  const rotten = await scheduler.until(rotUnread(nemesis));
  const counts = await judgeCluster(nemesis.members, { notes, watchers }, scheduler);
  if (rotten !== undefined) await scheduler.until(repairSoleVoter(nemesis, rotten));
  const judge = nemesis.members.find(({ node }) => node?.cluster.holdsData === true);
  ok(judge !== undefined, "Nobody holds data");
  for (const workload of started) {
    if (workload.judge === undefined) continue;
    const calming = scheduler.after(mendedMsMax / 2, () => rareWays[Symbol.dispose]());
    Object.assign(counts, await scheduler.until(workload.judge(), judgedMsMax));
    calming.cancel();
  }
  if (declaring !== undefined) {
    // If every third proposal is refused, few steps of a unique build get through all their shards.
    const calming = scheduler.after(builtMsMax / 2, () => rareWays[Symbol.dispose]());
    await scheduler.until(declaring.judge(nemesis.members), builtMsMax);
    calming.cancel();
  }
  const restoredCount = archive === undefined
    ? 0
    : await scheduler.until(judgeArchive(stage, archive), archivedMsMax);
  const hasWitness = nemesis.members.some(({ setting }) => setting.role === "witness");
  if (hasWitness || random.fork("log sizes").below(8) === 0) {
    // The bound holds for sound disks, and `rotUnread` may have left a table unreadable.
    mendCluster(nemesis);
    const calming = scheduler.after(mendedMsMax, () => rareWays[Symbol.dispose]());
    await judgeLogSizes(nemesis.members, scheduler);
    calming.cancel();
  }
  await checkSpace(scheduler, nemesis.members);
  await judgeMemory(nemesis.members, scheduler);
  if (nemesis.members[0].world.isMixed) {
    mendCluster(nemesis);
    await upgrade(run, rareWays);
  }
  const calming = scheduler.after(mendedMsMax / 2, () => rareWays[Symbol.dispose]());
  await expectNewestVersion(nemesis, mendedMsMax);
  calming.cancel();
  observer.stop();
  const reshardedCount = reshardedCountOf(judge);
  const movedCount = movedCountOf(judge);
  deepEqual(notes.wrongs, []);
  ok(notes.outcomes.has("committed"), "No client has written anything");
  const isRecovered = (judge.node?.cluster.shardMap.count ?? 1) > 1 &&
    kind.quietMsMax < Infinity && random.fork("forced recovery").below(2) === 0;
  if (isRecovered) {
    // If every third proposal is refused, few declarations get through all shards.
    rareWays[Symbol.dispose]();
    // With five data nodes it gives two up, and needs the others to be a majority of the meta group.
    if (nemesis.members.filter(({ node }) => node?.cluster.holdsData).length >= 5) {
      await scheduler.until(removeZones(nemesis), mendedMsMax);
    }
    await scheduler.until(new ForcedRecovery(nemesis).run(), recoveredMsMax);
    deepEqual(notes.wrongs, []);
  }
  for (const member of nemesis.members) member.kill();
  over.abort();
  return {
    seed,
    kind: kind.name,
    features: featuresOf(
      { ...run.features, "leaderless shard": leaderlessCount > 0, "forced recovery": isRecovered },
      { workloads: swarm.workloads, faults: nemesis.table },
    ),
    simulatedMs: scheduler.nowMs,
    faults: nemesis.table,
    rarities,
    outcomes: notes.outcomes,
    termCount: observer.termCount,
    ...noClusterCounts(),
    ...counts,
    leaderlessCount,
    restoredCount,
    reshardedCount,
    movedCount,
    indexReadCount: declaring?.indexReadCount ?? 0,
    uniqueReadCount: declaring?.uniqueReadCount ?? 0,
    dropCount: declaring?.dropCount ?? 0,
    fingerprint: crc32(JSON.stringify(notes.registers), run.trace.crc),
  };
}

function begin(
  seed: number,
  { tell, kind: givenKind, swarm: givenSwarm, over }: SimulationOptions & Pick<MemberWorld, "over">,
): ClusterRun {
  const random = new SeededRandom(seed);
  const scheduler = new Scheduler();
  const trace = new Trace(scheduler, tell);
  const kind = givenKind ?? drawRunKind(random);
  trace.note("run", kind.name, kind);
  if (kind.isResharded) trace.note("run", "splits and merges shards");
  if (kind.isDeclaring === true) trace.note("run", "has indexes and drops");
  if (kind.replicaCount !== undefined) trace.note("run", `places ${kind.replicaCount} replicas`);
  const swarm: Swarm = {
    ...givenKind === undefined ? drawSwarm(random.fork("swarm"), kind) : completeSwarm(kind),
    ...givenSwarm,
  };
  trace.note("run", `has the workloads ${swarm.workloads.join(", ")}`);
  trace.note("run", `draws from the faults ${swarm.faults.join("; ")}`);
  trace.note("run", `has the fault lanes [${swarm.lanes}]`);
  const network = new SimNetwork(scheduler, random.fork("network"));
  network.remembersProtocols = true;
  const notes = noClusterNotes();
  notes.isTimeKept = random.below(3) > 0;
  const rates = notes.isTimeKept ? usualRates : wildRates;
  const founderCount = kind.nodeCount;
  const founders = Array.from({ length: founderCount }, (_, index) => ({
    name: `n${index + 1}`,
    address: `n${index + 1}:4513`,
  }));
  const members: SimMember[] = [];
  const archive = drawArchive(scheduler, random);
  if (archive !== undefined) trace.note("run", "has an archive");
  const isMixed = drawIsMixed(random.fork("protocols"));
  const isPinned = givenKind === undefined && random.fork("pin").below(isMixed ? 3 : 10) === 0;
  const world: MemberWorld = {
    over,
    scheduler,
    archive,
    random,
    network,
    founders,
    addressOf: (name) => members.find((member) => member.name === name)?.address,
    common: {
      ...kind,
      isSampled: kind.isDeclaring,
      // A short run may write too little to fill larger memtables.
      isTiny: kind.durationScale !== undefined && kind.earlierSizeBytes === 0 &&
        random.fork("tiny").below(3) === 0,
    },
    latencyMs: kind.latencyMs,
    shardCount: kind.shardCount,
    isMixed,
    isPinned,
    note: trace.note,
    onFatal: (member, error, hasOpened) => {
      trace.note(member.name, "ended itself", { reason: String(error) });
      const isDamage = error instanceof StorageError && error.code === "corruption";
      // Tables are repaired while their node serves.
      if (isDamage && hasOpened) notes.wrongs.push(`${member.name} ends for ${error}`);
      try {
        // Its leader has told it that it lacks what it had: it comes back as somebody new.
        const isTold = error instanceof ConsensusError && error.code === "lost_entries";
        if (!isTold || !member.isRobbed) worldsFailure(error);
      } catch (wrong) {
        notes.wrongs.push(`${member.name}: ${wrong instanceof Error ? wrong.stack : wrong}`);
      }
      // Whatever runs services starts one that has ended itself again.
      scheduler.after(restartMs, () => {
        if (members.includes(member) && !member.isRemoved) member.start();
      });
    },
  };
  const zoneOf = drawZones(random.fork("zones"), founderCount);
  const add = (role: MemberRole, join?: () => string) => {
    const name = `n${++nameCount}`;
    const member = new SimMember(world, {
      name,
      role,
      zone: zoneOf(nameCount - 1),
      join,
      rate: rates[random.below(rates.length)],
    });
    members.push(member);
    member.start();
    return member;
  };
  let nameCount = 0;
  const hasWitness = founderCount === 3 && random.below(4) === 0;
  for (const _ of founders) {
    add(hasWitness && nameCount === founderCount - 1 ? "witness" : "data");
  }
  const join = () => running(members, random).address;
  const hasRouter = random.below(3) === 0;
  if (hasRouter) add("router", join);
  // Three founders in three zones get a fourth node, so that one of them is a reserve.
  if (founderCount === 3 && zoneOf(0) !== "" && kind.quietMsMax < Infinity) add("data", join);
  const nemesis: ClusterNemesis = {
    scheduler,
    random: random.fork("nemesis"),
    network,
    kind,
    durationScale: kind.durationScale,
    table: new Map(),
    note: trace.note,
    wrong: (what) => notes.wrongs.push(what),
    loseTime: () => notes.isTimeKept = false,
    members,
    rotten: new Set(),
    join: (role) => members.length >= memberCountMax ? undefined : add(role, join),
  };
  const stage = {
    scheduler,
    random: random.fork("clients"),
    kind,
    retentionMs: world.common.retentionMs,
    members: () => members,
    notes,
    // A given kind has its own pace, and the clients of the longest run are slow already.
    pace: givenKind === undefined && kind.thinkMsMax < 1_000
      ? { slowdown: slowdownOf(kind, swarm) }
      : undefined,
    isOver: false,
  };
  const observer = new ClusterObserver(scheduler, () => members, notes);
  const features = {
    "one shard": hasOneShard(kind),
    "several shards": !hasOneShard(kind),
    "splits and merges": kind.isResharded,
    "placed shards": kind.replicaCount !== undefined,
    "indexes and drops": kind.isDeclaring === true,
    "five voters": founderCount === 5,
    "witness": hasWitness,
    "router": hasRouter,
    "zones": zoneOf(0) !== "",
    "archive": archive !== undefined,
    "previous release": isMixed,
    "finalizing": isPinned,
    "clock drift": !notes.isTimeKept,
    "earlier data": kind.earlierSizeBytes > 0,
    "overload": kind.isNarrow,
  };
  return { scheduler, trace, random, kind, stage, nemesis, observer, archive, swarm, features };
}

function between(random: Random, least: number, most: number): number {
  return least + random.below(most - least + 1);
}

function running(members: readonly SimMember[], random: Random): SimMember {
  const some = members.filter(({ node }) => node !== undefined);
  return some.length > 0 ? some[random.below(some.length)] : members[0];
}

/** Finishes a rolling upgrade, and waits until all nodes serve. */
async function upgrade(run: ClusterRun, rareWays: Disposable): Promise<void> {
  finishUpgrade(run.nemesis);
  const easing = run.scheduler.after(mendedMsMax / 2, () => rareWays[Symbol.dispose]());
  await run.scheduler.until(serving(run), mendedMsMax);
  easing.cancel();
}

/** In some runs, requires progress during a lasting partial fault, while the clients go on. */
async function outlastPartialFault(run: ClusterRun, rareWays: Disposable): Promise<void> {
  const { scheduler, nemesis, kind } = run;
  const { members, network } = nemesis;
  const random = run.random.fork("lasting");
  if (kind.quietMsMax === Infinity || random.below(hasOneShard(kind) ? 4 : 2) !== 0) return;
  const stage = { scheduler, network, members, random };
  if (members[0].world.isMixed && random.below(3) > 0) {
    // The cluster version rises under the clients.
    await upgrade(run, rareWays);
  }
  const names = members.length >= 3 ? Object.keys(lastingLinkFaults) : [];
  const fault = names.at(random.below(names.length + 1)) ?? "lasting dead minority";
  if (fault in lastingLinkFaults) lastingLinkFaults[fault](stage);
  else if (await scheduler.until(isWhole(nemesis), mendedMsMax)) killMinority(stage, 1);
  else return;
  note(nemesis.table, fault);
  nemesis.note("nemesis", fault);
  await scheduler.run(noticedMs);
  const easing = scheduler.after(mendedMsMax / 4, () => rareWays[Symbol.dispose]());
  await expectProgress(stage, { fault, withinMs: mendedMsMax });
  mendCluster(nemesis);
  await scheduler.until(serving(run), mendedMsMax);
  // The keeper may have begun to replace the replicas of a dead member.
  if (kind.replicaCount !== undefined) await scheduler.until(resharded(run), mendedMsMax);
  easing.cancel();
}

/** With five members and several shards, cuts off the oracle with one follower. The drawn fault is too rare. */
async function outlastStrandedOracle(run: ClusterRun, rareWays: Disposable): Promise<void> {
  const { scheduler, nemesis, kind } = run;
  if (kind.quietMsMax === Infinity || nemesis.members.length < 5 || hasOneShard(kind)) return;
  // Short windows and lapsed leaderships would leave the old oracle no versions to issue.
  rareWays[Symbol.dispose]();
  for (let count = 0; count < 2; count++) {
    await scheduler.until(strandOracle(nemesis), strikeMsMax);
    await scheduler.run(1_000);
    await scheduler.until(serving(run), mendedMsMax);
  }
}

/** Ends nodes that were removed though nobody was told so, and has others join through those left. */
async function retire({ scheduler, nemesis: { members } }: ClusterRun): Promise<void> {
  const leader = () => members.find(({ node }) => node?.cluster.isMetaLeader === true)?.node;
  while (leader() === undefined) await pause(scheduler);
  const known = new Set(leader()?.cluster.members().map(({ name }) => name));
  const removed = members.filter(({ name, node, isRemoved }) =>
    isRemoved || (node !== undefined && !known.has(name))
  );
  for (const member of removed) {
    member.kill();
    members.splice(members.indexOf(member), 1);
  }
  for (const member of members) {
    if (member.node !== undefined || member.setting.join === undefined) continue;
    member.kill();
    member.start();
  }
}

function pause(scheduler: Scheduler): Promise<void> {
  return new Promise((resolve) => scheduler.after(50, resolve));
}

/** Resolves once the last split, merge or move has reached all members. */
async function resharded(run: ClusterRun): Promise<void> {
  // An order may still be on its way.
  for (let count = 0; count < 20; count++) await pause(run.scheduler);
  const { members } = run.nemesis;
  for (let count = 0; !await isResharded(members); count++) {
    // Beside hundreds of clients on slow disks, a copy may take minutes. Moves that are needed begin again.
    if (run.kind.isNarrow && (count === 0 || await hasJob(members))) {
      await administer(run.nemesis, { kind: "cancel" });
    }
    await pause(run.scheduler);
  }
  await serving(run);
}

/** Resolves once every node that holds data reads and writes. */
async function serving({ scheduler, nemesis, stage }: ClusterRun): Promise<void> {
  for (let index = 0; index < nemesis.members.length;) {
    const member = nemesis.members[index];
    const { node } = member;
    if (member.isRemoved) {
      // It was down when it was removed, and has learned of it only now.
      nemesis.members.splice(index, 1);
      continue;
    }
    if (node === undefined) {
      await pause(scheduler);
      continue;
    }
    if (!await answersHttp(stage, member)) {
      await pause(scheduler);
      continue;
    }
    if (node.cluster.holdsData) {
      try {
        const { values } = await node.database.getMany(accountKeys, member.deadline(1_000));
        equal(values.length, accountKeys.length);
        const { outcome } = await node.database.run(
          { kind: "delete", key: "mended" },
          member.deadline(1_000),
        );
        equal(outcome, "committed");
      } catch {
        await pause(scheduler);
        continue;
      }
    }
    index++;
  }
}
