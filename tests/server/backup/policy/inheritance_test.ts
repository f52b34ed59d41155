import { deepEqual, equal, match, ok } from "node:assert/strict";
import {
  inheritedSettings,
  initialPolicy,
  readInheritedPolicy,
} from "../../../../server/backup/policy/inheritance.ts";
import { restoredMetaState } from "../../../../sharding/cluster/state/meta_state.ts";
import { listConfigurations, putMetadata, readInventory } from "../../../../storage/mod.ts";
import { onArchiver, policyOf, setPolicy } from "../../../sim/switchover/policy.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import { TestStore } from "../archive_fixture.ts";
import { isFenced, promote, standbyOf, whileDown } from "../fencing/failover.ts";
import { assertFollow, type Pair, scenario, write } from "../switchover/pair.ts";
import { commit } from "../switchover/continuity_fixture.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

const dayMs = 86_400_000;
const yearMs = 365 * dayMs;
const keepsYear = { options: {}, backupFlags: { keepMs: yearMs, drill: "0 5 * * 1" } };
const noFlags = { options: {}, backupFlags: {} };
const olderSnapshot = { settings: { autoReplaceAfterMs: 0 }, quotas: [], tokens: [] };

async function failOver({ east, west }: Pair): Promise<void> {
  east.kill("east0");
  await promote(west);
}

async function warningsOf(site: Site): Promise<string> {
  const { warnings } = await site.insist((node, given) =>
    standbyOf(node).node.config.readiness.check(given)
  );
  return warnings.join("\n");
}

Deno.test("a restore to an earlier time takes the newest policy, and no adoption", () => {
  const backupPolicy = { policy: initialPolicy, archives: [], historyLimits: {} };
  const settings = { autoReplaceAfterMs: 5, policyHandover: "old", adoptedArchive: "old" };
  deepEqual(inheritedSettings({ ...olderSnapshot, settings }, { ...olderSnapshot, backupPolicy }), {
    autoReplaceAfterMs: 5,
    policyHandover: JSON.stringify(backupPolicy),
  });
});

scenario("the policy survives a switchover, and a change survives the way back", {
  east: keepsYear,
  west: noFlags,
}, async (pair) => {
  const { sites, east, west } = pair;
  equal(await warningsOf(west), "");
  await pair.switchOver();
  const { values, sources } = await policyOf(west);
  const source = west.archiveStatus?.state.began.parent?.timeline;
  deepEqual([values.keepMs, values.drill, sources.keepMs], [yearMs, "0 5 * * 1", "stored"]);
  await setPolicy(west, { keepMs: 2 * yearMs });
  await sites.clock.sleep(3_000);
  const restored = restoredMetaState("", { restoredTimeline: source, windowEnd: 0, atMicros: 0 });
  equal((await readInheritedPolicy(sites.store, restored)).inEffect.keepMs, 2 * yearMs);
  await pair.switchOver(west.peer, east.peer);
  equal((await policyOf(east)).values.keepMs, 2 * yearMs);
});

scenario("a flag that shortens the window is announced, and then applies", {
  east: keepsYear,
  west: { options: { retentionMs: 1_000 }, backupFlags: { keepMs: 7 * dayMs } },
}, async (pair) => {
  match(
    await warningsOf(pair.west),
    /from 365d to 7d, which deletes .* before \d{4}.*\n--retention/,
  );
  await failOver(pair);
  equal((await policyOf(pair.west)).values.keepMs, 7 * dayMs);
});

scenario(
  "a successor takes a change that it has not replayed",
  { east: noFlags, west: noFlags },
  async (pair) => {
    const { sites, east, west } = pair;
    west.archiveFault = "failing";
    await setPolicy(east, { keepMs: yearMs });
    await sites.clock.sleep(2_000);
    east.kill("east0");
    await promote(west, { force: true });
    west.archiveFault = undefined;
    equal((await policyOf(west)).values.keepMs, yearMs);
  },
);

scenario(
  "the window of an older primary is unknown",
  { east: noFlags, west: noFlags },
  async (pair) => {
    const { sites: { store }, east, west } = pair;
    for (const { name } of await listConfigurations(store, `${east.archiveStatus?.state.past}/`)) {
      await store.delete(name);
      await putMetadata(store, name, olderSnapshot);
    }
    match(await warningsOf(west), /no backup expires/);
    east.kill("east0");
    await pair.sites.clock.sleep(75_000);
    await promote(west);
    equal((await policyOf(west)).values.keepMs, null);
  },
);

const yearly = {
  target: "file:///yearly",
  store: new TestStore(),
  everyMs: 1_000,
  backlogBytesMax: 2 ** 30,
  flags: {},
};

scenario("a second archive keeps its own policy under another path", {
  east: { ...noFlags, secondArchive: { ...yearly, urlParameters: { keepMs: 10 * yearMs } } },
  west: noFlags,
}, async (pair) => {
  const { west } = pair;
  match(await warningsOf(west), /also archives to file:...yearly/);
  west.configure({ secondArchive: { ...yearly, target: "file:///mnt/yearly" } });
  await west.restart(0);
  equal(await warningsOf(west), "");
  await failOver(pair);
  equal((await policyOf(west, "file:///mnt/yearly")).values.keepMs, 10 * yearMs);
  equal((await policyOf(west)).values.keepMs, 30 * dayMs);
});

scenario("a new archive gets the policy, and is restorable from the branch on", {
  east: keepsYear,
  west: { ...noFlags, archive: "s3://west" },
}, async (pair) => {
  const { sites, west } = pair;
  await pair.switchOver();
  equal(await write(west), "committed");
  equal((await policyOf(west, "s3://west")).values.keepMs, yearMs);
  await sites.clock.sleep(5_000);
  const [{ began }] = await west.insist(({ archives }) => Promise.resolve(archives.states()));
  const [{ restorableSpans }] = await readInventory(sites.storeOf("s3://west"));
  deepEqual(restorableSpans.map(({ from }) => from), [began.at]);
  await assertFollow(sites, [west, await sites.open("north", { delayMs: 0, follow: "s3://west" })]);
});

const adopts = { east: keepsYear, west: { ...noFlags, isArchiving: false } };

scenario(
  "a promoted standby archives where it followed, until that is forgotten",
  adopts,
  async (pair) => {
    const { sites, west } = pair;
    await failOver(pair);
    await west.backedUp();
    await west.restart(0);
    equal(await write(west), "committed");
    await sites.until(() => west.archiveStatus?.phase === "shipping");
    equal((await policyOf(west)).values.keepMs, yearMs);
    const report = await onArchiver(west, (archives) => archives.run(archiveUrl, "drill"));
    ok("isPassed" in report && report.isPassed);
    ok(
      (await onArchiver(west, (archives, options) => archives.forget(archiveUrl, options))).isDone,
    );
    await sites.clock.sleep(5_000);
    deepEqual(west.members.get("west0")?.node.archives.states(), []);
  },
);

scenario(
  "a successor does not take an unmounted directory for its archive, and can be fenced",
  adopts,
  async (pair) => {
    const { sites, east, west } = pair;
    west.archiveFault = "unmounted";
    east.kill("east0");
    await promote(west, { force: true });
    await sites.until(() => /is its disk mounted/.test(west.archiveStatus?.waiting ?? ""), 10_000);
    west.archiveFault = undefined;
    await sites.until(() => west.archiveStatus?.lastFullAtMs !== undefined);
    const north = await sites.open("north", { delayMs: 0 });
    await assertFollow(sites, [west, north], 30_000);
    await whileDown(west, () => promote(north));
    await sites.until(() => isFenced(west), 30_000);
  },
);

scenario("the policy outlasts its flag and its archiver", {
  east: { ...keepsYear, nodeCount: 3 },
}, async ({ east }) => {
  east.configure(noFlags);
  await east.restart(0);
  equal((await policyOf(east)).values.keepMs, yearMs);
});

for (const isStale of [false, true]) {
  scenario(
    `a primary continues its timeline in ${isStale ? "a stale copy of its" : "a moved"} archive`,
    { east: keepsYear },
    async ({ sites, east, west }) => {
      west.kill("west0");
      const past = east.archiveStatus?.state.past;
      const moved = sites.storeOf("s3://moved");
      for (const { name } of await sites.store.list("")) {
        await moved.put(name, await sites.store.get(name) ?? new Uint8Array());
      }
      await write(east);
      if (isStale) await sites.clock.sleep(3_000);
      east.configure({ ...noFlags, archive: "s3://moved" });
      await east.restart(0);
      const archives = east.members.get("east0")?.node.archives;
      await sites.until(() => {
        const status = archives?.status("s3://moved");
        return status?.isProtected === true && status.shippedCount > 0;
      }, 400_000);
      deepEqual(archives?.states().map((state) => [state.target, state.past]), [[
        "s3://moved",
        past,
      ]]);
      equal((await policyOf(east, "s3://moved")).values.keepMs, yearMs);
      equal((await readInventory(moved))[0].restorableSpans.length, isStale ? 2 : 1);
      const report = await archives?.run("s3://moved", "drill") ?? {};
      ok("isPassed" in report && report.isPassed);
    },
  );
}

scenario("data threads keep archiving to an adopted archive, also after a restart", {
  east: keepsYear,
  west: { ...noFlags, isArchiving: false, hasThreads: true, shardCount: 2, replicaCount: 1 },
}, async ({ sites, east, west }) => {
  east.kill("east0");
  const main = west.members.get("west0");
  ok(main !== undefined);
  ok((await standbyOf(main.node).promote(main.soon)).isDone);
  await sites.until(() =>
    west.members.values().every(({ node }) => shardProgress(node).length === 1)
  );
  for (const text of ["adopted", "restarted"]) {
    if (text === "restarted") await west.restart(100);
    for (const key of "abcdef") await commit(west, putText(key, text));
    await sites.until(() => west.archiveStatus?.phase === "shipping");
    await onArchiver(west, (archives) => archives.run(archiveUrl, "full"));
    const report = await onArchiver(west, (archives) => archives.run(archiveUrl, "drill"));
    deepEqual(report, { ...report, isPassed: true, keyCount: 7 });
    equal((await policyOf(west)).values.keepMs, yearMs);
  }
});
