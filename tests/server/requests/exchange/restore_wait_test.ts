import { deepEqual, equal, ok } from "node:assert/strict";
import { RaftGroup } from "../../../../consensus/group/raft_group.ts";
import { versionstampText } from "../../../../server/formats/times.ts";
import { metaGroupId } from "../../../../sharding/cluster/directory/data_folder.ts";
import { PeriodicTask } from "../../../../storage/env/mod.ts";
import { SimMember, simWorld } from "../../../sharding/cluster/sim_members.ts";
import { holdersOf, keysIn, restart, settle } from "../../../sharding/router/placed_cluster.ts";
import { application, withFronts } from "../../../support/server/application.ts";
import { harness } from "../../../support/server/harness.ts";
import { ArchivedCluster } from "../../backup/archive_fixture.ts";
import {
  done,
  ended,
  follows,
  openThree,
  PairArchive,
  standbyOf,
  url,
} from "../../backup/pair_archive.ts";

type Init = RequestInit & { session?: number };
type Answer = { status: number; text: string; session: string | null };

async function send(member: SimMember, path: string, init: Init = {}): Promise<Answer> {
  return await member.scheduler.until(begin(member, path, init));
}

/** Sends a request without running the simulation. */
function begin(
  { node: { database }, clock }: SimMember,
  path: string,
  { session, ...init }: Init,
): Promise<Answer> {
  const { app, fronts } = application({ ...harness().server.context, database, clock });
  // The request may wait for a change of state.
  const telling = new PeriodicTask({ clock, periodMs: 250, run: () => fronts?.tell() });
  telling.start();
  const headers = new Headers({ "content-type": "application/json" });
  if (session !== undefined) headers.set("ankylo-session", versionstampText(session));
  const answer = async () => {
    const response = await app.fetch(new Request(`http://127.0.0.1${path}`, { ...init, headers }));
    const session = response.headers.get("ankylo-session");
    return { status: response.status, text: await response.text(), session };
  };
  return answer().finally(() => telling.stop());
}

Deno.test("A restarted node without shards serves cursors and sessions while no shard has a leader", async () => {
  await using cluster = ArchivedCluster.closed([..."abcde"], { shardCount: 2 });
  await cluster.start(cluster.names.map((name) => [name, undefined]), { isArchiving: false });
  await cluster.run(1_500);
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  for (const shard of [1, 2]) {
    for (const to of "cde") {
      const holders = holdersOf(cluster, shard);
      const from = holders.find((name) => !"cde".includes(name)) ?? "";
      if (!holders.includes(to)) await settle(cluster, { kind: "move", shard, from, to });
    }
  }
  const keys = keysIn(cluster, 0).slice(0, 2);
  for (const key of keys) await cluster.member("a").put(key, "");
  const first = await send(cluster.member("a"), "/v1/kv?limit=1");
  const { cursor, versionstamp } = JSON.parse(first.text);
  const { node, soon, scheduler } = cluster.member("a");
  const session = (await scheduler.until(node.database.get(keys[0], soon))).value?.version;
  await cluster.run(1_000);
  for (const name of "de") cluster.kill(name);
  await cluster.run(5_000);
  await restart(cluster, "a");
  const page = await send(cluster.member("a"), `/v1/kv?cursor=${cursor}`);
  await restart(cluster, "a");
  const past = await send(cluster.member("a"), `/v1/kv/${keys[0]}?at=${versionstamp}`, { session });
  deepEqual([page.status, past.status], [200, 200]);
});

for (
  const [who, name, nodeId] of [["A new member", "d", 4], ["A lagging member", "c", 3]] as const
) {
  Deno.test(`${who} of a promoted standby rejects a discarded session before it has the data`, async () => {
    const pairs = await PairArchive.begun();
    await pairs.log(3);
    const world = simWorld();
    const { scheduler } = world;
    const [first, , last] = await openThree(pairs, { url, delayMs: 0 }, world);
    await follows(last, pairs);
    const image = name === "c" ? last.kill() : undefined;
    done(await scheduler.until(standbyOf(first).promote(first.soon)));
    await ended(first);
    if (image === undefined) {
      done(await first.run({ kind: "add", name, peerAddress: name, role: "data", zone: "" }));
    }
    // The metadata arrives first, as it does if there is much data.
    const { step } = RaftGroup.prototype;
    using patch = new DisposableStack();
    patch.defer(() => void (RaftGroup.prototype.step = step));
    RaftGroup.prototype.step = function (message) {
      if (message.to !== nodeId || this.groupId === metaGroupId) step.call(this, message);
    };
    const given = { standby: pairs.opening, join: image ? undefined : "a" };
    const member = await scheduler.until(SimMember.open(world, name, image, given));
    while (standbyOf(member).here?.end === undefined) await scheduler.run(50);
    equal(member.node.database.abandoned, undefined);
    member.clock.setTimer(500, () => patch.dispose());
    const statuses = [];
    for (const session of [pairs.position + 1, pairs.position]) {
      statuses.push(
        (await send(member, "/v1/kv/a0", { method: "PUT", body: "1", session })).status,
      );
    }
    deepEqual(statuses, [410, 200]);
  });
}

for (const frontCount of [0, 1]) {
  Deno.test(
    `Requests in flight during a promotion do not advance a discarded session, ${frontCount} HTTP workers`,
    withFronts(frontCount, async () => {
      const pairs = await PairArchive.begun();
      const world = simWorld();
      const { scheduler, hub } = world;
      const [first, , last] = await openThree(pairs, { url, delayMs: 0 }, world);
      await follows(last, pairs);
      const [lost, kept] = [pairs.position + 1, pairs.position];
      hub.isolate("c");
      done(await scheduler.until(standbyOf(first).promote({ ...first.soon, force: true })));
      await ended(first);
      await first.put("a0", "new");
      // The node is still a standby, which refuses linearizable reads. Bounded ones wait for the leader too.
      const paths = ["/v1/kv/a0?", "/v1/kv?limit=1&", "/v1/kv?count_only=true&", "/v1/history/a0?"]
        .map((path) => `${path}consistency=bounded&max_staleness=1d`);
      const reads = [lost, kept].map((session) =>
        Promise.all(paths.map((path) => begin(last, path, { session })))
      );
      const body = JSON.stringify({ operations: [{ op: "get", key: "a0" }] });
      const batch = begin(last, "/v1/batch", { method: "POST", body, session: lost });
      await scheduler.run(100);
      // If the shards caught up before the metadata, a read could get a retryable `standby` error instead.
      const stalled = stallShards(3);
      hub.heal();
      await scheduler.run(100).finally(() => stalled.dispose());

      const [refused, served] = await scheduler.until(Promise.all(reads));
      deepEqual(refused.map(({ status }) => status), [410, 410, 410, 410]);
      deepEqual(served.map(({ status }) => status), [200, 200, 200, 200]);
      ok(served.every(({ session }) => (session ?? "") > versionstampText(lost)));
      // A batch waits for its session before it runs.
      const { status, session } = await scheduler.until(batch);
      deepEqual([status, session], [410, versionstampText(lost)]);
    }),
  );
}

/** Keeps the shards of a node from advancing. It still gets the metadata, and knows their leaders. */
function stallShards(nodeId: number): DisposableStack {
  const { step } = RaftGroup.prototype;
  const patch = new DisposableStack();
  patch.defer(() => void (RaftGroup.prototype.step = step));
  RaftGroup.prototype.step = function (message) {
    const isStalled = message.to === nodeId && this.groupId !== metaGroupId;
    if (!isStalled || message.kind === "heartbeat") step.call(this, message);
  };
  return patch;
}

for (const frontCount of [0, 1]) {
  Deno.test(
    `A member that missed the start of a standby does not advance a discarded session, ${frontCount} HTTP workers`,
    withFronts(frontCount, async () => {
      const pairs = await PairArchive.begun();
      const world = simWorld();
      const { scheduler, hub } = world;
      const [first, , last] = await openThree(pairs, undefined, world);
      await scheduler.run(3_000);
      hub.isolate("c");
      await scheduler.run(3_000);
      done(await scheduler.until(standbyOf(first).follow({ from: url }, first.soon)));
      await follows(first, pairs);
      done(await scheduler.until(standbyOf(first).promote(first.soon)));
      await ended(first);
      const reads = [pairs.position + 1, pairs.position].map((session) =>
        begin(last, "/v1/kv/a0", { session })
      );
      await first.put("a0", "new");
      hub.heal();

      const answers = await scheduler.until(Promise.all(reads));
      deepEqual(answers.map(({ status }) => status), [410, 200]);
    }),
  );
}

for (const frontCount of [0, 1]) {
  Deno.test(
    `A write whose body arrives after a promotion does not advance its session on a lagging member, ${frontCount} HTTP workers`,
    withFronts(frontCount, async () => {
      const pairs = await PairArchive.begun();
      const world = simWorld();
      const { scheduler } = world;
      const [first, , last] = await openThree(pairs, { url, delayMs: 0 }, world);
      await follows(last, pairs);
      const [lost, kept] = [pairs.position + 1, pairs.position];
      using stall = stallShards(3);
      const body = new TransformStream<Uint8Array, Uint8Array>();
      const put = begin(last, "/v1/kv/a0", { method: "PUT", body: body.readable, session: lost });
      done(await scheduler.until(standbyOf(first).promote({ ...first.soon, force: true })));
      while (standbyOf(last).here?.end === undefined) await scheduler.run(1);
      const sending = ReadableStream.from([Uint8Array.of(0x31)]).pipeTo(body.writable);

      const [{ text, session }] = await scheduler.until(Promise.all([put, sending]));
      deepEqual([JSON.parse(text).code, session], ["outcome_unknown", versionstampText(lost)]);
      stall.dispose();
      const retry = { method: "PUT", body: "1" };
      equal((await send(last, "/v1/kv/a0", { ...retry, session: lost })).status, 410);
      equal((await send(last, "/v1/kv/a0", { ...retry, session: kept })).status, 200);
    }),
  );
}

Deno.test("A member that joined a standby and has no data yet rejects a discarded session after the promotion", async () => {
  const pairs = await PairArchive.begun();
  const world = simWorld();
  const { scheduler } = world;
  const [first, , last] = await openThree(pairs, { url, delayMs: 0 }, world);
  await follows(last, pairs);
  using stall = stallShards(4);
  done(await first.run({ kind: "add", name: "d", peerAddress: "d", role: "data", zone: "" }));
  const given = { standby: pairs.opening, join: "a" };
  const member = await scheduler.until(SimMember.open(world, "d", undefined, given));
  while (standbyOf(member).here === undefined) await scheduler.run(50);
  const put = { method: "PUT", body: "1" };
  equal((await send(member, "/v1/kv/a0", { ...put, session: pairs.position })).status, 503);
  done(await scheduler.until(standbyOf(first).promote(first.soon)));
  while (standbyOf(member).here?.end === undefined) await scheduler.run(50);

  equal((await send(member, "/v1/kv/a0", put)).status, 200);
  member.clock.setTimer(500, () => stall.dispose());
  equal((await send(member, "/v1/kv/a0", { ...put, session: pairs.position + 1 })).status, 410);
  equal((await send(member, "/v1/kv/a0", { ...put, session: pairs.position })).status, 200);
});
