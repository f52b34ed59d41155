import { deepEqual, equal, notEqual, ok, rejects } from "node:assert/strict";
import { everywhere } from "../../../server/links/knowledge.ts";
import type { ChangedKeys, LinkReads } from "../../../server/links/reads.ts";
import { placedCluster } from "../../sharding/router/placed_cluster.ts";
import { TestNode } from "../../support/sharding/test_node.ts";
import { drain, keysOf, LinkedData, links, offerOf, own, peer } from "./linked_data.ts";

const bounds = { keyCountMax: 1_000, sizeBytesMax: 1_000_000 };
const knowing = (...seen: [number, number][]) => everywhere([{}], new Map(seen));
const names = ({ keys }: Pick<ChangedKeys, "keys">) => keys.map(({ key }) => key);

async function changes(
  data: LinkedData,
  question: Partial<Parameters<LinkReads["changes"]>[0]> & { after: number },
): Promise<ChangedKeys> {
  const all = { prefixes: ["a/"], at: await data.present(), links, known: [], ...bounds };
  return await data.reads.changes({ ...all, ...question }, data.soon);
}

async function checkVersions(data: LinkedData): Promise<void> {
  const { reads, settingsVersion, soon } = data;
  const states = [{ name: "s", before: 0, bytes: Uint8Array.of(7) }];
  const first = await data.commit({ kind: "link", settingsVersion, states, changes: [] });
  const renamed = await data.declare({ ...links, name: "other" });
  const last = await data.set(["c"]);
  const { version, bytes = [] } = await reads.state("s", last, soon) ?? {};
  deepEqual([version, ...bytes], [first, 7]);
  equal(await reads.state("s", first - 1, soon), undefined);
  equal((await reads.settings(renamed - 1, soon))?.name, "here");
  equal((await reads.settings(renamed, soon))?.name, "other");
  equal(await reads.settings(settingsVersion - 1, soon), undefined);
  for (const [at, found] of [[first, first], [last - 1, first], [last, last], [2 ** 52, last]]) {
    equal(await reads.lastCommit(at, soon), found);
    equal(await reads.hasCommit(at, soon), at === found);
  }
}

async function checkFilter(data: LinkedData): Promise<void> {
  const after = await data.present();
  const first = await data.set(["a/own", "a/both", "a/gone", "b/other", "c"], "first");
  await data.join(["a/theirs", "a/both"], offerOf(5));
  await data.delete(["a/gone"]);
  const last = await data.set(["c"]);
  const page = await changes(data, { after, known: knowing([peer, 5]) });
  deepEqual([page.version, page.hasMore], [last, false]);
  deepEqual(
    page.keys.map(({ key, known, fresh }) => [key, known.length, ...fresh.map(({ kind }) => kind)]),
    [["a/both", 1, "value"], ["a/gone", 0, "none"], ["a/own", 0, "value"]],
  );
  const early = await changes(data, { after, at: first });
  deepEqual(early.keys.map(({ fresh }) => fresh.map(({ kind }) => kind).join()), [
    ...["value", "value", "value"],
  ]);
  const known = knowing([peer, 5], [own, 2 ** 52]);
  deepEqual(names(await changes(data, { after, known })), []);
  // A write goes, and no new one says so.
  const told = await data.join(["a/both"], {
    ...{ ...offerOf(5), fresh: [] },
    known: [{ identity: own, version: first, isAmount: false }],
  });
  const toldPage = await changes(data, { after, known });
  deepEqual(toldPage.keys.map(({ key, toldAt }) => [key, toldAt]), [["a/both", told]]);
  deepEqual(await changes(data, { after: told }), { keys: [], version: told, hasMore: false });
}

async function checkPages(data: LinkedData): Promise<void> {
  const start = await data.present();
  const commits = new Map<number, string[]>();
  for (const [place, count] of [1, 3, 2, 30, 1, 1, 4, 9, 2, ...Array(30).fill(1)].entries()) {
    const keys = keysOf(`a/${10 + place}/`, count);
    commits.set(await data.set(keys, "x".repeat(100)), keys);
  }
  for (const limit of [{ keyCountMax: 8 }, { sizeBytesMax: 1_000 }]) {
    let after = start;
    for (let hasMore = true; hasMore;) {
      const page = await changes(data, { after, ...limit });
      const within = [...commits].filter(([version]) => version > after && version <= page.version);
      deepEqual(names(page), within.flatMap(([, keys]) => keys));
      ok(within.length === 1 || page.keys.length <= 8);
      ok(page.keys.length === 0 ? !page.hasMore : commits.has(page.version));
      ({ version: after, hasMore } = page);
    }
    equal(after, Math.max(...commits.keys()));
  }
  const question = { prefixes: ["a/"], after: start, at: await data.present(), links, known: [] };
  const { keyCount, oldest } = await data.reads.waiting(question, data.soon);
  deepEqual([keyCount, oldest], [83, Math.min(...commits.keys())]);
  const known = knowing([own, 2 ** 52]);
  const nothing = { keyCount: 0, sizeBytes: 0, oldest: undefined };
  deepEqual(await data.reads.waiting({ ...question, known }, data.soon), nothing);
}

async function checkRecords(data: LinkedData): Promise<void> {
  const { reads, soon } = data;
  const keys = keysOf("b/r", 24);
  await data.set(keys);
  await data.delete([keys[0], keys[7], keys[23]]);
  const at = await data.join([keys[3], keys[7]], offerOf(6));
  const later = await data.set([keys[12]]);
  const asked = { ranges: [{ start: "b/r", end: "b/s" }], at, links };
  for (const limit of [{ keyCountMax: 5 }, { sizeBytesMax: 1 }]) {
    const found: string[] = [];
    for (let start: string | undefined = "b/r"; start !== undefined;) {
      const question = {
        ...asked,
        ...bounds,
        ...limit,
        ranges: [{ start, end: "b/s" }],
        known: [],
      };
      const page: Awaited<ReturnType<LinkReads["records"]>> = await reads.records(question, soon);
      ok(page.keys.length >= 1 && page.keys.length <= 6);
      found.push(...page.keys.map(({ key, fresh }) => `${key} ${fresh.length}`));
      start = page.next;
    }
    deepEqual(found, keys.map((key, place) => `${key} ${place === 3 || place === 7 ? 2 : 1}`));
  }
  const ranges = [{ start: keys[0], end: keys[2] }, { start: keys[7], end: keys[8] }];
  const alive = await reads.records({ ...asked, ...bounds, ranges, withoutDead: true }, soon);
  deepEqual(names(alive), [keys[1], keys[7]]);
  const buckets = await reads.sums({ ...asked, keyCountMax: 100, cut: 10 }, soon);
  const cut = buckets.map(({ end }) => end);
  deepEqual(
    [cut, buckets.map(({ count }) => count)],
    [[keys[10], keys[20], undefined], [10, 10, 4]],
  );
  const others = await reads.sums({ ...asked, at: later, keyCountMax: 100, cut }, soon);
  deepEqual(others.map(({ sum }, place) => sum === buckets[place].sum), [true, false, true]);
  const some = await reads.sums({ ...asked, keyCountMax: 18, cut }, soon);
  deepEqual(some, buckets.slice(0, 1));
  deepEqual([await reads.lostCount(["b/"], soon), await reads.lostCount(["a/"], soon)], [2, 0]);
}

async function checkAll(data: LinkedData): Promise<void> {
  for (const check of [checkVersions, checkFilter, checkPages, checkRecords]) await check(data);
}

for (const shardCount of [1, 3]) {
  Deno.test(`LinkReads reads states, commits, changes, records and sums of ${shardCount} shards`, async () => {
    await using node = await TestNode.open({}, { shardCount });
    await checkAll(await LinkedData.open(node));
  });
}

Deno.test("LinkReads reads the same on a node that holds none of the placed shards", async () => {
  await using cluster = await placedCluster();
  const { node, scheduler, clock } = cluster.member();
  await scheduler.until(LinkedData.open({ node, clock }).then(checkAll), 100_000);
});

Deno.test("LinkReads.changes() offers a delete whose record has gone, but not its going alone", async () => {
  await using node = await TestNode.open({ retentionMs: 7_200_000 });
  const data = await LinkedData.open(node);
  const before = await data.set(["a/1"]);
  const deleted = await data.delete(["a/1"]);
  await node.passAnHour();
  await drain(data.sweep());
  const gone = { key: "a/1", toldAt: 0, known: [], fresh: [] };
  deepEqual((await changes(data, { after: before })).keys, [gone]);
  const page = await changes(data, { after: deleted });
  deepEqual(page.keys, []);
  notEqual(page.version, deleted);
});

Deno.test("LinkReads says so if VACUUM was there before", async () => {
  await using node = await TestNode.open({ retentionMs: 1_000 });
  const data = await LinkedData.open(node);
  const after = await data.set(["a/1"]);
  // The last version before an idle period is kept.
  await data.set(["a/1"]);
  await node.passAnHour();
  await data.set(["a/2"]);
  await rejects(changes(data, { after }), { code: "version_vacuumed" });
  const asked = { ranges: [{}], at: after, links, ...bounds };
  await rejects(data.reads.records(asked, data.soon), { code: "version_vacuumed" });
  await node.node.vacuum();
  equal(await data.reads.hasCommit(after, data.soon), undefined);
  equal(await data.reads.lastCommit(after + 1, data.soon), undefined);
  deepEqual(node.database.holders().filter(({ kind }) => kind === "link"), []);
});

Deno.test("LinkReads finds the last commit of an idle cluster at the horizon", async () => {
  await using node = await TestNode.open({ retentionMs: 1_000 });
  const data = await LinkedData.open(node);
  await data.set(["a/1"]);
  const last = await data.set(["a/1"]);
  await node.passAnHour();
  equal(await data.reads.lastCommit(last + 1_000, data.soon), last);
});

Deno.test("LinkReads estimates what waits from a sample, and counts many lost writes only now and then", async () => {
  await using node = await TestNode.open();
  const data = await LinkedData.open(node);
  const after = await data.present();
  for (let at = 0; at < 1_200; at += 40) await data.set(keysOf("a/", 40, at), "x".repeat(100));
  const question = { prefixes: ["a/"], after, at: await data.present(), links, known: [] };
  const { keyCount, sizeBytes } = await data.reads.waiting(question, data.soon);
  deepEqual([keyCount, Math.floor(sizeBytes / keyCount / 50)], [1_200, 2]);
  await data.join(keysOf("a/", 1_200), offerOf(5));
  node.clock.monotonicMs = ((nowMs) => () => nowMs)(node.clock.monotonicMs());
  equal(await data.reads.lostCount(["a/"], data.soon), 1_200);
  await data.join(keysOf("a/", 1), offerOf(5, "third", 33));
  equal(await data.reads.lostCount(["a/"], data.soon), 1_200);
  Reflect.deleteProperty(node.clock, "monotonicMs");
  node.clock.pass(1_000_000);
  equal(await data.reads.lostCount(["a/"], data.soon), 1_201);
});
