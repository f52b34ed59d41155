/**
 * An operator's steps in a simulated failover.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import type { DivergedWrite } from "../../../../server/backup/fencing/diverged_writes.ts";
import type { Standby, StandbyView } from "../../../../server/backup/standby/standby.ts";
import type {
  PromotionOptions,
  PromotionPlan,
} from "../../../../server/backup/standby/standby_commands.ts";
import type { Node } from "../../../../server/node/node.ts";
import { settledTimeline } from "../../../sim/switchover/offline_tools.ts";
import { archiveUrl, type Site, type Sites } from "../../../sim/switchover/sites.ts";
import { write } from "../switchover/pair.ts";

export function standbyOf({ standby }: Node): Standby {
  ok(standby !== undefined);
  return standby;
}

export function promote(site: Site, request: PromotionOptions = {}): Promise<StandbyView> {
  return site.call(async (node, options) => {
    const standby = standbyOf(node);
    const outcome = await standby.promote({ ...request, ...options });
    ok(outcome.isDone, JSON.stringify(outcome));
    return await standby.ended(() => {}, outcome.number);
  }, 120_000);
}

/** Cuts the power of a cluster during some work. */
export async function whileDown(site: Site, work: () => Promise<unknown>): Promise<void> {
  for (const name of site.names) site.kill(name);
  await work();
  await Promise.all(site.names.map((name) => site.start(name)));
}

export function isFenced({ members }: Site): boolean {
  return members.values().every(({ node }) => node.clusterRole.role === "fenced");
}

export function reportsRival({ members }: Site): boolean {
  return members.values().some(({ node }) => node.fencing.view.rivals.length > 0);
}

export async function override(site: Site): Promise<void> {
  ok((await site.insist(({ fencing }, options) => fencing.override(options))).isDone);
}

/** Returns the writes that the successor lacks, as `key=value`, `delete key` or `gap`. */
export async function exported(site: Site): Promise<string[]> {
  const textOf = (write: DivergedWrite): string =>
    write.op === "put"
      ? `${write.key}=${new TextDecoder().decode(write.value.bytes)}`
      : `${write.op} ${write.key}`;
  const lines: string[] = [];
  let after: number | undefined;
  do {
    const page = await site.insist(({ fencing }, given) =>
      fencing.divergedWrites({ ...given, after })
    );
    ok("writes" in page, JSON.stringify(page));
    lines.push(...page.gap === undefined ? page.writes.map(textOf) : ["gap"]);
    after = page.next;
  } while (after !== undefined);
  return lines;
}

export async function planOf(site: Site, { force = false } = {}): Promise<PromotionPlan> {
  const plan = await site.insist(
    (node, options) => standbyOf(node).planPromotion({ ...options, force }),
    60_000,
  );
  ok("fencing" in plan, JSON.stringify(plan));
  return plan;
}

export function unfencedIn({ fencing }: PromotionPlan): string[] {
  return fencing.unfenced.map(({ timeline, reason }) => `${timeline} ${reason}`);
}

export async function openStandby(sites: Sites, primary: Site): Promise<Site> {
  const follow = `${archiveUrl}/${await settledTimeline(sites, primary)}`;
  const standby = await sites.open(`standby${sites.all.length}-`, { delayMs: 0, follow });
  await sites.until(() => standby.hasReplayed());
  return standby;
}

export async function assertFencedOnReturn(
  sites: Sites,
  site: Site,
  names = site.names,
): Promise<void> {
  await site.restart(2_000, names);
  await sites.until(async () => {
    const outcome = await write(site);
    ok(outcome !== "committed", `${site.name} has accepted a write`);
    return outcome === "read_only" && isFenced(site);
  }, 30_000);
}

export async function assertServesAfterRestart(sites: Sites, site: Site): Promise<void> {
  await site.restart(2_000);
  await sites.clock.sleep(15_000);
  equal(await write(site), "committed");
}
