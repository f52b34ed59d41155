import { equal, ok } from "node:assert/strict";
import { ArchiveError } from "../../../../storage/mod.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { tokenOf } from "../configuration_fixture.ts";
import { promote, standbyOf } from "../fencing/failover.ts";
import { commit } from "../switchover/continuity_fixture.ts";
import { type Pair, scenario } from "../switchover/pair.ts";

const options = { east: { options: {} }, west: { options: {}, hasRootToken: true }, isLong: true };

/** Fails the selected calls of a cluster to its archives. */
function failCalls(site: Site, isFailing: (method: string, name: string) => boolean): void {
  site.beforeArchiveCall = (method, name) =>
    isFailing(method, name)
      ? Promise.reject(new ArchiveError("store_unavailable", "Try again"))
      : Promise.resolve();
}

/** Issues a token, revokes it after a disturbance, and waits until the standby has dropped it. */
async function assertRevokes(
  { sites, east, west }: Pair,
  { limitMs, after }: { readonly limitMs: number; after(): Promise<unknown> },
): Promise<void> {
  const token = tokenOf("a");
  const hasTokens = (count: number) => () =>
    west.insist(({ cluster }) => Promise.resolve(cluster.access.tokens.size === count));
  const create = { kind: "access", change: { step: "create", token } } as const;
  await east.insist(({ cluster }, given) => cluster.run(create, given));
  await sites.until(hasTokens(1));
  await after();
  const change = { step: "revoke", id: token.id, withMade: false } as const;
  await east.insist(({ cluster }, given) => cluster.run({ kind: "access", change }, given));
  await sites.until(hasTokens(0), limitMs);
}

scenario(
  "a revocation reaches a standby while the timeline stands still",
  options,
  (pair) =>
    assertRevokes(pair, {
      limitMs: 85_000,
      after: () => pair.east.restart(0).then(() => pair.sites.clock.sleep(15_000)),
    }),
);

scenario("a revocation reaches a standby whose replay keeps failing", options, (pair) => {
  return assertRevokes(pair, {
    limitMs: 35_000,
    after: async () => {
      pair.west.beforeArchiveCall = async (method, name) => {
        await pair.sites.clock.sleep(50);
        if (method === "get" && name.includes("/log/")) throw new ArchiveError("key_missing", name);
      };
      await commit(pair.east, putText("k", "2"));
      await pair.sites.clock.sleep(5_000);
    },
  });
});

scenario("one failed request does not cost a promotion its pending log", options, async (pair) => {
  const { sites, east, west } = pair;
  await east.restart(0);
  await commit(east, putText("k", "pending"));
  await sites.clock.sleep(5_000);
  east.kill("east0");
  const [{ node }] = west.members.values();
  let count = 0;
  failCalls(
    west,
    (_, name) => node.clusterRole.role === "promoting" && /\/pending\//.test(name) && ++count === 1,
  );
  await promote(west, { force: true });
  ok(count > 0);
  equal((await west.contents()).get("k"), "pending");
});

scenario("one failed request does not move a standby to a stale copy", options, async (pair) => {
  const { sites, east, west } = pair;
  await west.insist((node, given) => standbyOf(node).pause(given));
  await sites.copyArchive("s3://stale");
  await commit(east, putText("k", "2"));
  await sites.clock.sleep(2_000);
  west.configure({ follow: "s3://stale" });
  for (const suffix of ["past/", "/log/"]) {
    let count = 0;
    west.kill("west0");
    failCalls(west, (method, name) => method === "list" && name.endsWith(suffix) && ++count === 1);
    await west.start("west0");
    await sites.clock.sleep(5_000);
    ok(count > 0);
    equal(await west.insist((node) => Promise.resolve(standbyOf(node).here?.from)), archiveUrl);
  }
});

scenario("a standby behind a gap lists at most every five seconds", options, async (pair) => {
  const { sites, east, west } = pair;
  west.kill("west0");
  for (const value of ["2", "3"]) {
    await commit(east, putText("k", value));
    await sites.clock.sleep(2_000);
  }
  const log = (await sites.store.list("")).filter(({ name }) => name.includes("/log/"));
  await sites.store.delete(log[log.length - 2].name);
  // Otherwise the primary would hear of the gap, and close it with a backup.
  failCalls(east, () => true);
  await west.start("west0");
  await sites.clock.sleep(20_000);
  let count = 0;
  west.beforeArchiveCall = (method) => Promise.resolve(void (method === "list" && count++));
  await sites.clock.sleep(120_000);
  equal((await west.contents()).get("k"), "1");
  ok(count <= 120 / 5, `${count} listings`);
  failCalls(east, () => false);
  await sites.until(async () => (await west.contents()).get("k") === "3", 300_000);
});

scenario(
  "a standby backs off from a corrupt segment until it is repaired",
  options,
  async (pair) => {
    const { sites, east, west } = pair;
    west.kill("west0");
    await commit(east, putText("k", "2"));
    await sites.clock.sleep(2_000);
    const name = (await sites.store.list("")).findLast(({ name }) => name.includes("/log/"))?.name;
    const bytes = name && await sites.store.get(name);
    ok(name && bytes);
    await sites.store.put(name, new Uint8Array(99));
    await west.start("west0");
    await sites.clock.sleep(60_000);
    let count = 0;
    west.beforeArchiveCall = (method, read) =>
      Promise.resolve(void (method === "get" && read === name && count++));
    await sites.clock.sleep(120_000);
    ok(count > 0 && count <= 120 / 30, `${count} downloads`);
    await sites.store.put(name, bytes);
    await sites.until(async () => (await west.contents()).get("k") === "2", 32_000);
  },
);

scenario(
  "a failover completes although no leader of the standby lasts a second",
  { west: { nodeCount: 3, shardCount: 1 }, isLong: true },
  async ({ sites, east, west }) => {
    await sites.until(() => west.hasReplayed());
    for (const name of east.names) east.kill(name);
    let isPromoted = false;
    const promotion = promote(west).then(() => isPromoted = true);
    for (let count = 0; count < 30 && !isPromoted; count++) {
      await sites.clock.sleep(500);
      await west.insist(({ cluster }, given) => cluster.run({ kind: "transfer" }, given));
    }
    ok(isPromoted);
    await promotion;
  },
);
