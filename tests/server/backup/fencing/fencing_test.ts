import { deepEqual, equal, fail, match, ok, rejects } from "node:assert/strict";
import { findSource } from "../../../../server/backup/standby/standby_source.ts";
import {
  ArchiveError,
  expireTimelines,
  listTimelineRecords,
  versionMax,
} from "../../../../storage/mod.ts";
import type { SimMember } from "../../../sharding/cluster/sim_members.ts";
import { SiteClients, urlsOf } from "../../../sim/switchover/site_clients.ts";
import { archiveUrl, type Site, type Sites } from "../../../sim/switchover/sites.ts";
import { putText, transaction } from "../../../support/sharding/entry_building.ts";
import { scenario, write } from "../switchover/pair.ts";
import {
  exported,
  isFenced,
  override,
  promote,
  reportsRival,
  standbyOf,
  whileDown,
} from "./failover.ts";

/** Writes through every node at once. Returns the distinct outcomes. */
async function writeEverywhere({ members }: Site): Promise<string[]> {
  const outcomes = members.values().map(({ node, clock }) =>
    node.database.run(putText("k", "3"), { deadlineMs: clock.monotonicMs() + 20_000 })
      .then(({ outcome }) => outcome, ({ code }) => code)
  );
  return [...new Set(await Promise.all(outcomes))];
}

async function ownObjects({ store }: Sites): Promise<string[]> {
  const timeline = (await listTimelineRecords(store)).at(-1)?.name;
  return (await store.list(`${timeline}/`)).map(({ name }) => name);
}

const successors = {
  "shares the archive": {},
  "has no archive": { isArchiving: false },
  "has another archive": { archive: "s3://other" },
  "has two nodes": { nodeCount: 2 },
};
for (const [name, west] of Object.entries(successors)) {
  // Guarantee: BAK-11
  scenario(
    `a restarted primary accepts no write if its successor ${name}`,
    { west },
    async ({ sites, east, west }) => {
      await write(east, putText("lost", "1"));
      await whileDown(east, () => promote(west));
      const before = await ownObjects(sites);
      deepEqual(await writeEverywhere(east), ["read_only"]);
      await rejects(
        east.call(({ database }, given) => database.run(putText("k", "2"), given)),
        /failover.*west/,
      );
      await sites.clock.sleep(80_000);
      deepEqual(await exported(east), ["lost=1"]);
      deepEqual(await ownObjects(sites), before);
      equal(reportsRival(west), false);
    },
  );

  scenario(
    `both primaries report each other if the successor ${name}`,
    { west },
    async ({ sites, east, west }) => {
      await promote(west, { force: true });
      await sites.until(() => reportsRival(east) && reportsRival(west), 10_000);
      await east.restart(5_000);
      deepEqual([await write(east), await write(west)], ["committed", "committed"]);
      ok(reportsRival(east));
    },
  );
}

for (const fault of ["failing", "hanging", "unmounted"] as const) {
  // Guarantee: BAK-11
  scenario(`a primary works while its archive is ${fault}, and is fenced afterwards`, {
    east: { shardCount: 2 },
  }, async ({ sites, east, west }) => {
    east.archiveFault = fault;
    await east.restart(100);
    deepEqual(await writeEverywhere(east), ["committed"]);
    await promote(west);
    equal(await write(east, transaction({ mutations: [{ op: "delete", key: "k" }] })), "committed");
    east.archiveFault = undefined;
    await sites.until(() => isFenced(east), 15_000);
    east.archiveFault = fault;
    await east.restart(100);
    deepEqual(await writeEverywhere(east), ["read_only"]);
    deepEqual(await exported(east), ["k=3", "delete k"]);
  });

  scenario(
    `an idle primary whose archive was ${fault} is fenced`,
    {},
    async ({ sites, east, west }) => {
      east.archiveFault = fault;
      await sites.clock.sleep(3_000);
      await promote(west);
      east.archiveFault = undefined;
      await sites.until(() => isFenced(east), 15_000);
    },
  );
}

scenario(
  "a promotion without the archive is recorded later, also after a restart",
  {},
  async ({ sites, east, west }) => {
    west.archiveFault = "failing";
    await whileDown(east, async () => {
      match((await promote(west, { force: true })).end ?? "", /not recorded/);
      await west.restart(5_000);
    });
    equal(await write(east), "committed");
    await sites.clock.sleep(90_000);
    west.archiveFault = undefined;
    await sites.until(() => isFenced(east), 10_000);
  },
);

scenario("all nodes are fenced, also one without the archive, until an override", {
  east: { nodeCount: 3, shardCount: 3 },
}, async (pair) => {
  const { sites, east, west } = pair;
  for (const name of east.names) east.kill(name);
  await promote(west);
  await Promise.all(east.names.map((name) => {
    east.configure({ isArchiving: name === "east2" });
    return east.start(name);
  }));
  deepEqual(await writeEverywhere(east), ["read_only"]);
  await pair.abort(true).catch(() => {});
  deepEqual(await writeEverywhere(east), ["read_only"]);
  await override(east);
  await override(east);
  await east.restart(1_000);
  deepEqual(await writeEverywhere(east), ["committed"]);
  await sites.until(() => reportsRival(east) && reportsRival(west));
  west.kill("west0");
  await sites.until(() => !reportsRival(east));
  ok(east.members.values().some(({ node }) => node.archives.status(archiveUrl)?.rpoMs === 0));
});

// Guarantee: BAK-11
scenario("nodes without the archive wait for a peer's slow check, but not for a hanging archive", {
  east: { nodeCount: 3, options: {} },
}, async ({ sites, east, west }) => {
  const start = (): Promise<void[]> =>
    Promise.all(east.names.map((name) => east.start(name, { isArchiving: name === "east2" })));
  for (const name of east.names) east.kill(name);
  east.archiveFault = "hanging";
  await start();
  deepEqual(await writeEverywhere(east), ["committed"]);
  for (const name of east.names) east.kill(name);
  await promote(west);
  east.archiveFault = undefined;
  east.beforeArchiveCall = () => sites.clock.sleep(2_000);
  await start();
  deepEqual(await writeEverywhere(east), ["read_only"]);
});

// Guarantee: BAK-11
scenario("a peer that is cut off from the leader still checks the archive for a starting node", {
  east: { nodeCount: 3, options: {} },
}, async ({ sites, east, west }) => {
  const others = ["east0", "east1"];
  for (const name of east.names) east.kill(name);
  await Promise.all(others.map((name) => east.start(name, { isArchiving: false })));
  await sites.clock.sleep(5_000);
  await east.start("east2");
  deepEqual(await writeEverywhere(east), ["committed"]);
  const memberOf = (name: string): SimMember => east.members.get(name) ?? fail(name);
  const [leader, follower] = memberOf("east0").node.cluster.isMetaLeader
    ? others
    : others.toReversed();
  ok(memberOf(leader).node.cluster.isMetaLeader);
  east.hub.cut(leader, "east2");
  const checksAfterRestart = async (): Promise<boolean> => {
    east.kill(follower);
    await east.start(follower, { isArchiving: false });
    await sites.clock.sleep(15_000);
    return memberOf(follower).node.fencing.isChecking;
  };
  equal(await checksAfterRestart(), false);
  east.archiveFault = "failing";
  await sites.clock.sleep(15_000);
  await promote(west);
  east.archiveFault = undefined;
  ok(await checksAfterRestart() || memberOf(follower).node.clusterRole.role === "fenced");
});

scenario("a node that was down does not fence a cluster that kept archiving", {
  east: { nodeCount: 3 },
}, async ({ sites, east, west }) => {
  const name = east.names.find((name) => east.members.get(name)?.node.archives.status(archiveUrl));
  ok(name !== undefined);
  east.kill(name);
  await sites.clock.sleep(10_000);
  await promote(west, { force: true });
  await east.start(name);
  deepEqual(await writeEverywhere(east), ["committed"]);
  await sites.until(() => reportsRival(east), 10_000);
});

scenario("a failover during a switchover fences the primary", {}, async (pair) => {
  await pair.stopBefore("commit");
  await whileDown(pair.east, () => promote(pair.west));
  await pair.sites.until(() => isFenced(pair.east), 5_000);
  await override(pair.east);
  equal(await write(pair.east), "committed");
});

scenario("a standby with read-only credentials follows, and takes over", {}, async (pair) => {
  const { sites, east, west } = pair;
  west.beforeArchiveCall = (method) =>
    method === "get" || method === "list"
      ? Promise.resolve()
      : Promise.reject(new ArchiveError("store_refused", "Denied"));
  west.configure({ isArchiving: false });
  await west.restart(100);
  await write(east);
  await sites.clock.sleep(5_000);
  equal((await west.contents()).get("k"), "2");
  east.kill("east0");
  await sites.clock.sleep(75_000);
  await rejects(promote(west), /unfenced/);
  match((await promote(west, { force: true })).end ?? "", /not recorded/);
  equal(await write(west), "committed");
});

scenario("a primary that fails during a split is fenced", {}, async ({ sites, east, west }) => {
  await write(east, putText("lost", "1"));
  ok(
    (await east.call(({ cluster }, given) => cluster.run({ kind: "split", shard: 1 }, given)))
      .isDone,
  );
  await whileDown(east, () => promote(west));
  deepEqual(await writeEverywhere(east), ["read_only"]);
  await sites.until(() =>
    east.members.get("east0")?.node.fencing.view.failover?.isSettled === true
  );
  deepEqual(await exported(east), ["lost=1"]);
  await override(east);
  for (const key of "abcdef") equal(await write(east, putText(key, "1")), "committed");
});

scenario("a corrupt record still fences", {}, async ({ sites, east, west }) => {
  await whileDown(east, async () => {
    await promote(west);
    west.kill("west0");
    const [{ name }] = await sites.store.list("promoted/");
    await sites.store.put(name, new Uint8Array(9));
  });
  deepEqual(await writeEverywhere(east), ["read_only"]);
  await rejects(exported(east), /archive_unreadable/);
});

scenario(
  "a report lasts while both clusters are idle, until it is dismissed or its cause stops",
  {},
  async ({ sites, east, west }) => {
    await promote(west, { force: true });
    for (let count = 0; count < 20; count++) {
      await sites.clock.sleep(31_000);
      ok(reportsRival(east) && reportsRival(west));
    }
    ok((await east.call(({ fencing }, options) => fencing.dismiss(options))).isDone);
    equal(reportsRival(east), false);
    east.kill("east0");
    await sites.until(() => !reportsRival(west));
  },
);

scenario("two promoted standbys report each other", {}, async ({ sites, east, west }) => {
  const north = await sites.open("north", { delayMs: 0 });
  await sites.clock.sleep(3_000);
  east.kill("east0");
  // Before its first upload, the first would obey the record of the second.
  await whileDown(north, () => promote(west, { force: true }).then(() => west.backedUp()));
  await promote(north, { force: true });
  await sites.until(() => reportsRival(west) && reportsRival(north));
});

scenario("of two standbys that are promoted at once, one goes on", {}, async (pair) => {
  const { sites, east, west } = pair;
  const north = await sites.open("north", { delayMs: 0 });
  await sites.clock.sleep(3_000);
  east.kill("east0");
  await Promise.all([promote(west, { force: true }), promote(north, { force: true })]);
  await sites.clock.sleep(30_000);
  deepEqual([await write(west), await write(north)].sort(), ["committed", "read_only"]);
});

scenario("switching there and back reports and fences nothing", {}, async (pair) => {
  const { sites, east, west } = pair;
  for (const [from, to] of [[east, west], [west, east]]) {
    await pair.switchOver(from.peer, to.peer);
    await sites.clock.sleep(20_000);
    deepEqual([await write(to), reportsRival(to), isFenced(from)], ["committed", false, false]);
  }
  await whileDown(east, () => promote(west));
  deepEqual(await writeEverywhere(east), ["read_only"]);
});

scenario(
  "a rehearsal disturbs neither the primary, its standby nor a restore",
  {},
  async ({ sites, east, west }) => {
    const spare = await sites.open("spare", { delayMs: 0 });
    await sites.clock.sleep(3_000);
    await whileDown(east, () => promote(spare, { rehearsal: true }));
    await sites.clock.sleep(3_000);
    await spare.restart(100);
    deepEqual(
      [await write(east), await write(spare, putText("k", "x"))],
      ["committed", "committed"],
    );
    await rejects(promote(spare), /rehearsal/);
    await sites.clock.sleep(100_000);
    ok(![east, west, spare].some(reportsRival));
    deepEqual(spare.members.get("spare0")?.node.jobs.troubles, []);
    const latest = await findSource(sites, { until: versionMax, freeBytes: Infinity });
    deepEqual((await listTimelineRecords(sites.store)).map(({ name }) => name), [
      "past" in latest && latest.past,
    ]);
    east.kill("east0");
    await promote(west);
    equal((await west.contents()).get("k"), "2");
    await rejects(promote(west, { rehearsal: true }), /real promotion/);
  },
);

scenario(
  "a client that lists a returning primary first uses its successor",
  {},
  async ({ sites, east, west }) => {
    await whileDown(east, () => promote(west).then(() => write(west)));
    const clients = new SiteClients(sites);
    await clients.enter(async () => {
      const db = clients.connect(urlsOf(east, west));
      equal(await db.get("k"), "2");
      await db.set("n", 1);
      await db.close();
    });
    deepEqual([(await west.contents()).get("n"), await exported(east)], ["1", []]);
  },
);

// Guarantee: BAK-11
scenario(
  "a write or renewal that has waited for a majority is not acknowledged after the promotion",
  {
    east: { nodeCount: 3 },
  },
  async ({ sites, east, west }) => {
    const [lease, request] = ["0000000a", { id: "11".repeat(16), fingerprint: "00".repeat(16) }];
    const granted = await east.insist(({ database }, options) =>
      database.lease({ op: "grant", lease, token: "", ttlMs: 3e6, request }, options)
    );
    ok(granted.outcome === "done");
    for (const name of east.names) east.hub.isolate(name);
    await sites.clock.sleep(5_000);
    const writes = [...east.members.values()].flatMap(({ node: { database }, soon }) => [
      database.run(putText("k", "2"), soon),
      database.lease({ op: "renew", lease: granted.id, token: "" }, soon),
    ]).map((call) => call.then(({ outcome }) => outcome, ({ code }) => code));
    await promote(west);
    await sites.clock.sleep(3_000);
    east.hub.heal();
    for (const outcome of await Promise.all(writes)) {
      ok(
        ["outcome_unknown", "read_only"].includes(outcome),
        outcome,
      );
    }
  },
);

scenario("a returning primary renews no lease", {}, async ({ sites, east, west }) => {
  const clients = new SiteClients(sites);
  const headers = { "content-type": "application/json" };
  const body = '{"ttl":"1h"}';
  const granted = await clients.fetch("http://east0/v1/leases", { method: "POST", headers, body });
  const { id: lease } = await granted.json();
  const renew = () =>
    east.call(({ database }, options) =>
      database.lease({ op: "renew", lease, token: "" }, options)
    );
  equal((await renew()).outcome, "done");
  await whileDown(east, () => promote(west));
  await rejects(renew(), { code: "read_only" });
});

scenario("a primary with a full disk is fenced", {}, async ({ sites, east, west }) => {
  east.archiveFault = "failing";
  await write(east);
  await promote(west);
  for (const { disk } of east.members.values()) disk.capacityBytes = disk.usedBytes();
  east.archiveFault = undefined;
  await sites.until(() => isFenced(east), 15_000);
  deepEqual(await exported(east), ["k=2"]);
});

scenario("the export of placed shards reads the archive where VACUUM has been, and reports gaps", {
  east: { nodeCount: 2, shardCount: 2, replicaCount: 1 },
}, async ({ sites, east, west }) => {
  await west.call((node, options) => standbyOf(node).pause(options));
  for (const text of ["2", "3", "4"]) {
    await east.insist(({ database }, given) => database.run(putText("k", text), given));
    await sites.clock.sleep(text === "2" ? 5_000 : text === "3" ? 800_000 : 0);
  }
  await whileDown(east, () => promote(west, { force: true }));
  deepEqual(await exported(east), ["k=2", "k=3", "k=4"]);
  for (const name of await ownObjects(sites)) await sites.store.delete(name);
  deepEqual(await exported(east), ["gap", "k=4"]);
});

// Guarantee: BAK-12
scenario("an ended timeline stays until a paused standby has left it", {}, async (pair) => {
  const { sites, east, west } = pair;
  const north = await sites.open("north", { delayMs: 0 });
  await sites.clock.sleep(3_000);
  await north.call((node, options) => standbyOf(node).pause(options));
  await write(east);
  await pair.switchOver();
  await west.backedUp();
  await write(west, putText("n", "1"));
  await west.call(({ archives }) => archives.run(archiveUrl, "full"), 60_000);
  await sites.clock.sleep(150_000);
  const { store, clock } = sites;
  const expire = () => expireTimelines({ store, clock, keepMs: 1_000, keepFullCount: 1 });
  deepEqual((await expire()).expiredTimelines, []);
  await north.call((node, options) => standbyOf(node).resume(options));
  await sites.clock.sleep(30_000);
  equal((await expire()).expiredTimelines.length, 1);
  await write(west, putText("n", "2"));
  // The standbys are idle, and poll every eight seconds.
  await sites.clock.sleep(10_000);
  for (const site of [north, east]) deepEqual(await site.contents(), await west.contents());
  await pair.switchOver(west.peer, east.peer);
  equal(await write(east), "committed");
});

scenario(
  "a primary is fenced even after its timeline has expired",
  {},
  async ({ sites, east, west }) => {
    const { store, clock } = sites;
    await whileDown(east, async () => {
      await promote(west);
      await clock.sleep(660_000);
      await expireTimelines({ store, clock, keepMs: 1_000, keepFullCount: 1 });
      equal((await listTimelineRecords(store)).length, 1);
    });
    deepEqual(await writeEverywhere(east), ["read_only"]);
  },
);
