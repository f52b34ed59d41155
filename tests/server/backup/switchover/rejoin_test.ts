import { deepEqual, equal, fail, match, ok, rejects } from "node:assert/strict";
import type {
  SwitchoverPeer,
  SwitchoverStep,
} from "../../../../server/backup/switchover/switchover_steps.ts";
import type { PromotionOptions } from "../../../../server/node/mod.ts";
import type { Node } from "../../../../server/node/node.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import {
  createIndex,
  identity,
  putJson,
  putText,
} from "../../../support/sharding/entry_building.ts";
import { assertFollow, scenario, write } from "./pair.ts";

function nodeOf(site: Site): Node {
  return ([...site.members.values()].at(0) ?? fail()).node;
}

function rolesOf(...sites: Site[]): string[] {
  return sites.map((site) => nodeOf(site).clusterRole.role);
}

async function waitingOf(site: Site): Promise<string> {
  return (await site.insist(({ standby }, options) => (standby ?? fail()).view(options)))
    ?.waiting ?? "";
}

async function failOver(site: Site, options: PromotionOptions = {}): Promise<void> {
  const outcome = await site.insist(({ standby }, given) =>
    (standby ?? fail()).promote({ ...given, ...options })
  );
  ok(outcome.isDone, JSON.stringify(outcome));
  await nodeOf(site).standby?.ended(() => {});
}

// Guarantee: BAK-8
scenario("clusters change roles any number of times, and keep them across restarts", {
  east: { nodeCount: 3, shardCount: 3 },
  west: { shardCount: 1 },
}, async (pair) => {
  const { sites } = pair;
  let [from, to] = [pair.east, pair.west];
  await from.insist(({ database }, options) =>
    database.run(createIndex("u/", "id", true), options)
  );
  await sites.clock.sleep(1_000);
  for (let round = 0; round < 5; round++) {
    equal(await write(from, putJson(`u/${round}`, { id: round })), "committed");
    const { hasRejoined, warnings } = await pair.switchOver(from.peer, to.peer);
    deepEqual([hasRejoined, warnings], [true, []]);
    [from, to] = [to, from];
    equal(await write(from, putJson("u/twin", { id: round })), "not_unique");
    // Every other round follows at once, before the new timeline has a full backup.
    if (round % 2 === 0) await assertFollow(sites, [from, to]);
  }
  await to.restart(100);
  await assertFollow(sites, [from, to]);
  await from.restart(100);
  equal(await write(from), "committed");
  deepEqual(rolesOf(from, to), ["primary", "standby"]);
});

scenario(
  "the old primary still answers a retry as a standby",
  { east: { shardCount: 2 } },
  async (pair) => {
    const { east } = pair;
    const command = putText("once", "1");
    equal(await write(east, command, identity(1, 1)), "committed");
    ok((await pair.switchOver()).hasRejoined);
    equal(await write(east, command, identity(1, 1)), "committed");
    equal(await write(east, command, identity(1, 2)), "request_mismatch");
    equal(await write(east, command, identity(2, 2)), "read_only");
  },
);

scenario("no step of an earlier round changes a role", {}, async (pair) => {
  const { sites, east, west } = pair;
  const sent: [Site, SwitchoverStep][] = [];
  const recording = (site: Site): SwitchoverPeer => ({
    ...site.peer,
    run(step, options) {
      sent.push([site, step]);
      const { clusterId } = step;
      if (step.step === "fence") {
        sent.push([site, { step: "abort", id: step.id, force: true, clusterId }]);
      }
      // As an older command sends it.
      if (step.step === "promote") sent.push([site, { ...step, timeline: undefined }]);
      return site.peer.run(step, options);
    },
  });
  for (const [from, to] of [[east, west], [west, east], [east, west]]) {
    await pair.switchOver(recording(from), recording(to));
    for (const [site, step] of sent) {
      await pair.send(site, step).catch((error) => equal(error.name, "SwitchoverError"));
      if (step.step !== "promote") continue;
      await rejects(pair.send(site, { ...step, step: "cancel" }), { code: "promoted" });
    }
    await assertFollow(sites, [to, from]);
  }
});

scenario("a primary that was down rejoins although the command was killed", {
  east: { shardCount: 2 },
}, async (pair) => {
  const { sites, east, west } = pair;
  const promote = await pair.stopBefore("promote");
  east.kill("east0");
  await pair.send(west, promote);
  equal(await write(west, { kind: "delete", key: "k" }), "committed");
  await east.restart(200_000);
  await assertFollow(sites, [west, east]);
  ok((await pair.switchOver()).hasRejoined);
  await failOver(east, { force: true });
  equal(await write(east), "committed");
});

scenario("a primary with a full disk follows once it has space", { isLong: true }, async (pair) => {
  const { sites, east, west } = pair;
  const { disk } = east.members.get("east0") ?? fail();
  disk.capacityBytes = disk.usedBytes() + 4_000;
  for (let n = 0; await write(east, putText(`full/${n}`, "x".repeat(20_000))) === "committed"; n++);
  ok((await pair.switchOver()).hasRejoined);
  equal(await write(west, putText("more", "x".repeat(20_000))), "committed");
  await sites.until(async () => /bytes are needed/.test(await waitingOf(east)));
  disk.capacityBytes = 2 ** 40;
  await assertFollow(sites, [west, east], 60_000);
});

scenario("a primary whose shard was split rejoins", { isLong: true }, async (pair) => {
  const { sites, east, west } = pair;
  ok(
    (await east.insist(({ cluster }, given) => cluster.run({ kind: "split", shard: 1 }, given)))
      .isDone,
  );
  await sites.clock.sleep(20_000);
  for (const [from, to] of [[east, west], [west, east]]) {
    await pair.switchOver(from.peer, to.peer);
    for (const key of "abcdef") equal(await write(to, putText(key, to.name)), "committed");
    await assertFollow(sites, [to, from]);
  }
});

scenario(
  "other standbys follow each new timeline, with their delay",
  { isLong: true },
  async (pair) => {
    const { sites, east, west } = pair;
    const north = await sites.open("north", { delayMs: 0, shardCount: 2 });
    const late = await sites.open("late", { delayMs: 120_000 });
    await sites.clock.sleep(125_000);
    for (const [from, to] of [[east, west], [west, north], [north, east]]) {
      await pair.switchOver(from.peer, to.peer);
      equal(await write(to, putText("k", to.name)), "committed");
    }
    await assertFollow(sites, [east, west, north]);
    await sites.clock.sleep(100_000);
    deepEqual([(await late.contents()).get("k"), await waitingOf(late)], ["1", ""]);
    await rejects(failOver(late, { to: "latest" }), /does not follow yet/);
    await assertFollow(sites, [east, late], 130_000);
  },
);

scenario(
  "after a failover, only standbys before the branch point follow",
  { isLong: true },
  async (pair) => {
    const { sites, east, west } = pair;
    const ahead = await sites.open("ahead", { delayMs: 0 });
    const late = await sites.open("late", { delayMs: 60_000 });
    await assertFollow(sites, [east, west]);
    await west.insist(({ standby }, options) => (standby ?? fail()).pause(options));
    await assertFollow(sites, [east, ahead]);
    east.kill("east0");
    await failOver(west, { force: true });
    await sites.clock.sleep(60_000);
    await assertFollow(sites, [west, late], 70_000);
    match(await waitingOf(ahead), /has replayed later writes/);
  },
);

scenario(
  "a standby stays with an idle primary that outlives a promotion",
  { isLong: true },
  async (pair) => {
    const { sites, east, west } = pair;
    const spare = await sites.open("spare", { delayMs: 0 });
    await assertFollow(sites, [east, west, spare]);
    await failOver(spare, { force: true });
    await sites.clock.sleep(90_000);
    await assertFollow(sites, [east, west]);
  },
);

scenario("standbys follow a successor into another archive", {
  west: { archive: "s3://other" },
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  const north = await sites.open("north", { delayMs: 0 });
  match((await pair.procedure().plan(west.peer, "http://west")).warnings.join(), /s3:\/\/other/);
  await pair.switchOver();
  north.configure({ follow: "s3://other" });
  await north.restart(100);
  await assertFollow(sites, [west, east, north]);
  await pair.switchOver(west.peer, east.peer);
  await assertFollow(sites, [east, west]);
});

scenario("a primary rejoins once it can read the archive that its successor has adopted", {
  staysDemoted: true,
  west: { isArchiving: false },
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  equal((await pair.switchOver()).hasRejoined, false);
  equal(await write(west, { kind: "delete", key: "k" }), "committed");
  await rejects(pair.switchOver(west.peer, east.peer), { message: /former primary/ });
  await west.restart(600_000);
  east.beforeArchiveCall = undefined;
  await assertFollow(sites, [west, east], 120_000);
});

scenario(
  "backups and expiry resume after a long idle time as a standby",
  { isLong: true },
  async (pair) => {
    const { sites, east, west } = pair;
    await pair.switchOver();
    equal(await write(west, putJson("short", {}, 3_060_000_000)), "committed");
    await sites.clock.sleep(3_000_000);
    deepEqual([nodeOf(east).archives.status(archiveUrl), await waitingOf(east)], [undefined, ""]);
    await pair.switchOver(west.peer, east.peer);
    ok((await east.contents()).has("short"));
    await east.backedUp();
    await sites.clock.sleep(200_000);
    deepEqual([...(await east.contents()).keys()], ["k"]);
    await assertFollow(sites, [east, west, await sites.open("new", { delayMs: 0 })]);
    deepEqual([...nodeOf(east).jobs.troubles, ...nodeOf(west).jobs.troubles], []);
  },
);

scenario("a returning primary holds requests while it passes through its earlier roles", {
  east: { nodeCount: 3 },
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  await pair.switchOver();
  await sites.clock.sleep(5_000);
  east.kill("east2");
  await pair.switchOver(west.peer, east.peer);
  await assertFollow(sites, [east, west]);
  for (const name of east.names) east.kill(name);
  await failOver(west, { force: true });
  const unchecked = new Set<string>();
  await Promise.all(east.names.map(async (name) => {
    await east.start(name);
    const { node } = east.members.get(name) ?? fail();
    while (node.clusterRole.role !== "fenced") {
      if (!node.fencing.isChecking) unchecked.add(node.clusterRole.role);
      await sites.clock.sleep(1);
    }
  }));
  deepEqual([...unchecked], []);
});
