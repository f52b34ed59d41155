import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { JobMonitor } from "../../../server/node/job_monitor.ts";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import type { Command, JobName } from "../../../server/node/mod.ts";
import type { Declaration } from "../../../sharding/shard/model/declarations.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { ArchiveError, deleteTimelineRecord, putTimelineRecord } from "../../../storage/mod.ts";
import { KeyRing, latin1Decode, secureRandom, SeededRandom } from "../../../storage/env/mod.ts";
import type { FaultRule } from "../../sim/disk/disk_faults.ts";
import { SimMember } from "../../sharding/cluster/sim_members.ts";
import {
  join,
  moveTo,
  placedCluster,
  unplacedCluster,
} from "../../sharding/router/placed_cluster.ts";
import { isLongRun, isSweep, numbersTo } from "../../support/share.ts";
import {
  createIndex,
  putJson,
  putText,
  transaction,
} from "../../support/sharding/entry_building.ts";
import { TokenNaming } from "../../../server/requests/access/token_naming.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import type { MetaProposer } from "../../../sharding/backup/mod.ts";
import { Audited } from "../requests/access/audit_fixture.ts";
import { ArchivedCluster, target, TestStore } from "../backup/archive_fixture.ts";
import { keysOf, LinkedClusters } from "../links/linked_clusters.ts";
import { breakDisks, expectProblem, openNodes, store, type Watched } from "./failing_jobs.ts";
import { staleSurvivor } from "./stale_survivor.ts";

/** These need a process, and fail in `tests/server/background_jobs_test.ts` or `jwt_login_test.ts`. */
type ProcessJob =
  | "audit_log"
  | "token_reload"
  | "secret_reload"
  | "jwt_keys"
  | "certificate_reload"
  | "http_workers";

const tableReads: FaultRule = { kinds: ["read"], path: /groups\/.*\.sst$/ };
const newTables: FaultRule = { kinds: ["create"], path: /groups\/.*\.sst$/ };
const declare = (declaration: Declaration): Command => ({ kind: "declare", declaration });
const move = { kind: "move", shard: 1, from: "b", to: "a" } as const;
const users = numbersTo(8).map((id) => putJson(`u/${id}`, { id }));

/** Starts work whose failure the test expects. */
function ignoring(work: Promise<unknown>): void {
  work.catch(() => {});
}

function watching(cluster: ArchivedCluster): Watched {
  return {
    nodes: () => [...cluster.members.values()].map(({ node }) => node),
    run: (durationMs) => cluster.run(durationMs),
  };
}

function leaderOf(cluster: ArchivedCluster): SimMember {
  return cluster.member(
    cluster.names.find((name) => cluster.member(name).node.cluster.isDataLeader),
  );
}

function followerOf(cluster: ArchivedCluster): SimMember {
  return cluster.member(cluster.names.find((name) => name !== leaderOf(cluster).name));
}

/** A store that refuses some calls. */
class RefusingStore extends TestStore {
  refused: RegExp | undefined;
  isRefusing = (): boolean => false;

  override put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#refusal(`put ${name}`) ?? super.put(name, bytes);
  }

  override get(name: string): Promise<Uint8Array | undefined> {
    return this.#refusal(`get ${name}`) ?? super.get(name);
  }

  override list(prefix: string): ReturnType<TestStore["list"]> {
    return this.#refusal(`list ${prefix}`) ?? super.list(prefix);
  }

  override delete(name: string): Promise<void> {
    return this.#refusal(`delete ${name}`) ?? super.delete(name);
  }

  #refusal(call: string): Promise<never> | undefined {
    if (this.refused?.test(call) !== true && !this.isRefusing()) return undefined;
    return Promise.reject(new ArchiveError("store_refused", `Cannot ${call}: access denied`));
  }
}

/** A standby's view of an archive. It lists from a name on, as real stores do: gap detection relies on that. */
class Mount extends RefusingStore {
  override async list(
    prefix: string,
    { after = "" }: { readonly after?: string } = {},
  ): ReturnType<TestStore["list"]> {
    return (await super.list(prefix)).filter(({ name }) => name > after);
  }
}

/** Opens a node whose first backup is verified. */
async function archiving() {
  const archive = new RefusingStore();
  const cluster = await openNodes("a", { isArchiving: true, store: archive });
  await cluster.until(() => cluster.status()?.jobs?.expire.successCount === 1);
  await store(cluster, users);
  await cluster.run(2_000);
  const { node, scheduler } = cluster.member();
  const backUp = (kind: "full" | "incremental" | "differential" | "drill") =>
    scheduler.until(node.archives.run(target, kind));
  const allow = () => Object.assign(archive, { refused: undefined, isRefusing: () => false });
  return Object.assign(cluster, { archive, backUp, allow });
}

/** A backup that an operator has requested fails, and a second one succeeds. */
function requestedBackup(kind: "full" | "incremental" | "differential", job: JobName) {
  return async () => {
    await using cluster = await archiving();
    cluster.archive.refused = /^put (?!.*\/log\/)/;
    await rejects(cluster.backUp(kind));
    const repair = () => (cluster.allow(), cluster.backUp(kind));
    match(await expectProblem(cluster, job, { repair }), /s3:\/\/backup.*access denied/);
  };
}

async function linked() {
  const all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  const watched: Watched = {
    nodes: () => [east.node, west.node],
    run: (ms) => all.clock.sleep(ms),
  };
  return Object.assign(all, { east, west, watched });
}

/** Makes a method of an object reject until the returned function is called. */
function breakMethod<Host extends object>(host: Host, name: keyof Host, error: Error): () => void {
  const own = Object.getOwnPropertyDescriptor(host, name);
  Object.assign(host, { [name]: () => Promise.reject(error) });
  return () => void (own ? Object.defineProperty(host, name, own) : delete host[name]);
}

/** Watches the jobs of an audit. */
function watchingAudit(audited: Audited): Watched & AsyncDisposable {
  const jobs = new JobMonitor(audited.app.clock);
  jobs.start();
  jobs.add(() => audited.app.server.audit.jobs());
  return {
    nodes: () => [{ jobs }],
    run: (durationMs) => audited.pass(durationMs),
    [Symbol.asyncDispose]: () => (jobs.stop(), audited.close()),
  };
}

/** Opens a standby of the archive in `mount`. */
async function standbyOf(primary: ArchivedCluster, mount: TestStore, delayMs = 0) {
  const openArchive = () => Promise.resolve({ store: mount, target, url: target });
  const { world } = primary;
  const { node } = await world.scheduler.until(SimMember.open(world, `s${delayMs}`, undefined, {
    standby: { openArchive, follow: { url: target, delayMs } },
  }));
  return {
    node,
    nodes: () => [node],
    run: (durationMs: number) => primary.run(durationMs),
    [Symbol.asyncDispose]: () => world.scheduler.until(node.close()),
  };
}

/** Checks that no job is reported at any sample. */
async function expectHealth(watched: Watched, durationMs: number): Promise<void> {
  for (let passedMs = 0; passedMs < durationMs; passedMs += 5_000) {
    await watched.run(5_000);
    deepEqual(watched.nodes().flatMap(({ jobs }) => jobs.troubles), []);
  }
}

/** How each job fails. The type makes a new job need a case. */
const cases: Readonly<Record<Exclude<JobName, ProcessJob>, () => Promise<void>>> = {
  async flush() {
    await using cluster = await openNodes("a");
    const repair = breakDisks(cluster, newTables);
    ignoring(cluster.member().node.flush());
    const detail = await expectProblem(cluster, "flush", { repair });
    match(detail, /^Flushing \(shard 1\) on a has been failing for 30 s: .*Cannot create/);
  },

  async compaction() {
    await using cluster = await openNodes("a", {
      options: { tree: { level0FileCountCompact: 2 } },
    });
    await store(cluster, users);
    for (const command of users) await cluster.put("key" in command ? command.key : "", "2");
    // The flush creates one table, and the merge would create the next.
    const repair = breakDisks(cluster, { ...newTables, skipCount: 1 });
    await store(cluster, []);
    await expectProblem(cluster, "compaction", { repair });
  },

  async vacuum() {
    await using cluster = await openNodes("a", { retentionMs: 0 });
    await store(cluster, numbersTo(20).map((id) => putText(`k${id}`, "x".repeat(90))));
    const mend = breakDisks(cluster, tableReads);
    const { node, scheduler } = cluster.member();
    await rejects(scheduler.until(node.vacuum()));
    mend();
    await expectProblem(cluster, "vacuum", { repair: () => scheduler.until(node.vacuum()) });
  },

  async table_removal() {
    await using cluster = await openNodes("a", { retentionMs: 0 });
    await store(cluster, users);
    await store(cluster, users);
    const { node, scheduler, disk } = cluster.member();
    const repair = breakDisks(cluster, { kinds: ["remove"], path: tableReads.path });
    await scheduler.until(node.vacuum());
    const detail = await expectProblem(cluster, "table_removal", { repair, clearMs: 20_000 });
    const [path] = /\/\S+\.sst/.exec(detail) ?? [];
    deepEqual([typeof path, disk.exists(path ?? "")], ["string", false]);
  },

  async key_rotation() {
    await using cluster = await openNodes("a");
    const { node, scheduler, disk } = cluster.member();
    disk.keys = new KeyRing([{ id: "new", bytes: new Uint8Array(32).fill(7) }], {
      random: secureRandom,
    });
    const mend = breakDisks(cluster, newTables);
    await rejects(scheduler.until(node.reencrypt({})));
    const repair =
      () => (mend(), cluster.run(6_000).then(() => scheduler.until(node.reencrypt({}))));
    await expectProblem(cluster, "key_rotation", { repair });
  },

  async log_apply() {
    await using cluster = await openNodes("abc");
    await store(cluster, [...users, createIndex("u/", "id")]);
    await cluster.run(1_000);
    const { name, node, scheduler } = followerOf(cluster);
    await scheduler.until(node.flush());
    // The index needs the old value, and a repair could store no new copy.
    const repair = breakDisks(cluster, { kinds: ["read", "create"], path: tableReads.path }, [
      name,
    ]);
    const leader = leaderOf(cluster);
    await scheduler.until(leader.node.database.run(putJson("u/1", { id: 9 }), leader.soon));
    await expectProblem(cluster, "log_apply", { repair });
  },

  async snapshot_fetch() {
    await using cluster = await openNodes("abc", {
      options: { raft: { cacheSizeBytes: 16_384, followerKeptMs: 1_000 } },
    });
    cluster.world.hub.isolate("c");
    await cluster.run(5_000);
    // The others truncate the entries that it lacks.
    await store(cluster, numbersTo(40).map((id) => putText(`k${id}`, "x".repeat(8_000))));
    await cluster.run(2_000);
    const repair = breakDisks(cluster, { kinds: ["create"], path: /groups\/0+2\// }, ["c"]);
    cluster.world.hub.heal();
    match(await expectProblem(cluster, "snapshot_fetch", { repair }), /shard 1.*Cannot create/);
  },

  async log_truncation() {
    await using cluster = await openNodes("a");
    const fill = () =>
      store(cluster, numbersTo(400).map((id) => putText(`k${id}`, "x".repeat(90))));
    const mend = breakDisks(cluster, { kinds: ["remove"], path: /\/log\// });
    await fill();
    await fill();
    await expectProblem(cluster, "log_truncation", { repair: () => (mend(), fill()) });
  },

  async metadata_checkpoint() {
    await using cluster = await openNodes("a");
    const token = {
      id: "1",
      name: "new",
      digest: "00",
      rights: [],
      makers: [],
      tenant: "1",
      createdAtMicros: 0,
    };
    for (
      const command of [
        { kind: "access", change: { step: "create", token } },
        { kind: "add", name: "b", peerAddress: "b", role: "learner", zone: "" },
      ] as const
    ) {
      const repair = breakDisks(cluster, { kinds: ["create"], path: /groups\/0+1\// });
      equal((await cluster.member().run(command)).isDone, true);
      await expectProblem(cluster, "metadata_checkpoint", { repair, clearMs: 20_000 });
    }
  },

  async announcement() {
    await using cluster = await openNodes("abc");
    const { world } = cluster;
    const opening = SimMember.open(world, "c", cluster.kill("c"), { advertised: "b" });
    cluster.members.set("c", await world.scheduler.until(opening));
    const repair = () => cluster.member().run({ kind: "remove", name: "b", isForced: false });
    match(await expectProblem(cluster, "announcement", { repair }), /b already uses the peer/);
  },

  async removal_record() {
    await using cluster = await openNodes("abc");
    const repair = breakDisks(cluster, { kinds: ["create"], path: /^(?!.*\/(groups|log)\/)/ }, [
      "c",
    ]);
    equal(
      (await cluster.member().run({ kind: "remove", name: "c", isForced: false })).isDone,
      true,
    );
    await expectProblem(cluster, "removal_record", { repair, clearMs: 10_000 });
  },

  async clock_history() {
    await using cluster = await openNodes("a");
    const repair = breakDisks(cluster, { kinds: ["create"], path: /CLOCK/ });
    cluster.member().clock.jump(-3_600_000);
    await expectProblem(cluster, "clock_history", { repair });
  },

  async token_naming() {
    await using cluster = await openNodes("a");
    const { node, clock, disk } = cluster.member();
    breakMethod(node.cluster, "recordNamingKey", new ShardError("no_leader", "No leader"));
    const host = { node, clock, disk, dataDirectory, logger: { log() {} }, onChange() {} };
    const naming = new TokenNaming({ ...host, secret: "new", previousSecret: "old" });
    const repairDisk = breakDisks(cluster, { kinds: ["create"], path: /NAMING/ });
    const named = naming.name([{ name: "", token: "root" }]);
    const repair = () => naming.name(named);
    match(
      await expectProblem(cluster, "token_naming", { repair }),
      /must keep the previous secret/,
    );
    repairDisk();
    naming.name([{ name: "", token: "root" }]);
    match(
      await expectProblem(cluster, "token_naming", { repair }),
      /No leader; restore the quorum/,
    );
  },

  async scrub() {
    await using cluster = await unplacedCluster();
    await store(cluster, users);
    await cluster.run(1_000);
    for (const { node, scheduler } of cluster.members.values()) await scheduler.until(node.flush());
    // A leader scrubs its replica before others are removed.
    const repair = breakDisks(cluster, tableReads);
    equal((await cluster.member().run({ kind: "rebalance", replicaCount: 1 })).isDone, true);
    await expectProblem(watching(cluster), "scrub", { repair });
  },

  async statistics() {
    await using cluster = await openNodes("a");
    await store(cluster, users);
    const repair = breakDisks(cluster, tableReads);
    await expectProblem(cluster, "statistics", { repair });
  },

  async ttl_expiry() {
    await using cluster = await openNodes("a");
    await store(cluster, [putJson("a", 1, 2_000_000), putJson("b", 1, 600_000_000)]);
    await expectProblem(cluster, "ttl_expiry", { repair: breakDisks(cluster, tableReads) });
  },

  async retention() {
    await using cluster = await openNodes("a", { retentionMs: 1_000 });
    // On a full disk it tries to flush, so that VACUUM can free space.
    const repair = breakDisks(cluster, { ...newTables, code: "disk_full" });
    ignoring(cluster.member().node.flush());
    await expectProblem(cluster, "retention", { repair });
  },

  async lease_expiry() {
    await using cluster = await openNodes("a");
    const { node, scheduler, soon } = cluster.member();
    const request = { id: "11".repeat(16), fingerprint: "22".repeat(16) };
    const grant = { op: "grant", lease: "00000001", token: "", ttlMs: 5_000, request } as const;
    equal((await scheduler.until(node.database.lease(grant, soon))).outcome, "done");
    await store(cluster, []);
    await expectProblem(cluster, "lease_expiry", { repair: breakDisks(cluster, tableReads) });
  },

  async index_build() {
    await using cluster = await openNodes("a", { options: { buildKeyCount: 1 } });
    await store(cluster, users);
    const { node, scheduler, soon } = cluster.member();
    await scheduler.until(node.database.run(createIndex("u/", "id"), soon));
    await expectProblem(cluster, "index_build", { repair: breakDisks(cluster, tableReads) });

    await store(cluster, [putJson("v/1", { id: 1 }), putJson("v/2", { id: 1 })]);
    await store(cluster, [createIndex("v/", "id", true)]);
    const repair = () =>
      store(cluster, [declare({ action: "drop_index", prefix: "v/", fields: "id" })]);
    match(await expectProblem(cluster, "index_build", { repair }), /"v\/" has duplicate values/);
  },

  async index_upgrade() {
    await using cluster = await openNodes("a");
    const legacy = { prefix: "u/", fields: "id", isUnique: false, legacyRules: "doubles" } as const;
    await store(cluster, [declare({ action: "create_index", ...legacy })]);
    const repair = breakMethod(cluster.member().node.database, "run", new Error("No quorum"));
    await expectProblem(cluster, "index_upgrade", { repair });
  },

  async index_cleanup() {
    await using cluster = await openNodes("a", { options: { sweepEveryMs: 10_000 } });
    await store(cluster, [createIndex("u/", "id", true), ...users]);
    await expectProblem(cluster, "index_cleanup", { repair: breakDisks(cluster, tableReads) });
  },

  async partition_drop() {
    await using cluster = await openNodes("a");
    const rule = { prefix: "e/", unit: "day", keepMicros: 1_000_000 } as const;
    await store(cluster, [
      putText("e/1999-01-01/a", "1"),
      declare({ action: "set_partitions", ...rule }),
    ]);
    await expectProblem(cluster, "partition_drop", { repair: breakDisks(cluster, tableReads) });
  },

  async transaction_recovery() {
    await using cluster = await placedCluster();
    const { node, soon } = cluster.member("b");
    const keyIn = (place: number) =>
      numbersTo(20).map((id) => `k${id}`).find((key) =>
        node.cluster.shardMap.shardOf(key) === place
      );
    const value = { bytes: new Uint8Array(1), contentType: "text/plain" };
    const mutations = [0, 1].map((place) =>
      ({ op: "set", key: keyIn(place) ?? "", value }) as const
    );
    ignoring(node.database.run(transaction({ mutations }), soon));
    const isLocked = () => cluster.member("c").node.statistics().shards.lockedKeyCount !== 0;
    for (let count = 0; !isLocked() && count < 1_000; count++) await cluster.run(0.1);
    // Only the lost coordinator knows the outcome.
    const image = cluster.kill("b");
    const repair = () => cluster.start([["b", image]], { isArchiving: false });
    await expectProblem(watching(cluster), "transaction_recovery", { state: "stalled", repair });
  },

  async replica_comparison() {
    await using cluster = await openNodes("abc", { options: { compareEveryMs: 10_000 } });
    await store(cluster, users);
    await cluster.run(1_000);
    const { name, node, scheduler } = followerOf(cluster);
    await scheduler.until(node.flush());
    const repair = breakDisks(cluster, tableReads, [name]);
    await expectProblem(cluster, "replica_comparison", { repair });
  },

  async replica_consistency() {
    await using cluster = await openNodes("abc", { options: { compareEveryMs: 10_000 } });
    const { peers } = leaderOf(cluster).node;
    const call = peers.call.bind(peers);
    // The followers claim to have more keys.
    peers.call = async (...given) => {
      const answer = (await call(...given)).slice();
      const at = latin1Decode(answer, 0, answer.length).indexOf('"keyCount":');
      if (at >= 0) answer[at + '"keyCount":'.length] = "9".charCodeAt(0);
      return answer;
    };
    const detail = await expectProblem(cluster, "replica_consistency", {
      repair: () => peers.call = call,
    });
    match(detail, /the data of node \d, \d differs/);
  },

  async membership() {
    await using cluster = await placedCluster();
    const leader = cluster.names.find((name) => cluster.member(name).node.cluster.isMetaLeader);
    // The balancer cannot learn the sizes of the shards.
    const { node } = cluster.member(leader);
    const repair = breakMethod(node.cluster, "shards", new ShardError("overloaded", "Too busy"));
    await expectProblem(watching(cluster), "membership", { repair });
  },

  async resharding() {
    await using cluster = await openNodes("a");
    await store(cluster, users);
    const mend = breakDisks(cluster, tableReads);
    const split = () => cluster.member().run({ kind: "split", shard: 1 });
    equal((await split()).isDone, true);
    const events = () => cluster.member().node.cluster.events({ limit: 100 });
    await cluster.until(() => events().some(({ reason }) => reason.includes("given up")), 300_000);
    match(
      await expectProblem(cluster, "resharding", { repair: () => (mend(), split()) }),
      /given up/,
    );
  },

  async replica_setup() {
    await using cluster = await placedCluster();
    await cluster.run(6_000);
    // The replica that has moved away cannot be deleted.
    const repair = breakDisks(cluster, { kinds: ["remove"], path: /groups/ }, ["b"]);
    await moveTo(cluster, 1, "a");
    await expectProblem(watching(cluster), "replica_setup", { repair });
  },

  async replica_move() {
    await using cluster = await placedCluster();
    const repair = breakDisks(cluster, { kinds: ["create_directory"], path: /groups/ }, ["a"]);
    equal((await cluster.member().run(move)).isDone, true);
    await expectProblem(watching(cluster), "replica_move", { state: "stalled", repair });
  },

  async reconciliation() {
    await using cluster = await openNodes("abc", { shardCount: 2 });
    const folder = await staleSurvivor(cluster, { place: 0, missed: [createIndex("u/", "id")] });
    const recovery = recoverQuorum({ ...folder, random: new SeededRandom(9), isConfirmed: true });
    await cluster.world.scheduler.until(recovery);
    await cluster.start([["a", folder.image]], { isArchiving: false });
    const repair = breakMethod(cluster.member().node.database, "fresh", new Error("No leader"));
    await expectProblem(cluster, "reconciliation", { state: "stalled", repair });
  },

  async log_shipping() {
    await using cluster = await archiving();
    cluster.archive.isAway = true;
    await cluster.put("a", "1");
    await expectProblem(cluster, "log_shipping", { repair: () => cluster.archive.isAway = false });

    // Settings, quotas and tokens are archived with the log.
    cluster.archive.refused = /^put .*config/;
    await cluster.member().run({ kind: "set", settings: { autoReplaceAfterMs: 600_000 } });
    await expectProblem(cluster, "log_shipping", { repair: cluster.allow });
  },

  async timeline_start() {
    await using primary = await archiving();
    const mount = new Mount(primary.archive);
    await using promoted = await standbyOf(primary, mount);
    await primary.run(5_000);
    primary.kill("a");
    mount.refused = /^put past/;
    const promotion = promoted.node.standby?.promote({ deadlineMs: 1e9 });
    ok((await primary.world.scheduler.until(Promise.resolve(promotion)))?.isDone);
    const repair = () => mount.refused = undefined;
    match(await expectProblem(promoted, "timeline_start", { repair }), /access denied/);
  },

  async backup_policy() {
    await using cluster = await archiving();
    const { node, scheduler } = cluster.member();
    const archives = [target, "s3://yearly"].map((target) => ({ target, timeline: "t" }));
    const settings = { autoReplaceAfterMs: 0, policyHandover: JSON.stringify({ archives }) };
    const control = node.cluster as unknown as MetaProposer;
    await scheduler.until(control.propose({ kind: "set", settings }, cluster.member().soon));
    const repair = () =>
      scheduler.until(node.archives.forget("s3://yearly", cluster.member().soon));
    match(await expectProblem(cluster, "backup_policy", { repair }), /s3:..yearly/);
  },

  async recovery_window() {
    await using cluster = await openNodes("abc");
    await cluster.start([["a", cluster.kill("a")]]);
    const repair = () => cluster.start([["b", cluster.kill("b")]]);
    match(await expectProblem(cluster, "recovery_window", { repair }), /--archive on b, c/);
  },

  async archive_survey() {
    await using cluster = await archiving();
    await cluster.backUp("drill");
    cluster.archive.refused = /^list (?!.*\/log\/)/;
    await cluster.run(45_000);
    await expectProblem(cluster, "archive_survey", { repair: cluster.allow });
  },

  async archive_continuity() {
    await using cluster = await archiving();
    await cluster.put("lost", "1");
    await cluster.run(2_000);
    const objects = await cluster.archive.list(`${cluster.state().past}/log/`);
    await cluster.put("later", "1");
    await cluster.run(2_000);
    for (const { name } of objects) await cluster.archive.delete(name);
    cluster.archive.refused = /^put (?!.*\/log\/)/;
    // The archive is surveyed after each job.
    await cluster.backUp("drill").catch(() => {});
    await cluster.until(() => !cluster.figures().isProtected, 200_000);
    await expectProblem(cluster, "archive_continuity", { repair: cluster.allow, clearMs: 600_000 });
  },

  async full_backup() {
    await requestedBackup("full", "full_backup")();
    await using cluster = await archiving();
    const answered = Promise.withResolvers<void>();
    cluster.archive.beforePut = (name) => name.includes("/log/") ? undefined : answered.promise;
    ignoring(cluster.member().node.archives.run(target, "full"));
    await expectProblem(cluster, "full_backup", { state: "stalled", repair: answered.resolve });
  },

  incremental_backup: requestedBackup("incremental", "incremental_backup"),
  differential_backup: requestedBackup("differential", "differential_backup"),

  async backup_verification() {
    await using cluster = await archiving();
    await cluster.backUp("full");
    const tables = (await cluster.archive.list("")).filter(({ name }) => name.endsWith(".sst"));
    for (const { name, sizeBytes } of tables) {
      await cluster.archive.put(name, new Uint8Array(sizeBytes));
    }
    await cluster.until(() => cluster.figures().jobs?.verify.successCount === 2, 200_000);
    const repair = async () => {
      const { node, scheduler } = cluster.member();
      await store(cluster, users);
      await scheduler.until(node.vacuum());
      await cluster.backUp("full");
    };
    match(await expectProblem(cluster, "backup_verification", { repair }), /cannot be restored/);
  },

  async backup_expiry() {
    await using cluster = await archiving();
    cluster.archive.isRefusing = () => cluster.figures().job?.kind === "expire";
    await cluster.backUp("full");
    await cluster.until(() => cluster.figures().jobs?.expire.failureCount === 1, 200_000);
    await expectProblem(cluster, "backup_expiry", { repair: cluster.allow });
  },

  async segment_merge() {
    await using cluster = await archiving();
    cluster.archive.isRefusing = () => cluster.figures().job?.kind === "gather";
    await cluster.until(() => cluster.figures().jobs?.gather.failureCount === 1, 3_800_000);
    await expectProblem(cluster, "segment_merge", { repair: cluster.allow });
  },

  async restore_drill() {
    await using cluster = await archiving();
    cluster.archive.refused = /^put .*drill/;
    await rejects(cluster.backUp("drill"));
    const repair = () => (cluster.allow(), cluster.backUp("drill"));
    await expectProblem(cluster, "restore_drill", { repair });
  },

  async standby_replay() {
    await using primary = await archiving();
    const mount = new Mount(primary.archive);
    const repair = () => mount.isAway = false;
    mount.isAway = true;
    await using standby = await standbyOf(primary, mount);
    // It cannot start following.
    match(await expectProblem(standby, "standby_replay", { repair }), /Nobody can reach the store/);

    await primary.until(() => (standby.node.standby?.here?.position ?? 0) > 0);
    mount.isAway = true;
    await expectProblem(standby, "standby_replay", { repair });
  },

  async standby_registration() {
    await using primary = await archiving();
    const mount = new Mount(primary.archive);
    const repair = () => mount.refused = undefined;
    mount.refused = /^put standby/;
    await using standby = await standbyOf(primary, mount);
    match(await expectProblem(standby, "standby_registration", { repair }), /access denied/);
  },

  async promotion_readiness() {
    await using primary = await archiving();
    const mount = new Mount(primary.archive);
    const repair = () => mount.refused = undefined;
    mount.refused = /^put promoted/;
    await using standby = await standbyOf(primary, mount);
    match(await expectProblem(standby, "promotion_readiness", { repair }), /cannot fence/);
  },

  async fencing() {
    await using primary = await archiving();
    const { archive } = primary;
    const get = archive.get.bind(archive);
    archive.get = (name) =>
      name.startsWith("promoted/")
        ? Promise.reject(new ArchiveError("store_refused", "denied"))
        : get(name);
    const repair = () => archive.get = get;
    match(await expectProblem(primary, "fencing", { repair }), /would not notice a failover/);
  },

  async archive_ownership() {
    const [archive, name] = [new RefusingStore(), "19700101T000001-00000000"];
    await putTimelineRecord(archive, { name, beganAt: 1, clusterId: "other", reason: "new" });
    await using empty = await openNodes("a", { isArchiving: true, store: archive });
    const repair = () => deleteTimelineRecord(archive, name);
    match(await expectProblem(empty, "archive_ownership", { repair }), new RegExp(name));
  },

  async link_copy() {
    await using all = await linked();
    for (const prefix of "abcd") await all.east.putAll(keysOf(prefix, 50), "x".repeat(10_000));
    await all.link("east", "west", { rateBytes: 1 });
    const repair = () => all.east.links.put("west", { rateBytes: 0 }, all.east.soon);
    await expectProblem(all.watched, "link_copy", { state: "stalled", repair });
  },

  async link_upkeep() {
    await using all = await linked();
    await all.link("east", "west");
    await all.settled();
    const { holds } = all.east.node.linkData;
    const repair = breakMethod(holds, "keep", new ShardError("no_leader", "No leader"));
    await expectProblem(all.watched, "link_upkeep", { repair });
  },

  async link_cleanup() {
    await using all = await linked();
    await all.link("east", "west");
    await all.settled();
    const { reads } = all.east.node.linkData;
    const repair = breakMethod(reads, "due", new ShardError("storage_failed", "Cannot read"));
    await expectProblem(all.watched, "link_cleanup", { repair });
  },

  async audit_seal() {
    const audited = new Audited();
    await using watched = watchingAudit(audited);
    const { cluster } = audited.app;
    cluster.run = () => Promise.reject(new ShardError("no_leader", "No leader"));
    await audited.order(1);
    // The first attempt is a minute after the first record.
    await expectHealth(watched, 55_000);
    const repair = () => Reflect.deleteProperty(cluster, "run");
    match(await expectProblem(watched, "audit_seal", { repair, clearMs: 20_000 }), /No leader/);
    equal(cluster.access.seals.length, 1);
  },

  async audit_integrity() {
    const first = new Audited();
    await first.order(1);
    await first.close();
    first.disk.remove(first.paths[0]);
    const audited = new Audited({}, first);
    await audited.order(1);
    await audited.pass(50_000);
    await using watched = watchingAudit(audited);
    const { clock } = audited.app;
    const laterMicros = clock.wallMicros() + 31 * 86_400_000_000;
    const repair = () => clock.wallMicros = () => laterMicros;
    match(await expectProblem(watched, "audit_integrity", { repair }), /audit verify/);
  },
};

const quickJobs: readonly string[] = ["flush", "ttl_expiry", "incremental_backup"];

for (const [job, fn] of Object.entries(cases)) {
  const ignore = !isLongRun && !quickJobs.includes(job);
  Deno.test({ name: `The background job ${job} is a problem while it fails`, ignore, fn });
}

Deno.test({
  name: "A healthy cluster reports no job, also across the loss of its leader",
  ignore: !isLongRun,
  async fn() {
    const options = { compareEveryMs: 20_000, sweepEveryMs: 20_000 };
    await using cluster = await openNodes("abc", { isArchiving: true, shardCount: 2, options });
    await store(cluster, [createIndex("u/", "id", true), ...users, putJson("a", 1, 65_000_000)]);
    const watch = (durationMs: number) => expectHealth(cluster, durationMs);
    await watch(60_000);
    const leader = [...cluster.members.values()].find(({ node }) => node.cluster.isMetaLeader);
    const name = leader?.name ?? "";
    const image = cluster.kill(name);
    await watch(120_000);
    await cluster.start([[name, image]]);
    await watch(420_000);
  },
});

Deno.test({
  name:
    "An idle cluster reports no job with a witness, a router and a moved replica, or after a restart",
  ignore: !isSweep,
  async fn() {
    await using cluster = await placedCluster({ store: new TestStore() });
    await store(cluster, [createIndex("u/", "id", true), ...users, putJson("a", 1, 65_000_000)]);
    await join(cluster, "w", "witness");
    await join(cluster, "r", "router");
    await moveTo(cluster, 1, "a");
    await expectHealth(watching(cluster), 90_000);
    await cluster.start([...cluster.members.keys()].map((name) => [name, cluster.kill(name)]));
    await expectHealth(watching(cluster), 330_000);
  },
});

Deno.test({
  name: "A paused or delayed standby reports no job",
  ignore: !isLongRun,
  async fn() {
    await using primary = await archiving();
    await store(primary, [createIndex("u/", "id", true), putJson("a", 1, 20_000_000)]);
    const [mount, slowMount] = [new Mount(primary.archive), new Mount(primary.archive)];
    // It is paused before it can load anything.
    slowMount.refused = /^get .*\.sst$/;
    await using paused = await standbyOf(primary, slowMount);
    await using delayed = await standbyOf(primary, mount, 120_000);
    await primary.until(() => paused.node.standby?.here !== undefined);
    const pausing = paused.node.standby?.pause(primary.member().soon);
    equal((await primary.world.scheduler.until(Promise.resolve(pausing)))?.isDone, true);
    equal(paused.node.standby?.here?.position, 0);
    slowMount.refused = undefined;
    await expectHealth({ ...paused, nodes: () => [paused.node, delayed.node] }, 630_000);
  },
});

Deno.test({
  name: "An index upgrade that duplicates block is a problem",
  ignore: !isLongRun,
  async fn() {
    await using cluster = await openNodes("a");
    const legacy = { prefix: "u/", fields: "id", isUnique: true, legacyRules: "doubles" } as const;
    // Only the upgraded index reads a document with a byte order mark.
    const value = {
      bytes: new TextEncoder().encode('\ufeff{"id":1}'),
      contentType: "application/json",
    };
    await store(cluster, [
      putJson("u/1", { id: 1 }),
      { kind: "put", key: "u/2", value },
      declare({ action: "create_index", ...legacy }),
    ]);
    const repair = () => store(cluster, [putJson("u/2", { id: 2 })]);
    match(await expectProblem(cluster, "index_build", { repair }), /duplicate values/);
  },
});
