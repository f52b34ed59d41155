import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { ArchiveError } from "../../../storage/mod.ts";
import type { Site } from "../../sim/switchover/sites.ts";
import { isFenced, promote, whileDown } from "./fencing/failover.ts";
import { type Pair, scenario, write } from "./switchover/pair.ts";

/** Refuses the calls of a cluster that match `METHOD NAME`. */
function deny(site: Site, pattern: RegExp): void {
  site.beforeArchiveCall = (method, name) =>
    pattern.test(`${method} ${name}`)
      ? Promise.reject(new ArchiveError("store_refused", `Cannot ${method} ${name}: denied`))
      : Promise.resolve();
}

function failureOf({ members }: Site, job: string): string | undefined {
  return members.values().flatMap(({ node }) => node.jobs.troubles).find((one) => one.job === job)
    ?.reason;
}

function plan(pair: Pair) {
  return pair.procedure().plan(pair.west.peer, "http://west");
}

scenario("a switchover names each permission that the next roles lack", {}, async (pair) => {
  const { east, west } = pair;
  deepEqual((await plan(pair)).warnings, []);
  const cases = [
    [west, /^put promoted/, /cannot fence/],
    [west, /^delete standby/, /cannot register/],
    [east, /^put standby/, /cannot register/],
  ] as const;
  for (const [site, denied, expected] of cases) {
    deny(site, denied);
    const { isReady, warnings } = await plan(pair);
    deepEqual([isReady, warnings.length], [false, 1]);
    match(warnings[0], expected);
    site.beforeArchiveCall = undefined;
  }
  deny(west, /^put (?!promoted|standby)/);
  await rejects(pair.switchOver(), { code: "cannot_archive" });
  equal(await write(east), "committed");
  west.beforeArchiveCall = undefined;
  ok((await plan(pair)).isReady);
});

scenario(
  "a switchover names the nodes that it could not check",
  { west: { nodeCount: 3 } },
  async (pair) => {
    await pair.sites.until(() => pair.west.hasReplayed());
    pair.west.kill("west2");
    match((await plan(pair)).warnings.join("\n"), /^west2: unreachable[^\n]*$/);
  },
);

scenario(
  "an unmounted archive passes no probe, and fails the fencing job",
  {},
  async ({ sites, east, west }) => {
    east.archiveFault = west.archiveFault = "unmounted";
    await west.restart(100);
    await sites.clock.sleep(45_000);
    match(failureOf(west, "promotion_readiness") ?? "", /mounted/);
    match(failureOf(east, "fencing") ?? "", /would not notice a failover.*mounted/);
  },
);

scenario(
  "a failover without its record is reported until it is dismissed",
  {},
  async ({ sites, east, west }) => {
    deny(west, /^put promoted/);
    east.kill("east0");
    await promote(west, { force: true });
    await sites.clock.sleep(40_000);
    match(failureOf(west, "fencing") ?? "", /old primary cannot be fenced.*denied/);
    ok((await west.call(({ fencing }, options) => fencing.dismiss(options))).isDone);
    await sites.clock.sleep(6_000);
    equal(failureOf(west, "fencing"), undefined);
    west.beforeArchiveCall = undefined;
    await sites.clock.sleep(5_000);
    await east.start("east0");
    equal(await write(east), "read_only");
  },
);

scenario("a primary that has adopted its archive is fenced from its first write", {
  west: { isArchiving: false },
}, async (pair) => {
  const { sites, east, west } = pair;
  ok((await pair.switchOver()).hasRejoined);
  await sites.clock.sleep(10_000);
  await whileDown(west, () => promote(east));
  equal(await write(west), "read_only");
  ok(isFenced(west));
});

scenario("a switchover says beforehand that the standby's flag shortens the recovery window", {
  west: { backupFlags: { keepMs: 60_000 } },
}, async (pair) => {
  const { isReady, warnings } = await plan(pair);
  ok(isReady);
  match(warnings.join(), /window/);
});
