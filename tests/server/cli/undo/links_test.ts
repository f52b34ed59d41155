import { deepEqual, equal, match, ok } from "node:assert/strict";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { apart, expectAt, type Site, sync, withSites } from "./linked_sites.ts";

const add = (key: string, value: number) => ({ op: "add", key, value });
const set = (key: string, value: unknown) => ({ op: "set", key, value });

interface Version {
  readonly time: string;
  readonly token: string;
  readonly cluster?: string;
  readonly originTime?: string;
}

async function historyOf(site: Site, key: string): Promise<Version[]> {
  return JSON.parse(await site.text(`history ${key} --output json`)).versions;
}

/** The west writes every kind of key, and then a script damages them in the east, before those writes have arrived. */
async function damage(sites: Site[]): Promise<string> {
  const [east, west] = [sites[0], sites[sites.length - 1]];
  await east.text("conflicts policy u/doc/ merge");
  await sync(...sites);
  await east.write({
    "u/both": "old",
    "u/deleted": "old",
    "u/doc/apart": { price: 5, stock: 1 },
    "u/doc/same": { price: 5, stock: 1, name: "a" },
    "u/gone": "old",
    "u/price": 5,
    "u/range/1": "old",
    "u/reset": 100,
  });
  await east.commit("app", add("u/revenue", 100));
  await sync(...sites);
  return await apart(sites, async () => {
    await west.commit("app", add("u/revenue", 7), add("u/reset", 7), set("u/order", "paid"));
    await west.write({ "u/both": "west", "u/gone": null, "u/deleted": null });
    await west.write({
      "u/doc/apart": { price: 5, stock: 2 },
      "u/doc/same": { price: 6, stock: 2, name: "a" },
      "u/range/1": "west",
      "u/range/2": "west",
    });
    const since = await east.mark();
    await east.commit(
      "script",
      add("u/revenue", 1_000),
      ...["u/both", "u/deleted", "u/price", "u/reset"].map((key) => set(key, 0)),
      set("u/doc/apart", { price: 0, stock: 1 }),
      set("u/doc/same", { price: 0, stock: 1, name: "" }),
    );
    await east.run(["del", "--prefix", "u/range/", "--yes", "--token", "script".repeat(16)]);
    deepEqual(await east.values("u/range/"), {});
    return since;
  });
}

const repaired = {
  "u/both": "west",
  "u/doc/apart": { price: 5, stock: 2 },
  "u/doc/same": { price: 6, stock: 2, name: "a" },
  "u/order": "paid",
  "u/price": 5,
  "u/range/1": "west",
  "u/range/2": "west",
  "u/reset": 107,
  "u/revenue": 107,
};

for (
  const [command, kept] of [
    ["undo -p u/ --since", /kept: \d+ writes that west made before --since/],
    ["undo -p u/ --by script --since", /107 \(keeps writes that are not selected\)/],
    ["restore --prefix u/ --delete-new --to", /keeping the writes to 10 keys .*\(west\)/],
  ] as const
) {
  Deno.test(`${command} keeps the earlier writes of another site that arrived later`, () =>
    withSites(["east", "west"], async (sites) => {
      // The writes are still in flight.
      const line = `${command} ${await damage(sites)} --yes`;
      match(await sites[0].text(line), kept);
      await expectAt(sites, repaired);
      await sites[0].text(line);
      await expectAt(sites, repaired);
    }));
}

Deno.test("undo keeps writes that a third site has relayed, and the history names their origin", () =>
  withSites(["east", "hub", "west"], async (sites) => {
    const [east, , west] = sites;
    const since = await damage(sites);
    await sync(...sites);
    const [arrival, mistake] = await historyOf(east, "u/revenue");
    const made = (await historyOf(west, "u/revenue")).find(({ cluster }) => cluster === undefined);
    deepEqual([arrival.cluster, arrival.token, arrival.originTime], ["west", "app", made?.time]);
    deepEqual(
      [mistake.cluster, mistake.token, mistake.originTime],
      [undefined, "script", undefined],
    );
    for (const key of ["u/doc/apart", "u/gone", "u/order"]) {
      const [{ cluster, originTime = "~" }] = await historyOf(east, key);
      equal(cluster, "west", key);
      ok(originTime < mistake.time, key);
    }
    await east.text(`undo -p u/ --since ${since} --by script -y`);
    await expectAt(sites, repaired);
  }));

Deno.test("undo at the receiving site reverts the mistake, and keeps that site's writes", () =>
  withSites(["east", "west"], async (sites) => {
    const since = await damage(sites);
    await sync(...sites);
    match(await sites[1].text(`undo -p u/ --since ${since} --by script -y`), /by script from east/);
    await expectAt(sites, repaired);
  }));

Deno.test("undo and archive find select the archived writes of linked sites by their origin", () =>
  withSites(["east", "west"], async (sites) => {
    const [east] = sites;
    await untilHolds(async () =>
      match(await east.text("archive status -o json"), /"protected":true/)
    );
    const since = await damage(sites);
    await sync(...sites);
    const last = await east.mark();
    await untilHolds(async () => {
      await east.mark();
      await east.text("vacuum");
      match(await east.text(`get mark --at ${last}`, 1), /version_vacuumed/);
    });
    const writers = async (flags: string) =>
      (await east.json(`archive find -k u/revenue${flags}`))
        .map(({ cluster, token, originTime }) => [cluster, token, originTime !== undefined]);
    deepEqual(await writers(` --since ${since}`), [[undefined, "script", false]]);
    deepEqual((await writers(""))[0], ["west", "app", true]);
    match(await east.text(`undo -p u/ --since ${since} -y`), /in the archive/);
    await expectAt(sites, repaired);
  }, (folder) => ({ retention: "1s", linkRetention: "1m", archive: `file://${folder}/archive` })));

Deno.test("undo needs --site for a token name that two sites use, and keeps later increments", () =>
  withSites(["east", "west"], async (sites) => {
    const [east, west] = sites;
    await east.commit("app", add("u/count", 100));
    const since = await east.mark();
    await east.commit("script", add("u/count", 1_000), set("u/east", 1));
    await sync(...sites);
    await west.commit("script", add("u/count", 7), set("u/west", 1));
    await east.commit("app", add("u/count", 0.5));
    await sync(...sites);
    const line = `undo -p u/ --since ${since} --by script -y`;
    match(await east.text(line, 2), /add --site/);
    const done = await east.text(`${line} --site east`);
    await expectAt(sites, { "u/count": 107.5, "u/west": 1 });
    await east.text(`${/to undo this: ankylo (undo .*?--op undo)/.exec(done)?.[1]} -y`);
    await expectAt(sites, { "u/count": 1_107.5, "u/east": 1, "u/west": 1 });
  }));

Deno.test("undo and restore skip a received change that also stands for writes to keep", () =>
  withSites(["east", "west"], async (sites) => {
    const [east, west] = sites;
    await east.write({ "u/count": 100, "u/name": "old" });
    await sync(...sites);
    const since = await apart(sites, async () => {
      await west.commit("app", add("u/count", 7), set("u/name", "correct"));
      const since = await west.mark();
      await west.commit("script", add("u/count", 1_000), set("u/name", "mistake"));
      return since;
    });
    match(await east.text(`undo -p u/ --since ${since} -y`, 3), /skipped u\/count: .*at its site/);
    match(await east.text(`restore --prefix u/ --to ${since} -y`, 3), /link.*u\/count, u\/name/);
    match(await east.text(`undo -p u/ --since ${since} --by app -y`, 1), /run the undo there/);
    await expectAt(sites, { "u/count": 1_107, "u/name": "mistake" });
    await west.text(`undo -p u/ --since ${since} -y`);
    await expectAt(sites, { "u/count": 107, "u/name": "correct" });
  }));

for (const command of ["undo -p u/ --since", "restore --prefix u/ --to"]) {
  Deno.test(`${command} keeps a write of another site that the mistake has absorbed`, () =>
    withSites(["east", "west"], async (sites) => {
      const [east, west] = sites;
      await east.text("conflicts policy u/doc merge");
      await sync(...sites);
      await east.write({ "u/doc": { a: 1 }, "u/equal": 1, "u/gone": 1, "u/max": 5, "u/own": 1 });
      await sync(...sites);
      const writes = (max: number) => [
        set("u/doc", { a: 2 }),
        set("u/equal", 2),
        { op: "delete", key: "u/gone" },
        { op: "max", key: "u/max", value: max },
      ];
      const since = await apart(sites, async () => {
        await west.commit("app", ...writes(9));
        const since = await east.mark();
        await east.commit("script", ...writes(1_000), set("u/own", 0));
        return since;
      });
      await sync(...sites);
      await east.commit("script", set("u/equal", 3));
      match(
        await east.text(`${command} ${since} -y`, 3),
        /u\/doc[^]*u\/equal[^]*u\/gone[^]*u\/max/,
      );
      await expectAt(sites, { "u/doc": { a: 2 }, "u/equal": 3, "u/max": 1_000, "u/own": 1 });
    }, () => ({ shards: "3" })));
}

Deno.test("undo reverts a mistake that two sites have made alike", () =>
  withSites(["east", "west"], async (sites) => {
    const [east, west] = sites;
    await east.write({ "u/equal": 1, "u/gone": 1 });
    await sync(...sites);
    const since = await east.mark();
    await apart(sites, async () => {
      for (const site of [west, east]) await site.write({ "u/equal": 2, "u/gone": null });
    });
    await east.text(`undo -p u/ --since ${since} -y`);
    await expectAt(sites, { "u/equal": 1, "u/gone": 1 });
  }, () => ({ shards: "3" })));

Deno.test("undo warns of a link that is behind, and an increment that arrives later still counts", () =>
  withSites(["east", "west"], async (sites) => {
    const [east, west] = sites;
    await east.write({ "u/count": 100 });
    await sync(...sites);
    await apart(sites, async () => {
      await west.commit("app", add("u/count", 7));
      const since = await east.mark();
      await east.commit("script", add("u/count", 1_000));
      match(await east.text(`undo -p u/ --since ${since} -y`), /link to west has not caught up/);
    });
    await expectAt(sites, { "u/count": 107 });
  }));

Deno.test("below cluster version 20, undo and restore skip a value that a received write merged into", () =>
  withSites(["east", "west"], async (sites) => {
    const [east, west] = sites;
    await east.commit("app", add("u/count", 100));
    await sync(...sites);
    const since = await apart(sites, async () => {
      await west.commit("app", add("u/count", 7));
      const since = await east.mark();
      await east.commit("script", add("u/count", 1_000));
      return since;
    });
    await sync(...sites);
    const [{ cluster, token }] = await historyOf(east, "u/count");
    deepEqual([cluster, token], ["?", ""]);
    const text = await east.text(`undo -p u/ --since ${since} --by script -y`, 3);
    match(text, /skipped u\/count[^]*changes from a linked site/);
    match(await east.text(`restore --prefix u/ --to ${since} -y`, 3), /link.*u\/count/);
    await expectAt(sites, { "u/count": 1_107 });
  }, () => ({ peerProtocol: "19" })));
