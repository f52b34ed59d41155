import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { WindowVerdict } from "../../../../server/backup/archiving/archive_admin.ts";
import { withRecentUploads } from "../../../../server/backup/archiving/recent_uploads.ts";
import type { ClusterControl } from "../../../../server/node/admin/control.ts";
import { runArchiveTask } from "../../../../server/api/archive_tasks/archive_tasks.ts";
import type { VerifyingCluster } from "../../../../server/api/archive_tasks/verification.ts";
import { verificationFailure } from "../../../../server/api/archive_tasks/verification_failure.ts";
import { expireManually } from "../../../../server/api/archive_tasks/manual_expiry.ts";
import {
  ArchiveError,
  damagedCountMax,
  isSurveyRequested,
  type ObjectStore,
  openScratch,
  putDamageNotice,
  putDeletionNotice,
  requestSurvey,
  uncoveredParts,
} from "../../../../storage/mod.ts";
import { parseVersionName, versionName } from "../../../../storage/archive/segment.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { ArchivedCluster, target, TestStore } from "../archive_fixture.ts";
import { withPair, write } from "../switchover/pair.ts";

/** A cluster with two full backups that have tables, and log before and after each. */
class BackedUp {
  constructor(readonly cluster: ArchivedCluster) {}

  static async open(names: readonly string[] = ["a"]): Promise<BackedUp> {
    const opened = new BackedUp(await ArchivedCluster.open(names));
    await opened.cluster.shipping();
    for (const _ of [1, 2]) {
      await opened.write();
      await opened.run("full");
    }
    await opened.write();
    await opened.cluster.run(65_000);
    equal(opened.verdict.state, "restorable");
    return opened;
  }

  get node() {
    const members = [...this.cluster.members.values()];
    return (members.find(({ node }) => node.archives.status(target)) ?? members[0]).node;
  }

  get verdict(): WindowVerdict {
    const window = this.node.archives.status(target)?.window;
    ok(window !== undefined);
    return window;
  }

  /** The jobs that the status reports. */
  get failing(): string[] {
    return this.node.jobs.troubles.map(({ job }) => job);
  }

  async write(): Promise<void> {
    for (const key of ["a", "b", "c"]) {
      await this.cluster.put(key, "1", [...this.cluster.members.keys()][0]);
      await this.cluster.run(1_500);
    }
  }

  run(kind: "full" | "drill"): Promise<object> {
    return this.cluster.world.scheduler.until(this.node.archives.run(target, kind));
  }

  /** Does what follows each command or listing. */
  reassess(): Promise<void> {
    const reassessing = this.node.archives.reassess(target, { mayBeRepaired: true });
    return this.cluster.world.scheduler.until(reassessing);
  }

  /** Returns the gaps and failures of `backup verify --from` and of `backup verify`, and then the verdict. */
  async verify(): Promise<unknown[]> {
    const { store, world: { scheduler } } = this.cluster;
    const { archives } = this.node;
    const scratch = () => openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
    const cluster: VerifyingCluster = {
      timelines: [this.cluster.state().past],
      findLosses: (untracked) => archives.findLosses(target, { untracked }),
    };
    const outcome: unknown[] = [];
    for (const one of [undefined, cluster]) {
      const tools = { store, clock: new SimClock(scheduler), scratch, cluster: one };
      const result = await scheduler.until(runArchiveTask("verify", tools, Object({})));
      outcome.push(Object(result).gaps.length, verificationFailure(result) !== undefined);
    }
    return [...outcome, this.verdict.state];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster[Symbol.asyncDispose]();
  }
}

async function namesIn(store: ObjectStore, pattern: RegExp): Promise<string[]> {
  return (await store.list("")).map(({ name }) => name).filter((name) => pattern.test(name));
}

/** Deletes or corrupts objects, and returns a function that puts them back. */
async function damage(
  store: ObjectStore,
  names: readonly string[],
  how: "delete" | "corrupt",
): Promise<() => Promise<void>> {
  ok(names.length > 0);
  const saved = new Map<string, Uint8Array>();
  for (const name of names) {
    const bytes = await store.get(name) ?? new Uint8Array();
    saved.set(name, bytes);
    await (how === "delete" ? store.delete(name) : store.put(name, bytes.map((byte) => byte ^ 1)));
  }
  return async () => {
    for (const [name, bytes] of saved) await store.put(name, bytes);
  };
}

Deno.test("uncoveredParts() returns what spans lack, including single versions", () => {
  const spans = (...ends: [number, number][]) => ends.map(([from, to]) => ({ from, to }));
  const wanted = spans([2, 2], [4, 20]);
  deepEqual(uncoveredParts(wanted, wanted, 0), []);
  deepEqual(
    uncoveredParts(wanted, spans([6, 8], [9, 15]), 0),
    spans([2, 2], [4, 6], [8, 9], [15, 20]),
  );
  deepEqual(uncoveredParts(wanted, spans([6, 20]), 6), []);
  deepEqual(uncoveredParts(wanted, [], 5), spans([5, 20]));
});

Deno.test("withRecentUploads() lists an upload that a stale listing omits, unless it is gone", async () => {
  const inner = new TestStore();
  inner.list = () => Promise.resolve([]);
  const { store, consistentStore } = withRecentUploads(inner, new ManualClock());
  for (const name of ["a/1", "a/2", "b/1"]) await store.put(name, new Uint8Array(1));
  await inner.delete("a/2");
  deepEqual(await consistentStore.list("a/"), [{ name: "a/1", sizeBytes: 1 }]);
});

Deno.test("a listing that lacks a backup or log fails the status at once, until they are back", async () => {
  await using one = await BackedUp.open();
  const { store } = one.cluster;
  const backups = await namesIn(store, /\/backup\//);
  const oldest = backups[0].slice(0, backups[0].lastIndexOf("/"));
  const cases = [
    () => backups,
    () => backups.filter((name) => name.startsWith(oldest)),
    () => backups.filter((name) => name.endsWith(".sst")).slice(-1),
    async () => (await namesIn(store, /\/log\//)).slice(2, 3),
    async () => (await namesIn(store, /\/log\//)).slice(-1),
  ];
  for (const select of cases) {
    await one.write();
    const repair = await damage(store, await select(), "delete");
    await one.reassess();
    deepEqual([one.verdict.state, one.failing], ["threatened", ["recovery_window"]], `${select}`);
    await repair();
    await one.reassess();
    deepEqual([one.verdict.state, one.failing], ["restorable", []], `${select}`);
  }
});

Deno.test("a new archiver does not take a recent gap for a stale listing", async () => {
  await using one = await BackedUp.open([..."abc"]);
  const { cluster, cluster: { store } } = one;
  const replaceArchiver = async (): Promise<void> => {
    const { name } = await cluster.shipping();
    const image = cluster.kill(name);
    await cluster.shipping();
    await cluster.start([[name, image]]);
    await one.reassess();
  };
  await one.write();
  const recent = (await namesIn(store, /\/log\//)).slice(-2, -1);
  await one.run("full");
  await replaceArchiver();
  await damage(store, recent, "delete");
  await one.reassess();
  deepEqual(one.failing, ["recovery_window"]);
  await replaceArchiver();
  deepEqual(one.failing, ["recovery_window"]);
});

Deno.test("a gap fails the status while a restarted cluster still checks for clones", async () => {
  await using one = await BackedUp.open();
  const { cluster, cluster: { store } } = one;
  await cluster.start([["a", cluster.kill("a")]]);
  await cluster.run(3_000);
  equal(cluster.figures().phase, "watching");
  await damage(store, (await namesIn(store, /\/log\//)).slice(2, 3), "delete");
  await one.reassess();
  deepEqual([one.verdict.state, one.failing], ["threatened", ["recovery_window"]]);
});

Deno.test("a new backup does not hide the loss of the old ones, until an expiry gives them up", async () => {
  await using one = await BackedUp.open();
  const { cluster, cluster: { store, world: { scheduler } } } = one;
  await damage(store, await namesIn(store, /\/backup\//), "delete");
  await one.run("full");
  await one.write();
  await cluster.run(130_000);
  await cluster.start([["a", cluster.kill("a")]]);
  await cluster.shipping(200_000);
  await one.reassess();
  match(one.verdict.threats.join(), /cannot be restored/);

  // As `backup expire --from` does.
  const tools = { store, clock: new SimClock(scheduler) };
  await scheduler.until(expireManually(tools, { ...tools, keepMs: 1_000, keepFullCount: 1 }));
  await one.reassess();
  deepEqual([one.verdict.state, one.failing], ["restorable", []]);
});

Deno.test("what a drill finds outlasts a change of leader and a restart, and ends with the repair", async () => {
  await using one = await BackedUp.open([..."abc"]);
  const { cluster } = one;
  const repair = await damage(
    cluster.store,
    await namesIn(cluster.store, /backup.*sst$/),
    "corrupt",
  );
  await damage(cluster.store, (await namesIn(cluster.store, /\/log\//)).slice(-2, -1), "corrupt")
    .then(async (repairLog) => {
      await one.run("drill");
      await repairLog();
    });
  const check = (): void => {
    const { state, threats } = one.verdict;
    deepEqual([state, one.failing.includes("recovery_window")], ["threatened", true]);
    match(threats.join(), /corrupt.*test restore failed/);
    equal(one.node.archives.status(target)?.lastDrill?.isPassed, false);
  };
  const untilClaimed = () => cluster.until(() => one.node.archives.status(target) !== undefined);
  check();
  // The state of the cluster suffices, as it must in a full store.
  await damage(cluster.store, await namesIn(cluster.store, /^standby\/damaged\//), "delete");
  const { name } = await cluster.shipping();
  const image = cluster.kill(name);
  await untilClaimed();
  check();
  await cluster.start([[name, image]]);
  await cluster.start([...cluster.members.keys()].map((name) => [name, cluster.kill(name)]));
  await untilClaimed();
  check();

  await repair();
  await cluster.shipping(200_000);
  await cluster.until(() => one.verdict.damaged.length === 0);
  await one.run("drill");
  await cluster.until(() => one.verdict.state === "restorable" && one.failing.length === 0);
  deepEqual(await namesIn(cluster.store, /^standby\/damaged\//), []);
});

Deno.test("a notice in the archive counts within seconds, but only if the archiver confirms it", async () => {
  await using one = await BackedUp.open();
  const { cluster, cluster: { store } } = one;
  const name = (await namesIn(store, /\/log\//))[2];
  for (const isCorrupt of [false, true]) {
    if (isCorrupt) await damage(store, [name], "corrupt");
    await putDamageNotice(store, { name, reason: "its checksum is wrong" });
    await requestSurvey(store, cluster.state().past);
    await cluster.run(3_000);
    equal(await isSurveyRequested(store, cluster.state().past), false);
    deepEqual(one.failing, isCorrupt ? ["recovery_window"] : []);
    equal(one.verdict.spans.length, isCorrupt ? 2 : 1);
    equal((await namesIn(store, /^standby\/damaged\//)).length, Number(isCorrupt));
  }
});

Deno.test("a new primary reports the damage and the gaps of the timeline before its switchover", async () => {
  for (const how of ["corrupt", "delete"] as const) {
    await withPair({}, async (pair) => {
      const { east, west, sites: { clock, store } } = pair;
      const archivesOf = (site: Site) =>
        site.members.values().map(({ node }) => node.archives)
          .find((archives) => archives.status(archiveUrl)?.window?.state !== undefined);
      for (const _ of [1, 2, 3]) {
        await write(east);
        await clock.sleep(2_000);
      }
      await archivesOf(east)?.run(archiveUrl, "full");
      await clock.sleep(61_000);
      const [name] = (await namesIn(store, /\/log\//)).slice(2);
      const repair = await damage(store, [name], how);
      await archivesOf(east)?.reassess(archiveUrl, { damaged: [{ name, reason: "" }] });
      await pair.switchOver();
      const stateIs = (state: string) => () =>
        archivesOf(west)?.status(archiveUrl)?.window?.state === state;
      await pair.sites.until(stateIs("threatened"), 10_000);
      await repair();
      await pair.sites.until(stateIs("restorable"), 130_000);
    });
  }
});

Deno.test("a backup that waits for space fails the status with its error, and does not block expiry", async () => {
  await using one = await BackedUp.open();
  const { cluster, cluster: { store, world: { scheduler } }, node: { archives } } = one;
  const count = async () => (await namesIn(store, /manifest/)).length;
  const before = await count();
  store.beforePut = async (name) => {
    if (!/backup.*sst$/.test(name) || await count() < before) return;
    throw new ArchiveError("store_unavailable", "StorageFull");
  };
  const backup = archives.run(target, "full");
  await cluster.run(40_000);
  equal(archives.status(target)?.jobError, "StorageFull");
  deepEqual(one.node.jobs.troubles.map(({ job, state, reason }) => [job, state, reason]), [
    ["full_backup", "failing", "StorageFull"],
  ]);
  const { soon } = cluster.member();
  await scheduler.until(archives.changePolicy(target, { set: { keepMs: 5_000 }, reset: [] }, soon));
  await cluster.until(() => archives.status(target)?.jobError === undefined, 100_000);
  await scheduler.until(backup);
  await cluster.run(10_000);
  deepEqual([one.verdict.state, one.failing], ["restorable", []]);
});

Deno.test("expiry does not rely on a verified backup that is known to be corrupt", async () => {
  for (const how of ["intact", "scheduled", "manual"] as const) {
    await using one = await BackedUp.open();
    const { cluster, cluster: { store, world: { scheduler } }, node: { archives } } = one;
    await cluster.run(130_000);
    const manifests = await namesIn(store, /manifest/);
    equal((await namesIn(store, /verified$/)).length, manifests.length);
    const name = (await namesIn(store, /backup.*sst$/)).at(-1) ?? "";
    if (how !== "intact") await damage(store, [name], "corrupt");
    // A full store takes no notice, so the archiver must rely on its own record.
    store.beforePut = (name) => {
      if (how !== "scheduled" || !name.startsWith("standby/damaged/")) return;
      throw new ArchiveError("store_unavailable", "StorageFull");
    };
    await scheduler.until(archives.reassess(target, { damaged: [{ name, reason: "" }] }));
    if (how === "manual") {
      const tools = { store, clock: new SimClock(scheduler) };
      await scheduler.until(expireManually(tools, { ...tools, keepMs: 5_000, keepFullCount: 1 }));
    } else {
      const change = { set: { keepMs: 5_000 }, reset: [] };
      await scheduler.until(archives.changePolicy(target, change, cluster.member().soon));
      await cluster.run(130_000);
    }
    deepEqual(await namesIn(store, /manifest/), manifests.slice(how === "intact" ? -1 : -2), how);
  }
});

Deno.test("false notices do not crowd out a true one", async () => {
  for (const falseCount of [0, damagedCountMax]) {
    await using one = await BackedUp.open();
    const { cluster, cluster: { store } } = one;
    const name = (await namesIn(store, /\/log\//))[2];
    await damage(store, [name], "corrupt");
    await putDamageNotice(store, { name, reason: "" });
    for (let count = 0; count < falseCount; count++) {
      await putDamageNotice(store, { name: `${cluster.state().past}/point/${count}`, reason: "" });
    }
    await one.reassess();
    deepEqual(one.verdict.damaged.map(({ name }) => name), [name]);
    equal((await namesIn(store, /^standby\/damaged\//)).length, 1);
  }
});

Deno.test("the deletion of a kept backup does not give up the lost times of the window", async () => {
  for (const isDropped of [false, true]) {
    await using one = await BackedUp.open();
    const { cluster, cluster: { store } } = one;
    const timeline = `${cluster.state().past}/kept/old`;
    const image = cluster.kill("a");
    const backups = await namesIn(store, /\/backup\//);
    const newest = backups.at(-1)?.replace(/[^/]+$/, "") ?? "";
    await damage(store, backups.filter((name) => !name.startsWith(newest)), "delete");
    if (isDropped) await putDeletionNotice(store, { atMicros: 1, reason: "dropped", timeline });
    await cluster.start([["a", image]]);
    await cluster.shipping(200_000);
    await one.reassess();
    equal(one.verdict.state, "threatened", `${isDropped}`);
  }
});

Deno.test("an expiry is no loss, even if the archiver reads its notice before it deletes", async () => {
  for (const isEarly of [false, true]) {
    await using one = await BackedUp.open();
    const { store, world: { scheduler } } = one.cluster;
    const operator = new TestStore(store);
    operator.put = async (name, bytes) => {
      await store.put(name, bytes);
      if (isEarly) await one.node.archives.reassess(target);
    };
    const tools = { store: operator, clock: new SimClock(scheduler) };
    await scheduler.until(expireManually(tools, { ...tools, keepMs: 1_000, keepFullCount: 1 }));
    await one.reassess();
    deepEqual([one.verdict.state, one.failing], ["restorable", []], `${isEarly}`);
  }
});

Deno.test("a verification fails for a gap exactly if the verdict does", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { backlogBytesMax: 100_000 });
  const { store } = cluster;
  const one = new BackedUp(cluster);
  await cluster.shipping();
  await one.write();
  store.isAway = true;
  for (let count = 0; count < 40; count++) {
    await cluster.put("k", "v".repeat(8_000));
    await cluster.run(1_000);
  }
  ok(cluster.events().includes("archive_gap"));
  store.isAway = false;
  await cluster.shipping();
  for (const _ of [1, 2]) {
    await one.write();
    await one.run("full");
  }
  await one.write();
  await cluster.run(130_000);
  deepEqual(await one.verify(), [1, false, 1, false, "restorable"]);

  // A loss at either end widens the same gap.
  const [{ to: end }, { from: start }] = one.verdict.spans;
  const ends = [`/log/${versionName(end)}-`, `/backup/${versionName(start)}-`];
  for (const pattern of ends) {
    const repair = await damage(store, await namesIn(store, new RegExp(pattern)), "delete");
    deepEqual(await one.verify(), [1, true, 1, true, "threatened"], pattern);
    await one.reassess();
    equal((await one.verify())[1], true, pattern);
    await repair();
    deepEqual(await one.verify(), [1, false, 1, false, "restorable"], pattern);
  }
});

Deno.test("a gap fails a verification and the verdict until it has left the window", async () => {
  await using one = await BackedUp.open();
  const { cluster, cluster: { store, world: { scheduler } } } = one;
  await damage(store, (await namesIn(store, /\/log\//)).slice(2, 3), "delete");
  deepEqual(await one.verify(), [1, true, 1, true, "threatened"]);
  // The count keeps the old backups and their log.
  const change = { set: { keepMs: 30_000, keepFullCount: 9 }, reset: [] };
  await scheduler.until(one.node.archives.changePolicy(target, change, cluster.member().soon));
  await cluster.run(70_000);
  deepEqual(await one.verify(), [1, false, 1, false, "restorable"]);
});

Deno.test("a verification waits until a new archiver is certain of a recent gap", async () => {
  await using one = await BackedUp.open([..."abc"]);
  const { cluster, cluster: { store } } = one;
  await one.write();
  const recent = (await namesIn(store, /\/log\//)).slice(-2, -1);
  await one.run("full");
  cluster.kill((await cluster.shipping()).name);
  await damage(store, recent, "delete");
  await cluster.shipping();
  await one.reassess();
  deepEqual(one.verdict.threats, []);
  const finding = one.node.archives.findLosses(target, {});
  match(`${await cluster.world.scheduler.until(finding)}`, /cannot be restored/);
  equal(one.verdict.state, "threatened");
});

Deno.test("an object that a verification may not read is a threat, until one has read it", async () => {
  await using one = await BackedUp.open();
  const { cluster, cluster: { store, world: { scheduler } } } = one;
  const [refused] = (await namesIn(store, /\/log\//)).slice(2);
  const reader = new TestStore(store);
  reader.get = (name) =>
    name === refused
      ? Promise.reject(new ArchiveError("store_refused", "Permission denied"))
      : store.get(name);
  const tools = {
    store: reader,
    clock: new SimClock(scheduler),
    scratch: () => openScratch({ disk: new MemoryDisk(), directory: "/scratch" }),
    cluster: {
      timelines: [cluster.state().past],
      findLosses: (untracked) => one.node.archives.findLosses(target, { untracked }),
    } satisfies VerifyingCluster,
  };
  const result = await scheduler.until(runArchiveTask("verify", tools, Object({})));
  match(verificationFailure(result) ?? "", /Permission denied/);
  deepEqual(one.failing, ["recovery_window"]);
  deepEqual(await one.verify(), [0, false, 0, false, "restorable"]);
});

Deno.test("a cluster awaits its first backup, also after a restart, and never afterwards", async () => {
  await using cluster = ArchivedCluster.closed(["a"]);
  const awaiting = (): readonly string[] => cluster.member().node.archives.awaitingBackup();
  cluster.store.beforePut = (name) => {
    if (name.includes("/backup/")) throw new ArchiveError("store_unavailable", "StorageFull");
  };
  await cluster.start([["a", undefined]]);
  for (const expected of [[target], []]) {
    deepEqual(awaiting(), expected);
    await cluster.run(10_000);
    deepEqual(awaiting(), expected);
    await cluster.start([["a", cluster.kill("a")]]);
    for (const _ of [1, 2, 3]) {
      await cluster.run(1_000);
      deepEqual(awaiting(), expected);
    }
    cluster.store.beforePut = () => {};
    await cluster.until(() => awaiting().length === 0, 200_000);
  }
});

Deno.test("a restarted cluster without a record of its backups finds them within seconds", async () => {
  await using one = await BackedUp.open();
  const { cluster, cluster: { world: { scheduler } } } = one;
  const { past, epoch } = cluster.state();
  const window = { past, expected: [], lost: [], damaged: [], threats: [] };
  const command = { kind: "archive", change: { target, epoch, past, set: { window } } } as const;
  const control = one.node.cluster as ClusterControl;
  ok((await scheduler.until(control.propose(command, cluster.member().soon))).isDone);
  await cluster.start([["a", cluster.kill("a")]]);
  await cluster.run(6_000);
  deepEqual([cluster.figures().phase, one.node.archives.awaitingBackup()], ["watching", []]);
});

Deno.test("a notice that the node may not read does not stop backups", async () => {
  for (const call of [undefined, "get", "list"] as const) {
    await using one = await BackedUp.open();
    const { cluster, cluster: { store } } = one;
    await putDamageNotice(store, { name: (await namesIn(store, /\/log\//))[2], reason: "" });
    if (call !== undefined) {
      const allowed = store[call].bind(store);
      const refusal = new ArchiveError("store_refused", "Permission denied");
      Object.assign(store, {
        [call]: (name: string) =>
          name.startsWith("standby/damaged/") ? Promise.reject(refusal) : allowed(name),
      });
    }
    await one.run("full");
    await cluster.run(130_000);
    const isVerified =
      (await namesIn(store, /verified$/)).length === (await namesIn(store, /manifest/)).length;
    deepEqual([one.verdict.state, one.failing, isVerified], ["restorable", [], true], call);
  }
});

Deno.test("every gap that release 0.6.0 has discarded passes verify --from", async () => {
  await using one = await BackedUp.open();
  const { cluster, cluster: { store, world: { scheduler } } } = one;
  const dropped: string[] = [];
  for (const _ of [1, 2]) {
    await one.write();
    dropped.push(...(await namesIn(store, /\/log\//)).slice(-2, -1));
    await one.run("full");
  }
  await one.write();
  // That release records the last discard, and neither markers nor a window.
  const { past, epoch } = cluster.state();
  const discardedThrough = parseVersionName(dropped[1].split("/")[2].split("-")[0]);
  const window = { past, expected: [], lost: [], damaged: [], threats: [] };
  const set = { window, discardedThrough };
  const command = { kind: "archive", change: { target, epoch, past, set } } as const;
  const control = one.node.cluster as ClusterControl;
  ok((await scheduler.until(control.propose(command, cluster.member().soon))).isDone);
  const image = cluster.kill("a");
  await damage(store, dropped, "delete");
  await cluster.start([["a", image]]);
  await cluster.run(150_000);
  deepEqual(await one.verify(), [2, false, 2, false, "restorable"]);
});
