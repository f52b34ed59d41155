/**
 * A week in the life of an application (`shop.ts`), with default settings.
 *
 * It starts with a series of events under load, on a primary and a standby with three nodes each. That is the short
 * form. Idle clusters are expensive to simulate, so the database then moves to one node for the remaining days.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import type { Client } from "../../../client/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import { Site, type SiteOptions, Sites } from "../switchover/sites.ts";
import { Operator } from "./operator.ts";
import { loadPrograms } from "./programs.ts";
import { Shop } from "./shop.ts";
import { SortedStore } from "./sorted_store.ts";
import { serveTenants } from "./tenants.ts";

/** Options of {@linkcode simulateWeek}. */
export interface WeekOptions {
  readonly seed: number;
  /** 0 selects the short form. */
  readonly dayMs: number;
  /** The idle time after each event on the clusters. By default, half an hour of a whole day. */
  readonly pauseMs?: number;
  readonly log?: (line: string) => void;
}

interface Stage {
  readonly shop: Shop;
  readonly operator: Operator;
  readonly clock: Clock;
  connect(): Client;
}

/** Outlasts the default retention period, and the minute by which its horizon may lag. */
const longPauseMs = 720_000;

const hourMs = 3_600_000;

const events = {
  "ordinary load": (stage) => underLoad(stage, () => stage.clock.sleep(500)),
  "rolling restart": (stage) =>
    underLoad(stage, () => stage.operator.restartNodes({ isClean: true }), 1_300),
  "split": (stage) => underLoad(stage, () => stage.operator.split()),
  "full quota": fillQuota,
  "poison job and full tenant": async (stage) => {
    await using db = stage.connect();
    await underLoad(stage, () => serveTenants(db, stage), 15_000);
  },
  "switchover": (stage) => underLoad(stage, () => stage.operator.switchOver()),
  "slow consumers and crashes": (stage) =>
    Promise.all([
      stage.shop.slowDown(longPauseMs),
      underLoad(stage, () => stage.operator.restartNodes({ isClean: false }), 1_300)
        .then(() => idle(stage, () => stage.operator.restStandby(longPauseMs))),
    ]),
  "switch back": (stage) => underLoad(stage, () => stage.operator.switchOver()),
} satisfies Record<string, (stage: Stage) => Promise<unknown>>;

/** The event of each day on the single node. */
const days: readonly (keyof typeof events)[] = [
  "ordinary load",
  "ordinary load",
  "full quota",
  "poison job and full tenant",
  "slow consumers and crashes",
  "ordinary load",
  "rolling restart",
];

/** Runs the week. @throws if a check fails. */
export async function simulateWeek(
  { seed, dayMs, pauseMs = dayMs / 48, log }: WeekOptions,
): Promise<void> {
  const programs = await loadPrograms();
  const sites = new Sites(seed, new SortedStore());
  const { clock } = sites;
  const clients = new SiteClients(sites);
  const { error, warn } = console;
  using _ = { [Symbol.dispose]: () => void Object.assign(console, { error, warn }) };
  // Empty groups of options restore the defaults that other simulations reduce.
  const siteOptions: SiteOptions = {
    nodeCount: 3,
    segmentSizeBytes: 1_048_576,
    options: { raft: {}, tree: {} },
  };
  await sites.run(() =>
    clients.enter(async () => {
      await (await sites.open("east", siteOptions)).backedUp();
      await sites.open("west", { ...siteOptions, delayMs: 0 });
      const successors = dayMs > 0 ? [new Site(sites, "south", {})] : [];
      const urls = urlsOf(...sites.all, ...successors);
      const connect = () => clients.connect(urls);
      const shop = new Shop(programs, { clock, connect });
      // The manual's workers report their failures there.
      Object.assign(console, { error: shop.report, warn: shop.report });
      const stage = { shop, clock, connect, operator: new Operator(sites) };
      await shop.open();
      shop.search.start();
      const finish = async (name: string, idleMs: number): Promise<void> => {
        await shop.check();
        if (idleMs > 0) await idle(stage, () => clock.sleep(Math.max(longPauseMs, idleMs)));
        const hours = (clock.monotonicMs() / hourMs).toFixed(2);
        const { firedCount } = sites.scheduler;
        log?.(`${name}: ${hours} hours, ${shop.customerCount} customers, ${firedCount} events`);
      };
      for (const [name, run] of Object.entries(events)) {
        await run(stage);
        await finish(name, pauseMs);
      }
      if (dayMs > 0) {
        await stage.operator.replaceStandby("south", { ...siteOptions, nodeCount: 1 });
        await events.switchover(stage);
        stage.operator.removeStandby();
        await finish("switchover to one node", 0);
      }
      for (const [day, name] of days.entries()) {
        const endMs = (day + 1) * dayMs;
        if (endMs <= clock.monotonicMs()) continue;
        await events[name](stage);
        await finish(`day ${day + 1}, ${name}`, endMs - clock.monotonicMs());
      }
      await shop.close();
    }), 7 * (dayMs + pauseMs + hourMs));
}

function underLoad(
  { shop, clock }: Stage,
  event: () => Promise<unknown>,
  pauseMs = 250,
): Promise<void> {
  return shop.serveDuring(
    () => clock.sleep(500).then(event).then(() => clock.sleep(2_000)),
    pauseMs,
  );
}

/** Lets a backlog of jobs meet a full quota, for longer than all their attempts would take. */
async function fillQuota(stage: Stage): Promise<void> {
  const { shop, operator, clock } = stage;
  shop.stall = clock.sleep(20_000);
  await underLoad(stage, () => Promise.resolve());
  shop.isOverQuota = true;
  await underLoad(stage, () => operator.withQuota("", () => clock.sleep(130_000)), 15_000);
  shop.isOverQuota = false;
  ok(shop.refusedCount > 0, "the quota refused nothing");
  await shop.serveCustomer();
}

/** One consumer stays connected and restarts in the morning. The other is off, misses a change, and must rebuild. */
async function idle({ shop }: Stage, wait: () => Promise<void>): Promise<void> {
  const { ledger, search } = shop;
  const { buildCount } = search;
  await search.stop();
  await shop.serveCustomer();
  await wait();
  await ledger.stop();
  await shop.serveCustomer();
  ledger.start();
  search.start();
  await shop.check();
  equal(search.buildCount, buildCount + 1, "the night was shorter than the retention period");
}
