/**
 * A queue under a linked prefix without a home, with producers, workers and lock holders in every cluster.
 *
 * @module
 */
import { fencedWriter } from "./fenced_writer.ts";
import { settle } from "./operator.ts";
import { QueueWorkers } from "./queue_workers.ts";
import type { Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { eventually, pause } from "./world.ts";

const drainedMsMax = 60_000;

/** The phases of the workload. They fail if a job is lost, multiplied or delivered by the wrong cluster. */
export class LinkedQueue {
  readonly #stage: Stage;
  readonly #workers: QueueWorkers;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#workers = new QueueWorkers(stage);
  }

  async enqueueSome(site: Site): Promise<void> {
    for (let count = 0; count < 4; count++) await this.#workers.enqueue(site);
  }

  /** Starts the load. Returns a function that stops it. */
  start(): () => Promise<unknown> {
    const [stage, workers, { sites }] = [this.#stage, this.#workers, this.#stage];
    const stops = [
      repeat([...sites, ...sites], (site) => workers.work(site)),
      repeat(sites, (site) => workers.enqueue(site).then(() => pause(stage, 50, 600))),
      repeat(sites, fencedWriter(stage)),
    ];
    return () => Promise.all(stops.map((stop) => stop()));
  }

  /** Works until each of the clusters shows exactly one outcome of every job. */
  async drain(sites: readonly Site[]): Promise<void> {
    const stop = repeat([...sites, ...sites], (site) => this.#workers.work(site));
    for (const site of sites) {
      await eventually(this.#stage, drainedMsMax, () => this.#workers.whyNotDone(site));
    }
    await stop();
  }

  /** Loses the first cluster with waiting jobs. The second adopts and runs them. */
  async loseCluster(): Promise<void> {
    const [stage, workers] = [this.#stage, this.#workers];
    const [lost, ...survivors] = stage.sites;
    await this.enqueueSome(lost);
    await settle(stage);
    lost.kill();
    const stop = repeat(survivors, (site) => workers.work(site));
    await pause(stage, 1_000);
    await eventually(
      stage,
      drainedMsMax,
      async () =>
        await workers.adopt(lost, survivors[0])
          ? undefined
          : `The jobs of ${lost.name} are not adopted`,
    );
    await stop();
    // Adopted jobs keep their due times, which the lost cluster's clock has set.
    const behindMs = lost.plan.aheadMs - survivors[0].plan.aheadMs;
    if (behindMs > drainedMsMax / 2) await skipTime(survivors[0], behindMs);
    await this.drain(survivors);
  }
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
