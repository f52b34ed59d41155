/**
 * One seed of the simulation that checks what links say (`link_claims.ts`), with the sites and faults of `../links/`.
 *
 * 1. One site has data. The empty ones are linked to it and to each other under faults, with a rate limit.
 * 2. All sites write, and an operator waits, checks and reads the links, under faults, restores and rollbacks.
 * 3. Without faults, every wait and every check passes.
 * 4. A link is removed without force, at first under faults.
 *
 * @module
 */
import { drawOne } from "../configuration/configuration.ts";
import { type Fault, siteFaults, upsets, wayFaults } from "../links/faults.ts";
import { linksOf, order, settle } from "../links/operator.ts";
import { prefixes } from "../links/plan.ts";
import { type LinksOptions, type LinksReport, onStage } from "../links/simulate_links.ts";
import type { Site } from "../links/site.ts";
import type { Stage } from "../links/stage.ts";
import { urlOf } from "../links/way.ts";
import { eventually, pause } from "../links/world.ts";
import { checkDrained, checkReady, checkReceived, type End, endsOfLink } from "./link_claims.ts";
import { FalseClaimError } from "./stage.ts";

/** Without faults, a new site is ready within this time, and a command on a running link passes within that one. */
const readyMsMax = 20_000;
const drainedMsMax = 3_000;
const seededCount = 60;

/** Runs one seed. Rejects at the first false claim. */
export function simulateLinkClaims(seed: number, options: LinksOptions = {}): Promise<LinksReport> {
  return onStage(seed, options, async (stage) => {
    const { plan, random, sites } = stage;
    const ends = plan.links.flatMap((link) => endsOfLink(stage, link));
    await linkEmptySites(stage);
    const writers = sites.map((site) => () => write(stage, site));
    const operators = ends.map((end) => () => operate(stage, end));
    await during(stage, [...writers, ...operators, ...nemeses(stage)], async () => {
      await pause(stage, plan.durationMs);
      for (const name of plan.upsets) if (name !== "long absence") await upsets[name](stage);
    });
    await Promise.all(sites.map((site) => site.ready()));
    await settle(stage);
    for (const end of ends) {
      if (end.sends) await expectDrained(stage, end, "wait");
      await expectDrained(stage, end, "check");
    }
    await removeLink(stage, drawOne(random, ends));
  });
}

async function linkEmptySites(stage: Stage): Promise<void> {
  const { plan, sites } = stage;
  const seeded = prefixes.flatMap((prefix) =>
    Array.from({ length: seededCount }, (_, index) => `${prefix}seeded/${100 + index}`)
  );
  const value = { bytes: new Uint8Array(100), contentType: "text/plain" };
  const mutations = seeded.map((key) => ({ op: "set", key, value } as const));
  const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
  await sites[0].insist(({ database }, options) => database.run(command, options));
  // The keys that each site must have: those of the site to which it was first linked, as far as that link sends them.
  const needed = new Map([[sites[0], seeded]]);
  const probe = async (): Promise<void> => {
    const [site, keys] = drawOne(stage.random, [...needed]);
    if (keys.length > 0) await checkReady(stage, { site, keys });
    await pause(stage, 1, 100);
  };
  await during(stage, [probe, ...nemeses(stage)], async () => {
    for (const link of plan.links) {
      const ends = endsOfLink(stage, link);
      const { caller, called, direction, prefixes } = link;
      const wish = { url: urlOf(called), as: caller, direction, prefixes, rateBytes: 5_000 };
      await ends[0].site.insist((node, options) => node.links.put(called, wish, options), 8_000);
      await eventually(stage, 60_000, async () => {
        const isLinked = (await linksOf(ends[1].site)).some(({ name }) => name === caller);
        return isLinked ? undefined : `${called} has no link to ${caller}`;
      });
      for (const { site, peer, receives } of ends.filter(({ site }) => !needed.has(site))) {
        const isSent = (key: string): boolean =>
          receives && prefixes.some((prefix) => key.startsWith(prefix));
        // At the previous protocol, a site has no record of its first copy, and serves at once.
        needed.set(site, site.plan.isPrevious ? [] : needed.get(peer)?.filter(isSent) ?? []);
      }
    }
    await pause(stage, 3_000);
  });
  await Promise.all(sites.map((site) => site.ready()));
  for (const [site, keys] of needed) {
    await eventually(stage, readyMsMax, async () => {
      return await checkReady(stage, { site, keys }) ? undefined : `${site.name} is not ready`;
    });
  }
  for (const link of plan.links) {
    const [{ site, peer }] = endsOfLink(stage, link);
    await site.insist(
      (node, options) => node.links.put(peer.name, { rateBytes: 0 }, options),
      8_000,
    );
  }
  await settle(stage);
}

async function write(stage: Stage, site: Site): Promise<void> {
  const key = `${drawOne(stage.random, prefixes)}${site.name}/${stage.scheduler.nowMs}`;
  const value = { bytes: new Uint8Array(100), contentType: "text/plain" };
  await site.ask(({ database }, options) => database.run({ kind: "put", key, value }, options));
  await pause(stage, 1, 300);
}

async function operate(stage: Stage, end: End): Promise<void> {
  const action = drawOne(stage.random, ["wait", "wait", "check", "list"] as const);
  if (action === "list" || (action === "wait" && !end.sends)) await checkReceived(stage, end);
  else await checkDrained(stage, end, action);
  await pause(stage, 1, 1_000);
}

async function removeLink(stage: Stage, end: End): Promise<void> {
  const { site, peer } = end;
  const writers = [site, peer].map((one) => () => write(stage, one));
  await during(stage, [...writers, ...nemeses(stage)], async () => {
    await pause(stage, 500, 2_000);
    await checkDrained(stage, end, "remove");
  });
  await Promise.all(stage.sites.map((one) => one.ready()));
  if ((await linksOf(site)).every(({ name }) => name !== peer.name)) return;
  await settle(stage);
  // A paused link without a backlog needs no force either.
  if (stage.random.below(2) === 0) {
    await expectDrained(stage, end, "check");
    await order(stage, [site, peer.name], "pause");
  }
  await expectDrained(stage, end, "remove");
}

async function expectDrained(
  stage: Stage,
  end: End,
  command: Parameters<typeof checkDrained>[2],
): Promise<void> {
  const startMs = stage.scheduler.nowMs;
  const hasPassed = await checkDrained(stage, end, command);
  const tookMs = Math.round(stage.scheduler.nowMs - startMs);
  if (hasPassed && tookMs <= drainedMsMax) return;
  const outcome = `${hasPassed ? "passes" : "fails"} after ${tookMs} ms`;
  const what = `${command} ${end.peer.name} on ${end.site.name}`;
  throw new FalseClaimError("becomes drained", `${what} ${outcome}`);
}

/** Returns a step for the faults between the sites, and one for those within them. */
function nemeses(stage: Stage): (() => Promise<void>)[] {
  const { "commit many keys": _, ...withinSites } = siteFaults;
  return [wayFaults, withinSites].map((faults: Record<string, Fault>) => async () => {
    const name = drawOne(stage.random, Object.keys(faults));
    stage.note("nemesis", name);
    stage.count(`fault: ${name}`);
    await faults[name](stage);
    await pause(stage, 1, 1_500);
  });
}

/** Repeats each of some steps while a task runs. */
async function during(
  stage: Stage,
  steps: readonly (() => Promise<void>)[],
  task: () => Promise<void>,
): Promise<void> {
  let isOver = false;
  const repeat = async (step: () => Promise<void>): Promise<void> => {
    while (!isOver && !stage.over.aborted) await step();
  };
  await Promise.all([task().finally(() => isOver = true), ...steps.map(repeat)]);
}
