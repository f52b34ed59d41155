import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { onStage, retentionMs, type Stage } from "./stage.ts";

/** Writes keys and deletes them. Returns them, and the time in between. */
async function deleteKeys(stage: Stage, count: number): Promise<{ keys: string[]; since: string }> {
  const db = stage.connect("script");
  const keys = Array.from({ length: count }, (_, at) => `u/${at}`).sort();
  await keys.reduce((atomic, key) => atomic.set(key, key), db.atomic()).commit();
  const since = await stage.mark();
  await keys.reduce((atomic, key) => atomic.delete(key), db.atomic()).commit();
  return { keys, since };
}

Deno.test("an interrupted undo is continued, also during a switchover", () =>
  onStage(1, {}, async (stage) => {
    const { keys, since } = await deleteKeys(stage, 1_000);
    let count = 0;
    stage.beforeCommit = () => ok(++count < 2, "interrupted");
    await rejects(stage.undo({ since }), /interrupted/);
    let switchover: Promise<unknown> | undefined;
    stage.beforeCommit = () => switchover ??= stage.pair.switchOver();
    const { reverted, changed } = await stage.undo({ since });
    deepEqual([reverted, changed], [keys.slice(900), []]);
    deepEqual([...(await stage.pair.west.contents()).keys()], keys);
  }));

Deno.test("on a full disk, an undo deletes keys, and restores others once there is space", () =>
  onStage(1, {}, async (stage) => {
    const { east, sites } = stage.pair;
    const { keys, since } = await deleteKeys(stage, 3);
    await stage.connect("app").set("u/filler", 1);
    const [{ disk, node }] = east.members.values();
    disk.capacityBytes = disk.usedBytes();
    await sites.until(() => node.shortage !== undefined);
    deepEqual((await stage.undo({ since, by: "app" })).reverted, ["u/filler"]);
    await rejects(stage.undo({ since }), { code: "disk_full" });
    disk.capacityBytes = Infinity;
    await sites.until(() => node.shortage === undefined);
    deepEqual((await stage.undo({ since })).reverted, keys);
  }));

Deno.test("undo sees the writes that a lagging archive lacks, and refuses a log with a gap", () =>
  onStage(1, {}, async (stage) => {
    const { east, sites: { clock, store } } = stage.pair;
    const { since } = await deleteKeys(stage, 3);
    const db = stage.connect("app");
    await clock.sleep(3 * retentionMs);
    await db.set("v", 1);
    await clock.sleep(3_000);
    east.archiveFault = "failing";
    await db.set("u/1", "good");
    await db.delete("u/1");
    await stage.connect("script").set("u/late", "bad");
    await clock.sleep(2 * retentionMs);
    deepEqual(await stage.undo({ since, by: "script" }), {
      source: "archive",
      reverted: ["u/0", "u/2", "u/late"],
      changed: ["u/1"],
    });
    const log = (await store.list("")).filter(({ name }) => name.includes("/log/"));
    await store.put(log[log.length - 2].name, new Uint8Array(100));
    await rejects(stage.undo({ since }), { code: "not_covered", message: /lacks the writes/ });
    await store.delete(log[log.length - 2].name);
    await rejects(stage.undo({ since }), { code: "not_covered", message: /lacks the writes/ });
    await store.delete(log[log.length - 1].name);
    await rejects(stage.undo({ since }), { code: "not_covered", message: /lags/ });
  }));

Deno.test("a value that would have expired by now is not brought back", () =>
  onStage(1, {}, async (stage) => {
    const db = stage.connect("script");
    const ttls = { "u/deleted": "5s", "u/replaced": "5s", "u/living": "20s" } as const;
    for (const [key, ttl] of Object.entries(ttls)) await db.set(key, "old", { ttl });
    const since = await stage.mark();
    await db.atomic().delete("u/deleted").set("u/replaced", "bad").set("u/living", "bad").commit();
    await stage.pair.sites.clock.sleep(10_000);
    deepEqual((await stage.undo({ since })).reverted, ["u/living", "u/replaced"]);
    deepEqual(await stage.values(Object.keys(ttls)), { "u/living": "old" });
    await stage.pair.sites.clock.sleep(10_000);
    equal(await db.get("u/living"), undefined);
    deepEqual(await stage.undo({ since }), { source: "retained", reverted: [], changed: [] });
  }));

Deno.test("undo does not plan from the history of a standby", () =>
  onStage(1, {}, async (stage) => {
    const { since } = await deleteKeys(stage, 3);
    stage.pair.east.disconnectClients();
    await rejects(stage.undo({ since }), /standby/i);
  }));
