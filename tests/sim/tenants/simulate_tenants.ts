/**
 * Tenants come and go under faults, splits, switchovers, failovers and restores: `deno task sim --tenants --seed N`.
 *
 * They share two indexes, a quota and a retention rule on patterns. `tenant.ts` has the checks.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { parseVersionstamp } from "../../../server/formats/times.ts";
import { promote } from "../../server/backup/fencing/failover.ts";
import { Pair } from "../../server/backup/switchover/pair.ts";
import { drawOne, drawSubset } from "../configuration/configuration.ts";
import { Faults } from "../switchover/faults.ts";
import { restore, settledTimeline, stop } from "../switchover/offline_tools.ts";
import type { StrikeName } from "../switchover/plan.ts";
import { onArchiver } from "../switchover/policy.ts";
import { archiveUrl, type SiteOptions, Sites } from "../switchover/sites.ts";
import { SortedStore } from "../week/sorted_store.ts";
import { rootToken, Stage } from "./stage.ts";
import { Tenancy } from "./tenancy.ts";
import { quotaBytes, userRetentionMs } from "./tenant.ts";

/** One name begins with another. */
const names = ["a", "a2", "b"];
const strikeNames: readonly StrikeName[] = [
  "crash of a node",
  "crash of a cluster",
  "pause of a node",
  "isolation",
  "one-way cut",
  "archive outage",
  "leadership transfer",
  "vacuum",
];
const options = { retentionMs: 5_000, tree: { memtableSizeBytesMax: 16_384 } };

/** The ways to another primary. */
const changes = { switchOver, failOver, restoreEarlier };

/** Runs a seed. Returns what has happened, and how often. */
export async function simulateTenants(
  seed: number,
  tell?: (line: string) => void,
): Promise<Map<string, number>> {
  const sites = new Sites(seed, new SortedStore());
  const { random, clock } = sites;
  const trace = (line: string): void => tell?.(`${Math.round(clock.monotonicMs())} ${line}`);
  sites.trace = tell && trace;
  const shapeOf = (nodeCounts: readonly number[]): SiteOptions => ({
    nodeCount: drawOne(random, nodeCounts),
    shardCount: drawOne(random, [1, 2, 3]),
    hasRootToken: true,
    drawn: { retentionMs: options.retentionMs, isTiny: random.below(2) === 0, isRoomy: true },
  });
  return await sites.run(async () => {
    const east = await sites.open("east", shapeOf([1, 3, 3]));
    await east.backedUp();
    const west = await sites.open("west", { ...shapeOf([1, 1, 3]), delayMs: 0 });
    await sites.until(() => west.hasReplayed());
    const stage = new Stage(sites, east, west, trace);
    await stage.clients.enter(async () => {
      const serviceToken = await setUp(stage);
      const tenancies = names.map((name) => new Tenancy(stage, name, serviceToken));
      const ending = seed % 2 === 0 ? "failOver" : "restoreEarlier";
      for (
        const name of [...random.below(2) === 0 ? ["switchOver"] as const : [], ending] as const
      ) {
        await serveUnderFaults(stage, tenancies);
        await changes[name](stage, tenancies);
      }
      await serveUnderFaults(stage, tenancies);
      for (const tenancy of tenancies) await tenancy.finish();
    });
    deepEqual((await stage.primary.insist((node) => node.checkIndexes())).faults, []);
    return stage.counts;
  });
}

/** Declares the rules. Returns the token of the sign-up service. */
async function setUp(stage: Stage): Promise<string> {
  const { sites, primary, standby } = stage;
  const service = { name: "signup", rights: [{ prefix: "t/", can: "create" }] };
  const db = stage.connect(rootToken);
  await db.createIndex({ prefix: "t/*/user/", fields: ["email"], unique: true });
  await db.createIndex({ prefix: "t/*/user/", fields: ["score"] });
  await stage.administer("PUT /v1/admin/quotas?prefix=t/*/", { bytes: `${quotaBytes}B` });
  const retention = `${userRetentionMs}ms`;
  await stage.administer("PUT /v1/admin/retention?prefix=t/*/user/", { retention });
  const { token } = await stage.administer("POST /v1/admin/tokens", service);
  // Every successor has the rules and the service.
  await sites.until(() =>
    [...primary.members.values(), ...standby.members.values()]
      .every(({ node }) => node.cluster.access.tokens.size > 0)
  );
  return token;
}

/** Lets the tenants work until a task ends. */
async function serve(
  { sites: { clock, random } }: Stage,
  tenancies: readonly Tenancy[],
  { task, isSettled }: { readonly task: Promise<unknown>; readonly isSettled: boolean },
): Promise<void> {
  let isOver = false;
  await Promise.all([
    task.finally(() => isOver = true),
    ...tenancies.map(async (tenancy) => {
      while (!isOver) await tenancy.step(isSettled).then(() => clock.sleep(1 + random.below(200)));
    }),
  ]);
}

async function serveUnderFaults(stage: Stage, tenancies: readonly Tenancy[]): Promise<void> {
  const { sites, sites: { random, clock }, primary, standby, note, clients } = stage;
  const strike = async (strikes: readonly StrikeName[]): Promise<void> => {
    const faults = new Faults({ sites, primary, standby, note, plan: { strikes } });
    faults.strike();
    await faults.settle();
    await clock.sleep(500 + random.below(2_000));
  };
  const strikeSome = async (): Promise<void> => {
    const strikes = drawSubset(random, strikeNames, { countMin: 1 });
    for (const some of [strikes, ["split or merge"] as const, strikes]) await strike(some);
  };
  const lostOneIn = drawOne(random, [8, 1e9]);
  clients.losesResponse = () => random.below(lostOneIn) === 0;
  await serve(stage, tenancies, { task: strikeSome(), isSettled: true });
  clients.losesResponse = () => false;
}

async function switchOver(stage: Stage, tenancies: readonly Tenancy[]): Promise<void> {
  const { sites, primary, standby } = stage;
  await settledTimeline(sites, primary);
  // The standby measures quotas every 10 s, so it needs that long to notice deletes that it replays late.
  await sites.until(() => standby.hasReplayed());
  await sites.clock.sleep(12_000);
  const task = new Pair(sites, primary, standby).switchOver();
  await serve(stage, tenancies, { task, isSettled: false });
  [stage.primary, stage.standby] = [standby, primary];
  stage.note("switchover");
}

async function failOver(stage: Stage, tenancies: readonly Tenancy[]): Promise<void> {
  const { sites, primary, standby } = stage;
  await settledTimeline(sites, primary);
  await sites.until(() => standby.hasReplayed());
  // The last removals and sign-ups may not reach the archive.
  const cut = async (): Promise<void> => {
    await sites.clock.sleep(sites.random.below(3_000));
    primary.archiveFault = "failing";
    await sites.clock.sleep(sites.random.below(3_000));
  };
  await serve(stage, tenancies, { task: cut(), isSettled: true });
  stop(primary);
  await promote(standby, { force: true });
  stage.primary = standby;
  stage.note("failover");
  await recover(stage, tenancies);
}

async function restoreEarlier(stage: Stage, tenancies: readonly Tenancy[]): Promise<void> {
  const { sites, primary, standby, versionstamps } = stage;
  const timeline = await settledTimeline(sites, primary);
  const version = parseVersionstamp(drawOne(sites.random, versionstamps.slice(-30)) ?? "");
  await onArchiver(primary, (archives, options) => archives.archived(archiveUrl, options));
  stop(primary);
  stop(standby);
  stage.primary = stage.standby = await restore(sites, timeline, { version, options });
  stage.note("restore", String(version));
  await recover(stage, tenancies);
}

async function recover(stage: Stage, tenancies: readonly Tenancy[]): Promise<void> {
  const lost = await stage.primary.currentState(({ database }) => database.abandoned);
  ok(lost !== undefined);
  stage.historyFrom = lost.before;
  await Promise.all(tenancies.map((tenancy) => tenancy.recover(lost.after)));
}
