import { deepEqual, equal, match, ok } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import {
  runArchiveTask,
  type TaskTools,
} from "../../../../server/api/archive_tasks/archive_tasks.ts";
import { verificationFailure } from "../../../../server/api/archive_tasks/verification_failure.ts";
import { readArchivedPolicy } from "../../../../server/backup/policy/archived_policy.ts";
import { readConfiguration } from "../../../../server/backup/restore/archived_configuration.ts";
import { resolveSource } from "../../../../server/backup/restore/resolved_source.ts";
import { dismissUnlisted } from "../../../../server/backup/standby/unlisted_clusters.ts";
import { surveyLineage } from "../../../../server/backup/standby/fencing_plan.ts";
import type { ClusterControl } from "../../../../server/node/admin/control.ts";
import { timelinesOf } from "../../../../sharding/backup/mod.ts";
import type { AccessChange } from "../../../../sharding/cluster/state/access_state.ts";
import { takeoversOf } from "../../../../storage/archive/promotion_records.ts";
import { putRestoreTrace, restoreTraces } from "../../../../storage/archive/restore_traces.ts";
import { versionName } from "../../../../storage/archive/segment.ts";
import {
  abortMarkerName,
  ArchiveError,
  copyName,
  deleteRestorePoint,
  discardMarkerName,
  isCopied,
  listHistoryPoints,
  listRevocations,
  listTimelineRecords,
  type ObjectStore,
  openScratch,
  putMetadata,
  putRestorePoint,
  readHistory,
  withCopies,
} from "../../../../storage/mod.ts";
import { stop } from "../../../sim/switchover/offline_tools.ts";
import { setPolicy } from "../../../sim/switchover/policy.ts";
import { archiveUrl, type Site, type Sites } from "../../../sim/switchover/sites.ts";
import { restoredState } from "../../../support/restored_state.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { TestStore } from "../archive_fixture.ts";
import { tokenOf } from "../configuration_fixture.ts";
import { promote } from "../fencing/failover.ts";
import { withPair, write } from "../switchover/pair.ts";

type Harm = "delete" | "corrupt";

/** A promoted standby, whose archive has two timelines and every kind of lasting object. */
class Successor {
  readonly timelines: string[] = [];
  /** The recovery targets that are compared. */
  readonly #targets: { readonly folder: string; readonly to: number }[] = [];

  constructor(readonly sites: Sites, readonly site: Site) {}

  get store(): ObjectStore {
    return this.sites.store;
  }

  get node() {
    return [...this.site.members.values()][0].node;
  }

  /** Whether the status has a problem with the recovery window. */
  get isThreatened(): boolean {
    return this.node.jobs.troubles.some(({ job }) => job === "recovery_window");
  }

  /** Writes keys, tokens, restore points, a backup and a drill into the timeline of a cluster. */
  async fill(site: Site, digits: string): Promise<void> {
    const { clock } = this.sites;
    const [{ node }] = site.members.values();
    const past = site.archiveStatus?.state.past ?? "";
    const folder = `${past}/`;
    this.timelines.push(past);
    const changes: AccessChange[] = [
      ...[...digits].map((digit) => ({ step: "create", token: tokenOf(digit) } as const)),
      { step: "revoke", id: tokenOf(digits[0]).id, withMade: false },
    ];
    for (const [at, change] of changes.entries()) {
      const options = { deadlineMs: clock.monotonicMs() + 10_000 };
      const control = node.cluster as ClusterControl;
      ok((await control.propose({ kind: "access", change }, options)).isDone);
      equal(await write(site, putText(`${digits}/${at}`, "1")), "committed");
      await setPolicy(site, { keepFullCount: 2 + at });
      const version = await node.archives.archived(archiveUrl, options);
      await putRestorePoint(withCopies(this.store), folder, { name: `${digits}${at}`, version });
      this.#targets.push({ folder, to: version });
      await clock.sleep(1_000);
    }
    await this.run("keep", { name: digits }, site);
    const kept = `${folder}kept/${digits}/`;
    const point = await this.store.get(`${kept}point/${digits}`);
    this.#targets.push({ folder: kept, to: JSON.parse(new TextDecoder().decode(point)).version });
    for (const kind of ["full", "drill"] as const) await node.archives.run(archiveUrl, kind);
    // These are written without copies, as release 0.6.0 and restores do.
    const at = site.archiveStatus?.state.position ?? 0;
    await putRestoreTrace(this.store, { timeline: past, clusterId: digits, at });
    await putMetadata(this.store, `${folder}clock/${versionName(at)}.json`, { samples: [] });
    await this.store.put(abortMarkerName(past, 99), new Uint8Array());
  }

  /** Runs a task as the route does. */
  async run(
    task: "verify" | "keep" | "expire",
    given: object = {},
    site: Site = this.site,
    store: ObjectStore = this.store,
  ): Promise<object> {
    const [{ node: { archives } }] = site.members.values();
    const state = site.archiveStatus?.state;
    ok(state !== undefined);
    const damaged: { name: string; reason: string }[] = [];
    let deletion: Parameters<NonNullable<TaskTools["onDeleted"]>>[0] | undefined;
    const result = await runArchiveTask(task, {
      store,
      clock: this.sites.clock,
      past: state.past,
      scratch: () => openScratch({ disk: new MemoryDisk(), directory: "/scratch" }),
      observer: { onDamage: (one) => void damaged.push(one), onChange() {} },
      onDeleted: (deleted) => deletion = deleted,
      cluster: {
        timelines: timelinesOf(state),
        findLosses: (untracked, isPartial) =>
          archives.findLosses(archiveUrl, { damaged, untracked, isPartial }),
      },
    }, Object(given));
    await archives.reassess(archiveUrl, { damaged, deletion, mayBeRepaired: true });
    return result;
  }

  /** Returns why `backup verify` fails, and checks that the status agrees. */
  async verify(given: object = {}, store?: ObjectStore): Promise<string | undefined> {
    const failure = verificationFailure(await this.run("verify", given, this.site, store));
    equal(this.isThreatened, failure !== undefined, failure);
    return failure;
  }

  /** Returns what restores and takeovers read. */
  async contents(): Promise<unknown[]> {
    const { store, sites: { clock } } = this;
    const found: unknown[] = [
      await listTimelineRecords(store),
      await restoreTraces(store),
      await listRevocations(store),
      await this.names(/^[^/]+\/(aborted|clock|drill)\//),
    ];
    for (const one of this.timelines) {
      found.push(await takeoversOf(store, one), await listHistoryPoints(store, one));
      found.push(await readArchivedPolicy(store, one));
    }
    for (const { folder, to } of this.#targets) {
      const { values, reached } = await restoredState({ store, folder, clock }, to);
      const configuration = await readConfiguration({ store, folder, to, nowMicros: to });
      found.push(values, reached, JSON.stringify(configuration));
    }
    return found;
  }

  /** Returns what a restore and the plan of a takeover make of the archive. */
  async decisions(): Promise<unknown[]> {
    const { store, timelines } = this;
    const latest = await resolveSource({ store }, { pick: (targets) => targets.latest() });
    const { timeline: { folder, history }, version, missing } = latest.target;
    const found: unknown[] = [history, version, missing];
    for (const one of timelines) found.push(await listHistoryPoints(latest.store, one));
    for (const target of [...this.#targets, { folder, to: version }]) {
      const configuration = await readConfiguration({ store, ...target, nowMicros: version });
      found.push(JSON.stringify(configuration));
    }
    const takeover = { kind: "promotion", timeline: timelines[0], now: version } as const;
    return [...found, await surveyLineage(store, { ...takeover, ownIds: [] })];
  }

  async names(pattern: RegExp): Promise<string[]> {
    return (await this.store.list("")).map(({ name }) => name).filter((name) => pattern.test(name));
  }

  /** Harms an object, and returns a function that puts it back. */
  async harm(name: string, how: Harm): Promise<() => Promise<void>> {
    const bytes = await this.store.get(name);
    ok(bytes !== undefined, name);
    await this.store.delete(name);
    if (how === "corrupt") {
      await this.store.put(
        name,
        Uint8Array.of(...bytes.map((one) => ~one), 1),
      );
    }
    return async () => {
      await this.store.delete(name);
      await this.store.put(name, bytes);
    };
  }
}

function withSuccessor(name: string, test: (successor: Successor) => Promise<void>): void {
  Deno.test(
    name,
    () =>
      withPair({ east: { options: {} }, west: { options: {} } }, async ({ sites, east, west }) => {
        const successor = new Successor(sites, west);
        await successor.fill(east, "ab");
        await sites.clock.sleep(3_000);
        east.kill("east0");
        await promote(west, { force: true });
        await west.backedUp();
        await successor.fill(west, "cd");
        await sites.clock.sleep(65_000);
        equal(await successor.verify(), undefined);
        await test(successor);
      }),
  );
}

withSuccessor("the loss of any object is harmless, repaired or reported", async (one) => {
  const expected = await one.contents();
  const names = await one.names(/^/);
  const kinds = "past promoted revoked copies log backup point config clock drill aborted kept";
  for (const kind of kinds.split(" ")) ok(names.some((name) => name.includes(`${kind}/`)), kind);
  for (const name of names) {
    for (const how of ["delete", "corrupt"] as const) {
      // The cluster keeps consolidating its log.
      if (await one.store.get(name) === undefined) continue;
      const putBack = await one.harm(name, how);
      const failure = await one.verify();
      if (failure === undefined) deepEqual(await one.contents(), expected, `${how} ${name}`);
      else match(name, /\/(log|backup)\//, failure);
      await putBack();
      if (failure !== undefined) equal(await one.verify(), undefined, `${how} ${name}`);
    }
  }
  deepEqual(await one.contents(), expected);
});

withSuccessor("without a cluster, no restore or takeover depends on an original", async (one) => {
  stop(one.site);
  const expected = await one.decisions();
  const affected: string[] = [];
  for (const name of (await one.names(/^/)).filter(isCopied)) {
    for (const how of ["delete", "corrupt"] as const) {
      const putBack = await one.harm(name, how);
      if (!isDeepStrictEqual(await one.decisions().catch(String), expected)) {
        affected.push(`${how} ${name}`);
      }
      await putBack();
    }
  }
  deepEqual(affected, []);
});

withSuccessor("a lost trace is repaired at any age, unless it was dismissed", async (one) => {
  const at = one.sites.clock.wallMicros() - 30 * 86_400_000_000;
  for (const clusterId of ["kept", "gone"]) {
    await putRestoreTrace(withCopies(one.store), { timeline: one.timelines[1], clusterId, at });
  }
  for (const name of await one.names(/^past\/.*(kept|gone)/)) await one.store.delete(name);
  const isDismissed = await dismissUnlisted(one.store, "gone");
  equal(await one.verify(), undefined);
  const ids = (await restoreTraces(one.store)).map(({ clusterId }) => clusterId);
  deepEqual([ids.sort(), isDismissed], [["ab", "cd", "kept"], true]);
});

withSuccessor("clock samples, drill reports and timeline records have remedies", async (one) => {
  const [parent, own] = one.timelines;
  const lose = async (name: string, remedy: RegExp): Promise<void> => {
    for (const each of [name, copyName(name)]) await one.harm(each, "corrupt");
    match(await one.verify() ?? "", remedy);
  };
  for (const name of await one.names(/^[^/]+\/(clock|drill)\//)) {
    await lose(name, /delete it and its copy/);
    for (const each of [name, copyName(name)]) await one.store.delete(each);
    equal(await one.verify(), undefined, name);
  }
  await lose(`past/${own}.json`, /restart the timeline's archiver/);
  await one.site.restart(2_000);
  await one.sites.clock.sleep(600_000);
  equal(await one.verify(), undefined);
  equal((await readHistory(one.store, own)).length, 2);

  await lose(`past/${parent}.json`, new RegExp(`--drop-timeline ${parent}`));
  await one.run("expire", { drop_past: parent });
  equal(await one.verify(), undefined);
});

withSuccessor("a survey copies the objects of an earlier release in parallel", async (one) => {
  const count = 200;
  for (let at = 0; at < count; at++) {
    await one.store.put(`revoked/${String(at).padStart(16, "0")}`, new Uint8Array());
  }
  let [runningCount, runningCountMax] = [0, 0];
  one.site.beforeArchiveCall = async (_, name) => {
    if (!name.includes("revoked")) return;
    runningCountMax = Math.max(runningCountMax, ++runningCount);
    await one.sites.clock.sleep(30);
    runningCount--;
  };
  await one.node.archives.reassess(archiveUrl, {});
  equal((await one.names(/^copies\/revoked_\/0{13}/)).length, count);
  equal(runningCountMax, 8);
});

withSuccessor("a survey repairs deleted objects, but none deleted on purpose", async (one) => {
  const expected = await one.contents();
  for (const name of (await one.names(/^/)).filter(isCopied)) await one.store.delete(name);
  await one.node.archives.reassess(archiveUrl, {});
  deepEqual([await one.contents(), one.isThreatened], [expected, false]);

  ok(await deleteRestorePoint(one.store, one.timelines[1], "ab1"));
  await one.run("expire", { drop_past: `${one.timelines[1]}/kept/cd` });
  equal(await one.verify(), undefined);
  deepEqual(await one.names(/point_?.ab1|kept_?.cd/), []);
});

withSuccessor("a kept backup that was deleted entirely is a threat until dropped", async (one) => {
  for (const name of await one.names(/\/kept\/ab\//)) await one.store.delete(name);
  match(await one.verify() ?? "", /kept\/ab cannot be restored/);
  await one.run("expire", { drop_past: `${one.timelines[0]}/kept/ab` });
  equal(await one.verify(), undefined);
});

withSuccessor("an object without an intact copy is a threat until its remedy", async (one) => {
  const [parent, own] = one.timelines;
  /** Deleting the corrupt object must not end the threat. */
  const lose = async (name: string, remedy: RegExp): Promise<void> => {
    await one.harm(name, "corrupt");
    await one.harm(copyName(name), name.includes("/point/") ? "corrupt" : "delete");
    match(await one.verify() ?? "", remedy);
    await one.harm(name, "delete");
    match(await one.verify() ?? "", remedy);
  };
  await lose(`${parent}/point/ab0`, /restore-point delete ab0/);
  ok(await deleteRestorePoint(one.store, own, "ab0"));
  equal(await one.verify(), undefined);

  await lose((await one.names(/\/kept\/ab\/config\//))[0], /--drop-timeline \S+kept\/ab/);
  await one.run("expire", { drop_past: `${parent}/kept/ab` });
  equal(await one.verify(), undefined);

  await lose(`promoted/${parent}-1.json`, new RegExp(`fencing dismiss --cluster ${parent}-1`));
  ok((await one.node.fencing.dismissCluster(`${parent}-1`)).isDone);
  equal(await one.verify(), undefined);
  equal((await takeoversOf(one.store, parent)).length, 1);

  const [newest] = (await one.names(new RegExp(`^${own}/config/`))).slice(-1);
  await lose(newest, /backup full.*backup expire --keep/);
  await one.site.restart(2_000);
  await one.sites.until(() => one.isThreatened, 10_000);
  await one.sites.clock.sleep(600_000);
  await one.node.archives.run(archiveUrl, "full");
  ok(await one.verify() !== undefined);
  await one.sites.clock.sleep(65_000);
  await one.run("expire", { keep: 1_000, keep_full: 1 });
  equal(await one.verify(), undefined);
});

withSuccessor("a lost newest snapshot is followed by another", async (one) => {
  const snapshots = (): Promise<string[]> => one.names(new RegExp(`^${one.timelines[1]}/config/`));
  const before = await snapshots();
  for (const name of before.slice(-1).flatMap((name) => [name, copyName(name)])) {
    await one.harm(name, "corrupt");
  }
  for (const _ of [1, 2]) {
    ok(await one.verify() !== undefined);
    await one.sites.clock.sleep(5_000);
    equal((await snapshots()).length, before.length + 1);
  }
});

withSuccessor("an ancestor's refused object is a threat until all is verified", async (one) => {
  const [parent, own] = one.timelines;
  for (const kind of ["config", "log"]) {
    const [refused] = (await one.names(new RegExp(`^${parent}/${kind}/`))).slice(2);
    const reader = new TestStore(one.store);
    reader.get = (name) =>
      name === refused
        ? Promise.reject(new ArchiveError("store_refused", "Permission denied"))
        : one.store.get(name);
    for (const given of [{}, { past: parent }]) {
      match(await one.verify(given, reader) ?? "", /Permission denied/);
      match(await one.verify({ past: own }, reader) ?? "", /Permission denied/);
      equal(await one.verify(), undefined);
    }
  }
});

Deno.test("a later discard does not excuse a gap in an ancestor", () =>
  withPair({ east: { options: {} }, west: { options: {} } }, async ({ sites, east, west }) => {
    const one = new Successor(sites, west);
    await one.fill(east, "ab");
    await sites.clock.sleep(3_000);
    const position = east.archiveStatus?.state.position ?? 0;
    east.kill("east0");
    const putBack = await one.harm((await one.names(/^[^/]+\/log\//))[2], "delete");
    await one.store.put(discardMarkerName(`${one.timelines[0]}/`, position), new Uint8Array());
    await promote(west, { force: true });
    await west.backedUp();
    await sites.clock.sleep(65_000);
    match(await one.verify() ?? "", /cannot be restored/);
    await putBack();
    equal(await one.verify(), undefined);
  }));
