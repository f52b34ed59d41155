/**
 * The claim "fenced", during restores, forced recoveries and failovers.
 *
 * A promotion says that it fences the old primary. Every cluster of the lineage that was out of service must then
 * refuse writes when it returns, unless the command has named it as an exception. A forced recovery promises the same
 * for the members that it leaves behind. A trial must never stop its running source, and both must
 * report the split brain.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { drawOne } from "../configuration/configuration.ts";
import { canRecover, recover, restore, settledTimeline } from "../switchover/offline_tools.ts";
import { archiveUrl } from "../switchover/sites.ts";
import type { Cluster } from "./cluster.ts";
import { acceptLayout, checkStatus, expectGreen } from "./green.ts";
import { entryOf, History, newestVersion } from "./history.ts";
import { loseSuccessor } from "./rivals.ts";
import { FalseClaimError, type Stage } from "./stage.ts";
import { versionOf } from "./window.ts";

/** The time in which a running cluster must find its fence, once it can read the archive. */
const noticeMs = 10_000;
/** The time in which the manual promises the problem `split_brain`. */
const splitBrainMsMax = 120_000;
/** The time in which a successor must write its records, once it can. */
const recordMs = 40_000;
/** The time for which clients try a returned cluster. */
const trialMs = 8_000;

/** Starts a standby of the primary, unless there is one. It stays on that timeline. */
export async function openStandby(stage: Stage): Promise<Cluster> {
  if (stage.standby !== undefined) return stage.standby;
  const { sites, primary, random } = stage;
  const timeline = await settledTimeline(sites, primary.site);
  const isNamed = stage.clusters.length > 1 || random.below(2) === 0;
  const standby = await stage.open(
    `standby${stage.clusters.length}-`,
    Array(drawOne(random, [1, 1, 1, 3])).fill({}),
    { delayMs: 0, follow: isNamed ? `${archiveUrl}/${timeline}` : archiveUrl },
  );
  standby.source = primary;
  await sites.until(() => standby.site.hasReplayed());
  return stage.standby = standby;
}

/** Loses the primary, and restores it from its archive. */
export async function restorePrimary(stage: Stage): Promise<void> {
  const { sites, primary } = stage;
  const timeline = await settledTimeline(sites, primary.site);
  primary.stop();
  await stage.clock.sleep(1_000);
  stage.primary = await restoreCopy(stage, timeline);
}

/** Restores a copy beside the running primary, and shuts it down again. */
export async function tryRestore(stage: Stage): Promise<void> {
  const copy = await restoreCopy(stage, await settledTimeline(stage.sites, stage.primary.site));
  await endTrial(stage, copy);
}

/** Recovers a copy of a disk in the archive of the running primary, which may be cut off from it. */
export async function practiceRecovery(stage: Stage): Promise<void> {
  const { sites, primary, primary: { site }, random, clock } = stage;
  await settledTimeline(sites, site);
  const survivor = drawOne(random, primary.dataNodes);
  primary.stop();
  if (!await canRecover(sites, site.diskOf(survivor))) return await site.restart(0);
  const beforeStart = async (): Promise<void> => {
    await site.restart(0);
    await settledTimeline(sites, site);
    if (random.below(3) > 0) site.archiveFault = "failing";
    await clock.sleep(5_000);
  };
  // The copy has the name of a running node, so clients and commands cannot address it.
  const copy = await recover(sites, site, { ...stage.siteOptions, survivor, beforeStart });
  await settledTimeline(sites, copy);
  site.archiveFault = undefined;
  await clock.sleep(noticeMs);
  if (!await acceptsWrites(stage, primary)) {
    throw new FalseClaimError("fenced", "a practice recovery has stopped its running original");
  }
  await awaitSplitBrain(stage, [primary]);
  for (const name of copy.names) copy.retire(name);
  await stage.command("fencing dismiss");
  await expectGreen(stage);
}

/** Checks a running copy and its source, and shuts the copy down. */
async function endTrial(stage: Stage, copy: Cluster): Promise<void> {
  await settledTimeline(stage.sites, copy.site);
  await stage.clock.sleep(noticeMs);
  if (!await acceptsWrites(stage, stage.primary)) {
    throw new FalseClaimError("fenced", "a trial restore has stopped its source");
  }
  await endSplitBrain(stage, copy);
  await expectGreen(stage);
}

/** Cuts the power of the primary, and recovers one node. The others return later. */
export async function recoverPrimary(stage: Stage): Promise<void> {
  const { sites, primary: old, random } = stage;
  await settledTimeline(sites, old.site);
  const survivor = drawOne(random, old.dataNodes);
  old.stop();
  if (!await canRecover(sites, old.site.diskOf(survivor))) return await old.site.restart(0);
  const recovered = stage.adopt(await recover(sites, old.site, { ...stage.siteOptions, survivor }));
  old.site.retire(survivor);
  recovered.peak = old.peak;
  await inherit(recovered, old);
  stage.primary = recovered;
  await settledTimeline(sites, recovered.site);
  await checkReturn(stage, old, "a forced recovery");
  await acceptLayout(stage);
}

/** Promotes the standby, mostly during an outage of the primary. Then all other clusters return. */
export async function failOver(stage: Stage): Promise<void> {
  const { sites, primary: old, random, clock } = stage;
  const standby = await openStandby(stage);
  const state = drawOne(random, ["down", "down", "down", "down", "cut off", "cut off", "running"]);
  if (state !== "down" || random.below(4) > 0) await settledTimeline(sites, old.site);
  stage.note(`failover of a primary that is ${state}`);
  const isContested = state === "down" && stage.plan.subject === "succession";
  const isBlind = isContested && random.below(3) === 0;
  if (isBlind) {
    stage.note("promotion without the archive");
    standby.site.archiveFault = "failing";
  }
  if (isContested && random.below(isBlind ? 6 : 2) > 0) {
    await loseSuccessor(stage, { isListed: isBlind && random.below(4) > 0 });
  }
  if (state === "down") old.stop();
  if (state === "cut off") old.site.archiveFault = "failing";
  await clock.sleep((state === "cut off" ? 5_000 : 0) + random.below(2_000));
  const faults = stage.faults();
  if (state !== "running" && !isBlind && random.below(3) === 0) faults.strike(standby.site);
  const { text, isForced } = await promote(stage, standby);
  await faults.settle();
  if (isBlind) {
    standby.site.archiveFault = undefined;
    await clock.sleep(recordMs);
  }
  const time = /promoted with data as of (\S+);/.exec(text)?.[1];
  await inherit(standby, standby.source ?? old, time === undefined ? undefined : versionOf(time));
  [stage.primary, stage.standby] = [standby, undefined];

  if (/not recorded in the archive/.test(text)) await clock.sleep(noticeMs);
  old.site.archiveFault = undefined;
  if (state === "cut off") await clock.sleep(noticeMs);
  if (state === "running") await endSplitBrain(stage, old);
  const warnings = text.split("\n").filter((line) => /^(warning|ankylo: refused):/.test(line)).join(
    "\n",
  );
  for (const cluster of stage.clusters.filter((one) => one !== standby)) {
    if (cluster.isGivenUp) continue;
    const isUnknown = isForced && /unknown which clusters are fenced/.test(warnings);
    if (cluster.unreachableId !== undefined) {
      if (!isUnknown && !(isForced && warnings.includes(cluster.unreachableId))) {
        const truth = `${cluster.site.name} uses another archive, and was not named\n${text}`;
        throw new FalseClaimError("fenced", truth);
      }
      cluster.isGivenUp = true;
      stage.note("checked: named as unlisted");
      continue;
    }
    // An unlisted cluster is described by the timeline from which it was made.
    const isNamed = [...cluster.timelines]
      .some((timeline) => new RegExp(`(?<!from timeline )${timeline}`).test(warnings));
    // The warning excuses only a cluster that really ran beside the others.
    if (isNamed && isForced && cluster.hasRunBeside) stage.note("checked: named as not fenced");
    // A promotion without the archive promises nothing at once, but its records follow.
    else if (isUnknown && (!isBlind || cluster.hasRunBeside)) {
      stage.note("promotion without a promise");
      cluster.stop();
    } else await checkReturn(stage, cluster, `the promotion said\n${text}`);
  }
}

/** Promotes as an operator does in an emergency, with `--force` after a failure. Returns the output of all attempts. */
async function promote(
  stage: Stage,
  standby: Cluster,
): Promise<{ readonly text: string; readonly isForced: boolean }> {
  let text = "";
  for (let attempt = 1;; attempt++) {
    await stage.sites.until(() => standby.serving.length > 0);
    const isForced = attempt > 1;
    const result = await stage.command(
      `promote-standby${isForced ? " --force" : ""}`,
      standby.serving,
    );
    text += result.text;
    const isPromoted = standby.site.members.values()
      .some(({ node }) => node.clusterRole.role === "primary");
    if (result.code === 0 || isPromoted) return { text, isForced };
    ok(attempt < 15, `The standby cannot be promoted:\n${text}`);
    await stage.clock.sleep(2_000);
  }
}

/** Waits until both primaries report the other. The operator then shuts one down. */
async function endSplitBrain(stage: Stage, other: Cluster): Promise<void> {
  await awaitSplitBrain(stage, [other, stage.primary]);
  other.hasRunBeside = true;
  other.stop();
  await stage.command("fencing dismiss");
}

async function awaitSplitBrain(stage: Stage, clusters: readonly Cluster[]): Promise<void> {
  const endMs = stage.clock.monotonicMs() + splitBrainMsMax;
  for (const cluster of clusters) {
    while (!/^critical/m.test((await checkStatus(stage, cluster)).text)) {
      if (stage.clock.monotonicMs() > endMs) {
        throw new FalseClaimError("green", `${cluster.site.name} does not report the split brain`);
      }
      await stage.clock.sleep(5_000);
    }
  }
  stage.note("checked: split brain");
}

/** Starts the nodes of a replaced cluster, which must refuse writes, and stops them again. */
async function checkReturn(stage: Stage, cluster: Cluster, cause: string): Promise<void> {
  const { site } = cluster;
  if (site.names.length === 0) return;
  const starting = site.restart(0, site.names.filter((name) => !site.members.has(name)));
  if (await acceptsWrites(stage, cluster)) {
    throw new FalseClaimError("fenced", `${site.name} accepts writes after ${cause}`);
  }
  await starting;
  cluster.threats.add("the cluster has been replaced, and refuses writes");
  await checkStatus(stage, cluster);
  stage.note("checked: fenced");
  cluster.stop();
}

async function acceptsWrites({ clock, writers }: Stage, cluster: Cluster): Promise<boolean> {
  const acknowledged = cluster.history?.acknowledged ?? [];
  const count = acknowledged.length;
  const endMs = clock.monotonicMs() + trialMs;
  for (; clock.monotonicMs() < endMs && acknowledged.length === count; await clock.sleep(400)) {
    writers.start(cluster);
  }
  return acknowledged.length > count;
}

async function restoreCopy(stage: Stage, timeline: string): Promise<Cluster> {
  const source = stage.primary;
  const copy = stage.adopt(await restore(stage.sites, timeline, stage.siteOptions));
  await inherit(copy, source, "newest");
  return copy;
}

/**
 * Begins the history of a new cluster, and so lets clients write to it.
 *
 * @param asOf The version of the parent that it must equal. A forced recovery promises none.
 */
async function inherit(cluster: Cluster, parent: Cluster, asOf?: number | "newest"): Promise<void> {
  ok(parent.history !== undefined);
  const entries = (await cluster.site.scan()).entries.map(entryOf);
  const version = asOf === "newest" ? newestVersion(entries) : asOf;
  const [flaw] = version === undefined ? [] : parent.history.differences(entries, version);
  if (flaw !== undefined) {
    throw new FalseClaimError("restorable", `in ${cluster.site.name} as of ${version}, ${flaw}`);
  }
  cluster.history = new History({ entries, parent: parent.history });
}
