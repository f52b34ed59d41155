/**
 * One seed of the simulation that checks what the product says against what is true.
 *
 * An operator works through random episodes with the real command line, while clients write and a monitor asks for
 * the status. Each claim has its own file, which says where it is read and how it is judged.
 *
 * @module
 */
import type { TellLine } from "../cluster/trace.ts";
import type { FaultTable } from "../node/nemesis.ts";
import { stop } from "../switchover/offline_tools.ts";
import { stopCleanly } from "./clean_stop.ts";
import { differInSetting } from "./equal_settings.ts";
import { checkStatus, expectGreen, loseDomain, monitorStatus } from "./green.ts";
import { History } from "./history.ts";
import type { EpisodeName } from "./plan.ts";
import { addNode, drainNode, removeNode } from "./previews.ts";
import {
  changeFlag,
  changeSettings,
  checkSettings,
  exchangeMember,
  monitorHistory,
  SettingsTruth,
  upgrade,
} from "./settings.ts";
import { Stage } from "./stage.ts";
import {
  failOver,
  openStandby,
  practiceRecovery,
  recoverPrimary,
  restorePrimary,
  tryRestore,
} from "./successions.ts";
import { checkWindow, cutArchiveForLong, damageArchive } from "./window.ts";

/** Each leaves a primary without faults. */
const episodes: Readonly<
  Record<EpisodeName, (stage: Stage, truth: SettingsTruth) => Promise<void>>
> = {
  "faults": strikeFaults,
  "loss of a domain": loseDomain,
  "removal": (stage) => removeNode(stage, { isDead: false }),
  "replacement": (stage) => removeNode(stage, { isDead: true }),
  "drain": drainNode,
  "growth": (stage) => addNode(stage),
  "restore": restorePrimary,
  "trial restore": tryRestore,
  "practice recovery": practiceRecovery,
  "forced recovery": recoverPrimary,
  "failover": failOver,
  "clean stop": stopCleanly,
  "damage": damageArchive,
  "long archive outage": cutArchiveForLong,
  "setting change": changeSettings,
  "flag change": changeFlag,
  "member exchange": exchangeMember,
  "upgrade": upgrade,
};

/** Runs one seed, and returns the counts of its events and checks. Rejects at the first false claim. */
export async function simulateClaims(seed: number, tell?: TellLine): Promise<FaultTable> {
  const stage = new Stage(seed, tell);
  stage.trace(JSON.stringify(stage.plan));
  const truth = new SettingsTruth(stage);
  try {
    await stage.terminal.drive(() =>
      Promise.race([
        play(stage, truth),
        stage.writers.run(),
        monitorStatus(stage),
        ...stage.plan.subject === "settings" ? [monitorHistory(stage, truth)] : [],
      ])
    );
  } finally {
    stage.sites.all.forEach(stop);
  }
  stage.counts.set("simulated seconds", Math.round(stage.sites.scheduler.nowMs / 1_000));
  return stage.counts;
}

async function play(stage: Stage, truth: SettingsTruth): Promise<void> {
  const { plan, random, clock } = stage;
  stage.primary = await stage.open("first", plan.nodes);
  stage.primary.history = new History();
  if (plan.subject === "settings") truth.noteFlags();
  await expectGreen(stage);
  await stage.primary.site.backedUp();
  await clock.sleep(1_000 + random.below(3_000));
  for (const name of plan.episodes) {
    // An early standby is left behind by the restores and recoveries that follow.
    if (plan.subject === "succession" && random.below(3) > 0) await openStandby(stage);
    stage.note(`episode: ${name}`);
    await episodes[name](stage, truth);
    if (plan.subject === "settings") await checkSettings(stage, truth);
    await checkWindow(stage);
  }
  if (plan.subject === "settings") await differInSetting(stage);
  await expectGreen(stage);
  // Right after an episode, the archiver may be changing, and no window is listed.
  await checkWindow(stage);
}

async function strikeFaults(stage: Stage): Promise<void> {
  const { random, clock, primary } = stage;
  const faults = stage.faults();
  for (let left = 1 + random.below(3); left > 0; left--) {
    faults.strike();
    await clock.sleep(random.below(1_000));
    if (primary.serving.length > 0) await checkStatus(stage, primary);
    if (random.below(2) === 0) await checkWindow(stage);
    await faults.settle();
  }
}
