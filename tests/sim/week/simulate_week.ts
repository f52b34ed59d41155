/**
 * A week in the life of an application (`shop.ts`), on a primary and a standby with three nodes each.
 *
 * Each day has one event under load, then the checks, and then idle time. The short form omits that time.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import type { Clock } from "../../../storage/env/mod.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import { type SiteOptions, Sites } from "../switchover/sites.ts";
import { Operator } from "./operator.ts";
import { loadPrograms } from "./programs.ts";
import { Shop } from "./shop.ts";
import { SortedStore } from "./sorted_store.ts";

/** Options of {@linkcode simulateWeek}. */
export interface WeekOptions {
  readonly seed: number;
  /** The least length of a day. 0 selects the short form. */
  readonly dayMs: number;
  /** Makes idle time cheap: heartbeats are slow, and after an idle hour, only the primary and one watch stay on. */
  readonly isEconomical?: boolean;
  readonly log?: (line: string) => void;
}

interface Stage {
  readonly shop: Shop;
  readonly operator: Operator;
  readonly clock: Clock;
}

/** Outlasts the default retention period, and the minute by which its horizon may lag. */
const longPauseMs = 720_000;

const hourMs = 3_600_000;

const days: Readonly<Record<string, (stage: Stage) => Promise<unknown>>> = {
  "ordinary load": (stage) => underLoad(stage, () => stage.clock.sleep(500)),
  "rolling restart": (stage) =>
    underLoad(stage, () => stage.operator.restartNodes({ isClean: true }), 1_300),
  "split": (stage) => underLoad(stage, () => stage.operator.split()),
  "full quota": fillQuota,
  "switchover": (stage) => underLoad(stage, () => stage.operator.switchOver()),
  "slow consumers and crashes": (stage) =>
    Promise.all([
      stage.shop.slowDown(longPauseMs),
      underLoad(stage, () => stage.operator.restartNodes({ isClean: false }), 1_300)
        .then(() => idle(stage, () => stage.operator.restStandby(longPauseMs))),
    ]),
  "switch back": (stage) => underLoad(stage, () => stage.operator.switchOver()),
};

/** Runs the week. @throws if a check fails. */
export async function simulateWeek({ seed, dayMs, isEconomical, log }: WeekOptions): Promise<void> {
  const programs = await loadPrograms();
  const sites = new Sites(seed, new SortedStore());
  const { clock } = sites;
  const clients = new SiteClients(sites);
  const { error, warn } = console;
  using _ = { [Symbol.dispose]: () => void Object.assign(console, { error, warn }) };
  // Empty groups of options restore the defaults that other simulations reduce.
  const raft = isEconomical ? { heartbeatMs: 1_000, electionTimeoutMs: 2_000 } : {};
  const siteOptions: SiteOptions = {
    nodeCount: 3,
    segmentSizeBytes: 1_048_576,
    options: { raft, tree: {} },
  };
  await sites.run(() =>
    clients.enter(async () => {
      await (await sites.open("east", siteOptions)).backedUp();
      await sites.open("west", { ...siteOptions, delayMs: 0 });
      const shop = new Shop(programs, {
        clock,
        connect: () => clients.connect(urlsOf(...sites.all)),
      });
      // The manual's workers report their failures there.
      Object.assign(console, { error: shop.report, warn: shop.report });
      const stage = { shop, clock, operator: new Operator(sites) };
      await shop.open();
      shop.search.start();
      for (const [day, [name, run]] of Object.entries(days).entries()) {
        const endMs = clock.monotonicMs() + dayMs;
        await run(stage);
        await shop.check();
        const nightMs = Math.max(longPauseMs, endMs - clock.monotonicMs());
        if (dayMs > 0) {
          await idle(stage, () => isEconomical ? economize(stage, nightMs) : clock.sleep(nightMs));
        }
        const hours = (clock.monotonicMs() / hourMs).toFixed(2);
        log?.(
          `day ${
            day + 1
          }, ${name}: ${hours} hours, ${shop.customerCount} customers, ${sites.scheduler.firedCount} events`,
        );
      }
      await shop.close();
    }), 7 * (dayMs + hourMs));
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
  await underLoad(stage, () => operator.limitSpace(130_000), 15_000);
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

async function economize({ shop, operator, clock }: Stage, durationMs: number): Promise<void> {
  const awakeMs = Math.min(hourMs, durationMs / 20);
  await clock.sleep(awakeMs);
  await shop.stopWorkers();
  await operator.restStandby(durationMs - awakeMs);
  await shop.startWorkers();
}
