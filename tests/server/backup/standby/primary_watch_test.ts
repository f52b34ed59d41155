import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import type {
  PromotionOptions,
  PromotionPlan,
} from "../../../../server/backup/standby/standby_commands.ts";
import { ArchiveError, hasProbe } from "../../../../storage/mod.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import { promote, standbyOf } from "../fencing/failover.ts";
import { assertFollow, type Pair, scenario, withPair, write } from "../switchover/pair.ts";

async function planOf(site: Site, request: PromotionOptions = {}): Promise<PromotionPlan> {
  const plan = await site.insist(
    (node, options) => standbyOf(node).planPromotion({ ...request, ...options }),
    60_000,
  );
  ok("refusal" in plan, JSON.stringify(plan));
  return plan;
}

async function refusalOf(site: Site, request?: PromotionOptions): Promise<string | undefined> {
  return (await planOf(site, request)).refusal?.code;
}

function stop(site: Site): void {
  for (const name of site.names) site.kill(name);
}

function timelineOf({ east }: Pair): string {
  return east.archiveStatus?.state.past ?? "";
}

const hourMs = 3_600_000;

// Guarantee: BAK-7
Deno.test("a promotion is refused beside an idle primary, and takes ten seconds without it, whatever the clocks", async () => {
  for (const clockAheadMs of [0, hourMs, -hourMs]) {
    await withPair({ west: { clockAheadMs } }, async (pair) => {
      const { sites, east, west } = pair;
      // The primary's next regular segment is half a minute away.
      await sites.clock.sleep(25_000);
      equal(await refusalOf(west), "primary_alive");
      await rejects(promote(west), /primary_alive.*switchover.*--rehearsal.*--force/);
      equal(await write(west), "standby");
      equal(await refusalOf(west, { force: true }), undefined);
      equal(await refusalOf(west, { rehearsal: true }), undefined);
      await sites.clock.sleep(3_000);
      equal(await hasProbe(sites.store, timelineOf(pair)), false);

      stop(east);
      const startMs = sites.clock.monotonicMs();
      // As the CLI does.
      equal(await refusalOf(west), undefined);
      await promote(west);
      const tookMs = sites.clock.monotonicMs() - startMs;
      ok(tookMs >= 10_000 && tookMs < 13_000, `${tookMs} ms`);
      equal(await write(west), "committed");
    });
  }
});

scenario("a primary that archives rarely answers at once", {
  east: { archiveEveryMs: 50_000 },
}, async ({ sites, east, west }) => {
  for (let round = 0; round < 3; round++) {
    await write(east);
    equal(await refusalOf(west), "primary_alive");
    await sites.clock.sleep(7_000);
  }
});

scenario("a restarted primary is seen through its pending log", {}, async (pair) => {
  const { sites, east, west } = pair;
  await east.restart(0);
  await sites.clock.sleep(2_000);
  for (let round = 0; round < 4; round++) {
    equal(east.archiveStatus?.phase, "watching");
    equal(await refusalOf(west), "primary_alive");
  }
});

scenario("a primary is seen while it replaces its archiver", {
  east: { nodeCount: 3 },
}, async ({ east, west }) => {
  const archiver = east.names.find((name) =>
    east.members.get(name)?.node.archives.status(archiveUrl)
  );
  ok(archiver !== undefined);
  east.kill(archiver);
  equal(await refusalOf(west), "primary_alive");
});

scenario("a refusal over held-back writes names the live primary too", {
  west: { delayMs: 2_000 },
}, async ({ sites, east, west }) => {
  await sites.until(() => west.hasReplayed());
  await west.insist((node, options) => standbyOf(node).pause(options));
  await write(east);
  await sites.clock.sleep(3_000);
  const { refusal } = await planOf(west);
  equal(refusal?.code, "primary_alive");
  match(refusal?.reason ?? "", /left behind/);
  equal(await refusalOf(west, { to: "latest" }), "primary_alive");
});

scenario("a standby that cannot ask waits until an idle primary has missed a segment", {}, async (
  { sites, east, west },
) => {
  west.beforeArchiveCall = (method) =>
    method === "put"
      ? Promise.reject(new ArchiveError("store_refused", "Denied"))
      : Promise.resolve();
  for (let round = 0; round < 4; round++) {
    await sites.clock.sleep(25_000);
    equal(await refusalOf(west), "primary_alive");
  }
  stop(east);
  await sites.clock.sleep(75_000);
  equal(await refusalOf(west), "unfenced");
});

for (const fault of ["failing", "unmounted"] as const) {
  scenario(`an archive that is ${fault} during the watch proves no silence`, {}, async (pair) => {
    const { west } = pair;
    west.beforeArchiveCall = (_method, name) => {
      if (name.startsWith("standby/probe-")) west.archiveFault = fault;
      return Promise.resolve();
    };
    stop(pair.east);
    const refusal = await refusalOf(west);
    ok(refusal === "archive_unreadable" || refusal === "primary_alive", refusal);
  });
}

scenario("a primary that returns after the watch stops the promotion", {}, async (pair) => {
  const { sites, east, west } = pair;
  east.archiveFault = "failing";
  await write(east);
  // The worker's calls wait until the primary has archived again.
  west.beforeArchiveCall = async () => {
    const state = west.members.get("west0")?.node.standby?.node.state;
    if (state?.isEnding !== true) return;
    east.archiveFault = undefined;
    await sites.until(() => east.archiveStatus?.phase === "shipping");
  };
  await rejects(promote(west), /primary is alive.*during the promotion/);
  await assertFollow(sites, [east, west]);
});

scenario("a second standby is refused after the first has taken over", {
  west: { archive: "s3://other" },
}, async (pair) => {
  const { sites, east, west } = pair;
  const north = await sites.open("north", { delayMs: 0 });
  await sites.until(() => north.hasReplayed());
  const timeline = timelineOf(pair);
  stop(east);
  await promote(west);
  const { refusal, position } = await planOf(north);
  equal(refusal?.code, "writes_left_behind");
  match(refusal?.reason ?? "", /west0 was promoted/);
  equal(await refusalOf(north, { to: { micros: position } }), "writes_left_behind");
  // A record that is corrupt, or encrypted with another key, still proves the promotion.
  await sites.store.put(`promoted/${timeline}-1.json`, new Uint8Array(9));
  equal(await refusalOf(north), "writes_left_behind");
  equal(await refusalOf(north, { force: true }), undefined);
});

scenario("a promoted standby that has lost its disks is refused beside its own archive", {
  west: { archive: "s3://other" },
}, async ({ sites, east, west }) => {
  west.beforeArchiveCall = (method, name) =>
    method === "put" && /^(promoted|standby)\//.test(name)
      ? Promise.reject(new ArchiveError("store_refused", "Denied"))
      : Promise.resolve();
  stop(east);
  await promote(west, { force: true });
  await write(west);
  await sites.clock.sleep(10_000);
  stop(west);
  const north = await sites.open("north", { delayMs: 0, archive: "s3://other" });
  await sites.until(() => north.hasReplayed());
  await rejects(promote(north), /writes_left_behind.*this cluster's archive/);
  equal(await refusalOf(north, { force: true }), undefined);
});

scenario("a failed read does not hide the primary from a standby at its target", {}, async (
  { sites, west },
) => {
  await west.insist((node, options) => standbyOf(node).pause(options));
  await sites.clock.sleep(2_000);
  const to = { micros: (await planOf(west, { force: true })).position };
  equal(await refusalOf(west, { to }), "primary_alive");
  let failureCount = 0;
  west.beforeArchiveCall = (method, name) =>
    method === "list" && name.includes("pending") && failureCount++ === 0
      ? Promise.reject(new ArchiveError("store_unavailable", "Slow down"))
      : Promise.resolve();
  await rejects(promote(west, { to }), /archive_unreadable.*Slow down/);
  equal(await write(west), "standby");
});

scenario("the successor of a primary counts as the primary", {}, async ({ sites, east, west }) => {
  const north = await sites.open("north", { delayMs: 0 });
  await sites.until(() => north.hasReplayed());
  await north.insist((node, options) => standbyOf(node).pause(options));
  const { position: micros } = await planOf(north, { force: true });
  stop(east);
  await promote(west);
  await sites.clock.sleep(20_000);
  const plan = await planOf(north, { to: { micros } });
  deepEqual([plan.losses, plan.refusal?.code], [[], "primary_alive"]);
});
