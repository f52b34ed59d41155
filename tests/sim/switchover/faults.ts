/**
 * The faults that strike a primary and its standby, one at a time.
 *
 * @module
 */
import { ArchiveError } from "../../../storage/mod.ts";
import { drawJob } from "../cluster/resharding_operator.ts";
import { drawOne } from "../configuration/configuration.ts";
import { documentPrefix } from "./documents.ts";
import type { Plan, StrikeName } from "./plan.ts";
import { archiveUrl, type Site } from "./sites.ts";
import { type Stage, unlessCoded } from "./stage.ts";

/** The part of a run that its faults need. */
export interface FaultStage extends Pick<Stage, "sites" | "primary" | "standby" | "note"> {
  readonly plan: Pick<Plan, "strikes">;
}

/** Where a fault strikes, and for how long. */
interface Target {
  readonly site: Site;
  readonly node: string;
  readonly forMs: number;
}

/** Each resolves once its fault has ended. */
const strikes: Record<StrikeName, (stage: FaultStage, target: Target) => Promise<unknown>> = {
  "crash of a node": (_, { site, node, forMs }) => site.restart(forMs, [node]),
  "crash of a cluster": (_, { site, forMs }) => site.restart(forMs),
  "restart of a node": async (_, { site, node, forMs }) => {
    await site.members.get(node)?.node.close();
    await site.restart(forMs, [node]);
  },
  "pause of a node": async ({ sites }, { site, node, forMs }) => {
    site.clockOf(node)?.pause();
    await sites.clock.sleep(forMs);
    site.clockOf(node)?.resume();
  },
  "isolation": async ({ sites }, { site, node, forMs }) => {
    site.hub.isolate(node);
    await sites.clock.sleep(forMs);
    site.hub.heal();
  },
  "one-way cut": async ({ sites }, { site, node, forMs }) => {
    site.hub.cut(node, drawOne(sites.random, site.names), { isOneWay: true });
    await sites.clock.sleep(forMs);
    site.hub.heal();
  },
  "archive outage": async ({ sites }, { forMs }) => {
    sites.store.isAway = true;
    await sites.clock.sleep(forMs);
    sites.store.isAway = false;
  },
  "archive cut": async ({ sites }, { site, forMs }) => {
    site.archiveFault = "failing";
    await sites.clock.sleep(forMs);
    site.archiveFault = undefined;
  },
  "unreliable archive": async ({ sites: { clock, random } }, { site, forMs }) => {
    site.beforeArchiveCall = async () => {
      await clock.sleep(random.below(drawOne(random, [50, 2_000])));
      if (random.below(4) === 0) throw new ArchiveError("store_unavailable", "The call has failed");
    };
    await clock.sleep(forMs);
    site.beforeArchiveCall = undefined;
  },
  // With and without a timeline, the archive has two URLs, between which the standby moves.
  "changed --follow": ({ standby, sites: { random } }, { forMs }) => {
    const timeline = [...standby.members.values()].at(0)?.node.clusterRole.timeline;
    const suffix = timeline !== undefined && random.below(3) > 0 ? `/${timeline}` : "";
    standby.configure({ delayMs: 0, follow: archiveUrl + suffix });
    return standby.restart(forMs);
  },
  "split or merge": ({ primary, sites: { random } }) =>
    primary.call(({ cluster }, options) => cluster.run(drawJob(cluster.shardMap, random), options))
      .catch(unlessCoded),
  "leadership transfer": (_, { site }) =>
    site.call(({ cluster }, options) => cluster.run({ kind: "transfer" }, options))
      .catch(unlessCoded),
  "index change": ({ primary, sites: { random } }) => {
    const action = drawOne(random, ["create_index", "create_index", "drop_index"] as const);
    const declaration = {
      action,
      prefix: `${documentPrefix}0`,
      fields: "n",
      isUnique: random.below(2) === 0,
    };
    return primary.call(({ database }, options) =>
      database.run({ kind: "declare", declaration }, options)
    ).catch(unlessCoded);
  },
  "vacuum": (_, { site }) => site.call((node) => node.vacuum()).catch(unlessCoded),
  "backup": ({ primary, sites: { random } }) => {
    const job = drawOne(random, ["full", "incremental", "differential"] as const);
    const archiver = primary.members.values().find(({ node }) => node.archives.status(archiveUrl));
    return primary.call(async () => await archiver?.node.archives.run(archiveUrl, job))
      .catch(unlessCoded);
  },
};

/** Starts the faults of a plan, and keeps track of the work in the background. */
export class Faults {
  readonly #stage: FaultStage;
  readonly #background: Promise<unknown>[] = [];
  #isActive = false;

  constructor(stage: FaultStage) {
    this.#stage = stage;
  }

  /** Starts a fault within moments, unless one is active. By default it may strike either cluster. */
  strike(only?: Site): void {
    const stage = this.#stage;
    const { sites: { random, clock }, plan, primary, standby } = stage;
    if (this.#isActive || plan.strikes.length === 0) return;
    const name = drawOne(random, plan.strikes);
    const site = only ?? drawOne(random, [primary, primary, standby]);
    const node = drawOne(random, site.names);
    const forMs = 100 + random.below(drawOne(random, [2_000, 2_000, 15_000]));
    this.#isActive = true;
    this.track(
      clock.sleep(random.below(drawOne(random, [30, 30, 300]))).then(() => {
        stage.note(name, `${node}, ${forMs} ms`);
        return strikes[name](stage, { site, node, forMs });
      }).finally(() => this.#isActive = false),
    );
  }

  /** Makes `settle` wait for some work, and report its failure. */
  track(work: Promise<unknown>): void {
    work.catch(() => {});
    this.#background.push(work);
  }

  /** Waits for the end of all faults and tracked work. */
  async settle(): Promise<void> {
    while (this.#background.length > 0) await this.#background.shift();
  }
}
