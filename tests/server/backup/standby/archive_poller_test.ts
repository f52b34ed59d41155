import { equal, ok } from "node:assert/strict";
import type { Site, Sites } from "../../../sim/switchover/sites.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";
import { tokenOf } from "../configuration_fixture.ts";
import { standbyOf } from "../fencing/failover.ts";
import { assertFollow, type Pair, withPair } from "../switchover/pair.ts";

const token = tokenOf("a");

/** Checks the listings of some clusters over two minutes, once they have become idle. */
async function assertFewListings({ clock }: Sites, standbys: readonly Site[]): Promise<void> {
  await clock.sleep(20_000);
  const listings = standbys.map((site) => {
    const prefixes: string[] = [];
    site.beforeArchiveCall = (method, name) =>
      Promise.resolve(void (method === "list" && prefixes.push(name)));
    return { site, prefixes };
  });
  await clock.sleep(120_000);
  for (const { site, prefixes } of listings) {
    ok(prefixes.length > 0 && prefixes.length <= 120 / 5, `${site.name}:\n${prefixes.join("\n")}`);
  }
}

/** Runs a test on a primary that has an API token, so that its standbys also list revocations. */
function withToken(test: (pair: Pair) => Promise<void>): Promise<void> {
  const west = { options: {}, hasRootToken: true };
  return withPair({ east: { options: {} }, west }, async (pair) => {
    await pair.east.insist(({ cluster }, options) =>
      cluster.run({ kind: "access", change: { step: "create", token } }, options)
    );
    await test(pair);
  });
}

Deno.test("an idle standby lists at most every five seconds, and still reacts", {
  ignore: !isLongRun,
}, () =>
  withToken(async ({ sites, east, west }) => {
    const accessOf = () => west.insist(({ cluster }) => Promise.resolve(cluster.access));
    await assertFewListings(sites, [west]);
    equal((await accessOf()).tokens.size, 1);
    const changes = [
      { step: "revoke", id: token.id, withMade: false },
      { step: "quota", prefix: "q/", sizeBytesMax: 1_000_000 },
    ] as const;
    for (const change of changes) {
      await east.insist(({ cluster }, options) => cluster.run({ kind: "access", change }, options));
    }
    await sites.until(async () => (await accessOf()).tokens.size === 0, 10_000);
    await sites.until(async () => (await accessOf()).quotas.length === 1, 4_000);
    await sites.clock.sleep(15_000);
    await assertFollow(sites, [east, west], 10_000);
    await assertFollow(sites, [east, west], 2_500);
  }));

Deno.test(
  "every kind of standby lists that rarely, also after a switchover and without a primary",
  {
    ignore: !isSweep,
  },
  () =>
    withToken(async (pair) => {
      const { sites, east, west } = pair;
      const paused = await sites.open("paused", { delayMs: 0 });
      const others = [
        paused,
        await sites.open("delayed", { delayMs: 5_000 }),
        await sites.open("empty", { delayMs: 3_600_000 }),
        await sites.open("three", { delayMs: 0, nodeCount: 3 }),
      ];
      await sites.until(() => paused.hasReplayed());
      await paused.insist((node, options) => standbyOf(node).pause(options));
      await assertFewListings(sites, others);
      await pair.switchOver();
      await sites.clock.sleep(10_000);
      await assertFewListings(sites, [east, ...others]);
      west.kill("west0");
      await assertFewListings(sites, [east, ...others]);
    }),
);
