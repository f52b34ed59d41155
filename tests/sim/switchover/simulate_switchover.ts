/**
 * Switchovers and failovers under the load of real clients: `deno task sim --switchover --seed N`.
 *
 * A seed draws both clusters, the workloads, the faults and up to three changes of primary (`plan.ts`). Each change is
 * a switchover (`operator.ts`) or a failover (`failover.ts`), after which the old primary is rebuilt as a standby.
 * Half of the seeds then go on with forced recoveries and restores (`disasters.ts`).
 *
 * Checks: those of `switchover_clients.ts`, `late_retries.ts` and `role_probes.ts`. The last primary has its indexes
 * and the leased key. The other cluster accepts no write, also after a restart of all its nodes; as a standby, it has
 * the same data. Restores to random times match the record of `restores.ts`.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { simulation } from "../../../storage/env/buggify.ts";
import { createIndex, putJson, putText } from "../../support/sharding/entry_building.ts";
import { withRarities } from "../cluster/rarities.ts";
import { drawOne } from "../configuration/configuration.ts";
import { SortedStore } from "../week/sorted_store.ts";
import { disasterNames, playDisasters } from "./disasters.ts";
import { documentPrefix } from "./documents.ts";
import { failOver, failoverNames, rebuildStandby } from "./failover.ts";
import { Faults } from "./faults.ts";
import { Operator } from "./operator.ts";
import { drawPlan, strikeNames } from "./plan.ts";
import { Restores } from "./restores.ts";
import { policyOf, setPolicy } from "./policy.ts";
import { probeRoles } from "./role_probes.ts";
import { type Site, Sites } from "./sites.ts";
import type { Stage } from "./stage.ts";
import { SwitchoverClients } from "./switchover_clients.ts";
import { judgeLeaks } from "../checkers/leak_judge.ts";

/** Rare paths that delay no call by much, so that runs without faults can take them too. */
const harmlessPaths =
  /^(round_|home_nearby|read_slow|block_forgotten|memtable_|merge_|walk_|apply_)/;

/** Set by command on the first primary. Every later one must have it, whatever its flags. */
const keepMs = 365 * 86_400_000;

const tickKey = "tick";

/** Runs a seed. Returns what has happened, and how often. */
export async function simulateSwitchover(
  seed: number,
  tell?: (line: string) => void,
): Promise<Map<string, number>> {
  const store = new SortedStore();
  const sites = new Sites(seed, store);
  const plan = drawPlan(sites.random.fork("plan"));
  const counts = new Map(
    [...strikeNames, ...failoverNames, ...disasterNames].map((name) => [name, 0]),
  );
  const trace = (line: string): void => tell?.(`${Math.round(sites.clock.monotonicMs())} ${line}`);
  const count = (what: string, by = 1): void => void counts.set(what, (counts.get(what) ?? 0) + by);
  const note = (what: string, detail = ""): void => {
    trace(`${what} ${detail}`);
    count(what);
  };
  trace(JSON.stringify(plan));
  sites.trace = tell && trace;
  using _rarities = withRarities(sites.random.fork("buggify"), counts);
  const { takesRareWay } = simulation;
  if (!plan.conditions.includes("rare paths")) {
    simulation.takesRareWay = (point) =>
      harmlessPaths.test(point) && takesRareWay?.(point) === true;
  }
  const clients = new SwitchoverClients(sites, { plan, count });
  await sites.run(async () => {
    const primary = await sites.open("east", plan.east);
    const lease = await setUp(primary);
    const standby = await sites.open("west", { ...plan.west, delayMs: 0 });
    await sites.until(() => standby.hasReplayed());
    const stage: Stage = { sites, plan, clients, primary, standby, note, trace };
    await Promise.race([play(stage, lease, new Restores(stage, store)), clients.failure]);
    const members = [...stage.primary.members, ...stage.standby.members];
    await judgeLeaks(members.map(([name, { node }]) => ({ name, node })), sites.scheduler);
    await playDisasters(stage, keepMs);
  });
  count("simulated seconds", Math.round(sites.clock.monotonicMs() / 1_000));
  return counts;
}

/** Creates the indexes, and returns the ID of a lease with a key. */
async function setUp(primary: Site): Promise<string> {
  for (
    const index of [
      createIndex("user/", "id", true),
      createIndex(documentPrefix, "n"),
      createIndex("leased/", "."),
    ]
  ) {
    await primary.insist(({ database }, options) => database.run(index, options));
  }
  const lease = await putLeased(primary, { number: 0, ttlMs: 3e6 });
  await primary.backedUp();
  await setPolicy(primary, { keepMs });
  return lease;
}

/** Attaches the key `leased/NUMBER` to a new lease, and returns the lease's ID. */
async function putLeased(
  primary: Site,
  { number, ttlMs }: { number: number; ttlMs: number },
): Promise<string> {
  const request = { id: `1${number}`.repeat(16), fingerprint: "00".repeat(16) };
  const granted = await primary.insist(({ database }, options) =>
    database.lease({ op: "grant", lease: `000000a${number}`, token: "", ttlMs, request }, options)
  );
  ok(granted.outcome === "done");
  const value = { bytes: new Uint8Array(1), contentType: "text/plain", lease: granted.id };
  await primary.insist(({ database }, options) =>
    database.run({ kind: "put", key: `leased/${number}`, value }, options)
  );
  return granted.id;
}

async function play(stage: Stage, lease: string, restores: Restores): Promise<void> {
  const { sites, plan, clients } = stage;
  const faults = new Faults(stage);
  await restores.record();
  await clients.start(stage.primary);
  for (const [at, change] of plan.changes.entries()) {
    if (plan.changes[at - 1] === "failover") await rebuildStandby(stage);
    await putLeased(stage.primary, { number: at + 1, ttlMs: 5_000 });
    for (let left = drawOne(sites.random, at === 0 ? [1, 2, 4] : [0, 1, 2]); left > 0; left--) {
      if (sites.random.below(2) === 0) faults.strike();
      clients.burst();
      await sites.clock.sleep(sites.random.below(1_500));
      await restores.record();
    }
    if (sites.random.below(2) === 0) await restores.expire();
    await restores.check(1);
    if (sites.random.below(8) === 0) await clients.idle().then(() => stage.note("idle period"));
    await changePrimary(stage, { change, faults, lease });
    if (change === "failover") await restores.noteFailover();
    await restores.record();
    await clients.repeatWrites(stage.primary);
    await restores.check(1);
  }
  stage.trace("final checks");
  const { primary, standby } = stage;
  await clients.finish(primary);
  // The short leases must expire, whichever primary has granted them.
  await sites.until(async () => {
    const keys = plan.changes.map((_, at) => `leased/${at + 1}`);
    const { values } = await primary.insist(({ database }, options) =>
      database.getMany(keys, options)
    );
    return values.every((value) => value === undefined);
  });
  if (plan.changes.at(-1) === "switchover") {
    await sites.until(async () => {
      // An idle primary would tell the standby only after a minute that time has passed, and keys have expired.
      await primary.insist(({ database }, options) => database.run(putText(tickKey, ""), options));
      await sites.clock.sleep(1_000);
      return isDeepStrictEqual(await entriesOf(standby), await entriesOf(primary));
    });
    await checkIndexes(standby);
  }
  await checkPrimary(stage, lease);
  if (standby.members.size > 0) await checkReadOnly(standby);
  await restores.finish();
}

/** Probes both clusters during a change, and swaps them if the standby has taken over. */
async function changePrimary(
  stage: Stage,
  { change, faults, lease }: { change: "switchover" | "failover"; faults: Faults; lease: string },
): Promise<void> {
  const { sites, primary, standby } = stage;
  const changing = change === "switchover"
    ? new Operator(stage, faults).switchOver()
    : failOver(stage, faults).then(() => true);
  const [isSwitched] = await Promise.all([
    changing,
    probeRoles(sites, { primary, standby, lease, changing }),
  ]);
  if (!isSwitched) return stage.note("aborted");
  [stage.primary, stage.standby] = [standby, primary];
  if (change === "failover") return stage.note("failed over");
  stage.note(standby.name === "west" ? "switched over" : "switched back");
  await sites.until(() =>
    primary.members.values().every(({ node }) => node.clusterRole.role === "standby")
  );
}

async function checkPrimary({ sites, primary }: Stage, lease: string): Promise<void> {
  const inspected = await primary.insist(({ database }, options) =>
    database.lease({ op: "inspect", lease, token: "" }, options)
  );
  equal(inspected.outcome === "done" && inspected.keys?.join(), "leased/0");
  const outcomes = [];
  for (const key of ["user/x", "user/y", ..."abcdefgh"]) {
    const request = { id: sites.random.bytes(16), fingerprint: new Uint8Array(16) };
    const result = await primary.insist(({ database }, options) =>
      database.run(putJson(key, { id: "same" }), { ...options, request })
    );
    outcomes.push(result.outcome === "committed");
  }
  equal(outcomes.indexOf(false), 1, "The unique index holds");
  equal(outcomes.lastIndexOf(false), 1, "All shards accept writes");
  const [{ target }] = await primary.currentState(({ archives }) => archives.targets());
  equal((await policyOf(primary, target)).values.keepMs, keepMs, "The policy is inherited");
  await checkIndexes(primary);
}

async function entriesOf(site: Site): Promise<string[]> {
  const { entries } = await site.scan();
  return entries.filter(({ key }) => key !== tickKey).map((
    { key, version, expiresAt, lease, contentType, bytes },
  ) => `${key} ${version} ${expiresAt} ${lease} ${contentType} ${bytes.toHex()}`);
}

async function checkIndexes(site: Site): Promise<void> {
  deepEqual((await site.insist((node) => node.checkIndexes())).faults, []);
}

/** Writes at once after a restart, before the nodes have replayed their logs. */
async function checkReadOnly(site: Site): Promise<void> {
  await site.restart(100);
  for (const key of "abcdefgh") {
    const writing = site.call(
      ({ database }, options) => database.run(putText(key, ""), options),
      20_000,
    );
    await rejects(writing, { code: /^(read_only|standby)$/ });
  }
}
