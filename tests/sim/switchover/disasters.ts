/**
 * A random chain of forced recoveries, lost disks, restores and failovers, which continues the history of a run.
 *
 * Each new primary must have the data and the recovery window, and must report no cluster that has stopped. A cluster
 * that returns is fenced after a promotion or a forced recovery, and is otherwise reported. A copy and its source
 * report each other.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { exported, isFenced, promote, reportsRival } from "../../server/backup/fencing/failover.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { drawOne } from "../configuration/configuration.ts";
import { DiskImage } from "../disk/disk_image.ts";
import { canRecover, recover, restore, settledTimeline, stop } from "./offline_tools.ts";
import { onArchiver, policyOf } from "./policy.ts";
import { archiveUrl, Site } from "./sites.ts";
import type { Stage } from "./stage.ts";

/** Takes the primary's timeline, and returns the next primary. */
type Disaster = (stage: Stage, timeline: string) => Promise<Site>;

const disasters: Readonly<Record<string, Disaster>> = {
  "forced recovery": async (stage, timeline) => {
    const { sites, primary } = stage;
    const survivor = await recoverAny(stage, primary);
    if (survivor === undefined) return await restoreLost(stage, timeline);
    await checkSuccessor(stage, survivor);
    if (primary.names.length < 3) return survivor;
    stage.note("return of a majority");
    await primary.restart(0, primary.names.filter((name) => !survivor.names.includes(name)));
    await sites.until(() => isFenced(primary), 30_000);
    await checkSuccessor(stage, survivor);
    stop(primary);
    return survivor;
  },

  "restore of a lost primary": restoreLost,

  "empty start beside the archive": async (stage, timeline) => {
    const { sites, sites: { random, clock }, primary } = stage;
    stop(primary);
    const nodeCount = drawOne(random, [1, 3]);
    const name = `empty${sites.all.length}-`;
    const closing = new AbortController();
    const empty = new Site(sites, name, {
      ...nodeCount === 1 ? { lone: { name, image: new DiskImage() } } : { nodeCount },
      checksArchive: true,
      closing: closing.signal,
    });
    empty.archiveFault = drawOne(random, [undefined, "failing", "hanging"] as const);
    const starts = Promise.allSettled(empty.names.map((name) => empty.start(name)));
    await clock.sleep(random.below(15_000));
    empty.archiveFault = undefined;
    await clock.sleep(5_000);
    equal(empty.members.size, 0, "Empty nodes have created a cluster beside their archive");
    closing.abort();
    await starts;
    return await restoreLost(stage, timeline);
  },

  "trial restore": async (stage, timeline) => {
    const copy = await restore(stage.sites, timeline);
    await checkCopy(stage, copy, timeline);
    stop(copy);
    await stage.sites.until(() => !reportsRival(stage.primary), 240_000);
    return stage.primary;
  },

  "failover after a restore": async (stage, timeline) => {
    const { sites, primary } = stage;
    const options = { delayMs: 0, follow: `${archiveUrl}/${timeline}`, backupFlags: {} };
    const standby = await sites.open(`standby${sites.all.length}-`, options);
    await sites.until(() => standby.hasReplayed());
    stop(primary);
    await sites.clock.sleep(1_000);
    const restored = await restore(sites, timeline);
    await checkSuccessor(stage, restored);
    stop(restored);
    await sites.clock.sleep(1_000);
    await promote(standby, { force: true });
    const returned = drawOne(sites.random, [primary, restored]);
    await returned.restart(0);
    await sites.until(() => isFenced(returned), 30_000);
    await checkSuccessor(stage, standby);
    stop(returned);
    return standby;
  },

  "failover and forced recoveries": async (stage, timeline) => {
    const { sites } = stage;
    const options = { delayMs: 0, follow: `${archiveUrl}/${timeline}`, backupFlags: {} };
    const standby = await sites.open(`standby${sites.all.length}-`, options);
    await sites.until(() => standby.hasReplayed());
    // The standby stays on its timeline.
    let old = stage.primary;
    for (let left = sites.random.below(3); left > 0; left--) {
      const survivor = await recoverAny(stage, old);
      if (survivor === undefined) break;
      old = survivor;
      await sites.clock.sleep(sites.random.below(drawOne(sites.random, [30, 3_000])));
    }
    if (old !== stage.primary) await put(old, "diverged");
    stop(old);
    await sites.clock.sleep(1_000);
    await promote(standby, { force: true });
    const returned = await recoverAny(stage, old) ?? old;
    if (returned === old) await old.restart(0);
    await sites.until(() => isFenced(returned), 30_000);
    ok(old === stage.primary || (await exported(returned)).includes("diverged="));
    await checkSuccessor(stage, standby);
    stop(returned);
    return standby;
  },
};

/** The names under which disasters are counted. */
export const disasterNames: readonly string[] = Object.keys(disasters);

/** Runs up to three disasters. The clients must have finished. */
export async function playDisasters(stage: Stage, keepMs: number): Promise<void> {
  const { sites } = stage;
  const keys: string[] = [];
  stop(stage.standby);
  for (let left = drawOne(sites.random, [0, 0, 0, 1, 2, 3]); left > 0; left--) {
    const timeline = await settledTimeline(sites, stage.primary);
    keys.push(`disaster/${left}`);
    await put(stage.primary, `disaster/${left}`);
    await onArchiver(stage.primary, (archives, options) => archives.archived(archiveUrl, options));
    // Every node may become the survivor, so all need the key.
    await sites.clock.sleep(2_000);
    const name = drawOne(sites.random, disasterNames);
    stage.note(name);
    stage.primary = await disasters[name](stage, timeline);
    const contents = await stage.primary.contents();
    deepEqual(keys.filter((key) => !contents.has(key)), []);
    equal((await policyOf(stage.primary)).values.keepMs, keepMs, "The policy is inherited");
  }
}

async function restoreLost(stage: Stage, timeline: string): Promise<Site> {
  const { sites, primary } = stage;
  stop(primary);
  await sites.clock.sleep(1_000);
  const restored = await restore(sites, timeline);
  await checkSuccessor(stage, restored);
  if (sites.random.below(2) === 0) return restored;
  stage.note("return of a restored primary");
  await primary.restart(0);
  await checkCopy(stage, restored, timeline);
  stop(primary);
  return restored;
}

/** Stops a cluster, and recovers a random node. Returns undefined if that one lacks shards. */
async function recoverAny({ sites }: Stage, lost: Site): Promise<Site | undefined> {
  const survivor = drawOne(sites.random, lost.names);
  stop(lost);
  return await canRecover(sites, lost.diskOf(survivor))
    ? await recover(sites, lost, { survivor })
    : undefined;
}

/** Checks that the only running primary reports no other. Returns its timeline. */
async function checkSuccessor({ sites }: Stage, site: Site): Promise<string> {
  const timeline = await settledTimeline(sites, site);
  await sites.clock.sleep(4_000);
  for (const { node: { fencing: { succession } } } of site.members.values()) {
    deepEqual([...succession.rivals, ...succession.otherClusters], []);
  }
  return timeline;
}

/** Checks that a copy and the running primary report each other, and that the primary goes on. */
async function checkCopy({ sites, primary }: Stage, copy: Site, source: string): Promise<void> {
  const timeline = await settledTimeline(sites, copy);
  await sites.until(async () => {
    await sites.clock.sleep(2_000);
    await put(primary, "beside a copy");
    return reports(copy, source) && reports(primary, timeline);
  });
}

function reports({ members }: Site, timeline: string): boolean {
  return members.values().some(({ node }) =>
    node.fencing.view.rivals.some(({ name }) => name.includes(timeline))
  );
}

async function put(site: Site, key: string): Promise<void> {
  const { outcome } = await site.insist(({ database }, options) =>
    database.run(putText(key, ""), options)
  );
  equal(outcome, "committed");
}
