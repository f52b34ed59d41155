/**
 * A run of the links simulator with any number of links. Its clusters have one node each, which keeps it cheap.
 *
 * @module
 */
import { Clients } from "../links/clients.ts";
import { whyNotAgreed } from "../links/judge.ts";
import { drawPlan } from "../links/plan.ts";
import { onStage, simulateLinks } from "../links/simulate_links.ts";
import { eventually } from "../links/world.ts";
import type { Draws } from "./draws.ts";

export async function simulateLinkCounts(draws: Draws): Promise<void> {
  const count = draws.count("links");
  let drawn = drawPlan(draws.random);
  while (drawn.links.length !== Math.max(1, count)) drawn = drawPlan(draws.random);
  const sites = drawn.sites.map((site) => ({
    ...site,
    nodeCount: 1,
    shardCount: Math.min(2, site.shardCount),
    isPlaced: false,
  }));
  const plan = {
    ...drawn,
    sites,
    links: drawn.links.slice(0, count),
    upsets: [],
    hasQueue: false,
    durationMs: 4_000,
  };
  if (count > 0) return void await simulateLinks(draws.seed, { plan });
  await onStage(draws.seed, { plan }, async (stage) => {
    const clients = new Clients(stage);
    await Promise.all(stage.sites.map((site) => clients.act(site, 15)));
    await eventually(stage, 10_000, () => whyNotAgreed(stage));
  });
}
