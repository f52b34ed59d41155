/**
 * One seed of a queue under a linked prefix without a home, with producers and workers in every cluster.
 *
 * 1. Each cluster enqueues before the links exist.
 * 2. The faults of `faults.ts` strike, nodes are paused, and locks fence writes.
 *    No cluster is restored, which would repeat its jobs.
 * 3. After the healing, every cluster shows exactly one outcome of each job (`queue_workers.ts`).
 * 4. One cluster is lost with waiting jobs. Another adopts and runs them.
 *
 * @module
 */
import { SeededRandom } from "../../../storage/env/mod.ts";
import { fencedWriter } from "./fenced_writer.ts";
import { addLink, settle } from "./operator.ts";
import { drawPlan, oneOf, type Plan } from "./plan.ts";
import { queue, QueueWorkers } from "./queue_workers.ts";
import { type LinksOptions, type LinksReport, onStage, strike } from "./simulate_links.ts";
import type { Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { eventually, pause } from "./world.ts";

const drainedMsMax = 60_000;

/** Runs one seed. Rejects if a job is lost, multiplied or delivered by the wrong cluster. */
export function simulateLinkedQueues(
  seed: number,
  options: LinksOptions = {},
): Promise<LinksReport> {
  const plan = { ...queuePlan(seed), ...options.plan };
  return onStage(seed, { ...options, plan }, async (stage) => {
    const { sites } = stage;
    const workers = new QueueWorkers(stage);
    const enqueueSome = async (site: Site) => {
      for (let count = 0; count < 4; count++) await workers.enqueue(site);
    };
    await Promise.all(sites.map(enqueueSome));
    for (const link of plan.links) await addLink(stage, link);
    await settle(stage);

    const stopWorkers = repeat([...sites, ...sites], (site) => workers.work(site));
    const stopLoad = repeat(sites, async (site) => {
      await workers.enqueue(site);
      await pause(stage, 50, 600);
    });
    const stopPauses = repeat(sites, (site) => pauseNode(stage, site));
    const stopHolders = repeat(sites, fencedWriter(stage, workers));
    await strike(stage);
    await Promise.all([stopLoad(), stopPauses(), stopHolders()]);
    await Promise.all(sites.map((site) => site.ready()));
    await settle(stage);
    for (const site of sites) await eventually(stage, drainedMsMax, () => workers.whyNotDone(site));
    await stopWorkers();

    const [lost, ...survivors] = sites;
    await enqueueSome(lost);
    await settle(stage);
    lost.kill();
    const stopSurvivors = repeat(survivors, (site) => workers.work(site));
    await pause(stage, 1_000);
    workers.transfer(lost, survivors[0]);
    await eventually(stage, drainedMsMax, async () => {
      const line = `POST /v1/queues/${queue}/adopt?from=${lost.name}&limit=3`;
      const page = await workers.call<{ more: boolean }>(survivors[0], line, { others: [409] });
      return page?.more === false ? undefined : `The jobs of ${lost.name} are not adopted`;
    });
    // Adopted jobs keep their due times, which the lost cluster's clock has set.
    const behindMs = lost.plan.aheadMs - survivors[0].plan.aheadMs;
    if (behindMs > drainedMsMax / 2) await skipTime(survivors[0], behindMs);
    for (const site of survivors) {
      await eventually(stage, drainedMsMax, () => workers.whyNotDone(site));
    }
    await stopSurvivors();
  });
}

/** Draws a plan in which every write reaches every cluster, and none is undone. */
function queuePlan(seed: number): Plan {
  const plan = drawPlan(new SeededRandom(seed).fork("queue plan"));
  return {
    ...plan,
    links: plan.links.map((link) => ({ ...link, direction: "both" })),
    upsets: plan.upsets.includes("remove and add") ? ["remove and add"] : [],
    durationMs: 5_000,
  };
}

/** Repeats a step in each cluster. Returns a function that stops after the current steps. */
function repeat(sites: readonly Site[], step: (site: Site) => Promise<void>): () => Promise<void> {
  let isStopped = false;
  const loops = sites.map(async (site) => {
    while (!isStopped) await step(site);
  });
  return async () => {
    isStopped = true;
    await Promise.all(loops);
  };
}

/** Restarts a cluster at a later time, because simulating an hour of heartbeats would take minutes. */
async function skipTime(site: Site, durationMs: number): Promise<void> {
  site.kill();
  for (const member of site.members) member.jump(durationMs);
  site.start();
  await site.ready();
}

async function pauseNode(stage: Stage, site: Site): Promise<void> {
  await pause(stage, 500, 4_000);
  const member = oneOf(stage.random, site.members);
  stage.count("pauses");
  member.pause();
  await pause(stage, 100, 1_500);
  member.resume();
}
