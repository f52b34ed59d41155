/**
 * Faults of linked clusters. Each ends once it is mended.
 *
 * @module
 */
import { Traffic } from "../cluster/dense/traffic.ts";
import { drawJob } from "../cluster/resharding_operator.ts";
import type { SimMember } from "../cluster/sim_member.ts";
import { drawOne } from "../configuration/configuration.ts";
import { damages } from "../disk/disk_damage.ts";
import { valueOf } from "./clients.ts";
import { addLink, askPolicies, endsOf, order, settle } from "./operator.ts";
import { homedPrefix, prefixes, type Upset, wide } from "./plan.ts";
import type { Site } from "./site.ts";
import { siteOf, type Stage } from "./stage.ts";
import { pause } from "./world.ts";
import type { Step } from "./way.ts";

/** Does some damage, and ends once it is mended. */
export type Fault = (stage: Stage) => Promise<void>;

const stepWaitMsMax = 1_000;
/** Longer than a delete stays before it is first looked at. */
const absenceMs = 66_000;

/** Faults of the way between the clusters. */
export const wayFaults: Record<string, Fault> = {
  "cut a link": async (stage) => {
    const { caller, called } = drawOne(stage.random, stage.plan.links);
    stage.way.cut(caller, called);
    stage.way.cut(called, caller);
    await healAfter(stage, 500, 4_000);
  },
  "cut a cluster off": async (stage) => {
    cutOff(stage, drawOne(stage.random, stage.sites));
    await healAfter(stage, 1_500, 4_000);
  },
  "cut one way at a step": async (stage) => {
    const step = await nextStep(stage);
    for (const { name } of stage.sites) stage.way.cut(step?.site ?? name, name);
    await healAfter(stage, 200, 2_000);
  },
  "bad weather": async (stage) => {
    const spreadMs = drawOne(stage.random, [10, 400]);
    Object.assign(stage.way.weather, { lossShare: 6, doubleShare: 3, spreadMs });
    await healAfter(stage, 1_000, 3_000);
  },
  "pause a link": async (stage) => {
    const end = drawOne(stage.random, endsOf(stage, drawOne(stage.random, stage.plan.links)));
    await order(stage, end, "pause");
    await pause(stage, 200, 2_500);
    await order(stage, end, "resume");
  },
};

/** Faults within one cluster. */
export const siteFaults: Record<string, Fault> = {
  "kill at a message": async (stage) => {
    const step = await nextStep(stage);
    if (step === undefined) return;
    // The commit of a page follows within some milliseconds.
    await pause(stage, 0, drawOne(stage.random, [0, 3, 12]));
    const site = siteOf(stage, step.site);
    await killFor(stage, site, [drawOne(stage.random, [step.member, ...leadersOf(site)])]);
  },
  "kill at a commit": async (stage) => {
    const site = drawOne(stage.random, stage.sites);
    const names = drawOne(stage.random, [["link", "prepare"], ["settle"], ["append"]]);
    const { promise, resolve } = Promise.withResolvers<number[]>();
    await nextStep(stage, site);
    const traffic = new Traffic();
    using _looking = traffic.delay(({ name, source, target }) => {
      if (names.includes(name)) resolve([source, target]);
      return 0;
    });
    site.network.tap = traffic.tap;
    const ids = await Promise.race([promise, pause(stage, stepWaitMsMax)]);
    site.network.tap = undefined;
    const nodeId = ids && drawOne(stage.random, ids);
    await pause(stage, 0, 2);
    await killFor(stage, site, site.members.filter(({ identity }) => identity.nodeId === nodeId));
  },
  "kill a cluster at a message": async (stage) => {
    const step = await nextStep(stage);
    const site = siteOf(stage, step?.site ?? stage.sites[0].name);
    await pause(stage, 0, 6);
    // Its archiver would rest for more than a minute.
    if (site === stage.sites[0] && stage.plan.upsets.includes("restore")) return;
    await killFor(stage, site, site.members);
  },
  "cut a leader off": async (stage) => {
    const site = siteOf(stage, (await nextStep(stage))?.site ?? stage.sites[0].name);
    const { address } = drawOne(stage.random, [site.members[0], ...leadersOf(site)]);
    if (site.isTaken) return;
    for (const other of site.members) {
      site.network.cuts.add(`${address}>${other.address}`).add(`${other.address}>${address}`);
    }
    await pause(stage, 500, 2_000);
    site.network.heal();
  },
  "pause a node": async (stage) => {
    const member = drawOne(stage.random, drawOne(stage.random, stage.sites).members);
    member.pause();
    await pause(stage, 100, 1_500);
    member.resume();
  },
  "hand the leaderships over": async (stage) => {
    const site = drawOne(stage.random, stage.sites);
    await site.ask((node, options) => node.cluster.run({ kind: "transfer" }, options));
  },
  "split or merge": async ({ random, sites }) => {
    const site = drawOne(random, sites);
    if (site.isTaken) return;
    await site.ask(({ cluster }, options) =>
      cluster.run(drawJob(cluster.shardMap, random), options)
    );
  },
  "give the home away": async (stage) => {
    if (!stage.hasPolicies) return;
    const change = {
      prefix: homedPrefix,
      policy: "home",
      home: drawOne(stage.random, stage.sites).name,
    };
    // All but the home refuse.
    const answers = await Promise.all(stage.sites.map((site) => askPolicies(site, change)));
    stage.count("homes given away", answers.filter(Boolean).length);
  },
  /** No command of another cluster holds it, so it travels in pieces. */
  "commit many keys": async ({ random, sites }) => {
    const mutations = Array.from({ length: 250 }, (_, place) => (
      {
        op: "set",
        key: `${prefixes[0]}many/${place}`,
        value: valueOf(String(random.below(1_000))),
      } as const
    ));
    const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
    await drawOne(random, sites).ask((node, options) => node.database.run(command, options));
  },
  "vacuum": async (stage) => {
    for (const { node } of drawOne(stage.random, stage.sites).members) {
      node?.vacuum().catch(() => {});
    }
    await pause(stage, 100);
  },
};

/** Faults after which links copy. Each ends once they run again. */
export const upsets: Record<Upset, Fault> = {
  "restore": async (stage) => {
    const [site] = stage.sites;
    const fromMs = stage.scheduler.nowMs;
    const moment = await site.archived();
    if (moment === undefined) return;
    await undo(stage, site, { fromMs, isRestore: true });
    await site.restore(moment);
    site.isTaken = false;
    // Clients write for a while before the operator resumes.
    await pause(stage, 0, 1_000);
    await settle(stage);
  },
  "set back": async (stage) => {
    const site = drawOne(stage.random, stage.sites);
    const images = site.images();
    await undo(stage, site, { fromMs: stage.scheduler.nowMs, isRestore: false });
    for (const [place, member] of site.members.entries()) member.replaceDisk(images[place]);
    site.start();
    site.isTaken = false;
    site.isSetBack = true;
    await pause(stage, 0, 2_000);
    await settle(stage);
    site.isSetBack = false;
  },
  "remove and add": async (stage) => {
    const link = drawOne(stage.random, stage.plan.links);
    stage.isLinked = false;
    stage.calm = undefined;
    // Additions that are under way end first.
    await pause(stage, 2_000);
    const ends = endsOf(stage, link);
    for (const end of drawOne(stage.random, [ends, ends.toReversed()])) {
      await order(stage, end, "remove");
    }
    await pause(stage, 200, 2_500);
    await addLink(stage, link);
    await settle(stage);
  },
  "long absence": async (stage) => {
    const { plan, way, random, sites } = stage;
    const site = drawOne(random, sites);
    way.absent = site.name;
    await pause(stage, 2_500);
    if (plan.awayMs < wide.awayMs) stage.calm = undefined;
    stage.isBusy = false;
    await pause(stage, absenceMs);
    stage.isBusy = true;
    await siteFaults.vacuum(stage);
    await pause(stage, 1_000);
    way.absent = undefined;
    way.heal();
    await settle(stage);
  },
};

/** Lets a cluster go on for a while, then ends it: what it has done since a moment may be lost. */
async function undo(stage: Stage, site: Site, from: { fromMs: number; isRestore: boolean }) {
  await pause(stage, 300, 2_500);
  site.isTaken = true;
  site.kill();
  site.network.heal();
  stage.calm = undefined;
  stage.note(site.name, "is undone", from);
  stage.history.undoings.push({ ...from, site: site.name, toMs: stage.scheduler.nowMs });
  await pause(stage, 300);
}

function cutOff({ way, sites }: Stage, site: Site): void {
  for (const { name } of sites) {
    way.cut(site.name, name);
    way.cut(name, site.name);
  }
}

async function healAfter(stage: Stage, leastMs: number, mostMs: number): Promise<void> {
  await pause(stage, leastMs, mostMs);
  stage.way.heal();
}

/** Resolves with the next message, mostly one with keys; undefined if none comes. */
async function nextStep(stage: Stage, at?: Site): Promise<Step | undefined> {
  const { way, random } = stage;
  const { promise, resolve } = Promise.withResolvers<Step>();
  const watch = (step: Step) => {
    const hasKeys = prefixes.some((prefix) => step.bytes.includes(`@${prefix}`));
    const isHere = at === undefined || at.name === step.site;
    if (isHere && random.below(hasKeys ? 2 : 8) === 0) resolve(step);
  };
  way.watchers.add(watch);
  const step = await Promise.race([promise, pause(stage, stepWaitMsMax)]);
  way.watchers.delete(watch);
  return step ?? undefined;
}

function leadersOf({ members }: Site): SimMember[] {
  return members.filter(({ node, isLeading }) => isLeading || node?.cluster.isMetaLeader);
}

async function killFor(stage: Stage, site: Site, members: readonly SimMember[]): Promise<void> {
  if (site.isTaken) return;
  stage.count("kills", members.length);
  for (const member of members) member.kill(drawOne(stage.random, damages));
  await pause(stage, 50, 800);
  if (site.isTaken) return;
  for (const member of members) if (site.members.includes(member)) member.start();
}
