import { deepEqual, equal, fail, ok } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import {
  archiveUrl,
  type Site,
  type SiteOptions,
  type Sites,
} from "../../../sim/switchover/sites.ts";
import {
  createIndex,
  identity,
  putJson,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { promote } from "../fencing/failover.ts";
import { checkIndexes, commit, eventsOf, run } from "./continuity_fixture.ts";
import { assertFollow, scenario, write } from "./pair.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

/** No node has all shards. */
const apart: SiteOptions = { nodeCount: 3, shardCount: 3, replicaCount: 1 };
const threaded: SiteOptions = { hasThreads: true, shardCount: 2 };
const keys: readonly string[] = [..."abcdef"];

function whenPlaced(sites: Sites, { members }: Site, shardCount: number): Promise<void> {
  return sites.until(() =>
    members.values().every(({ node }) => shardProgress(node).length < shardCount)
  );
}

function setAll(names: readonly string[], json: (index: number) => unknown): Command {
  return transaction({
    mutations: names.map((key, index) => {
      const bytes = new TextEncoder().encode(JSON.stringify(json(index)));
      return { op: "set", key, value: { bytes, contentType: "application/json" } };
    }),
  });
}

for (const [title, shape] of Object.entries({ "placed shards": apart, "data threads": threaded })) {
  // Guarantee: BAK-8
  scenario(`a primary with ${title} switches there and back`, {
    east: shape,
    isLong: true,
  }, async (pair) => {
    const { sites, east, west } = pair;
    await whenPlaced(sites, east, shape.shardCount ?? fail());
    const start = await commit(east, putText("start", ""));
    for (let round = 1; round <= 2; round++) {
      equal(await write(east, putText("once", ""), identity(round, 1)), "committed");
      deepEqual((await pair.switchOver()).warnings, []);
      equal(await write(east, putText("once", ""), identity(round, 1)), "committed");
      const version = await commit(west, setAll(keys, () => round));
      for (const { node: { database }, clock } of east.members.values()) {
        const freshness = { kind: "eventual", sessionVersion: version } as const;
        const options = { freshness, deadlineMs: clock.monotonicMs() + 5_000 };
        for (const key of keys) {
          const found = await database.get(key, options);
          equal(found.value?.version, version);
          ok(found.version <= database.versionNow, "A standby issues no versions of its own");
          const { versions } = await database.history(key, { ...options, limit: 1 });
          equal(versions[0].version, version);
        }
        ok(database.role.name === "standby");
        equal(database.role.successor, "http://west");
      }
      if (round === 2) await east.restart(100);
      await assertFollow(sites, [west, east]);
      const events = await eventsOf(west, start, version);
      await pair.switchOver(west.peer, east.peer);
      deepEqual(await eventsOf(east, start, version), events);
      await assertFollow(sites, [east, west]);
    }
  });
}

scenario("placed shards cross a gap, build an index, move and fail over as a standby", {
  east: apart,
  staysDemoted: true,
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  await whenPlaced(sites, east, 3);
  // More than one batch of the worker's reads.
  const users = Array.from({ length: 700 }, (_, index) => `u/${index}`);
  await commit(east, setAll(users, (id) => ({ id })));
  await pair.switchOver();
  for (const key of ["k", "u/1", "u/99"]) await commit(west, { kind: "delete", key });
  await commit(west, createIndex("u/", "id", true));
  await sites.clock.sleep(3_000);
  const log = await sites.store.list(`${west.archiveStatus?.state.past}/log/`);
  await west.insist(({ archives }) => archives.run(archiveUrl, "full"));
  for (const { name } of log) await sites.store.delete(name);
  east.beforeArchiveCall = undefined;
  await assertFollow(sites, [west, east], 120_000);
  await checkIndexes(sites, east, ["id"]);
  const [from, { node: worker }] = east.members.entries()
    .find(([, { node }]) => node.standby?.node.leadsReplay) ?? fail();
  const to = east.names.find((name) => name !== from) ?? fail();
  const move = { kind: "move", shard: 1, from, to } as const;
  ok((await east.insist(({ cluster }, options) => cluster.run(move, options))).isDone);
  await sites.until(() => shardProgress(worker).length === 0);
  await assertFollow(sites, [west, east]);
  await pair.switchOver(west.peer, east.peer);
  await pair.switchOver();
  const lost = await commit(west, putText("lost", ""));
  west.kill("west0");
  await promote(east, { force: true });
  equal(await write(east, putJson("u/twin", { id: 699 })), "not_unique");
  for (const { node: { database } } of east.members.values()) {
    ok(lost < (database.abandoned?.before ?? 0), "Each node knows the latest promotion");
  }
});

scenario("a placed standby replays again what a forced recovery has lost", {
  east: { nodeCount: 5, shardCount: 3, replicaCount: 3 },
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  const declared = await commit(east, createIndex("u/", "id", true));
  await whenPlaced(sites, east, 3);
  await pair.switchOver();
  await assertFollow(sites, [west, east]);
  const [survivor, ...names] = east.names.filter((name) =>
    shardProgress(east.members.get(name)?.node)?.some(({ groupId }) => groupId === 3)
  );
  east.kill(survivor);
  await commit(west, setAll(keys.map((key) => `u/${key}`), (id) => ({ id })));
  await sites.clock.sleep(10_000);
  for (const name of names) east.kill(name);
  await east.start(survivor);
  await sites.until(async () =>
    (await east.insist(({ cluster }, options) => cluster.run({ kind: "give_up", names }, options)))
      .isDone
  );
  await assertFollow(sites, [west, east], 120_000);
  await pair.switchOver(west.peer, east.peer);
  const twin = await run(east, putJson("u/twin", { id: 0 }));
  equal(twin.outcome, "not_unique");
  const { indexes } = await east.insist(({ database }, options) => database.catalog(options));
  deepEqual(indexes.map(({ version }) => version), [declared], "The index needs no rebuild");
  await checkIndexes(sites, east, ["id"]);
  await assertFollow(sites, [east, west]);
});

// Guarantee: CON-5
scenario("a replica that has missed the switch back serves no session older data", {
  east: { nodeCount: 5, shardCount: 3, replicaCount: 3 },
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  await whenPlaced(sites, east, 3);
  await pair.switchOver();
  await assertFollow(sites, [west, east]);
  // One follower stops right after an entry that is newer than the write, but does not import it.
  let lagging: number | undefined;
  let isCut = false;
  for (const { node: { peers } } of east.members.values()) {
    const send = peers.sendRaft.bind(peers);
    peers.sendRaft = (groupId, message) => {
      const isAppend = groupId === 3 && "entries" in message;
      if (isCut && isAppend) lagging ??= message.to;
      if (!isCut || groupId !== 3 || message.to !== lagging) send(groupId, message);
    };
  }
  const first = await commit(west, setAll(keys, () => 0));
  let sessionVersion = 0;
  const versions: number[] = [];
  while (sessionVersion === 0) {
    versions.push(await commit(west, setAll(keys, () => 1)));
    await sites.clock.sleep(10);
    const [{ node: { database: { versionNow } } }] = east.members.values();
    if (versionNow >= first) sessionVersion = versions.find((version) => version > versionNow) ?? 0;
  }
  await sites.clock.sleep(150);
  isCut = true;
  await pair.switchOver(west.peer, east.peer);
  await sites.clock.sleep(1_000);
  const freshness = { kind: "eventual", sessionVersion } as const;
  const reads = [...east.members.values()].flatMap(({ node: { database }, clock }) =>
    keys.map((key) => database.get(key, { freshness, deadlineMs: clock.monotonicMs() + 8_000 }))
  );
  await sites.clock.sleep(500);
  isCut = false;
  ok(lagging !== undefined);
  for (const { value } of await Promise.all(reads)) ok((value?.version ?? 0) >= sessionVersion);
});

scenario("a node that has missed the switchover does not call a valid read invalid", {
  east: { nodeCount: 4, shardCount: 2, replicaCount: 3 },
}, async (pair) => {
  const { sites, east, west } = pair;
  const findPartial = () =>
    east.members.values().find(({ node }) =>
      shardProgress(node).length < 2 && !node.archives.status(archiveUrl)
    );
  await sites.until(() => findPartial() !== undefined);
  const lagging = findPartial() ?? fail();
  east.hub.isolate(lagging.name);
  await sites.clock.sleep(3_000);
  // The operator avoids it.
  east.members.delete(lagging.name);
  await pair.switchOver();
  east.members.set(lagging.name, lagging);
  await commit(west, putText("later", ""));
  await sites.clock.sleep(3_000);
  const reading = lagging.node.database.scan({}, { ...lagging.soon, limit: 10 });
  east.hub.heal();
  await reading.catch(({ code }) => equal(code, "standby"));
});
