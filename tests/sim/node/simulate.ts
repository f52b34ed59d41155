/**
 * One seed: several lives of one node on one disk, with clients, watches, VACUUM and faults by chance.
 *
 * A life is judged once the next one has begun, because only then is it known what became of the
 * commands that nobody heard of: the answers are explained by one order, the reads by the states of
 * that order, the watches by its changes.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { ok } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import {
  type Configuration,
  drawConfiguration,
  drawNodeOptions,
  drawOne,
  drawSize,
  drawSubset,
  drawTreeOptions,
  type Limits,
} from "../configuration/configuration.ts";
import { runClient } from "../workloads/clients.ts";
import type { ClientStage } from "../workloads/stage.ts";
import { crashed, processKill } from "../disk/disk_damage.ts";
import { DiskImage } from "../disk/disk_image.ts";
import { History, timeErrorMicros } from "../checkers/history.ts";
import { KeyRange } from "../workloads/key_range.ts";
import { judgeLife, noCounts } from "../checkers/judge.ts";
import type { Life, LifeCounts, LifeTruth, SettledTime } from "../checkers/judge.ts";
import { drawEnding, runNemesis, runVacuums, strikeNames } from "./nemesis.ts";
import type { Ending, FaultTable, Pace } from "./nemesis.ts";
import { worldsFailure } from "../checkers/recovered.ts";
import { RetentionBounds } from "../checkers/retention_bounds.ts";
import { Scheduler } from "../time/scheduler.ts";
import { quiet } from "../crashes/script.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { SimNode } from "./single_node.ts";
import { checkSpace } from "../checkers/space_invariant.ts";
import { Timeline } from "../checkers/timeline.ts";
import { drawWatcher, runWatcher } from "../workloads/watchers.ts";
import type { Watcher } from "../workloads/watchers.ts";
import { Workload } from "../workloads/workload.ts";
import { judgeLeaks } from "../checkers/leak_judge.ts";

/** Result of one seed. */
export interface SimulationReport extends Readonly<LifeCounts> {
  readonly seed: number;
  readonly lifeCount: number;
  readonly simulatedMs: number;
  readonly faults: FaultTable;
  /** Equal where every answer and every byte on the disk was. */
  readonly fingerprint: number;
}

interface World extends LifeTruth {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly configuration: Configuration;
  readonly workload: Workload;
  readonly faults: FaultTable;
  readonly watchers: Watcher[];
  image: DiskImage;
  fingerprint: number;
  moment: number;
  /** The largest version and time that was seen. */
  versionMax: number;
  /** The life that is not judged yet. */
  life: Life | undefined;
}

/** A client reads all keys in one page, and some versions must leave the retention. */
const limits: Limits = {
  keyCount: { max: 400 },
  valueSizeBytesMax: { min: 1 },
  retentionMs: { max: 15_000 },
};
/** The values of one transaction fit the smallest log segment. */
const transactionSizeBytesMax = 3_600;

/** Most lives are short, so that a crash meets what the last recovery has left. */
const lifeDurationsMsMax = [5, 5, 50, 50, 1_000, 1_000, 20_000];
const lifeCountMax = 24;
const openTriesMax = 5;
const watcherCountMax = 5;

/** Largest lead of versions over the clock and the closed version: a batch on its way. */
const aheadMicros = 5_000;

/** Time for a watch to deliver a commit, on a healthy node. */
const watchMsMax = 60_000;

/** Longest pauses of clients. Some are so long that the node is idle. */
const thinks = [60, 60, 60, 3_000];

/** Of so many writes there is at least one read that was checked; in a run of some length. */
const readShare = 10;
const vacuousCount = 100;

/** Time for a node to have an entry pass what has expired. */
const expiryMsMax = 1_500;

/** From when on a node that has just begun does in time what it has to do. */
const startMs = 1_500;

/** Runs one seed. Rejects where anything is not as it should be. */
export async function simulate(seed: number): Promise<SimulationReport> {
  const random = new SeededRandom(seed);
  const configuration = drawConfiguration(random, limits);
  const { keysPerTransactionMax, valueSizeBytesMax } = configuration;
  const world: World = {
    configuration,
    scheduler: new Scheduler(),
    random,
    workload: new Workload(random.fork("workload"), {
      ...configuration,
      range: new KeyRange(random.fork("keys"), configuration),
      valueSizeBytesMax: Math.min(
        valueSizeBytesMax,
        transactionSizeBytesMax / keysPerTransactionMax,
      ),
    }),
    faults: new Map(),
    watchers: [],
    image: new DiskImage(),
    timeline: new Timeline(),
    bounds: new RetentionBounds(),
    floor: 0,
    fingerprint: 0,
    moment: 0,
    versionMax: 0,
    counts: noCounts(),
    life: undefined,
  };
  const watcherCount = random.below(watcherCountMax + 1);
  for (let index = 0; index < watcherCount; index++) {
    world.watchers.push(drawWatcher(random, world.workload));
  }
  const lifeCount = drawSize(random, lifeCountMax / 3, lifeCountMax);
  for (let life = 0; life < lifeCount; life++) await runLife(world);
  await judgeLast(world);
  checkVacuity(world.counts);
  const { counts, faults, fingerprint, scheduler } = world;
  return { seed, lifeCount, ...counts, simulatedMs: scheduler.nowMs, faults, fingerprint };
}

/** A run whose reads were hardly looked at has shown nothing. */
function checkVacuity({ acknowledgedCount, checkedReadCount }: LifeCounts): void {
  ok(
    checkedReadCount >= acknowledgedCount / readShare || acknowledgedCount < vacuousCount,
    `${checkedReadCount} reads were checked beside ${acknowledgedCount} writes`,
  );
}

async function runLife(world: World): Promise<void> {
  const { scheduler, random } = world;
  const pace: Pace = { latencyMs: 0.2, troubledUntilMs: startMs };
  const { node, retentionMs, watchLagMsMax } = await openNode(world, pace);
  await scheduler.until(judgeLife(node, world, { life: world.life, retentionMs }));
  const stage = stageOf(world, node, pace);
  const durationMs = 1 + random.below(drawOne(random, lifeDurationsMsMax));
  const strikes = drawSubset(random.fork("faults"), strikeNames, { countMin: 2 });
  const nemesis = { random: random.fork(`nemesis ${scheduler.nowMs}`), pace, durationMs, strikes };
  const ending = drawEnding(random, world.faults);
  const vacuums = {
    random: random.fork(`vacuums ${scheduler.nowMs}`),
    table: world.faults,
    isOver: () => stage.isOver,
  };
  const clients = Array.from({ length: 1 + random.below(6) }, () => runClient(stage));
  const watchers = world.watchers.map((watcher) => runWatcher(stage, watcher));
  const others = [
    runNemesis(node, { ...nemesis, table: world.faults }),
    ...(random.below(2) === 0 ? [runVacuums(node, vacuums)] : []),
  ];
  let settled: SettledTime | undefined;
  await scheduler.run(durationMs);
  if (ending.kind === "crash" && ending.during !== undefined) {
    pace.troubledUntilMs = Infinity;
    if (ending.isFailing) node.disk.faults.add(ending.during);
    await scheduler.until(
      Promise.race([node.disk.nextOperation(ending.during), node.clock.sleep(500)]),
    );
    if (ending.isFailing) await scheduler.run(2 * pace.latencyMs);
  }
  stage.isOver = true;
  if (ending.kind === "close" && node.fatal === undefined) {
    node.disk.faults.clear();
    node.disk.capacityBytes = Infinity;
    pace.latencyMs = 0.2;
    await scheduler.until(Promise.all([...clients, ...others]));
    await settleWatches(stage);
    await scheduler.until(Promise.all(watchers));
    settled = await settleExpiry(stage);
    if (node.fatal === undefined) {
      await scheduler.until(judgeLeaks([{ name: "The node", node: node.node }], scheduler));
    }
    await scheduler.until(quiet(node.node.close()));
  }
  endLife(world, { stage, ending, watchLagMsMax, settled });
}

function stageOf(world: World, node: SimNode, pace: Pace): ClientStage {
  const { scheduler, random } = world;
  return {
    node,
    scheduler,
    random: random.fork(`clients ${scheduler.nowMs}`),
    workload: world.workload,
    history: new History(),
    notes: { reads: [], refusals: [], histories: [], watches: [] },
    openWatches: new Set(),
    wrongs: [],
    seen: world.timeline.model.clone(),
    isOver: false,
    thinkMsMax: thinks[random.below(thinks.length)],
    now: () => ++world.moment,
    versionBound: () => versionBound(world, node),
    isUntroubled: () => node.clock.monotonicMs() > pace.troubledUntilMs,
  };
}

function versionBound(world: World, node: SimNode): number {
  world.versionMax = Math.max(world.versionMax, node.timeMicros + timeErrorMicros);
  try {
    const snapshot = node.database.hold({ kind: "read", owner: "bound" });
    snapshot.release();
    world.versionMax = Math.max(world.versionMax, snapshot.version);
  } catch (error) {
    // It has ended itself and draws no more.
    worldsFailure(error);
  }
  return world.versionMax + aheadMicros;
}

/** Waits until all watches have told what was committed, and ends them. */
async function settleWatches(stage: ClientStage): Promise<void> {
  const { scheduler, seen, openWatches, node } = stage;
  const isTold = () => [...openWatches].every(({ watch }) => watch.version >= seen.version);
  const endMs = scheduler.nowMs + watchMsMax;
  while (!isTold() && scheduler.nowMs < endMs && node.fatal === undefined) await scheduler.run(20);
  for (const { watch, stream } of openWatches) {
    if (node.fatal === undefined) stream.wantedVersion = seen.version;
    watch.close();
  }
}

/** Waits until an entry must have passed all that is due now, on a node that nothing keeps from it. */
async function settleExpiry(stage: ClientStage): Promise<SettledTime | undefined> {
  const { scheduler, node } = stage;
  if (!stage.isUntroubled()) return undefined;
  const { closedVersion: pastVersion } = node.node.statistics().time;
  await scheduler.run(expiryMsMax);
  if (node.fatal !== undefined) return undefined;
  return { pastVersion, lastVersion: node.node.statistics().progress.lastVersion };
}

/** Opens the node; while the disk fails, again and again. */
async function openNode(
  world: World,
  pace: Pace,
): Promise<{ node: SimNode; retentionMs: number; watchLagMsMax: number }> {
  const { scheduler, random } = world;
  for (let tries = 1;; tries++) {
    const clock = new SimClock(scheduler);
    const disk = new SimDisk(world.image, {
      clock,
      latencyMs: () => pace.latencyMs * (0.5 + random.fraction()),
    });
    if (tries < openTriesMax && random.below(6) === 0) {
      disk.faults.add({ skipCount: random.below(60) });
    }
    const clockJumpMs = random.below(4) === 0 ? random.below(7_200_000) - 3_600_000 : 0;
    const { retentionMs = 0, log, watch, blockCacheBytes = 0 } = drawNodeOptions(
      random,
      world.configuration,
    );
    const options = {
      log,
      watch,
      blockCacheBytes,
      upkeepMs: 100 + random.below(5_000),
      watchLagMsMax: random.below(3) === 0 ? 200 + random.below(2_000) : 600_000,
    };
    const workMs = [0, 0.3, 1.5][random.below(3)];
    const tree = drawTreeOptions(random);
    try {
      const given = { clockJumpMs, retentionMs, workMs, tree, options };
      const node = await scheduler.until(SimNode.open({ disk, scheduler, random, ...given }));
      disk.faults.clear();
      return { node, retentionMs, watchLagMsMax: options.watchLagMsMax };
    } catch (error) {
      if (tries >= openTriesMax) throw error;
      worldsFailure(error);
      disk.freeze();
      clock.stop();
      world.image = world.image.fork();
    }
  }
}

/** The process is gone; what is left of it is judged by what the next one finds. */
function endLife(
  world: World,
  ended: {
    readonly stage: ClientStage;
    readonly ending: Ending;
    readonly watchLagMsMax: number;
    readonly settled: SettledTime | undefined;
  },
): void {
  const { stage, ending, watchLagMsMax, settled } = ended;
  const { node, history, notes } = stage;
  const bound = stage.versionBound();
  node.kill();
  for (const error of [...stage.wrongs, node.fatal]) if (error !== undefined) worldsFailure(error);
  const hasClosed = ending.kind === "close" && node.fatal === undefined;
  const lagMicrosMax = watchLagMsMax * 1_000;
  world.life = { history, notes, bound, hasClosed, lagMicrosMax, settled };
  const damage = ending.kind === "crash" ? ending.damage : processKill;
  const { image } = node.disk;
  world.image = damage === processKill
    ? image.fork()
    : crashed(image, { damage, random: world.random });
  const text = JSON.stringify([node.disk.operationCount, notes]);
  world.fingerprint = crc32(Buffer.from(text, "utf8"), world.fingerprint);
}

/** Opens the node once more, on a disk that is well, to see what the last life left. */
async function judgeLast(world: World): Promise<void> {
  const { scheduler, random, life } = world;
  const disk = new SimDisk(world.image, { clock: new SimClock(scheduler) });
  const node = await scheduler.until(SimNode.open({ disk, scheduler, random }));
  await scheduler.until(judgeLife(node, world, { life, retentionMs: 0 }));
  await checkSpace(scheduler, [{ node: node.node }]);
  await scheduler.until(node.node.close());
  ok(disk.openFileCount === 0, `${disk.openFileCount} files are open after close`);
}
