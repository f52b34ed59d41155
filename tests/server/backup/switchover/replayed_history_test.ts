import { deepEqual, equal, ok } from "node:assert/strict";
import { ShardImports } from "../../../../server/backup/standby/shard_imports.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import type { Random } from "../../../../storage/env/mod.ts";
import { type Site, Sites } from "../../../sim/switchover/sites.ts";
import { createIndex, putJson, transaction } from "../../../support/sharding/entry_building.ts";
import { isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { checkIndexes, commit, eventsOf, openPair, run, switchOver } from "./continuity_fixture.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

function randomCommand(random: Random): Command {
  const key = (): string => `u/${random.below(3)}/${random.below(8)}`;
  const document = (): object => ({
    mail: random.below(40),
    tags: [random.below(2), random.below(3)],
  });
  const prefix = `u/${random.below(3)}/`;
  switch (random.below(24)) {
    case 0:
      return { kind: "declare", declaration: { action: "drop", prefix } };
    case 1:
      return { kind: "delete_range", range: { start: prefix, end: `${prefix}5` }, keyCountMax: 99 };
    case 2:
      return {
        kind: "declare",
        declaration: { action: "drop_index", prefix: "u/", fields: "tags" },
      };
    case 3:
    case 4:
      return createIndex("u/", "tags");
    case 5:
    case 6:
      return { kind: "delete", key: key() };
    case 7:
    case 8:
    case 9:
      return setAll([...new Set([key(), key(), key()])], document);
    default:
      return putJson(
        key(),
        document(),
        random.below(4) === 0 ? 1e5 + random.below(9e6) : undefined,
      );
  }
}

function setAll(keys: readonly string[], document: () => unknown): Command {
  const contentType = "application/json";
  return transaction({
    mutations: keys.map((key) => {
      const bytes = new TextEncoder().encode(JSON.stringify(document()));
      return { op: "set", key, value: { bytes, contentType } };
    }),
  });
}

/** Cuts the power of a standby's node shortly after it has begun to import. */
async function interruptReplay({ clock, random }: Sites, standby: Site): Promise<void> {
  const name = standby.names[random.below(standby.names.length)];
  const progress = (): string =>
    `${shardProgress(standby.members.get(name)?.node)?.map(({ appliedIndex }) => appliedIndex)}`;
  for (let count = 0, before = progress(); count < 1_000 && progress() === before; count++) {
    await clock.sleep(2);
  }
  await standby.restart(random.below(2_000), [name]);
}

// Guarantee: BAK-10
Deno.test(
  "a successor has the events and indexes of its predecessor, also after crashes and switching back",
  withShare({ few: 2, sweep: 10 }, async (share) => {
    for (const seed of share.of(numbersTo(40))) {
      const sites = new Sites(seed);
      const { random, clock } = sites;
      await sites.run(async () => {
        const shape = () => ({
          shardCount: 1 + random.below(3),
          nodeCount: random.below(4) ? 1 : 3,
        });
        const { east, west, start } = await openPair(sites, { east: shape(), west: shape() });
        await commit(east, putJson("u/owner", { mail: "taken" }));
        await commit(east, createIndex("u/", "mail", true));
        await commit(east, createIndex("u/*/", "tags,mail"));
        await checkIndexes(sites, east, ["mail", "tags,mail"]);
        for (const [from, to] of [[east, west], [west, east]]) {
          for (let count = 0; count < 60; count++) {
            await run(from, randomCommand(random));
            await clock.sleep(random.below(150));
            if (random.below(20) === 0) await interruptReplay(sites, to);
          }
          await commit(from, createIndex("u/", "tags"));
          await checkIndexes(sites, to, ["mail", "tags", "tags,mail"]);
          const end = await commit(from, putJson("end", 1));
          const expected = await eventsOf(from, start, end);
          ok(expected.length > 20);
          await switchOver(sites, from, to);
          deepEqual(await eventsOf(to, start, end), expected);
          equal((await run(to, putJson("u/other", { mail: "taken" }))).outcome, "not_unique");
          await checkIndexes(sites, to, ["mail", "tags", "tags,mail"]);
        }
      });
    }
  }),
);

Deno.test("a standby backfills and replays a unique index on a pattern, and enforces it as the primary", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west } = await openPair(sites);
    const putMail = (key: string): Command => putJson(key, { mail: "taken" });
    for (const key of ["t/a/user/1", "t/b/user/1", "t/a/job/1", "t/a/job/2"]) {
      await commit(east, putMail(key));
    }
    await commit(east, createIndex("t/*/user/", "mail", true));
    await checkIndexes(sites, west, ["mail"]);
    await commit(east, putMail("t/c/user/1"));
    await switchOver(sites, east, west);
    for (const tenant of "abcd") {
      const { outcome } = await run(west, putMail(`t/${tenant}/user/2`));
      equal(outcome, tenant === "d" ? "committed" : "not_unique");
    }
    await checkIndexes(sites, west, ["mail"]);
  });
});

Deno.test("a watch from before the standby's backup is reset", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west, start } = await openPair(sites);
    await switchOver(sites, east, west);
    deepEqual(await eventsOf(west, 1, start), ["vacuumed"]);
    equal((await eventsOf(west, start - 1, start)).length, 1);
  });
});

Deno.test("an upgraded standby builds its indexes, and has the events since its upgrade", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    // Before release 0.4.0, a standby kept no history.
    const { enableHistory } = ShardImports.prototype;
    using olderRelease = new DisposableStack();
    olderRelease.defer(() => void (ShardImports.prototype.enableHistory = enableHistory));
    ShardImports.prototype.enableHistory = () => Promise.resolve();
    const { east, west, start } = await openPair(sites, {
      west: { nodeCount: 3, shardCount: 2 },
    });
    await commit(east, createIndex("u/", "mail", true));
    await commit(east, putJson("u/1", { mail: 1 }));
    await sites.clock.sleep(5_000);
    const { indexes } = await west.insist(({ database }, options) => database.catalog(options));
    deepEqual(indexes.map(({ wholeVersion }) => wholeVersion), [0]);
    olderRelease.dispose();
    for (const name of west.names) {
      west.kill(name);
      await west.start(name);
    }
    await checkIndexes(sites, west, ["mail"]);
    const end = await commit(east, putJson("u/2", { mail: 2 }));
    await switchOver(sites, east, west);
    deepEqual(await eventsOf(west, start, end), ["vacuumed"]);
    equal((await eventsOf(west, end - 1, end)).length, 1);
    for (const mail of [1, 2]) {
      equal((await run(west, putJson("u/3", { mail }))).outcome, "not_unique");
    }
  });
});

Deno.test(
  "the events of a large deletion survive an outage of the standby, a switchover and a split",
  { ignore: !isLongRun },
  async () => {
    const sites = new Sites(1);
    await sites.run(async () => {
      const { east, west, start } = await openPair(sites);
      west.kill("west0");
      for (const batch of numbersTo(6)) {
        await commit(
          east,
          setAll([...numbersTo(50)].map((at) => `u/${batch}/${at}/`.padEnd(2_000, "x")), () => 1),
        );
      }
      const end = await commit(east, {
        kind: "delete_range",
        range: { start: "u/" },
        keyCountMax: 999,
      });
      const expected = await eventsOf(east, start, end);
      equal(expected.length, 600);
      await sites.clock.sleep(250_000);
      await west.start("west0");
      await switchOver(sites, east, west);
      deepEqual(await eventsOf(west, start, end), expected);
      const split = await west.insist(({ cluster }, options) =>
        cluster.run({ kind: "split", shard: 1 }, options)
      );
      ok(split.isDone);
      await sites.clock.sleep(20_000);
      equal(shardProgress(west.members.get("west0")?.node)?.length, 2);
      deepEqual(await eventsOf(west, start, end), expected);
    });
  },
);

Deno.test("a watch that a failover has ended stays ended after a switchover to another standby", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west } = await openPair(sites);
    const north = await sites.open("north", { delayMs: 0 });
    await sites.clock.sleep(3_000);
    sites.store.isAway = true;
    const lost = await commit(east, putJson("lost", 1));
    east.kill("east0");
    await sites.clock.sleep(100);
    sites.store.isAway = false;
    await west.insist(async ({ standby }, options) =>
      ok((await standby?.promote(options))?.isDone)
    );
    const end = await commit(west, putJson("new", 1));
    await sites.until(async () => (await north.contents()).has("new"));
    await switchOver(sites, west, north);
    deepEqual(await eventsOf(north, lost, end), ["vacuumed"]);
    equal((await eventsOf(north, end - 1, end)).length, 1);
  });
});
